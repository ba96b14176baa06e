"""How the replicas of a typed machine compare their fields, from `SCHEMA_LEVEL` on (contract M16).

At a `COMPARE` entry (see `state_comparison.py`), each member reports a *table* with a checksum for each field. If they
differ, the leader logs a `VERDICT` with the majority's table, or else with its own, and each member judges itself by
it. `quorate.typed.safety.checksums` makes the tables, and judges.

A member that differs from such a majority gives its state up, although code outside a command may have changed the
others alike. So from `TRANSACTION_LEVEL` on, an *audit* comes first. The leader logs a verdict of the kind `AUDIT`,
which binds nobody. Unless it says that the states agree, each member replays its log up to the comparison
(`quorate.typed.safety.audit`), and reports the table of that replay. `_Audit` draws the binding verdict from those.

Only this judgement catches a majority that is wrong, and only it lets a replica heal. It needs fields to name, and
commands that can be replayed on a spare replica, so other machines get the plain one in `state_comparison.py`.
"""

from ..errors import ProposalRefused
from ..features import TRANSACTION_LEVEL
from ..machines.session_commands import verdict
from ..messages import Message, is_number
from .tally import Tally

TYPE_CHECKING = False
if TYPE_CHECKING:
    from ..machines.sessions import SessionMachine
    from ..node import Node

RESULTS, STATE, AUDIT = KINDS = (0, 1, 2)  # only releases up to 0.4.0 report `RESULTS`, or log verdicts on them
LAYOUT_BYTES = 2  # begin a table; tables with different layouts cannot be compared
AUDIT_TIMEOUT = 2  # in election timeouts, until a later comparison may replace an audit; it doubles each time


class ChecksumReport(Message):
    """Reports the sender's table of one kind, as of a log index, to the leader."""

    __slots__ = FIELDS = ("sender", "term", "kind", "index", "table")
    handler = "on_checksum_report"

    def __init__(self, sender: str, term: int, kind: int, index: int, table: bytes) -> None:
        self.sender = sender
        self.term = term
        self.kind = kind
        self.index = index
        self.table = table

    def _body_problem(self) -> "str | None":
        is_valid = type(self.kind) is int and self.kind in KINDS and is_number(self.index, 1)
        return None if is_valid and type(self.table) is bytes else "it must have a kind, an index and a table"


class _Audit:
    """The members' replays up to one comparison.

    Args:
        states: the members' tables at that comparison. Late ones are added.
        usual: the table that most of them have.

    Attributes:
        replays: the table of each member's replay; empty if it could not replay.
    """

    def __init__(self, term: int, index: int, states: "dict[str, bytes]", usual: bytes, timeout_ms: int, now: int):
        self.term = term
        self.index = index
        self.states = states
        self.usual = usual
        self.replays: "dict[str, bytes]" = {}
        self.timeout_ms = timeout_ms
        self.until_ms = now + timeout_ms
        self.is_decided = False

    def outcome(self, full: "list[str]", is_complete: bool) -> "bytes | None":
        """Return the table towards which members may heal; b"" if there is none, and None if it is too early to say.

        Args:
            full: the members that have a state.
            is_complete: whether no further replay is to be expected.
        """
        replayed = [self.replays[one] for one in full if one in self.replays]
        for table in replayed:
            if table and 2 * replayed.count(table) > len(full):
                if table in [self.states.get(one) for one in full]:
                    return table
                return b"" if is_complete else None
        if not (is_complete and 2 * len(replayed) > len(full)):
            return None
        # No majority of replays agrees. That of the states decides, if a replay confirms it or none was possible.
        return self.usual if self.usual in replayed or not any(replayed) else b""


