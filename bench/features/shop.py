"""The members' typed machine."""

from dataclasses import dataclass

from quorate import Machine, command, query


@dataclass
class Line:
    item: str
    count: int
    price: float


class Shop(Machine):
    orders: dict[str, list[Line]]

    @command
    def place(self, id: str, lines: list[Line]) -> int:
        self.orders[id] = lines
        return len(self.orders)

    @query
    def order(self, id: str) -> list[Line]:
        return self.orders[id]
