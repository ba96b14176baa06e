"""The machine of `served.py`."""

from quorate import Machine, command, query

FEE = 10


class Shop(Machine):
    total: int

    @command
    def pay(self, cents: int) -> int:
        self.total += cents - FEE
        return self.total

    @query
    def fee(self) -> int:
        return FEE