class ChecksumComparison:
    """Reports this member's tables and, on the leader, compares those of all members.

    Args:
        machine: the `SessionMachine` of a typed machine.
    """

    def __init__(self, node: "Node", machine: "SessionMachine") -> None:
        assert machine.typed is not None
        node.extensions[ChecksumReport] = self
        self._node = node
        self._machine = machine
        self._checksums = machine.typed.checksums
        self._tally = Tally(node, machine.state)
        self._verdict = b""  # the last one that this member has proposed
        self._audit: "_Audit | None" = None  # the last one that this member has asked for

    def deadline(self, now: int) -> "int | None":
        """Return when to send a report; None if nothing is due."""
        return now if self._checksums.unreported else None

    def settle(self, now: int) -> None:
        """Send the reports."""
        node, checksums = self._node, self._checksums
        while checksums.unreported:
            kind = checksums.unreported.pop()
            report = ChecksumReport(node.id, node.term, kind, *checksums.tables[kind])
            if node.leading is not None:
                self.on_checksum_report(report, now)
            elif node.role.leader is not None:
                node.outbox.send_in_term(node.role.leader, report)

    def on_checksum_report(self, report: ChecksumReport, now: int) -> None:
        """Record a member's table, and propose a verdict if the tables for that index call for one."""
        if report.kind == STATE:
            self._on_state(report, now)
        elif report.kind == AUDIT:
            self._on_replay(report, now)

    def _on_state(self, report: ChecksumReport, now: int) -> None:
        node, tally = self._node, self._tally
        if node.leading is None or not tally.add(report.sender, report.index, report.table):
            return
        audit = self._current_audit()
        if audit is not None and audit.index == tally.index and audit.is_decided:
            return
        majority = tally.majority()
        if majority is None and self._expects_more(tally.replicas(), tally.reports, now):
            return
        usual = tally.reports.get(node.id) if majority is None else majority
        if usual is None:
            return  # this leader is being removed, and has yet to report
        reported = tally.reported()
        differing = [one for one in reported if _differ(tally.reports[one], usual)]
        if any(one not in self._machine.state.diverged for one in differing):
            self._checksums.report(differing, usual, tally.reports[differing[0]])
        tally.blame(differing, cleared=reported)
        is_unresolved = self._checksums.dispute is not None or (audit is not None and not audit.is_decided)
        if not (differing or (majority is not None and is_unresolved)):
            return
        if majority is not None and node.configuration.feature_level >= TRANSACTION_LEVEL:
            self._propose_audit(usual, bool(differing), now)
        else:
            self._propose(verdict(STATE, tally.index, majority is not None, usual), now)

    def _propose_audit(self, usual: bytes, is_needed: bool, now: int) -> None:
        """Ask for the members' replays, or else call the last audit off, because the states agree."""
        node, tally = self._node, self._tally
        timeout_ms = AUDIT_TIMEOUT * node.config.election_timeout_ms
        last = self._current_audit()
        if last is not None and not last.is_decided:
            if now < last.until_ms:
                self._machine.state.suspect()  # look again, in case the replays are lost
                return
            timeout_ms = 2 * last.timeout_ms
        if self._propose(verdict(AUDIT, tally.index, not is_needed, usual), now):
            self._audit = _Audit(node.term, tally.index, tally.reports, usual, timeout_ms, now) if is_needed else None

    def _current_audit(self) -> "_Audit | None":
        audit = self._audit
        return audit if audit is not None and self._node.leads(audit.term) else None

    def _on_replay(self, report: ChecksumReport, now: int) -> None:
        """Record the table of a member's replay, and propose the verdict on the states once the replays allow one."""
        node = self._node
        audit = self._current_audit()
        if audit is None or audit.index != report.index or audit.is_decided:
            return
        audit.replays[report.sender] = report.table
        replicas = self._tally.replicas()
        compared = [one for one in replicas if one in audit.states]
        table = audit.outcome(replicas, is_complete=not self._expects_more(compared, audit.replays, now))
        if table is None:
            return
        has_majority = bool(table)
        standard = table if has_majority else audit.states.get(node.id, audit.usual)
        audit.is_decided = self._propose(verdict(STATE, audit.index, has_majority, standard), now)
        if audit.is_decided and standard != audit.usual:
            diverged = [one for one in compared if _differ(audit.states[one], standard)]
            self._tally.blame(diverged, cleared=replicas)
            self._checksums.report(diverged, standard, audit.usual)

    def _expects_more(self, members: "list[str]", reports: "dict[str, bytes]", now: int) -> bool:
        """Whether one of these members has not reported, but is still in contact."""
        node = self._node
        assert node.leading is not None
        return any(one == node.id or node.leading.hears(one, now) for one in members if one not in reports)

    def _propose(self, command: bytes, now: int) -> bool:
        """Propose a verdict, unless it repeats the last one; return whether it was appended."""
        if command == self._verdict:
            return False
        try:
            self._node.propose(command, now)
        except ProposalRefused:
            return False
        self._verdict = command
        return True


def _differ(one: bytes, other: bytes) -> bool:
    return one != other and one[:LAYOUT_BYTES] == other[:LAYOUT_BYTES]
