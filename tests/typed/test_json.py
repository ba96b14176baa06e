"""Descriptions of typed machines, and the translation between JSON and their values."""

import math
from collections import Counter, deque
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, is_dataclass, make_dataclass
from dataclasses import fields as fields_of
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from enum import EJECT, Enum, Flag
from typing import Annotated, Any, Literal, NamedTuple, NotRequired, TypedDict
from uuid import UUID, uuid4

import pytest

from quorate import CommandFailed, Machine, Refused, Since, UnknownCommand, WrongArgument, command, query
from quorate.actors.errors import ResultNotKept
from quorate.typed.json_calls import error_name
from quorate.typed.transactions.classes import class_of
from tests.typed import generated
from tests.typed.json_calls import Cat, Patch, call, described, echo_machine, validator
from tests.typed.machines import Stock

Color = Enum("Color", "RED GREEN")
Mode = Flag("Mode", "READ WRITE")


@dataclass(frozen=True)
class Dog:
    name: str


@dataclass
class Tree:
    """A label and its subtrees."""

    label: str
    children: list["Tree"] = field(default_factory=list)


@dataclass
class Ticket:
    id: UUID = field(default_factory=uuid4)


class Point(NamedTuple):
    x: int
    y: int = 0


class Options(TypedDict):
    size: int
    note: NotRequired[str]


FORMS = [
    (None, None, None),
    (bool, True, True),
    (int, 1 << 70, 1 << 70),
    (float, 1.5, 1.5),
    (float, -math.inf, "-Infinity"),
    (str, "ü\0", "ü\0"),
    (bytes, b"\xff\0", "/wA="),
    (Any, {"a": [1, None]}, {"a": [1, None]}),
    (Color, Color.RED, "RED"),
    (Mode, Mode.READ | Mode.WRITE, 3),
    (Literal[1, True, "a", None], True, True),
    (Literal[b"a"], b"a", "YQ=="),
    (datetime, datetime(2030, 1, 31, 9, tzinfo=UTC), "2030-01-31T09:00:00+00:00"),
    (datetime, datetime(2030, 1, 31, 9, 0, 0, 5), "2030-01-31T09:00:00.000005"),
    (date, date(2030, 1, 31), "2030-01-31"),
    (timedelta, timedelta(minutes=1, microseconds=5), 60.000005),
    (UUID, UUID(int=10), "00000000-0000-0000-0000-00000000000a"),
    (Decimal, Decimal("1.50"), "1.50"),
    (frozenset[Cat], frozenset([Cat("Tom")]), [{"name": "Tom"}]),
    (Sequence[int], [1, 2], [1, 2]),
    (tuple[int, bytes], (1, b"a"), [1, "YQ=="]),
    (tuple[()], (), []),
    (Counter[Color], Counter([Color.RED]), {"RED": 1}),
    (Mapping[int, str], {-1: "a"}, {"-1": "a"}),
    (dict[Point, bool], {Point(1, 2): True}, [[{"x": 1, "y": 2}, True]]),
    (Tree, Tree("a", [Tree("b")]), {"label": "a", "children": [{"label": "b", "children": []}]}),
    (Options, {"size": 1}, {"size": 1}),
    (Patch, Patch(name="a", age=1), {"name": "a", "age": 1}),
    (int | str | None, "1", "1"),
    (float | int, 1 << 70, 1 << 70),
    (float | int, 0.5, 0.5),
    (float | str, "NaN", "NaN"),
    (Cat | list[Cat] | None, [Cat("Tom")], [{"name": "Tom"}]),
    (Cat | Dog, Dog("Rex"), {"Dog": {"name": "Rex"}}),
    (Cat | Dog | None, None, None),
    (str | bytes, b"a", {"bytes": "YQ=="}),
    (int | timedelta, timedelta(seconds=1), {"timedelta": 1.0}),
    (Sequence[int] | set[int], {1}, {"set[int]": [1]}),
]


@pytest.mark.parametrize(("annotation", "value", "form"), FORMS, ids=str)
def test_each_type_has_a_json_form(annotation, value, form):
    machine, received = echo_machine(annotation)
    description = described(machine)
    assert call(machine, "echo", {"value": form}) == form
    assert received == [value]
    assert class_of(received[0]) is type(value)  # a set arrives sorted
    assert description.request("echo", {"value": form}) == machine._typed.calls["echo"].encode((value,), {})
    validator(description).validate(form)


def test_null_argument_is_an_empty_list_unless_it_is_optional():
    assert call(echo_machine(list[int])[0], "echo", {"value": None}) == []
    assert call(echo_machine(list[int] | None)[0], "echo", {"value": None}) is None


