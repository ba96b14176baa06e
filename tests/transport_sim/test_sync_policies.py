"""The guarantees and limits of each sync policy under process kills and power loss (contract D6)."""

import itertools
from functools import partial

import pytest

from quorate import Simulation
from quorate.actors.storage.policy import ALWAYS, NEVER, InvalidPolicy, SyncPolicy
from quorate.raft.driver.actor import Persisted
from quorate.raft.entries import COMMAND, CONFIGURATION, Entry
from quorate.raft.errors import CommittedEntryConflict, InvalidConfig
from quorate.raft.events.observer import AcknowledgedLost
from quorate.raft.machines.kv import KeyValue
from quorate.raft.messages import AppendAccepted, AppendRejected, PreVoteRequest
from quorate.raft.ready import Write
from quorate.transport_sim.aftermath import Aftermath
from quorate.transport_sim.checks.step import Step
from quorate.transport_sim.deploys import Deploys
from quorate.transport_sim.faults.kinds import KINDS
from quorate.transport_sim.replay.replaying import Recipe
from quorate.transport_sim.setting import FORGETTING, INTERVALS, _draw_policy
from quorate.transport_sim.world.checker_state import CommittedLost, InvariantError
from quorate.transport_sim.world.delays import DiskSpeed
from quorate.transport_sim.world.disk import SimDisk
from quorate.transport_sim.world.rng import RandomSource
from quorate.transport_sim.world.scheduler import Scheduler
from quorate.transport_sim.world.stored_disk import StoredDisk
from tests.support.scenario import Scenario
from tests.support.seeds import first_run

pytestmark = pytest.mark.contract("D6")

LONG = "interval(10000)"  # nothing is synced by itself while a script lasts
IDS = ("n1", "n2", "n3")


def watched(cluster):
    """The losses that nodes report from now on, as (leader, follower, acknowledged, kept, replace)."""
    seen = []
    coverage = cluster._cluster.world.coverage
    observe = coverage.observe

    def note(host, event):
        if isinstance(event, AcknowledgedLost):
            seen.append((event.node, event.follower, event.acknowledged, event.kept, event.replace))
        observe(host, event)

    coverage.observe = note
    return seen


def settled(cluster, count=5):
    """A cluster led by n1, in which everybody has some more commands."""
    cluster.elect("n1")
    for _ in range(count):
        cluster.expect_success(cluster.propose())
    last = cluster.node("n1").log.last_index
    cluster.run_until(lambda: all(cluster.node(id).log.durable_index == last for id in IDS))
    return last


# Interval: processes


def test_interval_sync_loses_no_write_when_a_process_is_killed():
    with Scenario(sync=LONG) as cluster:
        last = settled(cluster)
        cluster.kill(*IDS)
        assert [cluster.host(id).disk.end[1] for id in IDS] == [last] * 3
        cluster.restart(*IDS)
        cluster.elect()


# Interval: power


def test_interval_sync_may_lose_a_recent_acknowledged_write_in_one_power_loss():
    # Fewer than a quorum: the member that lost it and the one that never had it elect each other.
    with (
        pytest.raises(CommittedLost, match=r"D6: n3 leads term 2 without the committed entry \d+"),
        Scenario(sync=LONG, seed=3) as cluster,
    ):
        settled(cluster)
        cluster.isolate("n3")
        cluster.expect_success(cluster.propose())
        cluster.crash("n2")
        cluster.heal()
        cluster.isolate("n1")
        cluster.restart("n2")
        cluster.run_until(lambda: cluster.leader() not in (None, "n1"))


def lose_commands_of_n1(cluster, count):
    """Commit commands on n1 and n2; then n2 loses power, and elects a leader with n3 that lacks them."""
    settled(cluster)
    cluster.isolate("n3")
    cluster.host("n2").failing_snapshots = 1.0  # a snapshot would sync its log
    for _ in range(count):
        cluster.expect_success(cluster.propose())
    cluster.run(500)
    cluster.crash("n2")
    cluster.heal()
    cluster.isolate("n1")
    cluster.restart("n2")
    with pytest.raises(CommittedLost):
        cluster.run_until(lambda: cluster.leader() not in (None, "n1"))
    cluster.heal()
    cluster.abandon()
    return Aftermath(cluster._cluster)


