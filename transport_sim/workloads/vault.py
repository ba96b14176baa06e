"""A part of every typed machine in the simulator's own runs: careless Python, and random calls that make it fail.

Its commands and alarms change the state first and fail last, and its query edits what it reaches. `vault_model.py`
predicts each of these calls.
"""

import random
import time
from collections import deque
from collections.abc import Generator
from contextlib import suppress
from dataclasses import dataclass
from heapq import heappop, heappush
from typing import TYPE_CHECKING, Any
from uuid import uuid4

from quorate.raft.driver.requests import LINEARIZABLE, STALE
from quorate.raft.errors import NoEffect
from quorate.raft.features import TRANSACTION_LEVEL
from quorate.transport_sim.world.rng import RandomSource
from quorate.typed.declarations import command, query
from quorate.typed.errors import Refused
from quorate.typed.machine import Machine

from .requests import SimClient

CUSTOMERS = 6
BOXES = (24, 0, 40, 8, 32, 16)  # their hashes collide, so the order of a built-in set depends on its history
LOBBY_SEATS = 3
RENT_MS = 60
TIMEOUT_S = 0.2

# How a call ends, after it has made its changes.
RETURNS = ""
REFUSES = "refuses"
CRASHES = "crashes"
READS_CLOCK = "clock"
HIDES_CLOCK = "hidden clock"
DRAWS = "random"
MAKES_ID = "uuid"
MISFITS_FIELD = "bad field"
MISFITS_ITEM = "bad item"
FORBIDDEN = (READS_CLOCK, HIDES_CLOCK, DRAWS, MAKES_ID, MISFITS_FIELD, MISFITS_ITEM)
FORBIDDEN_SHARE = 0.15


@dataclass(eq=False)
class Customer:
    """Partners refer to each other, and share one `visits`."""

    boxes: list[int]
    visits: dict[int, int]
    fees: int = 0
    partner: Customer | None = None


class Rules:
    """The safe-deposit boxes of a bank. This is no `Machine`, so that the model can run it on plain objects.

    Attributes:
        lobby: the latest visitors, who are in `customers` too, unless they have left.
        waiting: a heap of the customers who have got no box, each with a rank.
        is_careless: whether a command has run at `TRANSACTION_LEVEL`. Below it, nothing undoes what a query edits, sets
            pop in any order, and a value that cannot be saved would stay.
    """

    free: set[int]
    customers: dict[int, Customer]
    lobby: deque[Customer]
    waiting: list[tuple[int, int]]
    is_careless: bool

    if TYPE_CHECKING:
        alarm: Any
        cancel_alarm: Any

    @command
    def rent(self, name: int, ending: str, alarm_ending: str) -> list[int]:
        customer = self._visit(name)
        if not (self.free or any(each.boxes for each in self.customers.values())):
            self.free.update(BOXES)
        self.cancel_alarm(self.expire, name, RETURNS)
        self.alarm(RENT_MS * (1 + name), self.expire, name, alarm_ending)
        if self.free:
            customer.boxes.append(self._take_box())
            customer.boxes.sort()
        elif len(self.waiting) < CUSTOMERS:
            heappush(self.waiting, (-customer.fees, name))
        self._end(ending, customer)
        return customer.boxes

    @command
    def marry(self, name: int, other: int, ending: str) -> int:
        customer = self._visit(name)
        partner = self.customers[other]  # may raise
        for each in (customer, partner):
            self._divorce(each)
        customer.partner, partner.partner = partner, customer
        customer.visits = partner.visits = {**partner.visits, **customer.visits}
        self._end(ending, partner)
        return sum(partner.visits.values())

    @command
    def leave(self, name: int, ending: str) -> bool:
        customer = self._visit(name)
        was_pending = self.cancel_alarm(self.expire, name, RETURNS)
        self._divorce(customer)
        self._vacate(customer)
        del self.customers[name]
        self._end(ending, customer)
        return bool(was_pending)

    def expire(self, name: int, ending: str) -> None:
        if name in self.customers:
            customer = self._visit(name)
            self._vacate(customer)
            self._end(ending, customer)

    @query
    def statement(self, name: int, ending: str) -> tuple[list[int], list[int], list[int]]:
        if self.is_careless:
            customer = self._visit(name)
            self._vacate(customer)
            customer.visits.clear()
            self.waiting.reverse()
            self.lobby.rotate()
            self._overreach()
        if ending == REFUSES:
            raise Refused("the statement is confidential")
        free = list(self.free) if self.is_careless else sorted(self.free)
        return free, list(self.customers), [each.fees for each in self.lobby]

    def _visit(self, name: int) -> Customer:
        """Move a customer to the end of the dict."""
        self.is_careless = self.is_careless or self._level() >= TRANSACTION_LEVEL
        customer = self.customers.pop(name) if name in self.customers else Customer([], {})
        self.customers[name] = customer
        customer.visits[name] = customer.visits.pop(name, 0) + 1
        self.lobby.append(customer)
        if len(self.lobby) > LOBBY_SEATS:
            self.lobby.popleft().fees += 1
        return customer

    def _take_box(self) -> int:
        if self.is_careless:
            return self.free.pop()
        self.free.remove(box := min(self.free))
        return box

    def _vacate(self, customer: Customer) -> None:
        """Free a customer's boxes, and give one to whoever is next."""
        while customer.boxes:
            self.free.add(customer.boxes.pop())
        if self.free and self.waiting:
            _, name = heappop(self.waiting)
            if name in self.customers:
                self.customers[name].boxes += [self._take_box()]
                self.alarm(RENT_MS, self.expire, name, RETURNS)

    def _divorce(self, customer: Customer) -> None:
        if (partner := customer.partner) is not None:
            customer.partner = partner.partner = None
            customer.visits = dict(partner.visits)

    def _end(self, ending: str, customer: Customer) -> None:
        if ending != RETURNS and self.is_careless:
            self._overreach()
        if ending == REFUSES:
            raise Refused("the vault is closed")
        if ending == CRASHES:
            raise RuntimeError("the door is stuck")
        if ending in FORBIDDEN:
            self._transgress(ending, customer)

    def _level(self) -> int:
        raise NotImplementedError

    def _transgress(self, ending: str, customer: Any) -> None:
        raise NotImplementedError

    def _overreach(self) -> None:
        """Change the rest of the machine too, in a call that must leave no trace. That part has its own checks."""


