"""The sets that a state holds: their order depends on their content alone, and otherwise they act like any set."""

import copy
import decimal
import operator
import pickle
import random
from collections import Counter, deque
from dataclasses import dataclass, field
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum, Flag, IntEnum, StrEnum
from ipaddress import ip_address, ip_interface, ip_network
from pathlib import PurePosixPath
from typing import NamedTuple
from uuid import UUID
from zoneinfo import ZoneInfo

import pytest
from pydantic import BaseModel, HttpUrl

from quorate.actors.runtime.slices import steps
from quorate.typed.transactions import set_index
from quorate.typed.transactions.set_order import sort_key
from quorate.typed.transactions.sets import MAX_UNINDEXED, SortedFrozenSet, SortedSet

Color = Enum("Color", "RED BLUE")
Right = Flag("Right", "READ WRITE")
Size = IntEnum("Size", {"LARGE": 7})
Word = StrEnum("Word", {"FIRST": "b"})


class Point(NamedTuple):
    x: int
    y: int


@dataclass(frozen=True)
class Seat:
    row: int
    note: str = field(default="", compare=False)


class Tag(BaseModel, frozen=True):
    name: str | None


@dataclass
class Guest:
    visits: list[int]
    id: int

    def __hash__(self):
        return self.id

    def __eq__(self, other):
        return self.id == other.id


# Stored logs depend on this order.
ASCENDING = [
    None,
    *(float("-inf"), -1, False, Decimal("0.1"), 0.1, True, Size.LARGE, 10**30, Decimal("1e999999999"), float("nan")),
    *("", "B", "a", Word.FIRST, "é", b"", b"a"),
    *((), (None,), (1,), Point(1, 2), (1, "a"), (2, 0), ("a",)),
    *(frozenset(), frozenset({"b", 1}), frozenset("ac"), frozenset("b")),
    *(Color.BLUE, Color.RED, Right(0), Right.READ, Right.READ | Right.WRITE),
    *(date.min, date.max, datetime.min, datetime.max),
    datetime(2024, 10, 27, 0, 30, tzinfo=UTC),
    datetime(2024, 10, 27, 2, 30, tzinfo=ZoneInfo("Europe/Berlin")),  # the same instant, but not equal
    datetime(2024, 10, 27, 2, 30, tzinfo=ZoneInfo("Europe/Paris")),
    datetime(2024, 10, 27, 1, tzinfo=UTC),
    *(time(1), time(2), time(0, tzinfo=UTC), timedelta(-1), timedelta(0, 1), UUID(int=1), UUID(int=256)),
    *(PurePosixPath("a-b"), PurePosixPath("a/b")),
    *(ip_address("9.0.0.0"), ip_network("9.0.0.0/8"), ip_interface("9.0.0.0/8"), ip_address("10.0.0.0")),
    *(ip_address("::1"), ip_address("::1%a"), HttpUrl("http://a.example"), HttpUrl("http://b.example")),
    *(Tag(name=None), Seat(2), Seat(10), Tag(name="a")),
]


class Recorded(SortedSet):
    """Keeps a second copy of its items, by the three primitives alone."""

    __slots__ = ("mirror",)

    def _insert(self, item):
        assert item not in self.mirror
        super()._insert(item)
        self.mirror[item] = item

    def _delete(self, item):
        stored = super()._delete(item)
        assert self.mirror.pop(item) is stored
        return stored

    def clear(self):
        self.mirror.clear()
        super().clear()


@pytest.fixture(autouse=True)
def short_blocks(monkeypatch):
    monkeypatch.setattr(set_index, "_BLOCK", 4)


@pytest.mark.parametrize("count", [5, MAX_UNINDEXED, len(ASCENDING)])
def test_every_supported_type_has_a_fixed_order(count):
    for seed in range(20):
        chosen = random.Random(seed).sample(range(len(ASCENDING)), count)
        items, expected = [ASCENDING[at] for at in chosen], [ASCENDING[at] for at in sorted(chosen)]
        grown = SortedSet()
        with decimal.localcontext(traps=[decimal.FloatOperation, decimal.InvalidOperation]):
            grown.update(items)
            assert list(SortedSet(items)) == list(SortedFrozenSet(items)) == expected
            assert [grown.pop() for _ in items] == expected


@pytest.mark.parametrize("seed", range(12))
def test_random_changes_match_a_plain_set_and_use_the_primitives(seed):
    chance = random.Random(seed)
    pool = [*range(chance.choice([10, 200])), *[each / 2 for each in range(seed % 2 * 40)]]
    ours, plain = Recorded(), set()
    ours.mirror = {}
    for _ in range(400):
        item, items = chance.choice(pool), chance.choices(pool, k=chance.choice([3, 150]))
        name, argument = chance.choice(
            [(name, item) for name in ("add", "discard")] * 5
            + [(name, items) for name in ("update", "difference_update", "intersection_update", "__init__")]
            + [(name, set(items)) for name in ("symmetric_difference_update", "__ior__", "__isub__", "__iand__")]
            + [("__ixor__", chance.choice([ours, frozenset(items)]))]
        )
        getattr(plain, name)(argument)
        getattr(ours, name)(argument)
        if plain and chance.random() < 0.3:
            plain.remove(least := min(plain))
            assert ours.pop() == least
        assert ours == plain == ours.mirror.keys()
        assert list(ours) == sorted(plain)