def test_member_that_applied_a_lost_write_stops_and_catches_up_after_a_restart():
    with Scenario(sync=LONG, seed=3) as cluster:
        aftermath = lose_commands_of_n1(cluster, 1)

        aftermath.check()

        assert (aftermath.restarted, aftermath.stranded) == ({"n1"}, set())
        assert len(cluster.host("n1").machine.commands) == 5


def test_checker_detects_a_member_stopping_on_a_spurious_log_conflict():
    def confirm(index, term, leader):
        raise CommittedEntryConflict(index, term, term, leader)

    with Scenario(sync=LONG, seed=3) as cluster:
        aftermath = lose_commands_of_n1(cluster, 1)
        cluster.node("n2").log.confirm = confirm

        with pytest.raises(
            InvariantError,
            match="n2 stops on a log conflict, although leader n3 has all the entries that n2 has committed",
        ):
            aftermath.check()


def test_member_stops_if_its_snapshot_contains_a_lost_write():
    with Scenario(sync=LONG, seed=3, snapshot_entries=20, snapshot_tail_entries=0) as cluster:
        aftermath = lose_commands_of_n1(cluster, 30)

        aftermath.check()

        assert aftermath.stranded == {"n1"}
        assert cluster.node(cluster.leader()).log.last_index < cluster.node("n1").log.base_index


@pytest.mark.extended
def test_member_may_refuse_an_edited_class_after_a_committed_write_was_lost(monkeypatch):
    forked, may_refuse, start_mistake = [], Deploys._may_refuse, Deploys._start_mistake

    def fork(deploys, host, *options):
        """Report a loss while the edited class replays. By chance, that happens in one run of a thousand."""
        starts = host.starts
        start_mistake(deploys, host, *options)
        if host.starts > starts:
            deploys._cluster.checker.stopped = lambda _: pytest.fail("the checker of the old history is still in use")
            raise CommittedLost("a write is lost")

    def record(deploys, host, error):
        forked.append(deploys._cluster.faults["lost-commit"] and host.replay is not None)
        return may_refuse(deploys, host, error)

    monkeypatch.setattr(Deploys, "_may_refuse", record)
    monkeypatch.setattr(Deploys, "_start_mistake", fork)
    # A replica with peers would fetch their state instead.
    simulate = partial(Simulation, nodes=1, seconds=6, sync="interval(100)")

    first_run(simulate, lambda _: any(forked), (seed for seed in range(1000) if simulate(seed).deploys))


def test_deposed_leader_may_commit_an_entry_already_lost_to_a_power_loss():
    # No disk but its own has the entry, and another one is committed there: neither is a breach of S8 or S5.
    with (
        pytest.raises(CommittedLost, match="committed in term 1, is missing in term 2"),
        Scenario(sync=LONG) as cluster,
    ):
        last = settled(cluster)
        cluster.isolate("n3")
        late = cluster.hold(AppendAccepted, sender="n2")
        cluster.propose()
        cluster.run_until(lambda: cluster.node("n2").log.durable_index > last)
        cluster.run(20)
        cluster.host("n1").pause(5_000_000)
        cluster.release(late)
        cluster.run(20)
        cluster.crash("n2")
        cluster.heal()
        cluster.isolate("n1")
        cluster.restart("n2")
        cluster.run(6000)


@pytest.mark.parametrize("nodes", [2, 3], ids=["alone", "beside a voter that is not bound yet"])
def test_witness_may_be_ahead_of_the_sole_full_voter_after_a_power_loss(nodes):
    with (
        pytest.raises(CommittedLost, match=r"no full voter has the entry \d+ that n2 has acknowledged"),
        Scenario(nodes=nodes, witnesses=["n2"], sync="interval(100)") as cluster,
    ):
        late = ["n3"][: nodes - 2]
        cluster.isolate(*late)
        cluster.elect("n1", without=late)
        cluster.expect_success(cluster.propose())
        cluster.run(2000)
        cluster.drop(AppendAccepted, sender="n2")
        last = cluster.node("n1").log.last_index
        cluster.propose()
        cluster.run_until(lambda: cluster.host("n2").disk.end[1] > last)
        cluster.crash("n1")
        cluster.restart("n1")


