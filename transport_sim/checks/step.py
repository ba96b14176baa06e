"""A node's state before it handles one input, which the rules compare with its state afterwards."""

from __future__ import annotations

from typing import cast

from quorate.raft.members.state_transfer import StateChunk, StateFetch
from quorate.raft.messages import Message
from quorate.raft.node import Node
from quorate.transport_sim.world.checker_state import InvariantError


class Step:
    """The input that a node is handling, and its state before. The end of a batch is a step whose `message` is None.

    Attributes:
        owed: the responses that the node has yet to send, by receiver and type, with the promise that demands each.
    """

    def __init__(self, node: Node) -> None:
        self.node = node
        self.owed: dict[tuple[str, type[Message]], str] = {}
        self.message: object = None
        self._fetch = cast("StateFetch | None", node.extensions.get(StateChunk))
        self.remember()

    def remember(self) -> None:
        node, log = self.node, self.node.log
        self.term = node.term
        self.vote = node.vote
        self.role = node.role
        self.deadline = node.role.deadline
        self.log_end = (log.last_term, log.last_index)
        self.commit_index = log.commit_index
        self.durable_index = log.durable_index
        self._fetched = self._fetch and self._fetch.completed

    def has_replaced_state(self) -> bool:
        """Whether the node has begun to restore a state that it has fetched, which no leader may do (N7)."""
        return self._fetch is not None and self._fetch.completed != self._fetched

    def kept_log(self) -> bool:
        log = self.node.log
        return (log.last_term, log.last_index) == self.log_end and log.commit_index == self.commit_index

    def changed_nothing(self) -> bool:
        node = self.node
        before = (self.term, self.vote, self.role, self.deadline)
        return (node.term, node.vote, node.role, node.role.deadline) == before and self.kept_log()

    def is_disk_stalled(self) -> bool:
        """Whether a write has been pending for as long as D4 allows."""
        writes, timeout_ms = self.node.log.writes, self.node.config.election_timeout_ms
        limit_ms = max(timeout_ms, 2 * min(writes.slowest_ms, 5 * timeout_ms))
        return writes.waiting_since_ms is not None and self.node.now - writes.waiting_since_ms > limit_ms

    def require(self, holds: object, promise: str, violation: str, *details: object) -> None:
        """Raise `InvariantError` unless a rule holds. The details fill the braces in `violation`."""
        if not holds:
            cause = f", on receiving {self.message!r:.300}" if isinstance(self.message, Message) else ""
            error = InvariantError(promise, f"{self.node.id} {violation.format(*details)}{cause}")
            error.node = self.node.id
            raise error
