"""What a member reports is checked in every simulated run."""

import pytest

from quorate.raft.driver.actor import RaftActor
from quorate.raft.errors import NotLeader
from quorate.raft.events.observer import DEBUG, VoteAnswered
from quorate.raft.events.tracer import Tracer
from quorate.raft.messages import PreVoteRequest
from quorate.raft.node import Node
from quorate.raft.ready import Restored
from quorate.transport_sim.world.checker_state import InvariantError
from tests.support.scenario import Scenario


def depose_and_restart():
    with Scenario(3) as cluster:
        cluster.elect("n1")
        cluster.expect_error(cluster.propose(at="n2"), NotLeader)
        cluster.isolate("n1")
        cluster.propose()
        cluster.run(10)
        cluster.restart("n1")
        cluster.run_until(lambda: cluster.leader() is not None)
        cluster.heal()
        cluster.elect()
        for _ in range(15):
            cluster.expect_success(cluster.propose())


@pytest.mark.contract("O1", "O2", "O3")
def test_member_reports_truthfully():
    depose_and_restart()


@pytest.mark.parametrize(
    ("owner", "method", "promise"),
    [
        (Tracer, "vote_answered", "O1"),
        (Tracer, "truncated", "O1"),
        (NotLeader, "__init__", "O2"),
        (RaftActor, "abandon", "C2"),
    ],
)
def test_omission_is_noticed(monkeypatch, owner, method, promise):
    monkeypatch.setattr(owner, method, lambda *_: None)

    with pytest.raises(InvariantError) as raised:
        depose_and_restart()

    assert raised.value.invariant == promise


@pytest.mark.contract("O1")
def test_joining_member_that_abstains_does_not_blame_the_candidates_log():
    node = Node("a", None, restored=Restored(incarnation=7))
    node.tracer.listen(DEBUG)

    node.step(PreVoteRequest("c", 2, 7, 9, 1), 0)

    assert [event.reason for event in node.tracer.take() if type(event) is VoteAnswered] == ["own disk may be new"]
