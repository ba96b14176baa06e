"""Versions of a typed machine."""

from dataclasses import dataclass
from typing import Annotated

from quorate import Machine, Refused, Since, Was, command, query


@dataclass
class Item:  # the gateway has a schema of the same name
    label: str
    parts: list["Item"]


class Taken(Refused):
    pass


class Shop(Machine):
    name = "shop"
    items: dict[str, Item]

    @command
    def add(self, key: str, item: Item) -> int:
        """Add an item, and return how many there are."""
        if key in self.items:
            raise Taken(f"{key} is taken")
        self.items[key] = item
        return len(self.items)

    @command
    def crash(self) -> None:
        raise KeyError

    @query
    def item(self, key: str) -> Item:
        return self.items[key]

    @query
    def größe(self, scale: float = 1.0) -> float:
        return scale * len(self.items)


class LaterShop(Shop):
    version = 2

    @command(since=2)
    def clear(self, reason: Annotated[str, Since(2)] = "") -> str:
        self.items.clear()
        return reason


class ClosingShop(Shop):
    @command
    def clear(self) -> list[Item]:
        removed, self.items = list(self.items.values()), {}
        return removed


class DiscountShop(Shop):
    @command
    def add(self, key: str, item: Item, discount: int = 0) -> int:
        return super().add(key, item)


@dataclass
class PricedItem:
    title: Annotated[str, Was("label")]
    parts: list["PricedItem"]
    price: int = 0


class GrownShop(Machine):
    """`Shop` with renames and additions, at the same version."""

    name = "shop"
    stock: Annotated[dict[str, PricedItem], Was("items")]
    reason: str = ""

    @command(was="add")
    def put(self, code: Annotated[str, Was("key")], item: PricedItem, discount: int = 0) -> int:
        item.price -= discount
        self.stock[code] = item
        return len(self.stock)

    @command
    def crash(self) -> None:
        raise KeyError

    @command
    def clear(self, reason: str) -> str:
        self.reason = reason
        return reason

    @query
    def item(self, code: Annotated[str, Was("key")]) -> PricedItem:
        return self.stock[code]
