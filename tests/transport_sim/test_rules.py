"""The rules catch planted bugs that only cost time or availability, in scripts that pass without them."""

from functools import partial

import pytest

from quorate.raft.candidate import Candidate
from quorate.raft.changes import VOTER, Change
from quorate.raft.entries import Entry
from quorate.raft.follower import Follower
from quorate.raft.leader import Leader
from quorate.raft.leadership_transfer import Transfers
from quorate.raft.log import Log
from quorate.raft.members.eligibility import Eligibility
from quorate.raft.membership import Configuration
from quorate.raft.messages import Append, ReadReply, VoteReply
from quorate.raft.progress import Progress
from quorate.raft.reads import ReadRounds, Reads
from quorate.raft.reconfiguration import Reconfiguration
from quorate.transport_sim.checks.pacing_rules import PacingRules
from quorate.transport_sim.faults.malformed import deliver_malformed
from quorate.transport_sim.world.checker_state import InvariantError
from tests.support.edits import edit_method
from tests.support.scenario import Scenario

E = 300


def run(script):
    with Scenario(spares=1, election_timeout_ms=E, heartbeat_interval_ms=50, reserve_bytes=1000) as cluster:
        cluster.elect("n1")
        script(cluster)
        cluster.abandon()


def leave_n2_behind(cluster):
    appends = cluster.drop(Append, receiver="n2")
    cluster.expect_success(*[cluster.propose() for _ in range(5)])
    cluster.run(3 * E)
    cluster.release(appends)
    cluster.cut(("n1", "n2"))
    cluster.expect_settled(cluster.transfer())
    cluster.run(E)


def prefer_n2(cluster):
    cluster.change(Change("n2", VOTER, priority=1))
    cluster.expect_leader("n2")


def stall_leader(cluster):
    cluster.stall_disk("n1", 5 * E)
    cluster.propose()
    cluster.run(3 * E)


def fill_follower(cluster):
    cluster.fill_disk("n2")
    for _ in range(6):
        cluster.expect_success(cluster.propose(size=200))
    cluster.change(Change("n3", "learner"))
    cluster.run(E)


def replace_leader(cluster):
    appends = cluster.drop(Append, receiver="n4")
    change = cluster.replace(["n1"], ["n4"])
    cluster.run(E // 2)
    cluster.release(appends)
    cluster.expect_settled(change)


def lose_votes(cluster):
    cluster.drop(VoteReply)
    cluster.transfer("n2")
    cluster.run_until(lambda: cluster.node("n2").role.name == "candidate")
    cluster.isolate("n2")
    cluster.run(22 * E)


def elect_with_slow_disks(cluster):
    cluster.slow_disk("n2", 20)
    cluster.slow_disk("n3", 20)
    cluster.expect_success(cluster.propose())
    cluster.crash("n1")
    cluster.expect_leader("n2", "n3")


def lose_read_index(cluster):
    cluster.drop(ReadReply)
    cluster.read("n2")
    cluster.run(2 * E)


def send_bad_input(cluster):
    cluster._cluster.overheard = partial(deliver_malformed, cluster.host, set())
    cluster.expect_success(cluster.propose())


BUGS = {
    "R5: .* resends after": (leave_n2_behind, Progress.retry_lost, "repeats += 1", "repeats = 0"),
    "R4: .* ignores that the log": (leave_n2_behind, Progress.rejected, "min(next_index, prev_index)", "prev_index"),
    "E12: .* prefers n2": (leave_n2_behind, Transfers.best, "rank > best", "rank < best"),
    "L3: .* finds no successor": (leave_n2_behind, Transfers.best, "restoring is None", "restoring"),
    "L3: .* does not ask": (leave_n2_behind, Transfers.advance, "< leader.round", "> leader.round"),
    "L3: .* does not try": (leave_n2_behind, Follower.on_timeout_now, ">= message", "> message"),
    "L5: .* forgets when": (leave_n2_behind, Leader.left, "self.node.reads.note_current", ""),
    "E12: .* does not hand over": (prefer_n2, Transfers.yield_to_better, "+ 1", "+ 2"),
    "D4: .* stalled disk": (stall_leader, Transfers.has_quicker, "match_index >", "match_index <"),
    "D2: .* keeps sending": (fill_follower, Progress.refused_for_space, "no_room = True", "no_room = False"),
    "M17: .* full disk": (fill_follower, Reconfiguration._has_quorum, " or progress.no_room", ""),
    "M4: .* promotes n4": (replace_leader, Reconfiguration.begin, "leader.sendable_to(voter)", "0"),
    "M5: .* without trying": (replace_leader, Reconfiguration._has_handed_over, "not self._handed_over", "False"),
    "E5: .* votes again": (lose_votes, Candidate.on_deadline, "self._ask()", "pass"),
    "E4: .* stays a candidate": (lose_votes, Candidate.on_deadline, "GRACE_TIMEOUTS", "120"),
    "D4: .* leaves its voters": (lose_votes, Candidate.on_deadline, "GRACE_TIMEOUTS", "2"),
    "E7: .* before its rival": (elect_with_slow_disks, Eligibility.wait_for_rival, "2 *", "0 *"),
    "L1: .* ask its leader again": (lose_read_index, Reads.ask_leader, "retry_ms", "retry_ms * 10"),
    "L1: .* neither answers": (lose_read_index, ReadRounds.want_round.fget, "bool(self._requests) or", ""),
    "C4: .* cannot be told": (send_bad_input, Entry.__eq__, "and self.kind == other.kind", ""),
    "S11: .*entries": (send_bad_input, Log.__init__, " or entry.index != index", ""),
    "S11: .*witnesses": (send_bad_input, Configuration.__init__, "witness not in self.members", "False"),
}


@pytest.mark.contract("S11")
def test_bad_input_is_refused():
    run(send_bad_input)


@pytest.mark.long
@pytest.mark.parametrize("violation", BUGS)
def test_planted_bug_is_caught(monkeypatch, violation):
    script, *bug = BUGS[violation]
    run(script)
    edit_method(monkeypatch, *bug)
    with pytest.raises(InvariantError, match=violation):
        run(script)


def test_missing_backoff_is_caught_without_the_pacing_rules(monkeypatch):
    """They know the product's formula, and are suspended for a follower that has lost entries."""
    monkeypatch.setattr(PacingRules, "on_response", lambda *_: None)
    edit_method(monkeypatch, Progress.retry_lost, "repeats += 1", "repeats = 0")
    with pytest.raises(InvariantError, match=r"R5: .* repeats an append"):
        run(leave_n2_behind)
