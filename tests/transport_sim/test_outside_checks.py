"""Each check from the outside catches a planted bug, in a script that passes without the bug.

The rules are off. They would miss a mistake that they share with the core, so these checks must do without them.
"""

from functools import partial

import pytest

from quorate.raft.candidate import PreVote
from quorate.raft.follower import Follower
from quorate.raft.leader import Leader
from quorate.raft.log import Log
from quorate.raft.members.eligibility import Eligibility
from quorate.raft.members.identity import Identity
from quorate.raft.members.tenure import Tenures
from quorate.raft.messages import Append, HeartbeatEcho, TimeoutNow, VoteRequest
from quorate.raft.node import Node
from quorate.raft.role import Role
from quorate.raft.snapshots import Snapshots
from quorate.transport_sim.checks.step import Step
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.machine import SnapshotMachine
from tests.support.edits import edit_method
from tests.support.scenario import Scenario

E = 300
DRIFT_PPM = 200_000


def run(script):
    with Scenario(
        election_timeout_ms=E,
        heartbeat_interval_ms=90,
        lease_promise_ms=E,
        max_clock_drift_ppm=DRIFT_PPM,
        drifts_ppm={"n1": -DRIFT_PPM, "n2": DRIFT_PPM, "n3": DRIFT_PPM},
        snapshot_entries=10,
        snapshot_tail_entries=0,
    ) as cluster:
        cluster.elect("n1")
        cluster.expect_success(cluster.propose())
        script(cluster)
        cluster.abandon()


def restart_followers(cluster):
    cluster.run(E)
    cluster.restart("n2", "n3")
    cluster.run(E)


def restart_leader(cluster):
    cluster.restart("n1")
    cluster.run(E)


def restart_candidate(cluster):
    cluster.drop(Append)
    cluster.propose()  # only n1 has this entry
    requests = cluster.drop(VoteRequest, sender="n1")
    cluster.run(E)
    cluster.cut(("n2", "n3"), ("n3", "n2"))
    cluster.pause("n1", 2 * E)
    cluster.run_until(lambda: requests.taken)
    cluster.restart("n1")


def install_snapshot(cluster):
    cluster.run(E)
    cluster.drop(Append, receiver="n3")
    cluster.expect_success(*[cluster.propose() for _ in range(12)])
    cluster.run_until(lambda: cluster.host("n3").snapshot_index)


def kill_leader(cluster):
    cluster.run(E)
    cluster.kill("n1")
    cluster.expect_leader("n2", "n3")


