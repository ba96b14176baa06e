"""A machine whose declared checks double a number, so that its results show how often they have run."""

from dataclasses import dataclass
from typing import Annotated

from pydantic import AfterValidator

from quorate import Machine, command, query


def double(number):
    if number < 0:
        raise ValueError("too small")
    return 2 * number


Doubled = Annotated[int, AfterValidator(double)]


@dataclass(frozen=True)
class Payment:
    cents: int

    def __post_init__(self):
        object.__setattr__(self, "cents", double(self.cents))


class Till(Machine, stop_on_error=True):
    payments: list[Payment]
    total: Doubled = 0

    @command
    def pay(self, payment: Payment, tip: Doubled) -> Doubled:
        self.payments.append(payment)
        self.total += payment.cents + tip
        return self.total

    @query
    def plus(self, cents: Doubled) -> int:
        return self.total + cents
