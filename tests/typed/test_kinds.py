"""Supported values survive a round trip, and unsupported ones are rejected with an error that names them."""

from collections import Counter, defaultdict, deque
from dataclasses import dataclass, field
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from enum import Enum, Flag
from typing import Annotated, Any, Dict, Literal, NewType  # noqa: UP035
from uuid import UUID

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorate import InvalidMachine, Machine, Since, command
from quorate.typed.annotations import Kinds
from quorate.typed.encoding import REQUEST_2, VALUE_1, VALUE_2, Misfit
from quorate.typed.packing import pack, unpack
from quorate.typed.records import Field
from quorate.typed.snapshots import Wanted, capture, encode, read

HEADING = {"version": 1, "now_ms": 0}


def kind_of(annotation):
    kinds = Kinds()
    kind = kinds.of(annotation)
    kinds.finish()
    return kind


def saved(kind, value):
    return b"".join(encode("M", HEADING, capture("M", [(Field("field", kind, None), value)], VALUE_1), VALUE_1))


Color = Enum("Color", "RED GREEN")


class Right(Flag):
    READ = 1
    WRITE = 2


Id = NewType("Id", str)


@dataclass(frozen=True)
class Point:
    x: int
    y: float = 0.0


@dataclass
class Shape:
    id: Id
    color: Color | None
    points: list[Point] = field(default_factory=list)
    extra: dict[str, Any] = field(default_factory=dict)
    size: int = field(init=False, default=7)


@dataclass(slots=True)
class Slotted:
    only: bytes


texts = st.text(st.characters(exclude_categories=("Cs",)), max_size=5)
natural = st.recursive(
    st.none() | st.booleans() | st.integers() | texts | st.binary(max_size=5),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(texts, inner, max_size=3),
    max_leaves=5,
)
points = st.builds(Point, st.integers(), st.floats(allow_nan=False) | st.integers())
shapes = st.builds(Shape, texts, st.none() | st.sampled_from(Color), st.lists(points, max_size=3))

VALUES = [
    (int, st.integers()),
    (float, st.floats(allow_nan=False) | st.integers()),
    (int | str | None, st.integers() | texts | st.none()),
    (bytes, st.binary()),
    (list[int], st.lists(st.integers())),
    (tuple[int, ...], st.lists(st.integers()).map(tuple)),
    (tuple[int, str | None], st.tuples(st.integers(), texts | st.none())),
    (set[int | str], st.sets(st.integers() | texts)),
    (frozenset[Color], st.frozensets(st.sampled_from(Color))),
    (deque[str], st.lists(texts).map(deque)),
    (dict[str, list[int]], st.dictionaries(texts, st.lists(st.integers(), max_size=2))),
    (dict[Point, Color], st.dictionaries(points, st.sampled_from(Color), max_size=3)),
    (dict[int, int], st.dictionaries(st.integers(), st.integers())),
    (Color, st.sampled_from(Color)),
    (Right, st.sampled_from([Right(0), Right.READ, Right.READ | Right.WRITE])),
    (Literal["a", 1], st.sampled_from(["a", 1])),
    (datetime, st.datetimes() | st.datetimes(timezones=st.just(UTC))),
    (date | None, st.dates() | st.none()),
    (datetime | date | int, st.datetimes() | st.dates() | st.integers()),
    (timedelta, st.timedeltas()),
    (Decimal, st.decimals(allow_nan=False, places=3)),
    (UUID, st.uuids()),
    (Any, natural),
    (Shape, shapes),
    (dict[str, Shape], st.dictionaries(texts, shapes, max_size=3)),
    (Shape | Point | None, shapes | points | st.none()),
    (Slotted, st.builds(Slotted, st.binary())),
]


def types(value):
    """The types of a value and of what is in it; equality alone takes 1 for 1.0."""
    if isinstance(value, dict):
        return [dict, *map(types, value), *map(types, value.values())]
    if isinstance(value, (list, tuple, deque)):
        return [type(value), *map(types, value)]
    return type(value)


@pytest.mark.parametrize(("annotation", "values"), VALUES, ids=lambda each: str(each)[:40])
@given(data=st.data())
def test_value_survives_a_round_trip(annotation, values, data):
    value = data.draw(values)
    kind = kind_of(annotation)

    found = kind.read(unpack(pack(kind.encode(value, REQUEST_2))), REQUEST_2)
    assert (found, types(found)) == (value, types(value))

    content = saved(kind, value)
    cut = len(content) // 2
    fields = read([content[:cut], content[cut:]], lambda *_: Wanted({"field": Field("field", kind, None)}), 1).values
    assert (fields["field"], types(fields["field"])) == (value, types(value))
    if isinstance(value, dict):
        assert list(found) == list(fields["field"]) == list(value), "the order is part of the state"


ANNOTATIONS = [annotation for annotation, _ in VALUES]


class Every(Machine):
    """A machine that takes a value of each type."""

    taken: int

    @command
    def take(self, value: bytes) -> None:
        self.taken += 1


for number, annotation in enumerate(ANNOTATIONS):

    def take_one(self, value):
        self.taken += 1

    take_one.__name__, take_one.__annotations__ = f"take_{number}", {"value": annotation, "return": None}
    setattr(Every, f"take_{number}", command(take_one))


class Complete(Every):
    """The same with all of its commands."""


