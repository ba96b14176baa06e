"""Typed machines under random faults, and how the simulator reports their bugs."""

import os
from collections import deque
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from zoneinfo import ZoneInfo

import pytest

from quorate import CommandFailed, Machine, Refused, Simulation, command, query
from quorate.typed import capture, references

SEEDS = int(os.environ.get("QUORATE_SEEDS", "12"))
START = datetime(2026, 3, 27, 9, tzinfo=ZoneInfo("Europe/Berlin"))


@dataclass(eq=False)
class Task:
    id: int
    due: datetime
    notes: list[str]
    blocks: "list[Task]" = field(default_factory=list)


class Planner(Machine):
    """Shares objects, keeps zones and cycles, and has commands that fail halfway."""

    by_id: dict[int, Task]
    waiting: deque[Task]
    notes: list[str]
    attempts: int

    @command
    def add(self, id: int, due: datetime) -> None:
        self.by_id[id] = task = Task(id, due, self.notes)
        self.waiting.append(task)
        self.alarm(300, self.remove, id)

    @command
    def postpone(self, id: int, behind: int) -> str:
        self.attempts += 1
        task = self.by_id[id]
        task.due += timedelta(days=1)
        self.by_id[behind].blocks.append(task)
        task.notes[:] = [str(id)]
        return f"{[each.due.isoformat() for each in self.waiting]} {self.notes}"

    @command
    def remove(self, id: int) -> None:
        if id not in self.by_id:
            raise Refused(f"there is no task {id}")
        self.waiting.remove(self.by_id.pop(id))

    @query
    def size(self) -> int:
        return len(self.by_id)


def plan(client):
    planner, rng = Planner.on(client), client.rng
    while True:
        yield planner.add(rng.between(0, 5), START)
        with suppress(CommandFailed, Refused):
            yield planner.postpone(rng.between(0, 5), rng.between(0, 5))
            yield planner.remove(rng.between(0, 5))
        assert (yield planner.options(consistency="stale").size()) <= 6
        yield client.sleep(rng.unit() / 10)


def planning(seed, **more):
    return Simulation(seed, (3, 2, 5, 3, 1)[seed % 5], seconds=3, machine=Planner, clients=[plan, plan], **more)


class Tally(Machine):
    """Needs nothing of level 5, so it can run through the upgrade to it."""

    values: dict[str, int | list[int | None]]

    @command
    def put(self, key: str, value: int | list[int | None]) -> int:
        self.values[key] = value
        return len(self.values)


def tally(client):
    while True:
        yield Tally.on(client).put(str(client.rng.between(0, 9)), client.rng.pick((1, [None, 2])))
        yield client.sleep(client.rng.unit() / 20)


def upgrading(seed):
    simulation = Simulation(seed, 3, seconds=3, machine=Tally, clients=[tally, tally], second_process=False)
    simulation.cluster.setting.application.follows_levels = True
    return simulation


@pytest.mark.contract("T1", "T2")
@pytest.mark.parametrize("seed", range(SEEDS))
def test_replicas_agree_under_faults(seed):
    planning(seed, second_process=seed == 1).run().check()


@pytest.mark.contract("T1")
@pytest.mark.parametrize("seed", range(SEEDS))
def test_members_switch_encoding_at_the_same_entry(seed):
    upgrading(seed).run().check()


@pytest.mark.contract("T1")
@pytest.mark.parametrize("seed", range(5))
def test_fault_free_run_reports_a_field_that_does_not_survive_a_restore(seed, monkeypatch):
    monkeypatch.setattr(capture, "Rows", lambda shared: references.Rows(()))

    message = planning(seed, faults="none", second_process=False).run().violation.message

    assert "differs from its restored copy after add(" in message
    assert ".notes is shared with another field" in message


def test_replica_divergence_report_names_the_first_differing_field():
    class Forgetful(Tally):
        instance: int

        @command
        def put(self, key: str, value: int | list[int | None]) -> int:
            self.instance = id(self)
            return 0

    result = Simulation(1, 3, "none", 1, machine=Forgetful, clients=[tally], second_process=False).run()

    assert "differ, first in the field instance" in result.violation.message


class Purse(Machine):
    """Careless, and yet it keeps its coins."""

    coins: dict[str, list[int]] = {"a": [1, 2, 3], "b": []}

    @command
    def move(self, source: str, target: str) -> None:
        coin = self.coins[source].pop()
        if coin == 2 and target == "b":
            raise Refused("that one stays")
        self.coins[target].insert(0, coin)

    @command
    def move_later(self, source: str, target: str) -> None:
        self.alarm(10, self.move, source, target)

    @query
    def drain(self) -> list[int]:
        return sorted(self.coins.pop("a") + self.coins.pop("b"))


def has_all_coins(purse):
    return sorted(purse.coins["a"] + purse.coins["b"]) == [1, 2, 3]


@pytest.mark.contract("T2")
def test_failed_commands_and_editing_queries_keep_the_invariant():
    errors = set()

    def shuffle(client):
        purse = Purse.on(client)
        while True:
            try:
                yield purse.move(client.rng.pick("ab"), client.rng.pick("abc"))
            except (CommandFailed, Refused) as error:
                errors.add(type(error))
            assert (yield purse.drain()) == [1, 2, 3]

    Simulation(1, 3, "none", 1, machine=Purse, clients=[shuffle], invariant=has_all_coins).run().check()

    assert errors == {CommandFailed, Refused}


@pytest.mark.parametrize(("target", "fails"), [("c", True), ("b", False)])
def test_alarm_that_raises_fails_the_run_unless_it_refuses(target, fails):
    def postpone(client):
        for _ in range(2):
            yield Purse.on(client).move_later("a", target)
            yield client.sleep(0.1)

    violation = Simulation(1, 3, "none", 1, machine=Purse, clients=[postpone], second_process=False).run().violation

    assert "raises KeyError: 'c'" in violation.message if fails else violation is None


def test_uncaught_failure_shows_the_underlying_exception():
    def careless(client):
        yield Planner.on(client).postpone(7, 7)

    result = Simulation(1, 3, "none", 2, machine=Planner, clients=[careless], second_process=False).run()

    assert "CommandFailed" in result.violation.message
    assert "the last exception in the machine was KeyError: 7 (postpone " in result.violation.message
