"""The table of states is complete, only true overlaps count, and faults are aimed at rare pairs."""

from functools import partial

import pytest

from quorate import Simulation
from quorate.raft.events.observer import EVENTS
from quorate.raft.follower import Follower
from quorate.transport_sim.faults import partitions
from quorate.transport_sim.faults.blows import Aim, Blows, prolong
from quorate.transport_sim.faults.impossible import deliver_impossible
from quorate.transport_sim.faults.kinds import KINDS
from quorate.transport_sim.faults.pairing import BURST, Pairing
from quorate.transport_sim.faults.states import FAULTS, IRRELEVANT, STATES, UNPAIRED
from quorate.transport_sim.faults.tracker import Tracker
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.rng import RandomSource
from tests.support.scenario import Scenario

ALWAYS = 1e9  # an eagerness


def tracked(**options):
    cluster = Scenario(3, **options)
    tracker = Tracker(cluster._cluster)
    cluster.elect("n1")
    for _ in range(5):
        cluster.expect_success(cluster.propose())
    cluster.run(50)
    tracker.pairs.clear()
    return cluster, tracker


def run_into(cluster, tracker, id, state):
    current = partial(tracker.current, cluster.host(id), state)
    cluster.run_until(lambda: current() is not None)
    return current()


def armed(cluster, tracker, kinds=KINDS, seed=0):
    """Return the list to which each strike adds its kind of fault."""
    struck = []
    actions = {kind: lambda aim, kind=kind: struck.append(kind) for kind in FAULTS}
    Pairing(cluster._cluster, tracker, kinds).arm(actions, RandomSource(seed), ALWAYS)
    return struck


def test_every_event_is_used_or_declared_irrelevant():
    used = {signal for state in (STATES | FAULTS).values() for signal in state.begins + state.ends}
    assert set(EVENTS) - used == set(IRRELEVANT)


def test_every_kind_of_fault_is_paired_or_has_a_reason():
    assert sorted([*FAULTS, *UNPAIRED]) == sorted(KINDS)
    assert not STATES.keys() & FAULTS.keys()


def test_every_state_can_end():
    assert [name for name, state in STATES.items() if not (state.ends or state.holds)] == ["stop"]


@pytest.mark.parametrize(("victim", "count"), [("n2", 1), ("n1", 1), ("n3", 0)])
def test_fault_counts_on_the_member_and_its_counterpart_only(victim, count):
    cluster, tracker = tracked()
    cluster.stall_disk("n2", 100)
    cluster.propose()
    cluster.run(50)
    cluster.crash(victim)
    assert tracker.pairs["write", "crash"] == count


def test_fault_after_a_state_has_ended_does_not_count():
    cluster, tracker = tracked()
    cluster.crash("n1")
    assert not tracker.pairs["write", "crash"] + tracker.pairs["campaign", "crash"]


def test_lasting_fault_counts_for_states_that_begin_before_it_heals():
    cluster, tracker = tracked()
    cluster.isolate("n3")
    cluster.expect_success(cluster.read())
    cluster.heal()
    cluster.expect_success(cluster.transfer("n2"))
    assert tracker.pairs["read", "partition"]
    assert not tracker.pairs["transfer", "partition"]


@pytest.mark.parametrize("storage", ["model", "real"])
@pytest.mark.parametrize("state", ["write", "replication"])
def test_prolonged_state_lasts_until_another_begins(state, storage):
    cluster, tracker = tracked(storage=storage)
    cluster.propose()
    moment = run_into(cluster, tracker, "n1", state)
    prolong(cluster._cluster, moment, 100_000, KINDS)
    cluster.run(90)
    cluster.read()
    cluster.run(100)
    assert tracker.pairs[state, "read"]
    assert not tracker.pairs["read", state]
    assert not moment.holds()


@pytest.mark.parametrize("kind", ["latency", "drop", "duplicate", "reorder", "partition", "busy", "slow-disk"])
def test_blow_causes_its_fault_and_passes(kind):
    cluster, tracker = tracked()
    Blows(cluster._cluster, KINDS).actions()[kind](Aim(cluster.host("n1"), None, 50_000, RandomSource(0)))
    for _ in range(3):
        cluster.expect_success(cluster.propose())
    assert {partner for _, partner in tracker.pairs if partner in FAULTS} == {kind}


def test_cuts_are_named_by_their_shape():
    ids = list("abcde")
    assert partitions.kind_of(partitions.between("ab", "cde"), ids) == "partition"
    assert partitions.kind_of({("a", "b")}, ids) == "one-way"
    assert partitions.kind_of(partitions.bridge(RandomSource(0), ids), ids) == "bridge"
    assert partitions.kind_of(partitions.ring(RandomSource(0), ids), ids) == "ring"


def test_strikes_wait_for_progress():
    cluster, tracker = tracked()
    struck = armed(cluster, tracker)
    cluster.run(5 * cluster.election_timeout_ms)
    assert len(struck) == BURST
    for _ in range(8):
        cluster.expect_success(cluster.propose())
    assert len(struck) > BURST


def test_rarest_partner_comes_first():
    cluster, tracker = tracked()
    tracker.pairs.update((state, kind) for state in STATES for kind in FAULTS if kind != "pause")
    struck = armed(cluster, tracker)
    cluster.expect_success(cluster.propose())
    assert struck[0] == "pause"


def test_any_forty_seeds_begin_with_every_kind_of_fault():
    cluster, tracker = tracked()
    runs = [armed(cluster, tracker, seed=seed) for seed in range(1234, 1274)]
    cluster.expect_success(cluster.propose())
    assert {struck[0] for struck in runs} == set(FAULTS)


@pytest.mark.parametrize(("kinds", "expected"), [(("worst-moment", "crash"), {"crash"}), (("crash",), set())])
def test_only_the_faults_of_the_run_strike(kinds, expected):
    cluster, tracker = tracked()
    struck = armed(cluster, tracker, kinds)
    cluster.expect_success(cluster.propose())
    assert set(struck) == expected


def test_run_without_faults_reports_only_pairs_of_states():
    pairs = Simulation(1, 3, "none", 0.5).run().check().pairs
    assert pairs["write", "replication"]
    assert {name for pair in pairs for name in pair} <= STATES.keys()


def test_following_a_second_leader_is_caught(monkeypatch):
    cluster, _ = tracked()
    cluster._cluster.overheard = lambda id, message: deliver_impossible(cluster.host(id), set(), message)
    cluster.expect_success(cluster.propose())
    monkeypatch.setattr(Follower, "_heard", lambda *_: True)
    with pytest.raises(InvariantError, match="second leader"):
        cluster.expect_success(cluster.propose())
