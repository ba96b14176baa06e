"""Without random faults, a leader's own entries come on time (contract M15, M16, T4)."""

from itertools import pairwise

import pytest

from quorate.raft.errors import StateDiffers
from quorate.raft.machines.kv import KeyValue
from quorate.raft.machines.session_commands import COMPARE, EXPECT, MACHINE, SCHEMA
from quorate.raft.members.machine_versions import MachineNote
from quorate.raft.members.schema_changes import SchemaNote
from quorate.raft.members.state_comparison import DigestReport
from quorate.raft.messages import TimeoutNow
from quorate.transport_sim.world.checker_state import InvariantError
from tests.support.drills import SEEDS
from tests.transport_sim.drills.unwrapped.client import encoded
from tests.transport_sim.drills.unwrapped.cluster import TIMEOUT_US, names_machine
from tests.transport_sim.drills.unwrapped.duties import MINUTE, PROMPT, Duties
from tests.transport_sim.drills.unwrapped.machines import Migrating, Unnamed, Visits, tally
from tests.transport_sim.drills.unwrapped.operator import QUIET_TIMEOUTS


@pytest.mark.contract("M16")
@pytest.mark.parametrize("seed", SEEDS)
def test_states_are_compared_on_time_and_never_without_a_cause(seed):
    """States are compared a minute after the first write, or after enough entries, and never without a cause."""
    with Duties.of(seed) as drill:
        drill.cluster.compare_ms = MINUTE * TIMEOUT_US // 1000
        leader, follower, _ = drill.begin(Unnamed)
        drill.expect_entries("M16", COMPARE, 1, 2 * MINUTE + 1)
        for _ in range(2):
            drill.client.add()
            drill.expect_entries("M16", COMPARE, 0, MINUTE / 2 - PROMPT)
        drill.expect_entries("M16", COMPARE, 1, 2)
        follower.restart()
        drill.expect_entries("M16", COMPARE, 1, 3)
        if follower.machine.captures != 2:
            raise InvariantError("M16", f"{follower} does not skip just the old comparisons of its log")
        leader.sessions.state.every_entries = 4
        known = len(drill.stamps_ms(COMPARE))
        for _ in range(10):
            drill.client.add()
        if len(drill.stamps_ms(COMPARE)) != known + 2:
            raise InvariantError("M16", "the states are not compared after every four entries")
        leader.actor.behaviour.snapshots.is_short = lambda: False
        follower.restart()
        drill.expect_entries("M16", COMPARE, 0, 3)


@pytest.mark.contract("M16")
@pytest.mark.parametrize("seed", SEEDS)
def test_failing_commands_cause_few_comparisons_and_snapshots(seed):
    """Commands keep failing. The comparisons and snapshots that they cause keep their distance."""
    with Duties.of(seed, 1) as drill:
        drill.cluster.compare_ms = MINUTE * TIMEOUT_US // 1000
        leader, *_ = drill.begin(Visits)
        drill.cluster.run(2)
        known = len(drill.stamps_ms(COMPARE))
        begun = leader.disk.snapshots_begun
        for _ in range(8):
            drill.client.call(encoded("fail"))
            drill.cluster.run(0.3)
        gaps = [round(1000 * (b - a) / TIMEOUT_US, 1) for a, b in pairwise(drill.stamps_ms(COMPARE)[known:])]
        snapshots = leader.disk.snapshots_begun - begun
        if (gaps, snapshots) != ([1, 1], 3):
            raise InvariantError("M16", f"failures cause {snapshots} snapshots, and comparisons {gaps} timeouts apart")
        drill.fall_quiet()
        begun = leader.disk.snapshots_begun
        for _ in range(5):
            drill.client.visit()
            drill.cluster.run(0.3)
        if leader.disk.snapshots_begun != begun:
            raise InvariantError("M16", "the snapshots outlast the failures")


@pytest.mark.contract("T5")
@pytest.mark.parametrize("level", [4, 5, 6])
@pytest.mark.parametrize("seed", SEEDS)
def test_extra_snapshot_is_taken_only_at_levels_where_it_loses_nothing(seed, level):
    """No extra snapshot may lose shared references (below level 5) or seal a skipped command (below level 6)."""
    with Duties.of(seed, 2) as drill:
        leader, follower = drill.begin(Visits, level)
        known = encoded("relax")
        unknown = known.replace(b"relax", b"other")
        for command, first_level in (known, 5), (unknown, 6):
            drill.client.call(command)
            index = leader.node.log.applied_index
            follower.restart()
            drill.cluster.run(7)  # longer than the rest between two idle snapshots
            for host in leader, follower:
                if (host.disk.saving_index >= index) != (level >= first_level):
                    raise InvariantError("T5", f"idle after entry {index}, {host} has saved {host.disk.saving_index}")
        if bool(drill.stamps_ms(COMPARE)) != (level >= 5):
            raise InvariantError("M16", "a start must cause a comparison from level 5 on, and only then")
        drill.client.call(known)
        actor = leader.actor
        if actor.behaviour.take_last_snapshot() != (level >= 5):
            raise InvariantError("T5", "a stop must wait for a snapshot from level 5 on, and only then")


