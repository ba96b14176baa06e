"""Checksums of a replica's results and fields, and how they compare with those of other replicas (contract M16).

A *table* is a 2-byte layout and a packed dict of checksums, by command or by field. The layout is a hash of the field
names. Tables with different layouts come from classes with different fields, so they cannot be compared.
"""

from __future__ import annotations

from binascii import crc32
from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING, Any

import msgpack

from quorate.actors.log import logger
from quorate.actors.runtime.slices import pause
from quorate.raft.errors import StateDiffers
from quorate.raft.members.checksum_comparison import AUDIT, LAYOUT_BYTES, RESULTS, STATE

from ..answers import comparable
from ..packing import pack, unpack
from ..snapshots import ALARMS, LINKED, ROWS, Continuation

if TYPE_CHECKING:
    from quorate.raft.machines.protocols import DigestRecorder, Healer, ReplicatedRelease
    from quorate.raft.machines.session_table import SessionTable

MAX_WARNINGS = 100
DOUBT_PAUSE_MS = 60_000

_RESULTS_DIFFER = (
    "replicas of {} differ in {}, so their states are compared now; if a command merely returns the real time or a "
    "random value, use self.now(), self.uuid() or self.random()"
)
_KEEPS_VOTING = (
    "{} has diverged from the leader's replica as of entry {}, in {}, and no majority agrees on either; this member "
    "keeps voting, but is not ready; make the machine deterministic, and replace this member to give it the leader's "
    "state: see Diverged replicas in docs/runbook.md"
)


class Checksums:
    """One replica's checksums.

    Attributes:
        results: a rolling checksum of each command's results.
        entry: the entry that is being applied.
        command: the name of the last command; cheaper than reading it from the request.
        outcomes: the index, term and checksum of each command, until a `Recorder` takes them; None without one. The
            list is flat, because a tuple for each command would keep the garbage collector busy.
        has_news: whether a command was applied since the last comparison.
        has_run: whether a command or an alarm has run since `IdleSnapshots` last looked.
        tables: the index and table of the last comparison, by kind.
        unreported: the kinds whose table the leader has not been sent.
        disputes: for each kind on which no majority agrees, how this replica differs from the leader's, or "".
        audited: the index and table of the comparison that an `Audit` is to check, until a majority agrees.
        answered_index: the last entry whose result this replica has given to a caller.
        is_outvoted: whether a majority has contradicted results that callers got from this replica.
        is_judged: whether verdicts bind this replica. They do not bind a spare one, nor that of an offline tool.
        healer, recorder: those of the member, if this is its own replica.
        sessions: has the replies that are kept for retries; None if the machine is called directly.
    """

    def __init__(self, machine: str, release: ReplicatedRelease) -> None:
        self.answered_index = 0
        self.is_outvoted = False
        self.is_judged = True
        self.healer: Healer | None = None
        self.recorder: DigestRecorder | None = None
        self.sessions: SessionTable | None = None
        self._release = release
        self._outvoted_index = 0
        self._previous_index = 0  # of the comparison of results before the last
        self._differing: set[str] = set()  # the results that have been warned of
        self._has_doubt = False
        self._doubted_ms: int | None = None  # in log time
        self.results: dict[str, int] = {}
        self.entry: Any = None
        self.command = ""
        self.outcomes: list[int] | None = None
        self.has_news = False
        self.has_run = False
        self.tables: dict[int, tuple[int, bytes]] = {}
        self.unreported: list[int] = []
        self.disputes: dict[int, str] = {}
        self.audited: tuple[int, bytes] | None = None
        self._machine = machine
        # The arguments of a `judge` call that came before this replica's own table was complete.
        self._verdict: tuple[int, int, bool, bytes] | None = None

    def saved(self) -> list[Any]:
        """Return what a snapshot keeps. A copy of a disputed state is disputed too."""
        return [dict(sorted(self.results.items())), [list(each) for each in sorted(self.disputes.items())]]

    def restore(self, saved: list[Any] | None) -> None:
        """Continue from a snapshot."""
        results, disputes = saved or ({}, ())
        self.results, self.disputes, self.tables, self.unreported = dict(results), dict(disputes), {}, []
        self.audited = None

    def check_results(self, index: int) -> None:
        """Capture the results so far, for a comparison."""
        self.has_news = False
        if self._release.trust.is_certain:
            self._previous_index, _ = self.tables.get(RESULTS, (0, b""))
            self._publish(RESULTS, index, self.results_table())

    def results_table(self) -> bytes:
        """Return the table of the results so far."""
        return _table(0, self.results)

    def of_replies(self) -> bytes:
        """Return a checksum of the replies that are kept for retries.

        It covers the message of a refusal too, whereas `results` covers only its code.
        """
        checksum = 0
        for chunk in () if self.sessions is None else self.sessions.snapshot(comparable):
            checksum = crc32(chunk, checksum)
            pause()
        return checksum.to_bytes(4)

    def check_state(self, index: int, table: bytes) -> None:
        """Capture the table of the fields, for a comparison."""
        self._publish(STATE, index, table)
        if self._verdict is not None:
            self.judge(*self._verdict)

    def report_replay(self, index: int, table: bytes) -> None:
        """Offer the table that an `Audit` has arrived at."""
        self._publish(AUDIT, index, table)

    def _publish(self, kind: int, index: int, table: bytes) -> None:
        self.tables[kind] = index, table
        if kind not in self.unreported:
            self.unreported.append(kind)

    def judge(self, kind: int, index: int, has_majority: bool, table: bytes) -> bool:
        """Compare this replica's table with the majority's or, if no majority agrees, with the leader's.

        Return whether this starts a *dispute*: a difference that cannot be resolved, because no table has a majority.

        A verdict of the kind `AUDIT` is about the states too, but no replica gives its state up for it. `has_majority`
        then says that the leader has seen no difference; if it has seen one, this asks for an `Audit`.

        Raises:
            StateDiffers: this replica differs from the majority, and must stop.
        """
        if not self.is_judged:
            return False
        verdict = kind, index, has_majority, table
        is_binding = kind != AUDIT
        if not is_binding:
            kind = STATE
        own_index, own = self.tables.get(kind, (0, b""))
        if kind == STATE:
            self._verdict = verdict if own_index < index else None
            if self.audited is not None and self.audited[0] == index:
                own_index, own = self.audited  # there may have been later comparisons during the replay
            if has_majority:
                self.audited = None
            elif not is_binding:
                if own_index == index:
                    self.audited = index, own
                return False
        before = self.disputes.get(kind)
        where = difference(kind, own, table) if own_index == index else before or ""
        if kind == RESULTS and self._release.code:
            self._judge_results(has_majority, where if own_index == index else "")
            return False
        if is_binding and has_majority and where and own_index == index and self._release.trust.is_certain:
            # If callers got results from this replica that the majority contradicts, stop rather than heal. Healing
            # would discard the only state that matches those results.
            may_heal = self._release.code and not self.is_outvoted
            if not (may_heal and self.healer is not None and self.healer.begin(index, where)):
                raise StateDiffers(index, where)
        if has_majority and (own_index, own) == (index, table) and index >= self._outvoted_index:
            self.is_outvoted = False  # the states agree, so only a time or a random value in a result differed
        if has_majority and not where:
            self.disputes.pop(kind, None)
        elif not has_majority:
            self.disputes[kind] = where
            if where and where != before:
                logger.error(_KEEPS_VOTING, self._machine, index, where)
        return before is None and not has_majority

    def _judge_results(self, has_majority: bool, where: str) -> None:
        """Handle a difference in results, by asking for a comparison of the states.

        A command may just return the real time, so results alone prove no divergence. All replicas clear their
        checksums of results here, or the same difference would show up at every later check.
        """
        self.results.clear()
        self.disputes.pop(RESULTS, None)
        if where and has_majority and self.answered_index > self._previous_index:
            self.is_outvoted = True
            self._outvoted_index = self.tables[RESULTS][0]
        if where and where not in self._differing and len(self._differing) < MAX_WARNINGS:
            self._differing.add(where)
            logger.warning(_RESULTS_DIFFER, self._machine, where)
        # A command that returns the time or a random value differs at every check, so limit the rate of comparisons.
        stamp_ms = self.entry.stamp_ms
        self._has_doubt = self._doubted_ms is None or stamp_ms - self._doubted_ms > DOUBT_PAUSE_MS
        if self._has_doubt:
            self._doubted_ms = stamp_ms

    def take_doubt(self) -> bool:
        """Return whether the last verdict calls for a comparison of the states."""
        has_doubt = self._has_doubt
        self._has_doubt = False
        return has_doubt

    def report(self, kind: int, members: Iterable[str], one: bytes, other: bytes) -> None:
        """Log, on the leader, that members have diverged."""
        where = difference(kind, one, other)
        logger.error("replicas of {} have diverged in {}: {}", self._machine, where, ", ".join(members))


