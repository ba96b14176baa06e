"""Versioned user machines in the simulator: versioning mistakes are reported as such, and every upgrade completes."""

import pytest

from quorate import Machine, Simulation, command
from quorate.raft.errors import InvalidConfig
from tests.support.seeds import first_violation


class First(Machine):
    name = "Counter"
    counts: dict[str, int]

    @command
    def add(self, name: str) -> int:
        self.counts[name] = self.counts.get(name, 0) + self.step()
        return self.counts[name]

    def step(self):
        return 1


class Second(First):
    version = 2

    def step(self):
        return 1 if self.version_in_force == 1 else 2


class Third(Second):
    version = 3


class Forgets(First):
    version = 2

    def step(self):
        return 2


class Saves(First):
    version = 2

    @command
    def add(self, name: str) -> int:
        self.counts["total"] = 1
        return super().add(name)


class Raises(First):
    version = 2

    def step(self):
        if self.version_in_force == 1:
            raise ValueError("no")
        return 1


class Unversioned:
    def apply(self, command):
        return 1


class Other(Unversioned):
    def apply(self, command):
        return 2


def count(client):
    counter = First.on(client)
    while True:
        yield counter.add("a")
        yield client.sleep(0.05)


def call(client):
    yield client.call(b"x")


def found(*versions, clients=(count, count)):
    settings = {"seconds": 5, "machine": versions, "clients": clients, "second_process": False}
    return first_violation(lambda seed: Simulation(seed, 3, **settings), range(20)).message


def test_behaviour_change_between_versions_is_reported_with_both_results():
    message = found(First, Forgets)
    assert "two versions of Forgets behave differently: command 1, add(name='a')" in message
    assert "after the same commands: 1 and 2; " in message or "after the same commands: 2 and 1; " in message
    assert f"runs version 2 (Forgets in {__name__}) and n" in message
    assert f" version 1 (First in {__name__}), while version 1 is in force: a new version must keep the old" in message
    assert "see version_in_force and since=" in message


@pytest.mark.long
def test_snapshots_that_differ_between_versions_are_reported():
    message = found(First, Saves)
    assert f"version 2 (Saves in {__name__})" in message
    assert "see version_in_force and Since" in message


def test_exception_names_the_running_and_the_active_version():
    assert ", which runs version 2 while version 1 is in force, raises ValueError: no" in found(First, Raises)


def test_machines_without_versions_must_behave_alike():
    assert "both must behave alike, or have versions, see use_version" in found(Unversioned, Other, clients=[call])


class Numbered(Unversioned):
    version = 1

    def use_version(self, version):
        pass


@pytest.mark.parametrize("versions", [(Second, First), (First, Third, Second), (Numbered, Numbered)])
def test_versions_must_increase(versions):
    with pytest.raises(InvalidConfig, match=r"in increasing version order, but .*; raise its `version`"):
        Simulation(1, machine=versions, clients=[count])


@pytest.mark.contract("M15")
@pytest.mark.parametrize("versions", [(First, Second), (First, Second, Third)])
@pytest.mark.long
def test_run_ends_with_the_latest_version_active_on_every_member(versions):
    def is_upgraded(counter):
        return type(counter) is versions[-1] and counter.version_in_force == versions[-1].version

    for seed in range(12):
        Simulation(
            seed, 3, seconds=4, machine=versions, clients=[count], at_end=is_upgraded, second_process=False
        ).run().check()


def test_replay_command_distinguishes_versions_with_the_same_class_name():
    later = type("First", (Second,), {"__module__": "later"})
    replay = Simulation(1, seconds=1, machine=[First, later], clients=[count], second_process=False).run().replay
    assert f"machine=[{__name__}.First, later.First], clients=[count]" in replay


def test_empty_list_of_versions_is_rejected():
    with pytest.raises(InvalidConfig, match="at least one version"):
        Simulation(1, machine=[], clients=[count])