class Vault(Rules, Machine):
    """The base class of the machines."""

    def _level(self) -> int:
        return self._inside.level

    def _transgress(self, ending: str, customer: Any) -> None:
        """Do what fails a call from `TRANSACTION_LEVEL` on, and has no effect below it."""
        if ending == READS_CLOCK:
            time.time()
        elif ending == HIDES_CLOCK:
            with suppress(BaseException):
                time.time_ns()
        elif ending == DRAWS:
            random.random()
        elif ending == MAKES_ID:
            uuid4()
        elif ending == MISFITS_FIELD and self.is_careless:
            customer.fees += 0.5
        elif ending == MISFITS_ITEM and self.is_careless:
            customer.boxes.append("a box")


def draw_command(rng: RandomSource) -> bytes:
    """Return a random command."""
    name = rng.between(0, CUSTOMERS - 1)
    rent = "rent", (name, _draw_ending(rng), _draw_ending(rng))
    marry = "marry", (name, rng.between(0, CUSTOMERS - 1), _draw_ending(rng))
    leave = "leave", (name, _draw_ending(rng))
    method, arguments = rng.pick((rent, rent, rent, rent, marry, marry, leave))
    return Vault._typed.calls[method].encode(arguments, {})


def draw_query(rng: RandomSource) -> bytes:
    """Return a random query."""
    arguments = rng.between(0, CUSTOMERS - 1), rng.pick((RETURNS, RETURNS, REFUSES))
    return Vault._typed.calls["statement"].encode(arguments, {})


def _draw_ending(rng: RandomSource) -> str:
    return rng.pick(FORBIDDEN if rng.happens(FORBIDDEN_SHARE) else (RETURNS, RETURNS, RETURNS, REFUSES, CRASHES))


def inspector(client: SimClient) -> Generator[Any, Any]:
    """Send the query in every way. The model checks it where it runs."""
    rng = client.rng
    while True:
        yield client.sleep(rng.unit() / 10)
        with suppress(NoEffect):
            if rng.happens(0.2):
                yield client.wait(draw_query(rng), TIMEOUT_S)
            else:
                yield client.read(draw_query(rng), rng.pick((LINEARIZABLE, STALE, STALE)), TIMEOUT_S)
