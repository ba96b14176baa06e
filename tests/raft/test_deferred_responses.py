"""An acknowledgement waits for the leader's next batch only if nothing depends on it."""

import pytest

from quorate import Simulation
from quorate.raft.changes import REMOVED, Change
from quorate.raft.driver.deferred_responses import can_defer
from quorate.raft.messages import AppendAccepted, HeartbeatEcho
from tests.raft.member import leading


def acknowledgement(member, sender):
    return AppendAccepted(sender, member.node.term, member.node.log.last_index)


def writing(**settings):
    member = leading(commit_delay_ms=5, **settings)
    member.acknowledge("bc")
    member.propose(b"x")
    return member


def test_only_the_acknowledgement_that_commits_wakes_the_leader():
    member = writing()
    late = acknowledgement(member, "c")
    assert not can_defer(member.node, late)

    member.acknowledge("b")
    assert can_defer(member.node, late)
    assert not can_defer(member.node, AppendAccepted("c", late.term + 1, late.match_index))
    assert not can_defer(member.node, AppendAccepted("c", late.term, "malformed"))

    member.wait(5)
    assert not can_defer(member.node, late), "no batch is due before the next heartbeat"


def test_acknowledgement_that_opens_a_full_window_wakes_the_leader():
    member = writing(window_messages=1)
    late = acknowledgement(member, "c")
    member.acknowledge("b")
    member.propose(b"y")
    assert not can_defer(member.node, late)


def test_acknowledgement_of_a_successor_wakes_the_leader():
    member = writing()
    member.acknowledge("b")
    member.transfer("c")
    assert not can_defer(member.node, acknowledgement(member, "c"))


@pytest.mark.contract("O3")
def test_heartbeat_response_that_a_membership_change_awaits_wakes_the_leader():
    member = leading()
    member.acknowledge("bc")
    node = member.node

    def response():
        return HeartbeatEcho("b", node.term, node.leading.round, node.log.last_index)

    node.step(response(), node.now)
    node.change_membership([Change("c", REMOVED)], node.now)
    node.ready()

    assert not can_defer(node, response())


@pytest.mark.parametrize("seed", range(1, 21))
def test_guarantees_hold_under_faults_with_deferred_acknowledgements(monkeypatch, seed):
    monkeypatch.setattr("quorate.transport_sim.world.host.is_idle_echo", can_defer)
    assert Simulation(seed, nodes=3, seconds=4).run().violation is None
