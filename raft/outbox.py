"""Outgoing messages: sent at once, or once the write that they depend on is durable.

A vote, an acknowledgement, or any message that carries a term must not be sent before that state is durable (contract
E1). The message is held here until the write completes, and is dropped if the term or the role changes.
"""

from .messages import PreVoteReply

TYPE_CHECKING = False
if TYPE_CHECKING:
    from .messages import Message
    from .node import Node


class Outbox:
    """The messages of one node that have not been sent yet."""

    def __init__(self, node: "Node") -> None:
        self._node = node
        self.messages: "list[tuple[str, Message]]" = []
        # Messages waiting for a write, keyed by (write number, receiver, handler). Only the newest of each kind is
        # kept, so that replies do not pile up while the disk is stalled.
        self._held: "dict[tuple[int, str, str], Message]" = {}
        self.hard_state_is_unstaged = False  # whether the term or vote has changed since the last write
        self._hard_state_write = 0  # the write that carries the current term and vote
        self._term_changed = False  # whether the term has changed since the last write
        self._term_write = 0  # the first write that carries the current term

    # Sending

    def send(self, receiver: str, message: "Message") -> None:
        """Send a message immediately; only for messages that do not depend on a pending write."""
        self._node.identity.sign(message)
        self.messages.append((receiver, message))
        if self._node.tracer.traces:
            self._node.tracer.sent(receiver, message)

    def send_in_term(self, receiver: str, message: "Message") -> None:
        """Send a message once its term is durable, which is usually immediately."""
        issued = self._node.log.writes.issued
        self._send_after(issued + 1 if self._term_changed else self._term_write, receiver, message)

    def send_when_durable(self, receiver: str, message: "Message") -> None:
        """Send a message once the current term, vote and log are durable (contract E1)."""
        issued = self._node.log.writes.issued
        changed = self.hard_state_is_unstaged or self._node.log.has_unstaged
        self._send_after(issued + 1 if changed else issued, receiver, message)

    def _send_after(self, write: int, receiver: str, message: "Message") -> None:
        if write <= self._node.log.writes.done:
            self.send(receiver, message)
            return
        held = (write, receiver, message.handler)
        older = self._held.get(held)
        if older is None or message.supersedes(older):
            self._held[held] = message

    def persisted(self, done: int) -> None:
        """Release the messages that were waiting for writes up to number `done`."""
        for held in sorted(self._held):
            if held[0] > done:
                break
            self.send(held[1], self._held.pop(held))

    def drop_held(self) -> None:
        """Discard the messages that are waiting for a write, because they are obsolete."""
        self._held = {}

    def take_back_pre_votes(self) -> None:
        """Drop held pre-vote replies: the node would no longer grant them."""
        for held in sorted(self._held):
            if held[2] == PreVoteReply.handler:
                del self._held[held]

    def take(self) -> "list[tuple[str, Message]]":
        """Drain the messages to send, each with its receiver."""
        messages = self.messages
        self.messages = []
        return messages

    # Term and vote

    def term_entered(self) -> None:
        """Record that the node has entered another term, and drop the messages of the old one."""
        self.hard_state_is_unstaged = True
        self._term_changed = True
        self._held = {}

    def vote_cast(self) -> None:
        self.hard_state_is_unstaged = True

    @property
    def hard_state_is_durable(self) -> bool:
        """Whether the current term and vote are on disk."""
        return not self.hard_state_is_unstaged and self._hard_state_write <= self._node.log.writes.done

    def stage_hard_state(self, write: int) -> bool:
        """Return whether the write with this number must include the term and vote, and record that it does."""
        if not self.hard_state_is_unstaged:
            return False
        self.hard_state_is_unstaged = False
        self._hard_state_write = write
        if self._term_changed:
            self._term_changed = False
            self._term_write = write
        return True
