"""The machine under test. The environment selects its kind of record and its release."""

import os
from dataclasses import dataclass
from typing import TYPE_CHECKING

from quorate import Machine, command, query

RELEASE = int(os.environ.get("SHOP_RELEASE", "1"))

if TYPE_CHECKING or os.environ.get("SHOP_RECORD") != "pydantic":

    @dataclass
    class Order:
        customer: str
        note: str
        cents: int
        paid: bool = False
        if RELEASE > 1:
            coupon: str = ""

else:
    from pydantic import BaseModel

    class Order(BaseModel):
        customer: str
        note: str
        cents: int
        paid: bool = False
        if RELEASE > 1:
            coupon: str = ""


def new_orders(first: int, count: int) -> dict[str, Order]:
    return {
        f"order-{i:012}": Order(customer=f"customer-{i:09}@example.com", note=f"leave it at door {i:018}", cents=i)
        for i in range(first, first + count)
    }


class Shop(Machine):
    orders: dict[str, Order]
    payments: int

    @command
    def add(self, first: int, count: int) -> None:
        self.orders.update(new_orders(first, count))

    @command
    def pay(self) -> int:
        """Change one order, differently in each release. Return the release."""
        self.payments += 1
        if self.orders:
            order = self.orders[f"order-{self.payments % len(self.orders):012}"]
            order.cents += RELEASE
            order.paid = True
        return RELEASE

    @query
    def count(self) -> int:
        return len(self.orders)
