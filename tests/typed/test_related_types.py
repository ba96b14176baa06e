"""Which types count as wider or narrower, and how a class encodes its values as a related type does."""

from collections import defaultdict
from collections.abc import Sequence
from datetime import date
from typing import Annotated

import pytest
from annotated_types import MaxLen

from quorate import Machine
from quorate.typed.annotations import Kinds
from quorate.typed.encoding import VALUE_2, Misfit
from quorate.typed.safety.schema import FIELDS, Extraction, difference
from quorate.typed.safety.widening import adapted

pytestmark = pytest.mark.contract("T4")

KEY = FIELDS, "it"


class Empty(Machine):
    pass


def schema_with(hint):
    return Extraction(Empty, [Kinds().field("Empty", "it", hint, None)], [], {}).schema


def retyping(was, now):
    return difference(schema_with(was), schema_with(now), 1, relates=True).retyped.get((KEY, KEY))


def as_in_force(was, now, *, narrows=False, is_root=False):
    return adapted(Kinds().of(now), retyping(was, now).earlier, narrows=narrows, is_root=is_root)


@pytest.mark.parametrize(
    ("narrow", "wide", "retags"),
    [(date | int, date | int | None, False), (date, date | int, True), (int, date | int, True)],
)
def test_added_alternative_widens_a_type_and_its_removal_narrows_it(narrow, wide, retags):
    forth, back = retyping(narrow, wide), retyping(wide, narrow)

    assert (forth.widens, forth.narrows, forth.retags) == (True, False, retags)
    assert (back.widens, back.narrows, back.retags) == (False, True, retags)


@pytest.mark.parametrize(
    ("one", "other"), [(tuple[int, int], tuple[int, int, int]), (str, date | int), (list[int], Sequence[int])]
)
def test_types_that_cannot_read_each_others_data_are_unrelated(one, other):
    assert retyping(one, other) is None
    assert retyping(other, one) is None


@pytest.mark.parametrize(
    ("was", "now", "narrows"),
    [
        (date, date | None, False),
        (list[int] | None, list[int | str] | None, True),
        (date | int | None, int | None, False),
    ],
)
@pytest.mark.parametrize("is_root", [False, True])
def test_none_survives_unless_the_type_in_force_must_reject_it(was, now, narrows, is_root):
    kind = as_in_force(was, now, narrows=narrows, is_root=is_root)

    assert kind.read(kind.encode(None, VALUE_2), VALUE_2) is None


@pytest.mark.parametrize(("was", "now", "narrows"), [(date, date | None, True), (list[int] | None, list[int], False)])
def test_none_is_rejected_if_the_class_or_the_enforced_type_lacks_it(was, now, narrows):
    with pytest.raises(Misfit):
        as_in_force(was, now, narrows=narrows).read(None, VALUE_2)


def test_widened_scalar_does_not_start_to_write_none():
    with pytest.raises(Misfit):
        as_in_force(int, int | str).encode(None, VALUE_2)


def test_all_plain_alternatives_are_stored_untagged_while_a_plain_type_is_in_force():
    kind = as_in_force(int, date | int | str)

    assert [kind.encode(value, VALUE_2) for value in (1, "a")] == [1, "a"]


def test_narrowing_leaves_the_original_serializer_alone():
    own = Kinds().of(int | str)

    with pytest.raises(Misfit):
        adapted(own, retyping(int, int | str).earlier, narrows=True).read("a", VALUE_2)
    assert own.read("a", VALUE_2) == "a"


@pytest.mark.parametrize("items", [list, tuple])
def test_widened_type_does_not_write_a_none_that_it_could_not_read(items):
    was, now = (list[int], list[int | str]) if items is list else (tuple[int, ...], tuple[int | str, ...])
    kind = as_in_force(was, now)

    with pytest.raises(Misfit):
        kind.encode(None, VALUE_2)
    with pytest.raises(Misfit):
        kind.take_column([items([1]), None], VALUE_2)(VALUE_2)
    with pytest.raises(Misfit):
        kind.write_column([None], VALUE_2)
    assert as_in_force(was | None, now | None).encode(None, VALUE_2) is None


def test_widened_defaultdict_keeps_its_default():
    kind = as_in_force(defaultdict[str, list[int]], defaultdict[str, list[int | str]])

    assert kind.read([], VALUE_2)["missing"] == []


def test_widened_collection_keeps_its_bounds():
    now = Annotated[list[int | str], MaxLen(3)]

    assert as_in_force(list[int], now, is_root=True).bounds == Kinds().of(now).bounds != {}