def by_field(chunks: Iterable[bytes], fields: dict[str, int]) -> Iterator[bytes]:
    """Yield a snapshot's chunks unchanged, and accumulate a checksum for each field in `fields`.

    Shared rows count towards the field that follows them.
    """
    rows = 0
    name = None
    for chunk in chunks:
        if type(chunk) is not Continuation:
            name = _field_of(chunk)
        if name == ROWS:
            rows = crc32(chunk, rows)
        elif name is not None:
            fields[name], rows = crc32(chunk, fields.get(name, 0) ^ rows), 0
        yield chunk


def state_table(digest: int, fields: dict[str, int]) -> bytes:
    """Return the table of the fields, given the digest of the whole state, which includes the store."""
    return _table(digest >> 48, {**fields, ROWS: digest})


def fields_table(layout: int, fields: dict[str, int]) -> bytes:
    """Return the table of the fields alone. Its layout has the form that `StateDigest` gives it."""
    return state_table((1 << 15 | layout % (1 << 15)) << 48, fields)


def _table(layout: int, checksums: dict[str, int]) -> bytes:
    return layout.to_bytes(LAYOUT_BYTES) + pack(dict(sorted(checksums.items())))


def difference(kind: int, one: bytes, two: bytes, other: str = "the key-value store") -> str:
    """Name the commands or fields in which two tables differ; return "" if they are equal or cannot be compared."""
    if one == two or one[:LAYOUT_BYTES] != two[:LAYOUT_BYTES]:
        return ""
    try:
        mine, theirs = (dict(unpack(each[LAYOUT_BYTES:])) for each in (one, two))
        names = sorted(name for name in {*mine, *theirs} - {ROWS} if mine.get(name) != theirs.get(name))
    except (ValueError, TypeError):
        return ""
    if kind == RESULTS:
        return f"the results of {', '.join(name or 'unknown commands' for name in names)}"
    return ", ".join("the alarms" if name == ALARMS else f"the field {name}" for name in names) or other


def _field_of(chunk: bytes) -> str | None:
    """Return the name with which a snapshot's batch begins; None for the heading and the end."""
    reader = msgpack.Unpacker()
    reader.feed(chunk[:1024])
    try:
        name: str | None = reader.unpack() if reader.read_array_header() else None
        return reader.unpack() if name == LINKED else name
    except (ValueError, msgpack.OutOfData):
        return None
