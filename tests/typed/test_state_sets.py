"""Sets in a machine's state have the same order on every replica, wherever they are and however they got there."""

import json
import os
import subprocess
import sys
from collections import defaultdict
from contextlib import contextmanager, nullcontext
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple

import pytest
from pydantic import BaseModel

from quorate import Machine, Refused, command, query
from quorate.actors.runtime.slices import steps
from quorate.raft.features import TRANSACTION_LEVEL
from tests.typed.calls import copy, do, saved

pytestmark = pytest.mark.contract("T9")

SEATS = [f"{row}{letter}" for row in range(1, 4) for letter in "ABCD"]


@dataclass
class Room:
    free: set[str] = field(default_factory=set)


@dataclass(frozen=True)
class Party:
    seats: frozenset[str]


class Hall(BaseModel):
    free: set[str]


class Pair(NamedTuple):
    free: set[str]
    fixed: frozenset[str]


class Theater(Machine):
    free: set[str] = set(SEATS)
    fixed: frozenset[str]
    optional: set[str] | None
    either: set[str] | int = 0
    rows: list[set[str]]
    by_name: dict[str, set[str]]
    by_default: defaultdict[str, set[str]]
    by_key: dict[tuple[int, frozenset[str]], int]
    groups: set[frozenset[str]]
    parties: set[Party]
    room: Room
    hall: Hall | None
    pair: Pair | None
    seen: list[str]

    @command
    def run(self, source: str) -> list[str]:
        names = {"self": self}
        exec(f"def run():\n    {source}", globals() | names, names)
        return list(names["run"]() or ())

    @command
    def take(self, seats: set[str], party: Party) -> list[str]:
        self.alarm(1, self.ring, seats)
        return [seats.pop(), *seats, *party.seats]

    def ring(self, seats: set[str]) -> None:
        self.seen = list(seats)

    @command
    def book(self, is_refused: bool = False) -> str:
        seat = self.free.pop()
        if is_refused:
            raise Refused("sold out")
        return seat

    @query
    def peek(self) -> str:
        return self.free.pop()


PLACES = {  # how a command stores a set, and how a later one finds it
    "self.free = seats": "self.free",
    "self.fixed = frozenset(seats)": "self.fixed",
    "self.optional = seats": "self.optional",
    "self.either = seats": "self.either",
    "self.rows.append(seats)": "self.rows[0]",
    "self.by_name = {'a': seats}": "self.by_name['a']",
    "self.by_key[1, frozenset(seats)] = 1": "next(iter(self.by_key))[1]",
    "self.by_key = {(1, frozenset(seats)): 1}": "next(iter(self.by_key))[1]",
    "self.groups.add(frozenset(seats))": "next(iter(self.groups))",
    "self.groups = {frozenset(seats)}": "next(iter(self.groups))",
    "self.parties.add(Party(frozenset(seats)))": "next(iter(self.parties)).seats",
    "self.room = Room(seats)": "self.room.free",
    "self.hall = Hall(free=seats)": "self.hall.free",
    "self.pair = Pair(seats, frozenset())": "self.pair.free",
    "self.pair = Pair(set(), frozenset(seats))": "self.pair.fixed",
}
SORTED_AT_ONCE = [
    "self.free = set(SEATS); return self.free",
    "self.free = {seat for seat in SEATS}; return self.free",
    "self.fixed = frozenset(SEATS); return self.fixed",
    "self.room.free = set(SEATS); return self.room.free",
    "self.room = Room(); self.room.free.update(SEATS); return self.room.free",
    "self.by_name['a'] = set(SEATS); return self.by_name['a']",
    "self.by_name.setdefault('b', set()).update(SEATS); return self.by_name['b']",
    "self.by_default['a'].update(SEATS); return self.by_default['a']",
    "return set(SEATS) - (self.free - self.free)",
]


def theater():
    machine = Theater()
    machine.__quorate__.use_level(TRANSACTION_LEVEL)
    return machine


@contextmanager
def traced():
    """Act as a debugger does, whose look at a frame's variables may add references."""

    def trace(frame, event, argument):
        frame.f_locals.get("self")
        return trace

    before = sys.gettrace()
    sys.settrace(trace)
    try:
        yield
    finally:
        sys.settrace(before)


@pytest.mark.parametrize(("store", "place"), PLACES.items())
def test_stored_set_is_sorted_also_after_a_restore(store, place):
    machine = theater()
    do(machine, "run", f"seats = set(SEATS); {store}")
    assert do(machine, "run", f"return {place}") == do(copy(machine), "run", f"return {place}") == SEATS


