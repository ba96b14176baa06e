"""A generic record is rejected, with a remedy."""

import pytest

from quorate import InvalidMachine
from tests.typed.calls import copy
from tests.typed.modules import load

__all__ = ["load"]

VARIABLE = "T = TypeVar('T')\n"
DATACLASSES = [VARIABLE + "@dataclass\nclass Box(Generic[T]): item: T", "@dataclass\nclass Box[T]: item: T"]
OTHERS = [VARIABLE + f"class Box({base}, Generic[T]): item: T" for base in ("NamedTuple", "TypedDict")]


@pytest.mark.parametrize("box", DATACLASSES + OTHERS)
def test_generic_record_is_rejected(load, box):
    with pytest.raises(InvalidMachine, match=r"Shop.boxes: the generic class Box\[int\] .* with concrete field types"):
        load(box, "class Shop(Machine): boxes: list[Box[int]]")
    with pytest.raises(InvalidMachine, match="Box.item: T is a type variable; use a concrete type"):
        load(box, "class Shop(Machine): boxes: list[Box]")


@pytest.mark.parametrize("box", DATACLASSES)
def test_subclass_with_concrete_field_types_is_accepted(load, box):
    shop = load(box, "@dataclass\nclass IntBox(Box[int]): item: int", "class Shop(Machine): boxes: list[IntBox]")
    machine = shop.Shop()
    machine.boxes.append(shop.IntBox(1))
    assert copy(machine).boxes == [shop.IntBox(1)]