@pytest.mark.parametrize("count", [9, 99])
@pytest.mark.parametrize(("cls", "base"), [(SortedSet, set), (Recorded, set), (SortedFrozenSet, frozenset)])
def test_copies_and_derived_sets_are_sorted(cls, base, count):
    names = [f"{number:03}" for number in range(count)]
    ours, plain, other = cls(reversed(names)), base(names), base([*names[::2], "x", "y"])
    pairs = [(each(ours), plain) for each in (cls.copy, copy.copy, copy.deepcopy)]
    pairs.append((pickle.loads(pickle.dumps(ours)), plain))
    for each in (operator.or_, operator.and_, operator.sub, operator.xor):
        pairs += [(each(ours, other), each(plain, other)), (each(other, ours), each(other, plain))]
    for name in ("union", "intersection", "difference", "symmetric_difference"):
        pairs.append((getattr(ours, name)(list(other)), getattr(plain, name)(other)))
    for derived, expected in pairs:
        assert type(derived) is (SortedSet if base is set else SortedFrozenSet)
        assert list(derived) == sorted(expected)


@pytest.mark.parametrize("cls", [SortedSet, SortedFrozenSet])
@pytest.mark.parametrize("operation", [operator.or_, operator.and_, operator.sub, operator.xor])
def test_result_of_an_operator_with_a_view_of_a_dict_is_sorted(cls, operation):
    keys = dict.fromkeys("acegikmxyz").keys()

    derived = operation(cls("abcdefghijklmn"), keys)

    assert type(derived) is SortedSet
    assert list(derived) == sorted(operation(set("abcdefghijklmn"), keys))


@pytest.mark.parametrize("cls", [SortedSet, SortedFrozenSet])
def test_builtins_see_the_order(cls):
    letters = "abcdefghijkl"
    ours = cls(letters)
    for consume in (
        list,
        tuple,
        deque,
        dict.fromkeys,
        Counter,
        "".join,
        lambda items: [*items],
        lambda items: (*items,),
    ):
        assert "".join(consume(ours)) == letters
    assert min(ours, key=len) == max(ours, key=len) == "a"


def test_repr_and_errors_are_those_of_a_plain_set():
    assert repr([SortedSet("ba"), SortedSet()]) == "[{'a', 'b'}, set()]"
    assert repr([SortedFrozenSet("ba"), SortedFrozenSet()]) == "[frozenset({'a', 'b'}), frozenset()]"
    ours = SortedSet([frozenset("a")])
    for wrong in (lambda: ours.add({"a"}), lambda: ours | ["a"], lambda: operator.ior(ours, ["a"])):
        with pytest.raises(TypeError):
            wrong()
    ours.remove({"a"})
    for missing in (ours.pop, lambda: ours.remove("a")):
        with pytest.raises(KeyError):
            missing()


@pytest.mark.parametrize("count", [1, 99])
@pytest.mark.parametrize("steps", [0, 1])
def test_change_during_iteration_raises(count, steps):
    ours = SortedSet(range(count))
    items = iter(ours)
    for _ in range(steps):
        next(items)
    ours.add(ours.pop() - 1)
    with pytest.raises(RuntimeError, match="during iteration"):
        next(items)


@pytest.mark.parametrize("count", [0, 99])
def test_delete_returns_the_stored_item(count):
    berlin = datetime(2024, 10, 27, 2, 30, tzinfo=ZoneInfo("Europe/Berlin"))
    pairs = [(1, 1.0), (Decimal("2.50"), 2.5), (Seat(1, "a"), Seat(1)), (berlin, berlin.replace(fold=1))]
    pairs += [(nan, nan) for nan in (float("nan"), float("nan"), float("nan"))]
    ours = SortedSet([*range(-count, 0), *[stored for stored, _ in pairs]])
    for stored, equal in pairs:
        ours.add(equal)
        assert ours._delete(equal) is stored
    assert list(ours) == list(range(-count, 0))


@pytest.mark.parametrize("count", [3, 99])
def test_order_follows_items_that_change(count):
    guests = [Guest([], number) for number in range(count)]
    ours = SortedSet(guests)
    guests[0].visits.append(1)
    assert list(ours) == [*guests[1:], guests[0]]
    assert ours._delete(Guest([], 0)) is guests[0]
    assert ours.pop() is guests[1]


def test_unsupported_values_do_not_break_sorting():
    cyclic = Guest([], -5)
    cyclic.visits.append(cyclic)
    strange = [object(), object(), 1j, len, (object(), 1), (object(), 2), cyclic]
    ours = SortedSet(range(99))
    ours.update(strange)
    assert len(list(ours)) == 99 + len(strange)
    ours.difference_update(strange)
    assert list(ours) == list(range(99))


@pytest.mark.parametrize("cls", [SortedSet, SortedFrozenSet])
@pytest.mark.parametrize("make", [str, lambda number: (number % 7, str(number))])
def test_large_set_is_sorted_in_slices(cls, make, monkeypatch):
    plain, built, keys = set(map(make, range(3000))), [], [0]

    def counted(item):
        keys[-1] += 1
        return sort_key(item)

    monkeypatch.setattr(set_index, "sort_key", counted)
    for _ in steps(lambda: built.append(cls(plain)), lambda: lambda: True, run_items=100):
        keys.append(0)
    assert len(keys) > 30
    assert max(keys) <= 100
    assert list(built[0]) == sorted(plain)
