"""How the replicas of a typed machine compare their fields, from `SCHEMA_LEVEL` on (contract M16).

At a `COMPARE` entry (see `state_comparison.py`), each member reports a *table* with a checksum for each field. If they
differ, the leader logs a `VERDICT` with the majority's table, or else with its own, and each member judges itself by
it. `quorate.typed.safety.checksums` makes the tables, and judges.

A member that differs from such a majority gives its state up, although code outside a command may have changed the
others alike. So from `TRANSACTION_LEVEL` on, an *audit* comes first. The leader logs a verdict of the kind `AUDIT`,
which binds nobody. Unless it says that the states agree, each member replays its log up to the comparison
(`quorate.typed.safety.audit`), and reports the table of that replay. `_Audit` draws the binding verdict from those.
"""

from ..errors import ProposalRefused
from ..features import TRANSACTION_LEVEL
from ..machines.session_commands import verdict
from ..messages import Message, is_number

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


class _Tally:
    """The reports for the latest comparison."""

    def __init__(self) -> None:
        self.index = 0
        self.tables: "dict[str, bytes]" = {}
        self.verdict = b""  # the last one for this index
        self.diverged: "list[str]" = []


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
        self._tally = _Tally()
        self._audit: "_Audit | None" = None  # the last one that this member has asked for

    @property
    def diverged(self) -> "list[str]":
        """The members that differed in their last comparison, as far as this node has seen as leader."""
        return self._tally.diverged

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
        if node.leading is None or report.index < tally.index:
            return
        if report.index > tally.index:
            tally.index, tally.tables, tally.verdict = report.index, {}, b""
        tally.tables[report.sender] = report.table
        audit = self._current_audit()
        if audit is not None and audit.index == tally.index and audit.is_decided:
            return
        full = self._full_members()
        reported = [one for one in full if one in tally.tables]
        tables = [tally.tables[one] for one in reported]
        usual = max(tables or [b""], key=tables.count)
        has_majority = 2 * tables.count(usual) > len(full)
        if not has_majority:
            if node.id not in tally.tables or any(
                one not in reported and node.leading.hears(one, now) for one in full if one != node.id
            ):
                return
            usual = tally.tables[node.id]
        differing = [one for one in reported if _differ(tally.tables[one], usual)]
        if any(one not in tally.diverged for one in differing):
            self._checksums.report(differing, usual, tally.tables[differing[0]])
        tally.diverged = [one for one in full if one in differing or (one in tally.diverged and one not in reported)]
        is_awaited = self._checksums.dispute is not None
        is_auditing = audit is not None and not audit.is_decided
        if not (differing or (has_majority and (is_awaited or is_auditing))):
            return
        needs_audit = has_majority and node.configuration.feature_level >= TRANSACTION_LEVEL
        timeout_ms = AUDIT_TIMEOUT * node.config.election_timeout_ms
        if needs_audit and audit is not None and is_auditing:
            if now < audit.until_ms:
                self._machine.state.suspect()  # look again, in case the replays are lost
                return
            timeout_ms = 2 * audit.timeout_ms
        if needs_audit:
            command = verdict(AUDIT, tally.index, not differing, usual)
        else:
            command = verdict(STATE, tally.index, has_majority, usual)
        if command != tally.verdict and self._propose(command, now):
            tally.verdict = command
            if needs_audit and differing:
                self._audit = _Audit(node.term, tally.index, tally.tables, usual, timeout_ms, now)
            elif needs_audit:
                self._audit = None

    def _current_audit(self) -> "_Audit | None":
        audit = self._audit
        return audit if audit is not None and self._node.leads(audit.term) else None

    def _on_replay(self, report: ChecksumReport, now: int) -> None:
        """Record the table of a member's replay, and propose the verdict on the states once the replays allow one."""
        node = self._node
        audit = self._current_audit()
        if audit is None or audit.index != report.index or audit.is_decided:
            return
        assert node.leading is not None
        audit.replays[report.sender] = report.table
        full = self._full_members()
        compared = [one for one in full if one in audit.states]
        awaited = [one for one in compared if one not in audit.replays]
        expects_more = any(one == node.id or node.leading.hears(one, now) for one in awaited)
        table = audit.outcome(full, is_complete=not expects_more)
        if table is None:
            return
        has_majority = bool(table)
        standard = table if has_majority else audit.states.get(node.id, audit.usual)
        audit.is_decided = self._propose(verdict(STATE, audit.index, has_majority, standard), now)
        if audit.is_decided and standard != audit.usual:
            diverged = [one for one in compared if _differ(audit.states[one], standard)]
            self._tally.diverged = diverged
            self._checksums.report(diverged, standard, audit.usual)

    def _full_members(self) -> "list[str]":
        configuration = self._node.configuration
        return [one for one in configuration.members if one not in configuration.witnesses]

    def _propose(self, command: bytes, now: int) -> bool:
        try:
            self._node.propose(command, now)
        except ProposalRefused:
            return False
        return True


def _differ(one: bytes, other: bytes) -> bool:
    return one != other and one[:LAYOUT_BYTES] == other[:LAYOUT_BYTES]
