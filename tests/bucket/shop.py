"""The machine of `shop_app.py`. Tests copy this file, and edit their copy."""

from quorate import Machine, command, query

FEE = 10


class Shop(Machine):
    fees: list[int]
    notes: dict[str, list[int]]

    @command
    def pay(self) -> list[int]:
        self.fees.append(FEE)
        return list(self.fees)

    @command
    def note(self, topic: str, number: int) -> None:
        self.notes.setdefault(topic, []).append(number)

    @query
    def noted(self, topic: str) -> list[int]:
        return list(self.notes.get(topic, []))
