"""A typed machine whose calls raise on request."""

from decimal import Decimal
from typing import Any

from quorate import Machine, Refused, command, query

ERRORS = {error.__name__: error for error in (KeyError, Refused, MemoryError, OSError, ImportError, RecursionError)}


class Overdrawn(Refused):
    def __init__(self, balance: Decimal):
        super().__init__("overdrawn")
        self.balance, self.tries, self.handle = balance, [1, 2], object()


class Faulty(Machine):
    steps: int
    values: list[Any]

    @command
    def fail(self, error: str) -> None:
        self.steps += 1
        raise ERRORS[error]("private")

    @command
    def fail_later(self, error: str, after_ms: int = 10) -> None:
        self.alarm(after_ms, self.fail, error)

    @command
    def withdraw(self) -> None:
        raise Overdrawn(Decimal("1.50"))

    @command
    def store(self, value: Any) -> None:
        self.values.append({"wrapped": [value]})

    @command
    def count(self, numbers: set[int], price: Decimal) -> int:
        return len(numbers)

    @query
    def has(self, value: Any) -> bool:
        return value in self.values
