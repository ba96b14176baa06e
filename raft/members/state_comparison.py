"""How members compare their states periodically (contract M16).

A nondeterministic state machine or a memory fault makes replicas diverge silently. The leader therefore periodically
has every replica compute a digest of its state at the same log index and report it. If any digest differs from the
majority's, the leader appends the majority digest to the log, and the diverged members stop.

This is the only check across replicas, so nothing else notices a replica that has the right code and the right log, but
another state. Once a typed machine has a schema, `checksum_comparison.py` judges its digests in place of this module.

From feature level `PROMPT_LEVEL` on, members also compare on a timer while there are writes, and soon after any event
that is likely to expose divergence: a start, a restore or a failed command. A failed command also triggers a snapshot,
because the next start might replay that command with fixed code.
"""

from ..errors import ProposalRefused
from ..machines.session_commands import MACHINE_LEVEL
from ..machines.state_digest import PROMPT_LEVEL
from ..messages import Message, is_number
from ..snapshot import MAX_FINGERPRINT
from .tally import Tally

TYPE_CHECKING = False
if TYPE_CHECKING:
    from ..node import Node

REQUEST = 0  # sent in place of a digest to request a comparison
PROMPT_PER_PERIOD = 12  # rate limit per timer period, for requested comparisons and for snapshots
LONG_SNAPSHOT_FACTOR = 60  # requested snapshots are this many times rarer if they stall the node


class DigestReport(Message):
    """Reports the digest of the sender's state to the leader.

    Attributes:
        index: the log index at which the digest was computed.
        digest: 64 bits, or `REQUEST`.
    """

    __slots__ = FIELDS = ("sender", "term", "index", "digest")
    handler = "on_digest_report"

    def __init__(self, sender: str, term: int, index: int, digest: int) -> None:
        self.sender = sender
        self.term = term
        self.index = index
        self.digest = digest

    def _body_problem(self) -> "str | None":
        if not is_number(self.index, 1) or type(self.digest) is not int or not 0 <= self.digest <= MAX_FINGERPRINT:
            return "the index must be a number, and the digest must fit in 64 bits"
        return None


