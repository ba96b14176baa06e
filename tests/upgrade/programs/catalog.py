"""A typed machine that every release since e54d83b can run, with types whose encoding has changed since."""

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

    @query
    def contents(self) -> tuple[dict[str, Item], list[Item]]:
        return self.items, self.history


ITEM = Item({"a": "on", "b": None}, Decimal("1.50"), datetime(2026, 7, 1, tzinfo=ZoneInfo("Europe/Berlin")))
