"""Finds, fixes and moves the leadership of embedded members."""

from contextlib import suppress

from quorate import TransferFailed, TransferRefused
from quorate.actors.runtime import background
from tests.member.members import T, leader_of, runtime_of
from tests.support.waiting import until

FOREVER_MS = 3_600_000


def roles(members):
    """Return the leader, then the followers."""
    leader = leader_of(members)
    return leader, *(member for member in members if member is not leader)


def fixed_roles(members):
    """Like `roles`, and prevent elections from now on, so that a stalled machine cannot change the roles."""

    def fix():
        nodes = [node_of(member) for member in members]
        leader = nodes[0].role.leader
        if leader is None or any(node.role.leader != leader or node.term != nodes[0].term for node in nodes):
            return False
        for node in nodes:
            node.config.election_timeout_ms = FOREVER_MS
            if node.leading is None:
                node.role.timeout_ms = FOREVER_MS
                node.role.restart_timer(node.now)
        return True

    until(lambda: background.call(fix), "do all follow one leader")
    return roles(members)


def transfer(member, target):
    with suppress(TransferRefused, TransferFailed):  # it may lead already, or not be caught up yet
        member.cluster.transfer_leadership(target, timeout=T)
    return runtime_of(member).actor.leader == target


def node_of(member):
    return runtime_of(member).actor._node