def test_witness_may_be_ahead_of_a_leader_that_loses_power_while_it_demotes_itself():
    # The committed configuration needs no witness, but the joint one that n1 has does.
    with (
        pytest.raises(CommittedLost, match=r"no full voter has the entry \d+ that n2 has acknowledged"),
        Scenario(witnesses=["n2"], sync=LONG) as cluster,
    ):
        settled(cluster)
        cluster.run(2000)
        cluster.demote("n1")
        cluster.run_until(lambda: cluster.node("n1").configuration.outgoing)
        cluster.isolate("n3")
        cluster.run_until(lambda: cluster.node("n2").configuration.outgoing)
        last = cluster.node("n1").log.last_index
        cluster.propose()
        cluster.run_until(lambda: cluster.host("n2").disk.end[1] > last)
        cluster.crash("n1")
        cluster.restart("n1")


def test_witness_that_is_ahead_is_no_excuse_while_the_full_voters_are_a_majority():
    with Scenario(nodes=4, witnesses=["n2"], sync=LONG) as cluster:
        settled(cluster)
        cluster.run(2000)
        cluster.expect_success(cluster.demote("n4"))
        cluster.run(3000)
        cluster.isolate("n3")
        cluster.expect_success(cluster.propose())
        cluster.drop(AppendAccepted, sender="n2", matches=lambda _: "n4" in cluster.node("n2").configuration.voters)
        cluster.promote("n4")
        cluster.run_until(lambda: "n4" in cluster.node("n2").configuration.voters)
        cluster.isolate("n4")
        last = cluster.node("n1").log.last_index
        cluster.propose()
        cluster.run_until(lambda: cluster.host("n2").disk.end[1] > last)
        cluster.crash("n1")
        cluster.restart("n1")

        assert cluster.node("n1").log.last_index < cluster.node("n2").log.last_index
        cluster._cluster.checker.check_electable_member_exists()


@pytest.mark.contract("S4", "S8")
@pytest.mark.parametrize("sync", ["always", LONG])
def test_write_lost_without_a_power_loss_is_a_violation(sync, monkeypatch):
    monkeypatch.setattr(Step, "require", lambda *_: None)  # it would report the vote, before anything is lost
    with (
        pytest.raises(InvariantError, match="S4: n3 leads term [0-9]+ without") as broken,
        Scenario(sync=sync) as cluster,
    ):
        settled(cluster)
        cluster.isolate("n3")
        cluster.expect_success(cluster.propose())
        cluster.heal()
        cluster.isolate("n1")
        cluster.drop(PreVoteRequest, sender="n2")
        cluster.node("n2").log.is_up_to_date = lambda last_index, last_term: True  # it would elect anybody
        cluster.run_until(lambda: cluster.leader() not in (None, "n1"))
    assert not isinstance(broken.value, CommittedLost)


def test_write_older_than_the_interval_survives_power_loss_on_all_members():
    with Scenario(sync="interval(100)") as cluster:
        last = settled(cluster)
        cluster.run(150)
        cluster.crash(*IDS)
        assert [cluster.host(id).disk.end[1] for id in IDS] == [last] * 3
        cluster.restart(*IDS)
        cluster.elect()


def test_write_synced_by_a_quorum_survives_power_loss_on_the_other_members():
    with Scenario(nodes=5, sync=LONG) as cluster:
        cluster.elect("n1")
        cluster.expect_success(*[cluster.propose() for _ in range(5)])
        last = cluster.node("n1").log.last_index
        cluster.run_until(lambda: all(cluster.node(f"n{i}").log.durable_index == last for i in range(1, 6)))
        for id in ("n1", "n2", "n3"):
            cluster.host(id).disk._unsynced = 0
        cluster.crash("n1", "n2", "n3", "n4", "n5")
        assert [cluster.host(f"n{i}").disk.end[1] for i in range(1, 6)][:3] == [last] * 3
        assert cluster.host("n4").disk.end[1] < last
        cluster.restart("n1", "n2", "n3", "n4", "n5")
        cluster.elect()


