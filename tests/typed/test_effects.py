"""The checksum of an effect is the same for the same change, and differs for another."""

from types import SimpleNamespace

import pytest

from quorate.actors.runtime import slices
from quorate.typed.safety.checksums import RESULT_BITS
from quorate.typed.transactions import deferral, dicts
from tests.typed import scrambling
from tests.typed.calls import copy, do
from tests.typed.generated import Dice
from tests.typed.modules import load

__all__ = ["load"]

pytestmark = pytest.mark.contract("T5")

SOURCE = """
import heapq
from collections import Counter, OrderedDict, deque
from dataclasses import dataclass, field
from datetime import UTC, datetime
from decimal import Decimal
from enum import Enum, Flag, StrEnum
from pydantic import BaseModel
from quorate import Machine, command

Size = Enum("Size", "S M")
Mode = Flag("Mode", "R W")
Word = StrEnum("Word", "ann bob")

@dataclass
class Account:
    cents: int = 0
    log: list[int] = field(default_factory=list)

@dataclass
class Ticket:
    id: int
    seats: int = 0

@dataclass
class Link:
    value: int
    next: "Link | None" = None

@dataclass(frozen=True)
class Cons:
    value: int
    rest: "Cons | None" = None

@dataclass
class Refund:
    id: int
    seats: int = 0

class Note(BaseModel):
    text: str = ""
    stars: int = 0

class Hidden:
    def __get__(self, record, cls):
        return 0 if record is None else record._level

    def __set__(self, record, value):
        record._level = value

@dataclass
class Gauge:
    level: int = Hidden()

END, BLANK = Cons(0), Ticket(0)

class Bank(Machine):
    total: int
    other: int
    owner: str
    size: Size = Size.S
    mode: Mode = Mode.R
    price: Decimal
    when: datetime | None
    accounts: dict[str, Account]
    prices: dict[int, int]
    costs: dict[int, int]
    recent: OrderedDict[int, int]
    numbers: list[int]
    spare: list[int]
    queue: deque[int]
    tags: set[int]
    tickets: list[Ticket]
    last: Ticket | Refund | None
    gauge: Gauge | None
    head: Link | None
    cons: Cons | None
    history: list[Cons]
    note: Note = Note()

    def ring(self, number: int) -> None:
        pass

    @command
    def fill(self) -> None:
        self.accounts = {"ann": Account(), "bob": Account()}
        self.prices, self.costs = dict.fromkeys(range(300), 0), dict.fromkeys(range(300), 0)
        self.recent = OrderedDict.fromkeys(range(300), 0)
        self.numbers, self.spare, self.queue = list(range(300)), list(range(300)), deque(range(300))
        self.tags = set(range(300))
        self.tickets = [Ticket(1), Ticket(2)]
        self.head = Link(1, Link(2))
        self.gauge = Gauge()
        self.alarm(5, self.ring, 0)

    @command
    def run(self, one: str, two: str, number: int) -> None:
"""


def outcome(machine, *call):
    checksums = machine.__quorate__.checksums
    checksums.outcomes = []
    checksums.entry = SimpleNamespace(index=1, term=1)
    do(machine, *call)
    return checksums.outcomes[-1]


@pytest.fixture
def effect(load):
    """Return a function that runs a body on a filled bank. One class has them all, since classes are slow to make."""

    def effects(*bodies):
        cases = "".join(f"        if number == {number}: {body}\n" for number, body in enumerate(bodies))
        bank = load(SOURCE + cases).Bank
        for number in range(len(bodies)):
            machine = bank()
            do(machine, "fill")
            yield outcome(machine, "run", "ann", "bob", number) >> RESULT_BITS

    return effects


