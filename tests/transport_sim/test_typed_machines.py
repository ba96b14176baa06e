"""Typed machines and their calls in the simulator."""

import os
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime
from functools import partial
from uuid import UUID, uuid4

import pytest

from quorate import Machine, NeedsVersion, Simulation, SimulationFailed, UnknownCommand, command
from tests.typed.machines import Reservation, SoldOut, Stock
from tests.typed.schedulers import First, Job, Labeled, Second


def buy(client):
    stock = Stock.on(client)
    while True:
        try:
            reservation = yield stock.reserve(client.name, for_ms=client.rng.between(1, 1000), timeout=2)
        except SoldOut:
            continue
        assert reservation.customer == client.name
        assert 0 <= (yield stock.free()) <= 10
        yield client.sleep(client.rng.unit())


def adds_up(stock):
    return stock.left + sum(each.count for each in stock.reserved.values()) == 10


class Forgetful(Stock):
    def restore(self, chunks):
        super().restore(chunks)
        self.reserved = {}


def one_at_a_time(client):
    """Each process has its own customer, so nobody reserves twice."""
    stock = Stock.on(client)
    while True:
        yield stock.reservation(client.name)
        if (yield stock.reservation(client.name)) is None:
            yield stock.reserve(client.name, for_ms=client.rng.between(1, 1000))
        yield client.sleep(client.rng.unit() / 5)


def runs(machine, *clients, invariant=None, seeds=6):
    for seed in range(seeds):
        Simulation(seed, 3, seconds=5, machine=machine, clients=clients, invariant=invariant).run().check()


@pytest.mark.system
def test_typed_calls_can_be_yielded_and_keep_the_invariant():
    runs(Stock, one_at_a_time, one_at_a_time, invariant=adds_up)


@pytest.mark.system
def test_client_process_can_wait_on_a_blocking_query():
    told = []

    def wait(client):
        told.append((yield Stock.on(client).reservation.wait("late", timeout=0.1)))
        told.append((yield Stock.on(client).reservation.wait("late")))

    def late(client):
        yield client.sleep(1)
        yield Stock.on(client).reserve("late")

    Simulation(1, 3, "none", seconds=3, machine=Stock, clients=[wait, late]).run().check()
    assert told == [None, Reservation(1, "late")]


def test_traces_show_calls_and_results_in_source_code_syntax():
    lines = []
    Simulation(1, 3, "none", seconds=2, machine=Stock, clients=[one_at_a_time], trace=lines.append).run().check()
    calls = {line["command"].partition("(")[0] for line in lines if line.get("event") == "call"}
    assert calls == {"reservation", "reserve"}
    results = {line.get("result") for line in lines if line.get("event") == "return"}
    assert "Reservation(count=1, customer='one_at_a_time1')" in results


@pytest.mark.long
def test_state_machine_bug_is_detected():
    with pytest.raises(SimulationFailed):
        runs(Forgetful, one_at_a_time, one_at_a_time, invariant=adds_up, seeds=30)


@pytest.mark.contract("T8")
@pytest.mark.parametrize(("call", "source"), [("look", "os.environ"), ("later", "os.environ"), ("roll", "uuid.uuid4")])
def test_use_of_the_environment_or_of_randomness_fails_the_simulation(call, source):
    class Curious(Machine):
        @command
        def look(self) -> None:
            os.getenv("PRICE")

        @command
        def later(self) -> None:
            self.alarm(1, self.look)

        @command
        def roll(self) -> None:
            uuid4()

    def caller(client):
        yield getattr(Curious.on(client), call)()

    with pytest.raises(SimulationFailed, match=rf"calls {source} at transport_sim/test_typed_machines.py:\d+"):
        Simulation(0, 3, seconds=5, machine=Curious, clients=[caller], second_process=False).run().check()


def test_uncaught_refusal_in_a_client_process_fails_the_simulation():
    def greedy(client):
        yield Stock.on(client).reserve("ann", count=11)

    with pytest.raises(SimulationFailed, match="SoldOut: only 10 left"):
        runs(Stock, greedy)


class Old(First):
    """The first version, with a command that both have."""

    limit: int = 1000

    @command
    def put(self, job: Job) -> None:
        self.jobs[job.id] = job


class New(Second):
    limit: int = 1000


@pytest.mark.long
def test_rolling_upgrade_enables_new_features_on_all_members_at_once():
    seen = set()

    def use(client):
        jobs, number = New.on(client), 0
        while True:
            number += 1
            id = f"{client.name}-{number}"
            yield jobs.put(Labeled(id))
            yield jobs.claim(id, client.name, lease_ms=200)
            for what, late in (
                ("field", lambda id: jobs.put(Labeled(id, None, "new"))),
                ("argument", lambda id: jobs.add(id, label="new")),
                ("command", jobs.cancel),
            ):
                try:
                    yield late(id)
                except NeedsVersion as error:
                    assert (error.needed, error.in_force) == (2, 1)
                    seen.add((what, "refused"))
                else:
                    seen.add((what, "done"))
            yield client.sleep(0.05)

    def migrated(machine):
        return machine.limit == (1000 if machine.version_in_force == 1 else 1100)

    for seed in range(6):
        Simulation(
            seed, 3, seconds=5, machine=[Old, New], clients=[use, use], invariant=migrated, at_end=migrated
        ).run().check()
    assert seen == {(what, how) for what in ("field", "argument", "command") for how in ("refused", "done")}


@dataclass
class Entry:
    amount: int


class Ledger(Machine):
    entries: list[Entry]
    ids: set[UUID]
    latest: datetime | None

    @command
    def book(self, entry: Entry) -> float:
        assert self.latest is None or self.latest <= self.now()
        self.latest = self.now()
        self.entries.append(entry)
        self.ids.add(self.uuid())
        self.alarm(200, self.cancel, entry)
        return self.random()

    def cancel(self, entry: Entry) -> None:
        self.entries.append(Entry(-entry.amount))
        self.ids.add(self.uuid())


class GrownLedger(Ledger):
    """Has additions, and no new version."""

    name = "Ledger"
    notes: list[str]

    @command
    def book(self, entry: Entry, note: str = "") -> float:
        self.notes.append(note)
        return super().book(entry)

    @command
    def forget(self) -> int:
        count, self.notes = len(self.notes), []
        return count


@pytest.mark.contract("T4", "T6")
@pytest.mark.parametrize("seed", range(int(os.environ.get("QUORATE_SEEDS", "12"))))
def test_additions_and_the_clock_agree_under_faults(seed):
    def book(client):
        ledger = GrownLedger.on(client)
        while True:
            yield ledger.book(Entry(client.rng.between(1, 9)))
            with suppress(NeedsVersion, UnknownCommand):
                yield client.rng.pick((ledger.forget, partial(ledger.book, Entry(1), "new")))()
            yield client.sleep(client.rng.unit() / 10)

    def is_unique(ledger):
        return len(ledger.ids) == len(ledger.entries)

    def has_grown(ledger):
        return ledger.__quorate__.schema.is_settled and isinstance(ledger, GrownLedger)

    nodes, checks = (3, 5, 3, 1)[seed % 4], {"invariant": is_unique, "at_end": has_grown}
    releases = [Ledger, GrownLedger]
    Simulation(
        seed, nodes, seconds=4, machine=releases, clients=[book, book], second_process=seed == 1, **checks
    ).run().check()