@pytest.mark.contract("S6")
def test_terms_and_votes_survive_every_power_loss():
    with Scenario(sync=LONG) as cluster:
        settled(cluster)
        for _ in range(5):
            before = {id: (cluster.host(id).disk.term, cluster.host(id).disk.vote) for id in IDS}
            cluster.crash("n2")
            assert (cluster.host("n2").disk.term, cluster.host("n2").disk.vote) == before["n2"]
            cluster.restart("n2")
            cluster.run_until(lambda: cluster.leader() is not None)
            cluster.transfer()
            cluster.run(400)
        assert cluster.node("n2").term > 1


@pytest.mark.contract("S8")
def test_a_former_sole_voter_does_not_elect_itself_after_a_power_loss():
    with Scenario(nodes=1, spares=2, sync=LONG) as cluster:
        cluster.elect("n1")
        cluster.expect_success(cluster.add("n2", "n3"))
        cluster.run(500)
        cluster.isolate("n1")
        cluster.crash("n1")
        cluster.expect_leader("n2", "n3")
        cluster.expect_success(cluster.propose())
        cluster.restart("n1")

        assert not cluster.runs_into(lambda: cluster.node("n1").role.name == "leader")
        cluster.heal()


@pytest.mark.contract("R2")
def test_interval_sync_member_rejoins_the_quorum_after_losing_its_log_tail():
    with Scenario(sync=LONG) as cluster:
        seen = watched(cluster)
        last = settled(cluster)
        cluster.crash("n2")
        kept = cluster.host("n2").disk.end[1]
        assert kept < last
        cluster.restart("n2")
        cluster.run_until(lambda: cluster.host("n2").disk.end[1] == last, 2000, "the return of what n2 has lost")
        assert seen == [("n1", "n2", last, kept, False)]
        assert cluster.leader() == "n1"
        cluster.isolate("n3")
        cluster.expect_success(cluster.propose())  # n2 is needed for it
        assert cluster.node("n1").leading.progress["n2"].match_index == last + 1


def test_delayed_append_rejection_is_not_mistaken_for_lost_entries():
    with Scenario(max_append_entries=1) as cluster:
        seen = watched(cluster)
        settled(cluster)
        held = cluster.hold(AppendRejected, sender="n2")
        cluster.isolate("n2")
        cluster.expect_success(*[cluster.propose() for _ in range(3)])
        cluster.heal()
        cluster.run_until(lambda: held.taken, what="a refusal")
        settled(cluster)
        cluster.run(500)
        cluster.release(held)
        cluster.run(500)
        assert seen == []


# Always, on a disk that lies


@pytest.mark.contract("M6")
def test_forbidden_entry_loss_excludes_the_member_until_re_added():
    with Scenario(sync=LONG, may_lose_acknowledged=0) as cluster:
        seen = watched(cluster)
        last = settled(cluster)
        cluster.crash("n2")
        kept = cluster.host("n2").disk.end[1]
        cluster.restart("n2")
        cluster.run_until(lambda: seen, 2000, "the report of the loss")
        assert seen == [("n1", "n2", last, kept, True)]
        cluster.expect_success(cluster.propose())
        incarnation = cluster.host("n2").disk.incarnation
        assert cluster.configuration().incarnations["n2"] != incarnation

        cluster.isolate("n3")
        outcome = cluster.propose()
        cluster.run_until(lambda: cluster.leader() is None, what="the end of a reign that only n2 supports")
        cluster.run(3000)
        assert cluster.leader() is None, "the vote of n2 counts as little"
        assert not outcome.succeeded
        cluster.heal()
        cluster.run_until(lambda: cluster.leader() in ("n1", "n3"))
        cluster.expect_success(cluster.propose())

        cluster.expect_success(cluster.remove("n2"))
        cluster.lose_disk("n2")
        cluster.expect_success(cluster.add("n2"))
        assert cluster.configuration().incarnations["n2"] == cluster.host("n2").disk.incarnation


# Never