MISFITS = [
    (int, True, "value must be an integer"),
    (int, 1.5, "value must be an integer"),
    (float, "1.5", "value must be a number"),
    (str, None, "value must be a string"),
    (bytes, "a b", "value must be a base64 string"),
    (Color, "BLUE", "value must be one of 'RED', 'GREEN'"),
    (Literal[1], True, "value must be one of 1"),
    (datetime, "tomorrow", "value must be a date and time"),
    (Decimal, 1.5, "value must be a decimal number in a string"),
    (Decimal, "sNaN", "value must be a decimal number in a string"),  # even == would raise an exception
    (list[int], {}, "value must be an array"),
    (tuple[int, int], [1], "value must have 2 items"),
    (dict[int, int], {"01": 1}, "value must have integers as its keys"),
    (Tree, {"label": "a", "children": [{}]}, "value.children[0].label is missing"),
    (Tree, {"label": "a", "lable": "b"}, "value has no 'lable'; it takes label, children"),
    (Ticket, {}, "value.id is missing"),  # each member would make up another id
    (int | Cat, "a", "value must be int or Cat"),
    (int | Cat, {"name": 1}, "value.name must be a string"),
    (Cat | Dog, {"name": "Rex"}, "value must be an object with one key that names its type: Cat or Dog"),
]


@pytest.mark.parametrize(("annotation", "form", "problem"), MISFITS, ids=str)
def test_caller_and_schema_reject_the_same_json(annotation, form, problem):
    description = described(echo_machine(annotation)[0])
    with pytest.raises(WrongArgument) as raised:
        description.request("echo", {"value": form})
    assert str(raised.value).startswith(f"Echo.echo: {problem}")
    assert not validator(description).is_valid(form)


def nested(depth, wrap, value):
    for _ in range(depth):
        value = wrap(value)
    return value


@pytest.mark.parametrize(
    ("annotation", "form", "problem"),
    [
        pytest.param(str, "\ud800", "not valid Unicode", id="surrogate"),
        pytest.param(float, 10**400, "must be a number", id="float"),
        pytest.param(timedelta, 1e300, "must be a number of seconds", id="timedelta"),
        pytest.param(Mode, 4, "must be a combination of the bits in 3", id="flag"),
        pytest.param(Mode, -1, "must be a combination of the bits in 3", id="negative flag"),
        pytest.param(date, "2030-02-30", "must be a date", id="date"),
        pytest.param(Decimal, "1e9999", "has more than 4,000 digits", id="decimal"),
        pytest.param(Any, nested(2000, lambda inner: [inner], 0), "nested too deeply", id="any"),
        pytest.param(
            Tree,
            nested(2000, lambda inner: {"label": "", "children": [inner]}, {"label": ""}),
            "nested too deeply",
            id="tree",
        ),
    ],
)
def test_json_beyond_the_range_of_a_type_is_rejected(annotation, form, problem):
    with pytest.raises(WrongArgument, match=problem):
        described(echo_machine(annotation)[0]).request("echo", {"value": form})


Loose = Flag("Loose", "ONE", boundary=EJECT)  # Loose(64) is a plain int
ODD_NUMBERS = [True, -100, 64, 1 << 64, 10**4000, -0.0, 1e308, math.nan, -8.6e13]
ODD_STRINGS = [
    "",
    "\0",
    "\ud800",
    "64",
    "NaN",
    "sNaN",
    "1e3999",
    "0001-01-01T00:00+23:59",
    "2030-01-01T00:00+00:00:00.5",
]
ODD_VALUES = [
    *ODD_NUMBERS,
    *ODD_STRINGS,
    *({text: 1} for text in ODD_STRINGS),
    None,
    [],
    *(nested(depth, lambda inner: [inner], 0) for depth in (49, 120)),
    *(nested(depth, lambda inner: {"label": "", "children": [inner]}, {"label": ""}) for depth in (24, 120)),
]
HASHED = [set[float], set[Decimal], set[datetime], set[Any], dict[Any, int], dict[Loose, int], dict[Decimal, int]]


@pytest.mark.parametrize("level", [4, 5])
def test_no_json_stops_a_member_or_prevents_a_snapshot(level):
    stored = 0
    for annotation in [*dict.fromkeys(annotation for annotation, _, _ in FORMS), Loose, *HASHED]:

        def keep(self, value):
            self.kept = [value]

        keep.__annotations__ = {"value": annotation, "return": None}
        cls = type("Keeper", (Machine,), {"__annotations__": {"kept": list[annotation]}, "keep": command(keep)})
        description = described(cls())
        for value in [form for odd in ODD_VALUES for form in (odd, [odd, odd], [[odd, 1], [odd, 2]])]:
            with suppress(WrongArgument):
                request = description.request("keep", {"value": value})
                machine, copy = cls(), cls()
                machine.__quorate__.use_level(level)
                machine.apply(request)
                snapshot = b"".join(machine.snapshot())
                copy.restore([snapshot])
                assert b"".join(copy.snapshot()) == snapshot, annotation
                stored += len(copy.kept)
    assert stored > 200


