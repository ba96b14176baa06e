"""The snapshot with which a member of a typed machine stops (contract T5).

It covers every committed command that the member has acknowledged to a leader. A majority has acknowledged each, so
after all members have stopped, in any order, every majority has a state that needs no replay by the next release.

To that end a stopping member takes no more commands, from clients or from a leader, and waits briefly to learn that
those which it has are committed. It still votes and takes other entries: a new leader commits nothing without them.
"""

from ..entries import COMMAND
from ..machines.state_digest import PROMPT_LEVEL
from ..messages import Append

TYPE_CHECKING = False
if TYPE_CHECKING:
    from ..node import Node
    from .snapshot_schedule import SnapshotScheduler

COMMIT_WAIT_MS = 300  # the quorum may have stopped already, and the interpreter's exit leaves little more time


class LastSnapshot:
    """Brings a member to rest, and has its state saved.

    Args:
        wake: starts a batch.
    """

    def __init__(self, node: "Node", scheduler: "SnapshotScheduler", wake) -> None:
        self.is_stopping = False
        self._node = node
        self._scheduler = scheduler
        self._wake = wake
        self._index = 0  # the end of the log when the stop began
        self._until_ms = 0  # when to stop waiting for its commit
        self._declined = (0, 0, 0)  # the term, the previous index and the commit of the last append that gave nothing
        self._declined_ms = 0

    def is_allowed(self) -> bool:
        """Whether the state may be saved. Snapshots below `PROMPT_LEVEL` lose shared references."""
        return self._node.features.level >= PROMPT_LEVEL and self._scheduler.is_allowed(True)

    def advance(self, now: int) -> bool:
        """Begin or continue the stop; return whether to wait, and call this again."""
        node = self._node
        log = node.log
        scheduler = self._scheduler
        if scheduler.failure is not None or not self.is_allowed():
            return False
        if not self.is_stopping:
            self.is_stopping = scheduler.is_last = True
            self._index = log.last_index
            self._until_ms = now + COMMIT_WAIT_MS
        if now < self._until_ms and node.leading is not None and node.leading.commit_notice.due_ms is not None:
            node.leading.commit_notice.hurry(now)  # the followers need it for their own last snapshots
            self._wake()
            return True
        goal = min(self._index, log.last_index if now < self._until_ms else log.commit_index)
        if log.applied_index < goal:
            return True
        if node.snapshots.goal != goal:
            node.snapshots.goal = goal
            self._wake()
        return node.snapshots.is_due and scheduler.covered < goal

    def cancel(self) -> None:
        """Take commands again, because the member will not stop after all."""
        self.is_stopping = self._scheduler.is_last = False

    def on_append(self, message: Append, now: int) -> None:
        if self.is_repeat(message):
            return
        admitted = self.admitted(message)
        is_next = admitted is not message and self._node.log.term_at(message.prev_index) == message.prev_term
        if is_next and message.entries and not admitted.entries:
            self._declined = _news_in(message)
            self._declined_ms = now
        self._node.step(admitted, now)

    def is_repeat(self, message: Append) -> bool:
        """Whether to ignore an append. Each acknowledgement without progress makes a probing leader send it again."""
        node = self._node
        if not self.is_stopping or message.problem() or not message.entries:
            return False
        return _news_in(message) == self._declined and node.now < self._declined_ms + node.config.heartbeat_interval_ms

    def admitted(self, message: Append) -> Append:
        """Return the part of an append that the node gets: while it is stopping, no new command."""
        if not self.is_stopping or message.problem():
            return message
        log = self._node.log
        prev_index = message.prev_index
        prev_term = message.prev_term
        entries = []
        if prev_index > log.last_index and log.last_term == message.term:
            # This leader wrote our last entry, so its commit index holds for our log. A rejection would lose it.
            prev_index = log.last_index
            prev_term = log.last_term
        else:
            for entry in message.entries:
                if entry.kind == COMMAND and not log.covers(entry):
                    break
                entries.append(entry)
        shorter = Append(message.sender, message.term, prev_index, prev_term, message.commit, tuple(entries))
        shorter.incarnation = message.incarnation
        shorter.cluster = message.cluster
        return shorter


def _news_in(message: Append) -> "tuple[int, int, int]":
    return message.term, message.prev_index, min(message.commit, message.prev_index)