@pytest.mark.contract("M6")
def test_restarted_no_sync_member_must_be_re_added():
    with Scenario(sync="never") as cluster:
        settled(cluster)
        before = cluster.host("n2").disk.incarnation
        cluster.kill("n2")
        cluster.restart("n2")
        assert cluster.host("n2").disk.incarnation != before
        assert cluster.host("n2").disk.end == (0, 0)
        cluster.expect_success(cluster.propose())
        cluster.run(2000)
        assert cluster.host("n2").disk.end == (0, 0), "it is no member that anybody knows"
        cluster.expect_success(cluster.remove("n2"))
        cluster.expect_success(cluster.add("n2"))
        cluster.run_until(lambda: cluster.host("n2").disk.end[1] == cluster.node("n1").log.last_index)


# Random runs


def test_sync_policies_are_drawn_in_the_configured_proportions():
    drawn = [_draw_policy(RandomSource(seed).fork("setting").fork("policy")) for seed in range(2000)]

    assert sum(policy is NEVER for policy in drawn) == pytest.approx(2000 * FORGETTING, rel=0.3)
    assert sum(bool(policy.interval_ms) for policy in drawn) == pytest.approx(2000 * INTERVALS, rel=0.2)


@pytest.mark.parametrize("kind", ["interval", "always", "never"])
@pytest.mark.extended
def test_drawn_and_explicit_sync_policies_give_the_same_run(kind):
    seed = next(seed for seed in range(500) if Simulation(seed, 3).cluster.setting.policy.text.startswith(kind))
    lines = []
    drawn = Simulation(seed, 3, seconds=1, trace=lines.append).run()
    sync = lines[0]["sync"]
    given = Simulation(seed, 3, seconds=1, sync=sync).run()
    assert sync.startswith(kind)
    assert given.digest == drawn.digest
    assert Recipe(seed, 3, KINDS, 1, sync=sync).simulation().run().digest == drawn.digest
    assert eval(given.replay, {"Simulation": Simulation}).digest == drawn.digest


@pytest.mark.system
def test_user_machines_run_with_other_sync_policies_only_on_request():
    lines = []
    Simulation(0, 3, seconds=1, machine=KeyValue, trace=lines.append).run().check()
    assert lines[0]["sync"] == "always"
    Simulation(0, 3, seconds=1, machine=KeyValue, trace=lines.append, sync="interval(7)").run().check()
    assert "interval(7)" in [line.get("sync") for line in lines]
    with pytest.raises(InvalidPolicy):
        Simulation(0, sync="sometimes")


def run(seed, sync, power_loss=None, **options):
    options = {"nodes": 3, "faults": ("crash", "partition", "drop", "worst-moment"), "climate": "hostile", **options}
    simulation = Simulation(seed, seconds=4, sync=sync, **options)
    for host in simulation.hosts:
        if power_loss is not None:
            host.disk.power_loss = power_loss
    return simulation.run().check()


@pytest.mark.parametrize("seed", range(20))
def test_interval_sync_has_no_violation_under_random_process_crashes(seed):
    result = run(seed, "interval(1000)", power_loss=0.0, storage="model")  # the real one loses a little power at least
    assert result.faults["power-loss"] == 0
    assert result.lost is None


@pytest.mark.extended
def test_interval_sync_bounds_data_loss_under_random_power_losses():
    losses = lost = 0
    for seed in range(30):
        result = run(seed, "interval(1000)", power_loss=1.0)
        losses += result.faults["power-loss"]
        lost += result.lost is not None

    assert losses > 20
    assert 0 < lost < 15


@pytest.mark.extended
def test_interval_sync_bounds_data_loss_on_the_real_storage():
    losses = lost = 0
    for seed in range(16):
        result = run(seed, ("interval(50)", "interval(1000)")[seed % 2], storage="real")
        losses += result.faults["power-loss"]
        lost += result.lost is not None
    assert losses > 10
    assert lost < 8


