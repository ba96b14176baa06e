"""How the parts of a member learn that its node has changed, so that none of them has to look after every batch."""

from __future__ import annotations

from collections.abc import Callable
from operator import attrgetter

from quorate.raft.node import Node

PERIODS_PER_TIMEOUT = 4
STEPS_PER_HEARTBEAT = 4

_HEARD_MS = attrgetter("heard_ms")


class Signal(dict[Callable[[], object], None]):
    """An ordered set of listeners. They run on the member's loop, between batches, and must not block or raise."""

    def add(self, listener: Callable[[], object]) -> None:
        self[listener] = None

    def discard(self, listener: Callable[[], object]) -> None:
        self.pop(listener, None)

    def fire(self) -> None:
        for listener in tuple(self):
            listener()


class NodeSignals:
    """The signals of one node. A write fires only `batch`, so listen to that one only while waiting for something.

    Attributes:
        role: the node's role, leader, vote or cluster id has changed, or whether it is removed, yields, is held or
            transfers its leadership.
        contact: the node leads, and has sent its regular heartbeats or received responses. Reads cause many rounds, so
            this may lag by a quarter of a heartbeat interval, which only understates the contact.
        periodic: a quarter of an election timeout has passed. This waits for a batch, so it wakes no idle member.
        batch: a batch has ended.
        down: the node has stopped or failed.
    """

    def __init__(self) -> None:
        self.role = Signal()
        self.contact = Signal()
        self.periodic = Signal()
        self.batch = Signal()
        self.down = Signal()
        self._role: object = None
        self._contact: object = None
        self._due_ms = 0

    def after_batch(self, node: Node) -> None:
        """Fire the signals for what a batch has changed."""
        identity = node.identity
        is_removed = identity.removal.was_notified and identity.removal.is_removed
        serving = node.yield_reason, node.is_cleared, node.configuration.stop_index
        role = node.role, node.role.leader, node.vote, identity.cluster, is_removed, serving, node.transfer
        if role != self._role:
            self._role = role
            self.role.fire()
        if self.contact and node.leading is not None:
            step_ms = node.config.heartbeat_interval_ms // STEPS_PER_HEARTBEAT + 1
            contact = node.leading.deadline, sum(map(_HEARD_MS, node.leading.progress.values())) // step_ms
            if contact != self._contact:
                self._contact = contact
                self.contact.fire()
        if node.now >= self._due_ms:
            self._due_ms = node.now + node.config.election_timeout_ms // PERIODS_PER_TIMEOUT
            self.periodic.fire()
        if self.batch:
            self.batch.fire()
