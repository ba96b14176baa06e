"""Declared bounds hold for JSON and Python callers, and appear in the JSON Schema."""

from collections.abc import Sequence
from datetime import date, timedelta
from decimal import Decimal
from typing import Annotated, TypedDict

import pytest
from jsonschema import Draft202012Validator
from pydantic import AwareDatetime, BaseModel, Field, FiniteFloat, NaiveDatetime, PositiveInt, conint, constr
from pydantic.dataclasses import dataclass

from quorate import WrongArgument
from quorate.typed.encoding import REQUEST_2
from tests.typed.calls import do
from tests.typed.json_calls import call, described, echo_machine


class Order(BaseModel):
    amount: int | None = Field(None, le=1000)


@dataclass
class Line:
    count: int = Field(ge=1)


class Page(TypedDict):
    size: PositiveInt


def bounded(annotation, **bounds):
    return Annotated[annotation, Field(**bounds)]


RECORDS = [
    (Order, {"amount": 1000}, {"amount": 1001}, "value.amount must be at most 1000"),
    (Line, {"count": 1}, {"count": 0}, "at least 1"),
    (Page, {"size": 1}, {"size": 0}, "greater than 0"),
]
IN_SCHEMA = [
    (conint(lt=5), 4, 5, "less than 5"),
    (bounded(int, multiple_of=5), 10**30, 10**30 + 1, "a multiple of 5"),
    (PositiveInt | None, None, 0, "greater than 0"),
    (PositiveInt | constr(max_length=2), "üü", "abc", "length of at most 2"),
    (int | bounded(float, ge=0), -1, -1.5, "at least 0"),
    (Sequence[PositiveInt], [1], [1, 0], r"value\[1\] must be greater"),
    (bounded(Sequence[int], min_length=1) | None, [1], [], "length of at least 1"),
    (bounded(dict[str, int], max_length=1), {"a": 1}, {"a": 1, "b": 2}, "length of at most 1"),
    (dict[constr(min_length=1), int], {"a": 1}, {"": 1}, "length of at least 1"),
    (bounded(timedelta, le=timedelta(minutes=1)), 60, 60.5, "at most 60"),
]
OTHERS = [
    (bounded(float, multiple_of=0.1), 0.3, 0.35, "a multiple of 0.1"),
    (bounded(float, le=1), "-Infinity", "NaN", "at most 1"),
    (FiniteFloat, 1.5, "Infinity", "finite"),
    (bounded(Decimal, ge=Decimal("0.01")), "0.01", "0.009", "at least 0.01"),
    (bounded(bytes, max_length=2), "/wA=", "AAAA", "length of at most 2"),
    (bounded(set[int], min_length=2), [1, 2], [1, 1], "length of at least 2"),
    (bounded(date, ge=date(2030, 1, 1)), "2030-01-01", "2029-12-31", "at least 2030-01-01"),
    (AwareDatetime, "2030-01-31T09:00:00+00:00", "2030-01-31T09:00:00", "timezone-aware"),
    (NaiveDatetime, "2030-01-31T09:00:00", "2030-01-31T09:00:00Z", "timezone-naive"),
]


@pytest.mark.parametrize(("annotation", "good", "bad", "message"), RECORDS + IN_SCHEMA + OTHERS)
def test_a_value_out_of_bounds_is_not_sent(annotation, good, bad, message):
    machine, received = echo_machine(annotation)
    with pytest.raises(WrongArgument, match=message):
        call(machine, "echo", {"value": bad})
    assert not received
    assert call(machine, "echo", {"value": good}) == good


@pytest.mark.contract("T7")
@pytest.mark.parametrize(("annotation", "good", "bad", "message"), IN_SCHEMA + OTHERS)
def test_a_python_caller_has_the_same_bounds(annotation, good, bad, message):
    machine, received = echo_machine(annotation)
    types = described(machine).types
    (argument,) = described(machine).calls["echo"]["arguments"]
    (parameter,) = machine._typed.calls["echo"].parameters
    good, bad = (parameter.kind.read(types.read(argument["type"], each), REQUEST_2) for each in (good, bad))
    with pytest.raises(WrongArgument, match=message):
        do(machine, "echo", bad)
    assert not received
    assert do(machine, "echo", good) == good


@pytest.mark.parametrize("case", RECORDS + IN_SCHEMA + OTHERS)
def test_the_schema_has_the_bounds(case):
    annotation, good, bad, _ = case
    description = described(echo_machine(annotation)[0])
    schema = description.types.fields_schema(description.calls["echo"]["arguments"], "#/$defs/")
    schema["$defs"] = description.types.record_schemas("#/$defs/")
    Draft202012Validator.check_schema(schema)
    if case not in OTHERS:
        assert [Draft202012Validator(schema).is_valid({"value": each}) for each in (good, bad)] == [True, False]


def test_bounds_change_neither_the_type_nor_what_members_accept():
    machine, _ = echo_machine(list[bounded(date, ge=date.max)])
    plain = described(echo_machine(list[date])[0])
    (argument,) = described(machine).calls["echo"]["arguments"]
    del argument["bounded"]
    assert [argument] == plain.calls["echo"]["arguments"]
    assert call(machine, "echo", {"value": ["2030-01-31"]}, plain) == ["2030-01-31"]
