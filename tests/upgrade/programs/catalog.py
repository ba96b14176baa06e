"""A typed machine, and a client of it that runs under each release.

For each line "ENDPOINTS NAME" of its input, a new client adds items and prints the size of the catalog.
"""

import sys
from dataclasses import dataclass
from datetime import datetime
from decimal import Decimal
from typing import Literal, Optional
from zoneinfo import ZoneInfo

from quorate import Machine, Refused, command, query

Value = str | dict[str, Optional[Literal["on", "off"]]]  # noqa: UP045


@dataclass
class Item:
    value: Value
    price: Decimal
    added: datetime


@dataclass
class Percent:
    value: int

    def __post_init__(self):
        if not 0 <= self.value <= 100:
            raise ValueError("a percentage must be 0 to 100")


class Taken(Refused):
    def __init__(self, key):
        super().__init__(f"{key} is taken")
        self.key = key


class Catalog(Machine):
    items: dict[str, Item]
    history: list[Item]

    @command
    def add(self, key: str, item: Item) -> Item:
        if key in self.items:
            raise Taken(key)
        self.items[key] = item
        self.history.append(item)
        return item

    @command
    def discount(self, by: Percent) -> int:
        return by.value

    @query
    def size(self) -> int:
        return len(self.items)


def write(endpoints, name):
    item = Item({"a": "on", "b": None}, Decimal("1.50"), datetime(2026, 7, 1, tzinfo=ZoneInfo("Europe/Berlin")))
    with Catalog.client(endpoints) as catalog:
        for number in range(15):
            assert catalog.add(f"{name} {number}", item, timeout=60) == item
        try:
            catalog.add(f"{name} 0", item, timeout=60)
        except Taken:
            return catalog.size(timeout=60)
    raise AssertionError("a key was taken twice")


if __name__ == "__main__":
    for line in sys.stdin:
        print(write(*line.split()), flush=True)