@pytest.mark.parametrize("source", SORTED_AT_ONCE)
def test_new_set_is_sorted_within_the_command(source):
    machine = theater()
    for _ in range(2):
        assert do(machine, "run", source) == SEATS


@pytest.mark.parametrize("is_traced", [False, True])
@pytest.mark.parametrize("alias", ["seats", "held[0]"])
@pytest.mark.parametrize(
    ("store", "place"),
    [
        ("self.free = {}", "self.free"),
        ("setattr(self, 'free', {})", "self.free"),
        ("self.__setattr__('free', {})", "self.free"),
        ("self.room.free = {}", "self.room.free"),
        ("self.room.__setattr__('free', {})", "self.room.free"),
        ("self.by_name[n] = {}", "self.by_name[n]"),
        ("self.by_name.__setitem__(n, {})", "self.by_name[n]"),
        ("self.by_name.setdefault(n, {})", "self.by_name[n]"),
    ],
)
def test_set_with_an_alias_stays_one_object(store, place, alias, is_traced):
    body = f"seats = set(); held = [set()]; {store.format(alias)}; {alias}.add(n); assert {place} == {{n}}"
    source = f"for n in map(str, range(50)): {body}"  # often enough for Python to specialize the code
    with traced() if is_traced else nullcontext():
        do(theater(), "run", source)


def test_arguments_of_commands_and_alarms_are_sorted():
    machine = theater()
    assert do(machine, "take", set(SEATS), Party(frozenset(SEATS))) == SEATS * 2
    machine.pass_time(machine.now_ms + 1)
    assert machine.seen == SEATS


def test_undone_pop_keeps_the_order():
    machine = theater()
    with pytest.raises(Refused):
        do(machine, "book", True)
    assert do(machine, "peek") == SEATS[0]
    assert [do(machine, "book") for _ in SEATS] == SEATS


class Numbers(Machine):
    free: set[int]

    @command
    def refill(self, numbers: set[int]) -> list[int]:
        self.free = set(numbers)
        return [numbers.pop(), self.free.pop()]

    @command
    def take(self) -> int:
        return self.free.pop()


def test_entries_below_level_8_pop_as_a_plain_set_does():
    machine = Numbers()
    machine.__quorate__.use_level(TRANSACTION_LEVEL - 1)
    assert do(machine, "refill", {1, 2, 8, 9}) == [8, 8]
    do(machine, "refill", {7, 8, 9, 10})
    assert do(copy(machine), "take") == do(machine, "take") == 9
    machine.__quorate__.use_level(TRANSACTION_LEVEL)
    assert do(machine, "take") == 7


@pytest.mark.contract("N11")
@pytest.mark.parametrize("cls", [set, frozenset])
def test_restore_sorts_a_large_set_in_slices(cls):
    calls = [0]

    @dataclass(frozen=True)
    class Seat:
        number: int

        def __hash__(self):
            calls[-1] += 1
            return -self.number

    large = type("Large", (Machine,), {"__annotations__": {"free": cls[Seat]}})
    machine, restored = large(), large()
    machine.free = cls(map(Seat, range(3000)))
    snapshot = saved(machine)
    for _ in steps(lambda: restored.restore([snapshot]), lambda: lambda: True, run_items=100):
        calls.append(0)
    assert max(calls[1:]) <= 200
    assert [seat.number for seat in restored.free] == list(range(3000))


REPLICA = """
import json, sys
from tests.typed.calls import do, saved
from tests.typed.test_state_sets import SEATS, theater

machine = theater()
if snapshot := bytes.fromhex(sys.stdin.read()):
    machine.restore([snapshot])
else:
    do(machine, "run", "self.parties = {Party(frozenset(SEATS[at:at + 3])) for at in range(10)}")
snapshot = saved(machine)
results = [do(machine, "book") for _ in range(5)]
results += do(machine, "run", "return [seat for party in self.parties for seat in party.seats]")
print(json.dumps([snapshot.hex(), results, saved(machine).hex(), list(set(SEATS))]))
"""


@pytest.mark.system
def test_processes_with_different_hash_seeds_agree():
    def replica(hash_seed, snapshot=""):
        environment = os.environ | {"PYTHONHASHSEED": hash_seed, "PYTHONPATH": str(Path(__file__).parents[2])}
        arguments = [sys.executable, "-c", REPLICA]
        return json.loads(subprocess.check_output(arguments, input=snapshot, env=environment, text=True))

    *first, plain_order = replica("1")
    for *other, other_plain_order in (replica("2"), replica("3", snapshot=first[0])):
        assert other == first
        assert other_plain_order != plain_order