def delay_responses(cluster):
    responses = cluster.hold(HeartbeatEcho)
    cluster.run(E // 2)
    cluster.release(responses)
    cluster.run(E)


def fail_transfer(cluster):
    cluster.drop(TimeoutNow)
    cluster.expect_settled(cluster.transfer("n2"))


@pytest.fixture
def plant(monkeypatch):
    """Return a function that replaces a piece of a method's source."""
    monkeypatch.setattr(Step, "require", lambda *_: None)

    return partial(edit_method, monkeypatch)


@pytest.mark.contract("S10")
@pytest.mark.parametrize(
    "script",
    [
        restart_followers,
        restart_leader,
        restart_candidate,
        install_snapshot,
        kill_leader,
        delay_responses,
        fail_transfer,
    ],
)
def test_script_passes_without_a_bug(script):
    run(script)


LAST_ENTRY_IS_NOT_READ = Log.restored, "restored.entries", "restored.entries[:-1]"


@pytest.mark.parametrize(
    ("script", "bug", "statement"),
    [
        (restart_followers, (Node.__init__, "restored.term", "0"), "announced term"),
        (restart_followers, (Node.__init__, "restored.vote", "None"), "voted for n1"),
        (restart_followers, (Eligibility.__init__, "promise_ms if", "promise_ms // 2 if"), "promised to elect nobody"),
        (restart_followers, (Eligibility.promise, "now + promise_ms", "now + promise_ms - 2"), "promised"),
        (restart_followers, LAST_ENTRY_IS_NOT_READ, "acknowledged entry"),
        (restart_candidate, LAST_ENTRY_IS_NOT_READ, "advertised entry"),
        (restart_leader, LAST_ENTRY_IS_NOT_READ, "shown entry"),
        (restart_leader, (Log.__init__, "configurations.append(entry)", "pass"), "shown feature level"),
        (restart_leader, (Log.restored, "return log", "known.newest.incarnations.clear(); return log"), "shown Member"),
        (
            install_snapshot,
            (
                Snapshots._reset_log,
                "self.installing = None",
                "self.installing = None; self._node.eligibility.promised_until_ms = 0",
            ),
            "promised",
        ),
    ],
)
def test_member_that_forgets_its_word_is_caught(plant, script, bug, statement):
    plant(*bug)
    with pytest.raises(InvariantError, match=f"S10: .* has forgotten that it has {statement}"):
        run(script)


@pytest.mark.parametrize(
    ("script", "bug", "statement"),
    [
        (kill_leader, (Identity.sign, "= self.incarnation", "= 1"), "has the incarnation"),
        (restart_followers, (Node.__init__, "restored.cluster", "restored.cluster // 2"), "has named the cluster"),
        (kill_leader, (Role.on_pre_vote_request, "node.id, node.term", "node.id, 0"), "has announced term"),
        (kill_leader, (PreVote.ask, "node.log.last_index", "node.log.last_index // 2"), "entry"),
        (kill_leader, (Follower.on_heartbeat, "appliable_index", "appliable_index * (message.round % 2)"), "committed"),
        (
            kill_leader,
            (
                Role.on_vote_request,
                "durable(message.sender",
                "durable(message.sender, reply); node.outbox.send_when_durable('x'",
            ),
            "has voted for",
        ),
    ],
)
def test_member_that_contradicts_its_word_is_caught(plant, script, bug, statement):
    plant(*bug)
    with pytest.raises(InvariantError, match=f"S10: .* although .*{statement}"):
        run(lambda cluster: (script(cluster), cluster.run(2 * E)))


@pytest.mark.parametrize(
    ("commands", "promise"),
    [("[:-2]", "N4"), ("[-2::-1]", "N4"), ("[:-1] + [b'extra']", "S5")],
    ids=["too few", "reordered", "too many"],
)
def test_snapshot_that_restores_other_commands_is_caught(plant, commands, promise):
    plant(SnapshotMachine.restore, "[:-1]", commands)
    with pytest.raises(InvariantError, match=f"{promise}: .*n3"):
        run(install_snapshot)


@pytest.mark.contract("L2")
def test_lease_that_allows_for_only_one_drifting_clock_is_caught_without_any_read(plant):
    plant(Leader.on_heartbeat_echo, "(1_000_000 + drift)", "1_000_000")
    with pytest.raises(InvariantError, match="L2: n1 would still rely on its lease"):
        run(delay_responses)


def test_lease_that_outlives_a_timeout_now_is_caught_without_any_read(plant):
    plant(Leader.lease_holds, "self.transfers.sent_timeout_now", "False")
    with pytest.raises(InvariantError, match="L2: .* would still rely on its lease in 0 ms"):
        run(fail_transfer)


@pytest.mark.contract("L5")
def test_staleness_that_counts_from_the_arrival_of_a_response_is_caught(plant, monkeypatch):
    monkeypatch.setattr(Tenures, "update", lambda *_: False)  # tenures would be too long as well
    plant(Leader.on_heartbeat_echo, "message.round, sent_ms,", "message.round, now,")
    with pytest.raises(InvariantError, match="L5: .* beyond its contact with a quorum"):
        run(delay_responses)


@pytest.mark.contract("H7")
def test_tenure_that_is_slightly_too_long_is_caught(plant):
    plant(Tenures.update, "leader.grace_ms", "leader.grace_ms + 5")
    with pytest.raises(InvariantError, match="H7: .* too long"):
        run(delay_responses)


@pytest.mark.contract("L3")
def test_transfer_that_ends_only_with_the_next_heartbeat_is_caught(plant):
    plant(Node.deadline.fget, "(reads, transfer,", "(reads,")
    with pytest.raises(InvariantError, match="L3: .* late"):
        run(fail_transfer)