def expected_json(value):
    """Convert a generated value by its Python type, without the code under test."""
    if is_dataclass(value):
        return {each.name: expected_json(getattr(value, each.name)) for each in fields_of(value)}
    if hasattr(value, "_asdict"):
        return expected_json(value._asdict())
    if isinstance(value, dict):
        return {key: expected_json(item) for key, item in value.items()}
    if isinstance(value, (list, tuple, deque, set)):
        return [expected_json(item) for item in (sorted(value) if isinstance(value, set) else value)]
    if isinstance(value, datetime):
        return value.isoformat()
    return str(value) if isinstance(value, Decimal) else value


def test_generated_values_survive_a_round_trip_and_match_their_schema():
    checked = 0
    for seed in range(40):
        dice, known = generated.Dice(seed), list(generated.SCALARS)

        def new(kind, dice=dice):
            value = kind.make(dice, new)
            if kind.change and not dice.below(4):
                kind.change(value, dice, new)
            return "b" if value == "\ud800" else value  # no request can carry a surrogate

        for number in range(6):
            known.append(kind := generated.draw(dice, known[-9:], f"Type{number}"))
            machine, received = echo_machine(kind.annotation)
            description = described(machine)
            matches = validator(description)
            for value in [new(kind) for _ in range(4)]:
                form = description.result("echo", machine.apply(machine._typed.calls["echo"].encode((value,), {})))
                assert form == expected_json(value), seed
                matches.validate(form)
                assert call(machine, "echo", {"value": form}, description) == form, seed
                assert expected_json(received[-1]) == form, seed
                checked += bool(form)
    assert checked > 500


def test_caller_sends_the_defaults_as_a_python_client_does():
    request = described(Stock()).request("reserve", {"for_ms": 5, "customer": "ann"})
    assert request == Stock._typed.calls["reserve"].encode(("ann",), {"for_ms": 5})
    machine, _ = echo_machine(Point)
    request = described(machine).request("echo", {"value": {"x": 1}})
    assert request == machine._typed.calls["echo"].encode((Point(1),), {})


def test_model_knows_which_fields_the_caller_set():
    machine, received = echo_machine(Patch)
    assert call(machine, "echo", {"value": {"age": 3}}) == {"name": "", "age": 3}
    assert received[0].model_fields_set == {"age"}


def test_records_with_the_same_name_stay_apart():
    machine, _ = echo_machine(tuple[Cat, make_dataclass("Cat", [("lives", int)])])
    form = [{"name": "Tom"}, {"lives": 9}]
    assert call(machine, "echo", {"value": form}) == form
    validator(described(machine)).validate(form)


def test_only_written_docstrings_are_described():
    schemas = described(echo_machine(tuple[Tree, Cat, Point, Options, Patch])[0]).types.record_schemas("")
    docs = {name: schema["description"] for name, schema in schemas.items() if "description" in schema}
    assert docs == {"Tree": "A label and its subtrees."}


class Faulty(Machine):
    @command
    def crash(self) -> None:
        raise KeyError

    @command
    def huge(self) -> int:
        return 1 << 20_000


def test_errors_say_whether_the_command_took_effect():
    with pytest.raises(Refused, match="only 10 left") as refused:
        call(Stock(), "reserve", {"customer": "ann", "count": 11})
    assert error_name(refused.value) == "SoldOut"
    with pytest.raises(CommandFailed):
        call(Faulty(), "crash", {})
    with pytest.raises(ResultNotKept, match="too long for JSON"):
        call(Faulty(), "huge", {})
    with pytest.raises(UnknownCommand, match="did you mean 'reserve'"):
        call(Stock(), "reserv", {})


@dataclass
class Note:
    text: str
    pinned: Annotated[bool, Since(2)] = False


class Notes(Machine):
    version = 2

    @command
    def add(self, note: Note, tag: Annotated[str, Since(2)] = "") -> Note:
        return note

    @query(since=2)
    def count(self) -> int:
        return 0


def test_description_has_only_the_active_version():
    machine = Notes()
    machine.use_version(1)
    old = described(machine)
    assert call(machine, "add", {"note": {"text": "a"}}) == {"text": "a"}
    with pytest.raises(UnknownCommand, match="version 2 takes effect once every member runs it"):
        call(machine, "count", {})
    for arguments in ({"note": {"text": "a"}, "tag": "b"}, {"note": {"text": "a", "pinned": True}}):
        with pytest.raises(WrongArgument):
            call(machine, "add", arguments)
    old_answer = machine.apply(old.request("add", {"note": {"text": "a"}}))

    machine.use_version(2)
    pinned = {"text": "a", "pinned": True}
    assert call(machine, "add", {"note": pinned, "tag": "b"}) == pinned
    assert call(machine, "count", {}) == 0
    # A description and an answer may come from either side of the upgrade.
    assert call(machine, "add", {"note": {"text": "a"}}, old) == {"text": "a"}
    assert described(machine).result("add", old_answer) == {"text": "a", "pinned": False}