texts_of_types = texts | st.sampled_from(["RED", "nan", "1e5", "2026-01-01", "2026-13-01T00:00", "Point", "int"])
foreign = st.recursive(
    natural | texts_of_types | st.integers(min_value=10**20),
    lambda inner: (
        st.lists(inner, max_size=4) | st.dictionaries(texts_of_types | st.sampled_from("xy"), inner, max_size=3)
    ),
    max_leaves=5,
)


@settings(max_examples=500)
@given(st.integers(0, len(ANNOTATIONS) - 1), foreign, st.binary(max_size=3))
@pytest.mark.long
def test_malformed_request_does_not_stop_a_member(number, plain, junk):
    machine = Complete()
    request = b"1 take_%d(value)" % number + pack([plain])
    for each in (request, request + junk, request[: -len(junk)] + junk):
        taken = machine.taken
        answer = unpack(machine.apply(each))
        assert (answer is None) == (machine.taken == taken + 1)
        b"".join(machine.snapshot())


def test_set_encoding_is_independent_of_order():
    kind = kind_of(set[int])
    assert list({8, 0}) != list({0, 8})
    assert kind.encode({8, 0}, VALUE_2) == kind.encode({0, 8}, VALUE_2)
    assert saved(kind, {8, 0}) == saved(kind, {0, 8})


@pytest.mark.parametrize(
    ("annotation", "value", "told"),
    [
        (int, "1", "x must be int, not str"),
        (int, 1.0, "x must be int, not float"),
        (int | None, "1", "x must be int | None, not str"),
        (list[int], (1,), "x must be list[int], not tuple"),
        (list[int], [1, None], "x[…] must be int, not None"),
        (dict[str, int], {"secret": "2"}, "x[…] must be int, not str"),
        (dict[str, int], defaultdict(int), "x must be dict[str, int], not defaultdict"),
        (deque[int], deque([1], maxlen=3), "x must be deque[int] without maxlen, which would be lost, not deque"),
        (Shape, Point(1), "x must be Shape, not Point"),
        (Shape, Shape(Id("a"), "red"), "x.color must be Color | None, not str"),
        (Shape, Shape(Id("a"), None, [Point(1), Point("1")]), "x.points[…].x must be int, not str"),
        (Point | Shape, 1, "x must be Point | Shape, not int"),
        (tuple[int, str], (1,), "x must be tuple[int, str], not tuple"),
        (Literal["a", 1], True, "x must be Literal['a', 1], not bool"),
        (Literal["a", 1], [], "x must be Literal['a', 1], not list"),
        (date, datetime(2026, 1, 1), "x must be date, not datetime"),
        (
            Any,
            (1,),
            "x must be None, bool, int, float, str, bytes, or lists and dicts of these with str as keys, not tuple",
        ),
    ],
    ids=str,
)
def test_value_of_the_wrong_type_is_rejected(annotation, value, told):
    with pytest.raises(Misfit) as refused:
        kind_of(annotation).encode(value, VALUE_2)
    assert refused.value.describe("x") == told


def test_too_deeply_nested_value_is_rejected_on_every_member():
    value = []
    for _ in range(100):
        value = [value]
    with pytest.raises(Misfit, match="nested at most 16 deep"):
        kind_of(Any).encode(value, VALUE_1)


@dataclass
class Late:
    tags: Annotated[str, Since(2)]


@pytest.mark.parametrize(
    ("annotation", "told"),
    [
        (complex, "values of type complex cannot be replicated; use None, bool, int"),
        (list, r"^list is missing its type parameters; write list\[int\], for example"),
        (
            list[Dict],  # noqa: UP006
            r"^Dict is missing its type parameters; write dict\[str, int\], for example",
        ),
        (list[complex], "values of type complex cannot"),
        (Counter, "Counter is missing its type parameters"),
        (defaultdict[str, Point], "needs a default value, but Point has no empty value"),
        (Late, "Late.tags was added in version 2, so it needs a default"),
    ],
    ids=str,
)
def test_unsupported_type_is_rejected(annotation, told):
    with pytest.raises(InvalidMachine, match=told):
        kind_of(annotation)


@dataclass
class Then:
    a: str
    dropped: int = 1


@dataclass
class Now:
    b: int = 5
    a: str = ""


def test_dataclass_fields_can_be_added_removed_and_reordered():
    then, now = kind_of(Then), kind_of(Now)
    assert now.read(then.encode(Then("x"), VALUE_2), VALUE_2) == Now(5, "x")
    with pytest.raises(Misfit):
        kind_of(Now).read(then.encode(Then("x"), VALUE_2), REQUEST_2)
    with pytest.raises(Misfit, match="a value for a, which has no default"):
        then.read({"dropped": 1}, VALUE_2)


def test_newer_field_with_its_default_value_is_omitted():
    @dataclass
    class Job:
        id: str
        tags: Annotated[tuple[str, ...], Since(3)] = ()

    kind = kind_of(dict[str, Job])
    old, new = kind.encode({"a": Job("a")}, REQUEST_2), kind.encode({"a": Job("a", ("x",))}, REQUEST_2)
    assert old == ["a", {"id": "a"}]
    assert (kind.needs(old, REQUEST_2), kind.needs(new, REQUEST_2)) == (1, 3)
    assert kind.read(old, REQUEST_2) == {"a": Job("a")}


def test_snapshot_with_a_removed_enum_member_is_rejected_by_name():
    content = saved(kind_of(list[Color]), [Color.RED])
    less = kind_of(list[Enum("Color", "GREEN")])
    with pytest.raises(ValueError, match=r"field\[…\] is Color.RED, which this program does not know"):
        read([content], lambda *_: Wanted({"field": Field("field", less, None)}), 1)