class StateComparison:
    """Computes this member's state digest and, on the leader, compares the digests of all members.

    Args:
        state: the state machine's `state` attribute (see `ports.StateMachine`).
        is_cheap: returns whether a snapshot is quick to take. A slow one would stall all members at the same time.
        is_taken: if given, called when a digest is complete; returns whether another duty reports it.
    """

    def __init__(self, node: "Node", state, is_cheap, is_taken=None) -> None:
        node.extensions[DigestReport] = self
        self._node = node
        self._state = state
        self._is_cheap = is_cheap
        self._is_taken = is_taken
        self._asked_index = 0  # last log index when this leader last proposed a comparison or an outcome
        self._tally = Tally(node, state)
        self._outcome: "bytes | None" = None  # a command that the log could not accept yet
        self._retry_ms = 0
        self._decided_index = 0  # the last comparison whose outcome this leader has proposed
        self._is_requested = False  # whether a follower waits for a comparison
        self._written_ms: "int | None" = None  # when this leader first saw a write since the last comparison
        self._prompt_ms = 0  # earliest time for the next requested comparison
        self._snapshot_ms = 0  # earliest time for the next requested snapshot
        self._failures = 0
        state.log = node.log
        if node.log.last_index:
            state.suspect(node.log.last_index)

    def deadline(self, now: int) -> "int | None":
        """Return when `settle` must be called next; None if nothing is due."""
        state = self._state
        if state.is_running:
            return now
        if state.typed is not None and state.typed.failures != self._failures:
            self._failures = state.typed.failures
            state.wants_snapshot = True
            state.suspect()
        due_ms = self._comparison_ms(now) if self._outcome is None else self._retry_ms
        if state.wants_snapshot and (due_ms is None or self._snapshot_ms < due_ms):
            return self._snapshot_ms
        return due_ms

    def settle(self, now: int) -> None:
        """Hash the next piece of the state, or request a snapshot or a comparison.

        Raises:
            StateDiffers: this member's state differs from the majority's.
        """
        deadline = self.deadline(now)
        if deadline is None or deadline > now:
            return
        state, node = self._state, self._node
        if state.wants_snapshot and self._snapshot_ms <= now:
            state.wants_snapshot = False
            node.snapshots.goal = node.log.applied_index
            self._snapshot_ms = now + self._pause_ms * (1 if self._is_cheap() else LONG_SNAPSHOT_FACTOR)
        elif state.is_running:
            if not state.advance():
                return
            if self._is_taken is None or not self._is_taken():
                self._report(state.index, state.value, now)
        elif self._outcome is not None:
            self._decide(self._outcome, now)
        else:
            self._prompt_ms = now + self._pause_ms
            if node.leading is None:
                self._report(node.log.applied_index, REQUEST, now)
            elif self._propose(state.command(), now):
                self._is_requested = False
                self._written_ms = None

    @property
    def _pause_ms(self) -> int:
        pause_ms: int = self._state.every_ms * self._state.size_factor // PROMPT_PER_PERIOD
        return pause_ms

    def _comparison_ms(self, now: int) -> "int | None":
        """Return when to propose a comparison, or to ask the leader for one."""
        state, node = self._state, self._node
        # A provisional replica would skip the comparison, and ask again.
        is_wanted = state.suspect_index is not None and (state.typed is None or state.typed.release.trust.is_certain)
        if node.leading is None and not is_wanted:  # the common case on a follower
            self._written_ms = None
            return None
        if node.log.is_paused:
            return None  # the last comparison may still be waiting, or capturing the state
        index = node.log.applied_index
        is_prompt = state.every_ms and node.features.level >= PROMPT_LEVEL
        if is_wanted:
            state.suspect_index = min(state.suspect_index, node.log.last_index)  # the log may have been truncated
        if node.leading is None:
            self._written_ms = None
            if not (is_prompt and node.role.leader is not None and 0 < index == node.log.commit_index):
                return None
            due_ms = self._prompt_ms
        elif index - max(state.index, self._asked_index) >= state.pause_entries:
            due_ms = now
        elif not is_prompt:
            return None
        elif is_wanted or self._is_requested:
            due_ms = self._prompt_ms
        elif index > max(state.index, self._asked_index + 1):
            if self._written_ms is None:
                self._written_ms = now
            due_ms = max(self._prompt_ms, self._written_ms + state.every_ms * state.size_factor)
        else:
            return None
        is_ready = state.is_possible and node.features.level >= MACHINE_LEVEL and node.snapshots.restoring is None
        return due_ms if is_ready and self._is_cheap() else None

    def _report(self, index: int, digest: int, now: int) -> None:
        node = self._node
        if node.leading is not None:
            self._take(node.id, index, digest, now)
        elif node.role.leader is not None:
            node.outbox.send_in_term(node.role.leader, DigestReport(node.id, node.term, index, digest))

    def on_digest_report(self, report: DigestReport, now: int) -> None:
        """Record another member's digest or comparison request."""
        if self._node.leading is None:
            return
        if report.digest == REQUEST:
            self._is_requested = True
        else:
            self._take(report.sender, report.index, report.digest, now)

    def _take(self, member: str, index: int, digest: int, now: int) -> None:
        """Record a member's digest, and compare it with the others for the same index."""
        state, tally = self._state, self._tally
        if not tally.add(member, index, digest):
            return
        reported = tally.reported()
        digests = tally.reports
        usual = tally.majority()
        if usual is None:  # the correct digest is unknown, so no member is cleared
            differing = [one for one in reported if any(state.differs(digests[one], digests[two]) for two in reported)]
            tally.blame(differing, cleared=[])
            return
        differing = [one for one in reported if state.differs(digests[one], usual)]
        tally.blame(differing, cleared=reported)
        if differing and index != self._decided_index:
            self._decided_index = index
            self._decide(state.outcome(index, usual), now)

    def _decide(self, outcome: bytes, now: int) -> None:
        """Propose the majority digest; if it is refused, retry for as long as this node is the leader."""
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
