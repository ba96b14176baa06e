"""Machines that hold many values, in each of the ways that a snapshot treats differently."""

from binascii import crc32
from collections import Counter, OrderedDict, defaultdict, deque
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta, timezone
from enum import StrEnum
from typing import Annotated, Any, Literal, NamedTuple, NotRequired, TypedDict
from uuid import UUID
from zoneinfo import ZoneInfo

import pydantic

from quorate import Machine, Since

Stage = StrEnum("Stage", "NEW PAID")
ZONES = {7: ZoneInfo("Europe/Berlin"), 260: timezone(timedelta(0), "GMT")}


@dataclass
class Order:
    note: str
    cents: int


@dataclass(frozen=True, slots=True)
class Parcel:
    sent: datetime
    stage: Stage
    size: Literal["small", "large"]
    order: Order | None
    tags: list[str]
    scans: dict[str, int]
    route: Annotated[list[int], Since(2)] = field(default_factory=lambda: [1, 2, 3, 4])


class Account(pydantic.BaseModel):
    name: str
    closed: datetime | None = None


class Regional(Account):
    region: Annotated[str, Since(2)] = "eu"


class Point(NamedTuple):
    y: int
    x: tuple[str, int]


class Line(TypedDict):
    text: str
    count: NotRequired[int]


@dataclass
class Book:
    orders: dict[str, Order]


@dataclass(eq=False)
class Node:
    next: "Node | None"


def order(at):
    return Order(f"leave it at door {at:030}", 1 << 70 if at == 5 else at)


def orders(numbers):
    return {f"order-{at}": order(at) for at in numbers}


def moment(at):
    return datetime(2026, 1, 1, microsecond=at, tzinfo=ZONES.get(at, UTC), fold=at == 20)


def parcel(at):
    route = [1, 2, 3, at % 5]
    return Parcel(moment(at), Stage.NEW, "small", order(at) if at % 3 else None, ["a"] * (at % 4), {"b": at}, route)


def account(at):
    return Account(name=str(at), closed=moment(at)) if at % 3 else Account(name="")


def indexed(numbers):
    by_id = orders(numbers)
    return by_id, list(by_id.values())[::2]


def linked(numbers):
    node = None
    for _ in numbers:
        node = Node(node)
    return node


SHAPES = {
    "dict": (dict[str, Order], orders),
    "rich records": (list[Parcel], lambda numbers: list(map(parcel, numbers))),
    "models": (deque[Account], lambda numbers: deque(map(account, numbers))),
    "later fields": (
        list[Regional],
        lambda numbers: [Regional(name="") if at % 99 else Regional(name="", region="us") for at in numbers],
    ),
    "records as keys": (dict[Point, Point], lambda numbers: {Point(at, ("", 0)): Point(0, ("", at)) for at in numbers}),
    "optional records": (list[Order | None], lambda numbers: [order(at) if at % 2 else None for at in numbers]),
    "tuples": (tuple[Point, ...], lambda numbers: tuple(Point(at, ("\ud800", at)) for at in numbers)),
    "typed dicts": (list[Line], lambda numbers: [{"count": at, "text": ""} if at else {"text": ""} for at in numbers]),
    "in a record": (Book | None, lambda numbers: Book(orders(numbers))),
    "under two keys": (dict[int, Book], lambda numbers: {at: Book(orders(numbers[at::2])) for at in range(2)}),
    "short lists": (
        list[list[Order]] | None,
        lambda numbers: [list(map(order, numbers[at : at + 100])) for at in numbers[::100]],
    ),
    "in a union": (list[bytes] | list[datetime] | None, lambda numbers: list(map(moment, numbers))),
    "unions": (list[Order | Book], lambda numbers: [order(at) if at % 3 else Book({}) for at in numbers]),
    "any": (dict[str, Any], lambda numbers: {"all": {f"{at:040}": [at, {"a": None}] for at in numbers}}),
    "set": (set[str], lambda numbers: {Stage.NEW, *map(str, numbers)}),
    "frozenset": (frozenset[UUID | None], lambda numbers: frozenset([None, *(UUID(int=at**7) for at in numbers)])),
    "set of moments": (set[datetime], lambda numbers: set(map(moment, numbers))),
    "defaultdict": (defaultdict[int, set[int]], lambda numbers: defaultdict(set, {at: {at, 8} for at in numbers})),
    "counter": (Counter[str], lambda numbers: Counter(map(str, numbers))),
    "ordered dict": (OrderedDict[str, Order], lambda numbers: OrderedDict(orders(numbers))),
    "shared": (tuple[dict[str, Order], list[Order]] | None, indexed),
    "linked": (Node | None, linked),
    "alarms": (int, len),
}


def filled(shape, count):
    annotation, make = SHAPES[shape]

    class Holder(Machine):
        version = 2
        value: annotation

        def ring(self, number): ...

    machine = Holder()
    machine.use_version(1)
    machine.value = make(range(count))
    for at in range(count if shape == "alarms" else 0):
        machine.alarm(1 + at % 7, machine.ring, at)
    return machine


def checksums(machine):
    """Return a checksum of the snapshot in encoding 2, and those of the fields that replicas compare."""
    return [crc32(b"".join(machine.__quorate__.trial())), machine.__quorate__.by_field()[1]]
