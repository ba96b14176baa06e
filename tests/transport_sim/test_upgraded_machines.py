"""Releases of a user's machine in the simulator: edits deploy, mistakes are reported, and every upgrade completes."""

from itertools import pairwise

import pytest

from quorate import Machine, Simulation, command
from quorate.raft.errors import InvalidConfig
from quorate.transport_sim.world.agreement import Agreement
from tests.support.seeds import first_seed, first_violation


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


class Doubles(First):
    def step(self):
        return 2


class Saves(First):
    """No result shows this edit."""

    def step(self):
        self.counts["steps"] = self.counts.get("steps", 0) + 1
        return 1


class Guesses(First):
    def step(self):
        return id(self)


class Drifts(First):
    def step(self):
        self.counts["instance"] = id(self)
        return 1


class Iterates(First):
    def step(self):
        return hash("step") % 1000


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
    while True:
        yield client.call(b"x")
        yield client.sleep(0.05)


def found(*versions, clients=(count, count)):
    settings = {"seconds": 5, "machine": versions, "clients": clients, "second_process": False}
    return first_violation(lambda seed: Simulation(seed, 3, **settings), range(20)).message


def deploying(*releases, seed=1, nodes=3, faults="none", clients=(count,), second_process=False, **more):
    return Simulation(seed, nodes, faults, 3, machine=releases, clients=clients, second_process=second_process, **more)


def kill_and_upgrade(simulation, loses_notes=False):
    """Leave no holder of the code in force, just after a command that no snapshot covers."""
    leader = simulation.leader()
    members = [host for host in simulation.hosts if host.actor is not None]
    applied = 0 if leader is None else leader.node.log.applied_index
    if not all(host.may_upgrade and host.snapshot_index + 2 < applied for host in members):
        simulation.scheduler.after(10_000, kill_and_upgrade, simulation, loses_notes)
        return
    for host in members:
        host.crash(loses_power=False)
        if loses_notes:
            host.notes.replace(b"")
        host.upgrade()
        host.start()


@pytest.mark.contract("T5")
@pytest.mark.parametrize("seed", range(12))
def test_edits_without_a_version_deploy_under_faults(seed):
    def is_deployed(counter):
        return type(counter) is Doubles and counter.__quorate__.release.trust.is_authoritative

    nodes = (3, 1, 5, 2)[seed % 4]
    deploying(First, Saves, Doubles, seed=seed, nodes=nodes, faults="all", at_end=is_deployed).run().check()


@pytest.mark.contract("T5")
@pytest.mark.parametrize("nodes", [1, 3])
def test_operator_follows_the_remedy_for_a_refused_replay(nodes):
    totals = [0]

    def record(client):
        while True:
            totals.append((yield First.on(client).add("a")))
            yield client.sleep(0.05)

    simulation = deploying(First, Doubles, nodes=nodes, clients=[record])
    simulation.scheduler.after(700_000, kill_and_upgrade, simulation)

    simulation.run().check()

    steps = [after - before for before, after in pairwise(totals)]
    assert simulation.faults["old-machine"]
    assert steps == sorted(steps)
    assert set(steps) == {1, 2}


@pytest.mark.contract("T5")
@pytest.mark.system
def test_reference_and_second_process_repeat_an_adopted_replay():
    def adopts_replay(seed):
        simulation = deploying(First, Saves, seed=seed, second_process=True)
        simulation.scheduler.after(700_000, kill_and_upgrade, simulation)
        result = simulation.run()
        result.check()
        assert not result.unchecked
        steps = simulation.cluster.setting.application.journal.steps
        return any(method == "restart" and argument.calls for method, argument in steps)

    first_seed(adopts_replay)  # in other runs, a digest shows the edit, and the replay is refused


def test_adopted_replay_that_cannot_be_repeated_is_reported():
    simulation = deploying(First, Drifts, nodes=1)
    simulation.scheduler.after(700_000, kill_and_upgrade, simulation, True)

    assert "the same class computes another state" in simulation.run().violation.message


@pytest.mark.parametrize("nodes", [1, 3])
@pytest.mark.parametrize("release", [Guesses, Drifts])
def test_later_release_that_is_not_deterministic_is_reported(release, nodes):
    assert "is not deterministic" in deploying(First, release, nodes=nodes).run().violation.message


@pytest.mark.system
def test_second_process_checks_each_release():
    assert "PYTHONHASHSEED" in deploying(First, Iterates, Doubles, second_process=True).run().violation.message


@pytest.mark.contract("M16")
def test_replica_that_heals_is_reported(monkeypatch):
    monkeypatch.setattr(Agreement, "reached", lambda *_: None)  # a snapshot might show the difference first
    simulation = deploying(First, clients=[count] * 3)
    simulation.scheduler.after(700_000, lambda: simulation.hosts[0].machine.inner.counts.update(b=1))

    assert "n1 differs from the majority in the field counts" in simulation.run().violation.message


def test_low_level_version_must_keep_the_old_behaviour():
    message = found(Numbered, Forgets, clients=[call])
    assert "two versions of Forgets behave differently: command 1" in message
    assert f" version 1 (Numbered in {__name__}), while version 1 is in force: a new version must keep the" in message


def test_exception_names_the_running_and_the_active_version():
    message = found(Numbered, Raises, clients=[call])
    assert ", which runs version 2 while version 1 is in force, raises ValueError: no" in message


def test_machines_without_versions_must_behave_alike():
    assert "both must behave alike, or have versions, see use_version" in found(Unversioned, Other, clients=[call])


class Numbered(Unversioned):
    name = "Numbered"
    version = 1

    def use_version(self, version):
        pass


class Forgets(Numbered, Other):
    version = 2
    oldest = 1


class Raises(Forgets):
    def use_version(self, version):
        self.in_force = version

    def apply(self, command):
        if self.in_force == 1:
            raise ValueError("no")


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
