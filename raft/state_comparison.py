"""How members compare their states now and then (contract M16).

A state machine that is not deterministic parts the members in silence, and so does a fault of memory. So the leader
sometimes has all of them compute a digest of their state as of the same entry. They report it to the leader. If some
differ from what a majority has, the leader puts that digest into the log, and those that have another one stop.
"""

from .errors import ProposalRefused
from .machine_versions import MACHINE_LEVEL, is_valid
from .messages import Message, is_number
from .snapshot import LARGEST_FINGERPRINT

TYPE_CHECKING = False
if TYPE_CHECKING:
    from .node import Node


class DigestReport(Message):
    """Tells the leader the digest of the sender's state.

    Attributes:
        index: the entry as of which it was computed.
        digest: 64 bits.
    """

    __slots__ = FIELDS = ("sender", "term", "index", "digest")
    handler = "on_digest_report"

    def __init__(self, sender: str, term: int, index: int, digest: int) -> None:
        self.sender = sender
        self.term = term
        self.index = index
        self.digest = digest

    def _body_problem(self) -> "str | None":
        if not is_number(self.index, 1) or type(self.digest) is not int or not 0 <= self.digest <= LARGEST_FINGERPRINT:
            return "the index must be a number, and the digest must fit in 64 bits"
        return None


class StateComparison:
    """Computes this member's digest, and compares those of all while it leads.

    Args:
        node: the node.
        state: the digest of its state machine (see `ports.StateMachine`).
    """

    def __init__(self, node: "Node", state) -> None:
        self._node = node
        self._state = state
        self._asked_index = 0  # the last entry when this leader last proposed a comparison or its outcome
        self._reports: "dict[str, int]" = {}
        self._reported_index = 0  # the entry that the reports are about
        self._outcome: "bytes | None" = None  # a command that the log has no room for yet
        self._retry_ms = 0

    def deadline(self, now: int) -> "int | None":
        """Return when `settle` has something to do; None if nothing is due."""
        state = self._state
        if state.is_running:
            return now
        node = self._node
        if self._outcome is not None:
            return self._retry_ms
        index = node.log.applied_index
        pause_entries = state.pause_entries
        if index - state.index < pause_entries or not state.is_possible or node.leading is None:
            return None
        is_ready = node.features.level >= MACHINE_LEVEL and node.snapshots.restoring is None
        is_ready = is_ready and state.is_cheap()
        return now if is_ready and index - self._asked_index >= pause_entries else None

    def settle(self, now: int) -> None:
        """Read another piece of the state, or begin a comparison.

        Raises:
            StateDiffers: this member's state is not that of a majority.
        """
        deadline = self.deadline(now)
        if deadline is None or deadline > now:
            return
        state, node = self._state, self._node
        if self._outcome is not None:
            self._decide(self._outcome, now)
        elif not state.is_running:
            self._propose(state.command(), now)
        elif state.advance():
            if node.leading is not None:
                self._take(node.id, state.index, state.value, now)
            elif node.role.leader is not None:
                report = DigestReport(node.id, node.term, state.index, state.value)
                node.outbox.send_in_term(node.role.leader, report)

    def on_report(self, report: DigestReport, now: int) -> None:
        """Take the digest of another member."""
        if is_valid(self._node, report) and self._node.leading is not None:
            self._take(report.sender, report.index, report.digest, now)

    def _take(self, member: str, index: int, digest: int, now: int) -> None:
        """Compare the digests of one entry as they come in."""
        if index > self._reported_index:
            self._reported_index = index
            self._reports = {}
        if index < self._reported_index:
            return
        self._reports[member] = digest
        configuration = self._node.configuration
        full = [one for one in configuration.members if one not in configuration.witnesses]
        told = [self._reports[one] for one in full if one in self._reports]
        if not told:
            return  # only this leader has reported, and it is being removed
        usual = max(told, key=told.count)
        if 2 * told.count(usual) > len(full) and told.count(usual) < len(told):
            self._reports = {}
            self._decide(self._state.outcome(index, usual), now)

    def _decide(self, outcome: bytes, now: int) -> None:
        """Propose what a majority has, and again if the log has no room, as long as this node leads."""
        node = self._node
        self._outcome = None
        if node.leading is not None and not self._propose(outcome, now):
            self._outcome = outcome
            self._retry_ms = now + node.config.heartbeat_interval_ms

    def _propose(self, command: bytes, now: int) -> bool:
        self._asked_index = self._node.log.last_index
        try:
            self._node.propose(command, now)
        except ProposalRefused:
            return False
        return True