CHANGES = [
    "pass",
    "self.total += 1",
    "self.total += 2",
    "self.other += 1",
    "self.total = 1 << 70",
    "self.total = 1 << 71",
    "self.owner = 'ann'",
    "self.size = Size.M",
    "self.mode = Mode.W",
    "self.mode = Mode.R | Mode.W",
    "self.price = Decimal('1.0')",
    "self.price = Decimal('1.00')",
    "self.when = datetime(2020, 1, 1)",
    "self.when = datetime(2020, 1, 1, tzinfo=UTC)",
    "self.accounts[one].cents += 1",
    "self.accounts[two].cents += 1",
    "self.accounts[one].log.append(1)",
    "self.accounts[two].log.append(1)",
    "self.accounts[one].log = [2]",
    "self.accounts['cy'] = Account()",
    "self.accounts['cy'] = Account(1)",
    "self.accounts['cy'] = Account(1, [1])",
    "del self.accounts[one]",
    "del self.accounts[two]",
    "self.accounts.clear()",
    "self.prices[1] = 1",
    "self.prices[2] = 1",
    "self.costs[1] = 1",
    "self.prices[1], self.prices[2] = 1, 2",
    "self.prices[1], self.prices[2] = 2, 1",
    "self.prices.update({400: 0, 401: 0})",
    "self.prices.update({401: 0, 400: 0})",
    "del self.prices[1]",
    "self.prices.popitem()",
    "self.prices = {key: int(key == 299) for key in self.prices}",
    "self.prices = {key: int(key == 298) for key in self.prices}",
    "self.recent.move_to_end(1)",
    "self.recent.move_to_end(2)",
    "self.recent.move_to_end(2, last=False)",
    "self.recent.popitem(last=False)",
    "self.numbers.append(1)",
    "self.numbers.append(2)",
    "self.numbers += [1, 2]",
    "self.numbers.insert(5, 1)",
    "self.numbers.insert(6, 1)",
    "self.numbers[5] = 1",
    "self.numbers.remove(5)",
    "self.numbers.remove(6)",
    "self.numbers.reverse()",
    "self.numbers.sort(key=lambda each: each % 7)",
    "self.numbers.append(1); del self.numbers[0]",
    "self.numbers.append(2); del self.numbers[0]",
    "self.numbers = self.spare",
    "heapq.heappush(self.numbers, 7)",
    "self.queue.append(self.queue.popleft())",
    "self.queue.append(self.queue.popleft() + 1)",
    "self.queue.appendleft(1)",
    "self.tags.add(400)",
    "self.tags.add(401)",
    "self.tags.remove(1)",
    "self.tags.remove(2)",
    "self.tags.clear()",
    "self.tickets[0].seats = 1",
    "self.tickets[1].seats = 1",
    "self.head = Link(0, Link(5, self.head))",
    "self.head = Link(0, Link(6, self.head))",
    "self.head.next.value = 3",
    "self.last = Ticket(1)",
    "self.last = Refund(1)",
    "self.cons = Cons(1, Cons(2, Cons(3)))",
    "self.cons = Cons(1, Cons(2, Cons(4)))",
    "self.gauge.level = 1",
    "self.gauge.level = 2",
    "self.note.stars = 1",
    "vars(self.note)['stars'] = 2",
    "self.alarm(1, self.ring, 1)",
    "self.alarm(2, self.ring, 1)",
    "self.alarm(1, self.ring, 2)",
    "self.cancel_alarm(self.ring, 0)",
]


SAME = [
    ("pass", "self.total += 1; self.total -= 1"),
    ("pass", "self.size = Size.S; self.price = Decimal(0)"),
    ("pass", "self.note.model_dump()"),
    ("pass", "vars(self.gauge)"),
    ("pass", "Account().cents = 5"),
    ("self.total = 1; self.other = 2", "self.other = 2; self.total = 5; self.total = 1"),
    ("self.owner = 'ann'", "self.owner = Word.ann"),
    ("self.prices[1] = 1; self.prices[2] = 2", "self.prices[2] = 2; self.prices[1] = 1"),
    ("self.numbers += [2, 1]; self.numbers.sort()", "self.numbers += [1, 2]; self.numbers.sort()"),
    ("self.numbers.remove(1); self.numbers.remove(7)", "self.numbers.remove(7); self.numbers.remove(1)"),
    ("self.tags.add(400); self.tags.add(401)", "self.tags.add(401); self.tags.add(400)"),
    ("self.accounts[one].cents = 1", "vars(self.accounts[one])['cents'] = 1"),
]


def test_each_change_has_a_checksum_of_its_own(effect):
    by_effect = {}
    for body, checksum in zip(CHANGES, effect(*CHANGES), strict=True):
        assert by_effect.setdefault(checksum, body) == body


def test_checksum_does_not_depend_on_the_way_to_a_change(effect):
    checksums = effect(*[body for pair in SAME for body in pair])
    for pair in SAME:
        assert next(checksums) == next(checksums), pair


@pytest.mark.parametrize(
    "body",
    [
        "self.cons = END",
        "self.last = BLANK",
        "self.cons = self.cons or END; self.history += [self.cons, END]",
    ],
)
def test_checksum_does_not_depend_on_an_identity_that_a_restore_loses(load, body):
    machine = load(f"{SOURCE}        {body}\n").Bank()
    call = "run", "ann", "bob", 0
    do(machine, *call)
    assert outcome(copy(machine), *call) == outcome(machine, *call)


def test_command_that_stores_a_large_set_does_not_pause_before_its_commit(load):
    machine = load(f"{SOURCE}        tags = set(range(number)); self.tags = tags; self.total = number\n").Bank()
    do(machine, "fill")
    for _ in slices.steps(lambda: outcome(machine, "run", "ann", "bob", 5000), lambda: lambda: True):
        assert machine.total == 0


def shown(machine):
    return repr([getattr(machine, name) for name in machine._typed.attributes])


@pytest.mark.parametrize("first", range(0, 12, 4))
def test_replica_that_restores_or_defers_arrives_at_the_same_checksums(first, monkeypatch):
    for seed in range(first, first + 4):
        cls, dice = scrambling.machine_class(seed), Dice(seed)
        machine = cls()
        for _ in range(15):
            call = "step", dice.below(1 << 20), 1 + dice.below(8), ""
            restored = copy(machine)
            before = shown(machine)
            noted = outcome(machine, *call)
            with monkeypatch.context() as patch:
                patch.setattr(dicts, "MAX_REFILLED_KEYS", 1)
                patch.setattr(deferral, "MAX_SKIPPED_KEYS", 2)
                assert outcome(restored, *call) == noted
            assert noted >> RESULT_BITS or shown(machine) == before