@pytest.mark.contract("C12")
@pytest.mark.parametrize("seed", SEEDS)
def test_machine_is_added_once_when_a_silent_replica_responds(seed):
    """Members wait two timeouts for a silent replica. Its response adds the machine once, even if duplicated."""
    with Duties.of(seed) as drill:
        cluster = drill.cluster
        *_, late = drill.begin(KeyValue)
        drill.deploy(Visits, cluster.replicas)
        late.kill()
        cluster.run(QUIET_TIMEOUTS, lambda: cluster.leader() is not None)
        leader, *_ = drill.by_role()
        responses = drill.hold(MachineNote, late)
        late.restart()
        for timeouts, is_ready in (2 - PROMPT, False), (2 * PROMPT, True):
            cluster.run(timeouts)
            if bool(leader.why_not_ready()) == is_ready:
                raise InvariantError("C12", f"{leader} does not wait two timeouts for its machine")
        responses.packets.clear()
        cluster.run(5)
        if not 9 <= len(responses.packets) <= 11:
            raise InvariantError("C12", f"{leader} polls {len(responses.packets)} times in five timeouts")
        known = len(cluster.committed)
        cluster.network.release(responses)
        cluster.run(PROMPT)
        if sum(names_machine(entry) for entry, _ in cluster.committed[known:]) != 1:
            raise InvariantError("C12", f"{leader} does not add the machine exactly once")


@pytest.mark.contract("M16")
@pytest.mark.parametrize("succeeds", [False, True])
@pytest.mark.parametrize("seed", SEEDS)
def test_verdict_is_postponed_during_a_transfer(seed, succeeds):
    """The digests differ while the leader may append nothing. It owes the verdict for as long as it leads."""
    with Duties.of(seed) as drill:
        network = drill.cluster.network
        leader, victim, other = drill.begin(Unnamed)
        victim.machine.total += 1
        victim.may_stop = StateDiffers
        reports = drill.hold(DigestReport, victim)
        other.restart()
        drill.expect_entries("M16", COMPARE, 1, 1)
        transfer = drill.hold(TimeoutNow, leader)
        drill.elect(other)
        network.release(reports)
        drill.cluster.run(PROMPT)
        if leader.sessions.state.diverged != (victim.id,):
            raise InvariantError("M16", f"{leader} reports {leader.sessions.state.diverged} as diverged")
        if succeeds:
            network.release(transfer)
        else:
            drill.expect_entries("M16", EXPECT, 1, 3)
        drill.fall_quiet()


@pytest.mark.contract("M15")
@pytest.mark.parametrize("release", [KeyValue, tally(1, 2)], ids=["store", "machine"])
@pytest.mark.parametrize("seed", SEEDS)
def test_setup_precedes_the_first_call_despite_a_transfer(seed, release):
    """A first leader may append nothing for a while. Its setup still precedes the first call."""
    with Duties.of(seed) as drill:
        drill.calm_down()
        for host in drill.cluster.replicas:
            host.release = release
            host.restart()
        drill.cluster.run(QUIET_TIMEOUTS, lambda: drill.cluster.leader() is not None)
        leader, follower, _ = drill.by_role()
        drill.hold(TimeoutNow, leader)
        drill.elect(follower)
        drill.client.call(b"")
        drill.settle()
        version = leader.sessions.version
        if not leader.store.quota_bytes or version.in_force < version.newest or version.raised_index:
            raise InvariantError("M15", "a new cluster lacks its quota, or does not begin at the newest version")


@pytest.mark.contract("M15")
@pytest.mark.parametrize("seed", SEEDS)
def test_polls_back_off_and_the_last_response_raises_the_version(seed):
    """Polls become rare, no response outlasts its poll, and the last response raises the version at once."""
    with Duties.of(seed) as drill:
        leader, first, second = drill.begin(tally(1, 1))
        drill.deploy(tally(1, 2), drill.cluster.replicas)
        responses = drill.hold(MachineNote, second)
        drill.settle()
        drill.elect(leader)
        drill.cluster.run(1)
        responses.packets.clear()
        drill.expect_entries("M15", MACHINE, 0, QUIET_TIMEOUTS)
        if not 0 < len(responses.packets) < QUIET_TIMEOUTS / 2:
            raise InvariantError("M15", f"{leader} does not back off: it polls {len(responses.packets)} times")
        last = drill.hold(MachineNote, first)
        drill.cluster.expect("M15", f"{leader} does not poll", lambda: last.packets, QUIET_TIMEOUTS)
        for count, hold in enumerate((responses, last)):
            drill.cluster.network.release(hold)
            drill.expect_entries("M15", MACHINE, count, PROMPT)


@pytest.mark.contract("T4")
@pytest.mark.parametrize("seed", SEEDS)
def test_new_class_is_announced_at_once_and_waits_for_a_member_that_is_heard(seed):
    """A follower's new class is announced at once. A leader with that class waits for a member that it hears."""
    with Duties.of(seed) as drill:
        _, first, late = drill.begin(Visits)
        drill.cluster.run(2)
        for release in Migrating, Visits:
            drill.deploy(release, [first])
            drill.expect_entries("T4", SCHEMA, 1, 1)
        drill.deploy(Migrating, drill.cluster.replicas)
        late.kill()
        drill.cluster.expect("P1", "no leader is elected", drill.cluster.leader)
        responses = drill.hold(SchemaNote, late)
        late.restart()
        drill.expect_entries("T4", SCHEMA, 0, QUIET_TIMEOUTS)
        if len(responses.packets) > 3 * QUIET_TIMEOUTS:
            raise InvariantError("T4", f"{late} does not back off: it sends {len(responses.packets)} notes")
        drill.cluster.network.release(responses)
        drill.expect_entries("T4", MACHINE, 1, PROMPT)
