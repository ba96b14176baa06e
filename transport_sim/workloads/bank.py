"""The typed machine of the simulator's own runs, in four releases, and its client (contract T4, T6)."""

from collections.abc import Generator
from dataclasses import dataclass
from datetime import datetime
from typing import Annotated, Any
from uuid import UUID

from quorate.actors.errors import ResultNotKept
from quorate.raft.errors import NoEffect, OutcomeUnknown
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.typed import MAX_SKEW_MS, START_MS
from quorate.typed.declarations import Since, Was, command
from quorate.typed.errors import NeedsVersion, UnknownCommand
from quorate.typed.safety.schema import FIELDS

from .requests import SimClient
from .vault import Vault

CLEARING_MS = 300
TILLS = 3
MAX_CLOCK_ERROR_S = MAX_SKEW_MS / 1000 + 1

Receipt = tuple[int, datetime, UUID, int]  # begins with the balance, and ends with the fee


@dataclass
class Payment:
    """A nested type."""

    amount: int


@dataclass
class DatedPayment(Payment):
    """The same type in later releases."""

    at: datetime | None = None


@dataclass
class Till:
    """A record that commands change in place, so that a capture must copy it."""

    payments: int = 0


class _Bank(Vault):
    name = "Bank"
    payments: int
    points: int
    tills: dict[int, Till]
    uncleared: set[UUID]

    def receipt(self, balance: int) -> Receipt:
        self.payments += 1
        self.tills.setdefault(self.payments % TILLS, Till()).payments += 1
        self.points += self.reward()
        self.uncleared.add(id := self.uuid())
        self.alarm(int(CLEARING_MS * self.random()), self.clear, id)
        return balance, self.now(), id, self.fee()

    def reward(self) -> int:
        return 1

    def fee(self) -> int:
        return 0

    def clear(self, id: UUID) -> None:
        self.uncleared.remove(id)


class First(_Bank):
    """The release that bootstraps the cluster."""

    total: int
    last: Payment | None = None

    @command
    def add(self, n: int) -> Receipt:
        self.total += n
        self.last = Payment(n)
        return self.receipt(self.total)

    def _overreach(self) -> None:
        self.add(1)


class _Renamed(_Bank):
    last: DatedPayment | None = None
    deposits: int  # an existing command writes it before it is in force

    @command(was="add")
    def deposit(self, amount: Annotated[int, Was("n")], tip: int = 0) -> Receipt:
        self.deposits += 1
        self.last = DatedPayment(amount, self.now())
        return self.receipt(self.credit(amount + tip))

    def credit(self, amount: int) -> int:
        raise NotImplementedError

    def _overreach(self) -> None:
        self.deposit(1)

    def reward(self) -> int:
        return 1 + self.payments % 2  # an edit without a version, which no result shows


class Extended(_Renamed):
    """Renames a command, an argument and a field, and adds one of each."""

    euros: Annotated[int, Was("total")]

    @command
    def gift(self, amount: int) -> Receipt:
        return self.receipt(self.credit(amount))

    def credit(self, amount: int) -> int:
        self.euros += amount
        return self.euros


class Trimmed(_Renamed):
    """Follows `Migrated`, and removes a field and a command."""

    version = oldest = 2
    cents: Annotated[int, Since(2)]

    def credit(self, amount: int) -> int:
        self.cents += 100 * amount
        return self.cents // 100

    def fee(self) -> int:
        return self.payments % 2  # one that only results show


class Migrated(Extended, Trimmed):
    """Moves the balance to another field."""

    oldest = 1

    def migrate(self, before: int) -> None:
        self.cents, self.euros = 100 * self.euros, 0

    def credit(self, amount: int) -> int:
        return (Extended if self.version_in_force == 1 else Trimmed).credit(self, amount)


class Undeclared(_Bank):
    """Retypes and removes parts without declaring it, so every member must refuse it."""

    last: str


def edited(release: type[Any], payment: int) -> type[Any]:
    """Return a release with an edited body: the payment with this number gets another result."""

    class Edited(release):  # type: ignore[misc]
        def fee(self) -> int:
            if self.payments != payment:
                return int(release.fee(self))
            self._inside.rewritten_after = self._inside.release.restores
            return -1

        def _overreach(self) -> None:
            pass  # `fee` would note a result that is undone

    return Edited


def has_used_addition(bank: Any) -> bool:
    """Whether all replicas have had the fields that `First` lacks, and they hold data. Until then, a rollback works."""
    in_force = bank.__quorate__.schema
    is_adopted = in_force.schema is not None and "deposits" in in_force.schema.parts[FIELDS]
    return is_adopted and bool(in_force.filled if isinstance(bank, First) else bank.deposits)


def teller(client: SimClient) -> Generator[Any, Any]:
    """Pay in through an old and a new class, and check each receipt against the earlier answers."""
    old, new, rng = First.on(client), Migrated.on(client), client.rng
    pause_s = rng.pick((0.02, 0.1, 0.1, 1.0))  # in a long pause, additions stay unused and can be rolled back
    paid, unknown, latest_s, ids = 0, 0, -MAX_CLOCK_ERROR_S, set()
    while True:
        yield client.sleep(0.001 + pause_s * rng.unit())
        amount, began_s = rng.between(1, 9), client.now
        try:
            pay = rng.pick((old.add, new.deposit, new.gift, lambda n: new.deposit(0, tip=n)))
            balance, at, id, _ = yield pay(amount)
        except NeedsVersion, UnknownCommand, NoEffect:
            continue
        except OutcomeUnknown, ResultNotKept:
            unknown += amount
            continue
        paid += amount
        if not paid <= balance <= paid + unknown:
            raise InvariantError("T4", f"the balance is {balance}, but {paid} to {paid + unknown} were paid in")
        before_s, latest_s = latest_s, at.timestamp() - START_MS / 1000
        if not max(before_s, began_s - MAX_CLOCK_ERROR_S) <= latest_s <= client.now + MAX_CLOCK_ERROR_S:
            raise InvariantError("T6", f"now() is {at}, which goes back or is no member's wall clock")
        if id in ids:
            raise InvariantError("T6", f"uuid() repeats {id}")
        ids.add(id)