@pytest.mark.parametrize("storage", ["model", "real"])
@pytest.mark.extended
def test_interval_is_drawn_for_either_storage_and_shown_in_the_replay_command(storage):
    for seed in itertools.count():
        simulation = Simulation(seed, nodes=3, seconds=1)
        setting = simulation.cluster.setting
        if setting.policy.interval_ms and setting.storage == storage:
            break
    assert simulation.run().replay.endswith(" --storage model" if storage == "model" else " --storage mixed")
    assert Simulation(seed, nodes=3, seconds=1, storage="real").cluster.setting.policy is ALWAYS
    with pytest.raises(InvalidConfig):
        Simulation(seed, storage="real", sync="never")


@pytest.mark.extended
def test_random_crashes_of_no_sync_members_lose_no_committed_entry():
    lost = 0
    for seed in range(20):
        result = run(seed, "never")
        assert result.lost is None
        lost += result.faults["lost-disk"]

    assert lost > 10


# The disk


@pytest.fixture(params=["model", "real"])
def make(request):
    """Makes a disk with a policy, on which a model of a storage works or the real one."""
    return lambda sync: Disk(sync, request.param)


class Disk:
    """A disk, with all that it says and is asked for."""

    def __init__(self, sync, storage, seed=1):
        self.scheduler = Scheduler()
        self.told, self.cut = [], []
        speed = DiskSpeed(least_us=100, usual_us=100, hasty=0.0)
        ports = (self.scheduler, RandomSource(seed), speed, self.told.append, lambda write: None)
        more = {"policy": SyncPolicy.parse(sync), "cut": self.cut.append}
        self.disk = StoredDisk("n1", *ports, **more) if storage == "real" else SimDisk(*ports, **more)
        self.disk.takes_all = True
        self.disk.load()
        self.disk.space.begin()
        self.told.clear()
        self._number = 0
        self.write(term=1)  # there is no entry without one

    def write(self, *indexes, term=None, kind=COMMAND):
        self._number += 1
        entries = tuple(Entry(index, 1, kind, b"") for index in indexes)
        self.disk.write(Write(self._number, term, None, entries))
        self.run(1)
        assert self._number in [message.number for message in self.told if isinstance(message, Persisted)]

    def run(self, milliseconds):
        self.scheduler.run_until(self.scheduler.now_us + milliseconds * 1000)

    def left(self, loses_power=True):
        self.disk.crash(loses_power)
        return [entry.index for entry in self.disk.entries]


def test_power_loss_discards_the_writes_of_the_last_interval(make):
    disk = make("interval(50)")
    disk.write(1)
    disk.run(60)
    disk.write(2)
    disk.write(3)

    assert disk.left() == [1]
    assert disk.cut == [1]


def test_sync_happens_one_interval_after_the_oldest_pending_write(make):
    disk = make("interval(50)")
    disk.write(1)
    disk.run(40)
    disk.write(2)
    disk.run(10)

    assert disk.left() == [1, 2]


def test_process_crash_keeps_all_reported_writes(make):
    disk = make("interval(50)")
    disk.write(1)

    assert disk.left(loses_power=False) == [1]
    assert disk.left() == [], "power may fail later, all the same"


@pytest.mark.parametrize(("indexes", "term"), [((), 3), ((2,), None)], ids=["ballot", "truncation"])
def test_hard_state_and_truncations_are_synced_with_all_earlier_writes(indexes, term, make):
    disk = make("interval(50)")
    disk.write(1)
    disk.write(2)
    disk.write(*indexes, term=term)

    assert disk.left() == [1, 2]
    assert disk.cut == []


def test_configuration_entry_is_synced_with_all_earlier_writes(make):
    disk = make("interval(50)")
    disk.write(1)
    disk.write(2, kind=CONFIGURATION)
    disk.write(3)

    assert disk.left() == [1, 2]


def test_checker_detects_power_loss_discarding_a_synced_entry():
    with (
        pytest.raises(InvariantError, match=r"D6: a power failure lost entry \d of n2, although it was synced"),
        Scenario(sync=LONG) as cluster,
    ):
        cluster.elect("n1")
        cluster.expect_success(cluster.propose())
        cluster.crash("n1")
        cluster.expect_leader("n2", "n3")
        cluster.host("n2").disk._unsynced = len(cluster.host("n2").disk.entries)
        cluster.crash("n2")
