"""How the replicas of a typed machine compare their results and their fields, from `SCHEMA_LEVEL` on (contract M16).

At a `CHECK` entry, a second after a command, each member reports a *table* with a checksum for each command. At a
`COMPARE` entry (see `state_comparison.py`) it also reports one with a checksum for each field. If they differ, the
leader logs a `VERDICT` with the majority's table, or else with its own, and each member judges itself by it.
`quorate.typed.safety.checksums` makes the tables, and judges.
"""

from ..errors import ProposalRefused
from ..machines.session_commands import check, verdict
from ..messages import Message, is_number

TYPE_CHECKING = False
if TYPE_CHECKING:
    from ..machines.sessions import SessionMachine
    from ..node import Node

RESULTS, STATE = KINDS = (0, 1)
LAYOUT_BYTES = 2  # begin a table; tables with different layouts cannot be compared
CHECK_MS = 1000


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
    """The reports of one kind for the latest comparison."""

    def __init__(self) -> None:
        self.index = 0
        self.tables: "dict[str, bytes]" = {}
        self.verdict = b""  # the last one for this index
        self.diverged: "list[str]" = []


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
        self._release = machine.typed.release
        self._tallies = [_Tally() for _ in KINDS]
        self._doubted_index = 0  # where results last differed, until the next verdict on the states
        self._term = 0  # the last term in which this leader proposed a check
        self._due_ms: "int | None" = None

    @property
    def diverged(self) -> "list[str]":
        """The members that differed in their last comparison, as far as this node has seen as leader."""
        return self._tallies[RESULTS].diverged + self._tallies[STATE].diverged

    def deadline(self, now: int) -> "int | None":
        """Return when to send a report or to propose a check; None if nothing is due."""
        node, checksums = self._node, self._checksums
        if checksums.unreported:
            return now
        if node.leading is None:
            self._due_ms = None
        elif self._due_ms is None and (checksums.has_news or (self._term != node.term and checksums.results)):
            if self._machine.compares_checksums and len(self._full_members()) > 1:
                self._due_ms = now + CHECK_MS
            else:
                checksums.has_news, self._term = False, node.term
        return self._due_ms

    def settle(self, now: int) -> None:
        """Send the reports, and propose the check that is due."""
        node, checksums = self._node, self._checksums
        while checksums.unreported:
            kind = checksums.unreported.pop()
            report = ChecksumReport(node.id, node.term, kind, *checksums.tables[kind])
            if node.leading is not None:
                self.on_checksum_report(report, now)
            elif node.role.leader is not None:
                node.outbox.send_in_term(node.role.leader, report)
        if self._due_ms is not None and self._due_ms <= now:
            self._due_ms = now + CHECK_MS
            if self._propose(check(), now):
                checksums.has_news, self._term, self._due_ms = False, node.term, None

    def on_checksum_report(self, report: ChecksumReport, now: int) -> None:
        """Record a member's table, and propose a verdict if the tables for that index call for one."""
        node, tally, kind = self._node, self._tallies[report.kind], report.kind
        if node.leading is None or report.index < tally.index:
            return
        if report.index > tally.index:
            tally.index, tally.tables, tally.verdict = report.index, {}, b""
        tally.tables[report.sender] = report.table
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
        # With a release in force, only the states decide: a command may merely return the time.
        diverged = [] if kind == RESULTS and self._release.code else differing
        if any(one not in tally.diverged for one in diverged):
            self._checksums.report(kind, diverged, usual, tally.tables[diverged[0]])
        tally.diverged = [one for one in full if one in diverged or (one in tally.diverged and one not in reported)]
        if kind == RESULTS and differing and self._release.code:
            self._doubted_index = tally.index
        # Even states that agree get a verdict after results have differed: it clears the members that were outvoted.
        is_awaited = kind in self._checksums.disputes or (kind == STATE and 0 < self._doubted_index <= tally.index)
        if differing or (has_majority and is_awaited):
            command = verdict(kind, tally.index, has_majority, usual)
            if command != tally.verdict and self._propose(command, now):
                tally.verdict = command
                if kind == STATE and is_awaited:
                    self._doubted_index = 0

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
