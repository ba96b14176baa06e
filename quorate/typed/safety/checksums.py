"""Checksums of a replica's fields, and how they compare with those of other replicas (contract M16).

A *table* is a 2-byte layout and a packed dict of checksums, by field. The layout is a hash of the field names. Tables
with different layouts come from classes with different fields, so they cannot be compared.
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
from ..snapshots import ALARMS, LINKED, ROWS, TABLE, Continuation

if TYPE_CHECKING:
    from quorate.raft.machines.protocols import DigestRecorder, Healer, ReplicatedRelease
    from quorate.raft.machines.session_table import SessionTable

REPLIES_BYTES = 4  # see `Checksums.of_replies`
RESULT_BITS = 32  # the low part of an outcome's checksum; the rest is its effect's, which is 0 below feature level 8

_KEEPS_VOTING = (
    "{} has diverged from the leader's replica as of entry {}, in {}, and no majority agrees on either; this member "
    "keeps voting, but is not ready; give all replicas the same settings and files, or make the machine "
    "deterministic, and replace this member to give it the leader's state: see Diverged replicas in docs/runbook.md"
)


class Checksums:
    """One replica's checksums.

    Attributes:
        results: a rolling checksum of each command's results. Replicas do not compare these. An attached process
            checks its copy against them (H9), and a member of 0.4.0 expects them in snapshots and seals.
        entry: the entry that is being applied.
        command: the name of the last command; cheaper than reading it from the request.
        effect: the checksum of the last call's effect, until `record` takes it.
        outcomes: the index, term and checksum of each entry, until a `Recorder` takes them; None without one. The
            list is flat, because a tuple for each command would keep the garbage collector busy.
        has_run: whether a command or an alarm has run since `IdleSnapshots` last looked.
        tables: the index and table of the last comparison, by kind.
        unreported: the kinds whose table the leader has not been sent.
        dispute: None unless no majority agrees on a state; then how this replica differs from the leader's, or "".
        audited: the index and table of the comparison that an `Audit` is to check, until a majority agrees.
        is_judged: whether verdicts bind this replica. They do not bind a spare one, nor that of an offline tool.
        healer, recorder: those of the member, if this is its own replica.
        sessions: has the replies that are kept for retries; None if the machine is called directly.
    """

    def __init__(self, machine: str, release: ReplicatedRelease) -> None:
        self.is_judged = True
        self.healer: Healer | None = None
        self.recorder: DigestRecorder | None = None
        self.sessions: SessionTable | None = None
        self._release = release
        self.results: dict[str, int] = {}
        self.entry: Any = None
        self.command = ""
        self.effect = 0
        self.outcomes: list[int] | None = None
        self.has_run = False
        self.tables: dict[int, tuple[int, bytes]] = {}
        self.unreported: list[int] = []
        self.dispute: str | None = None
        self.audited: tuple[int, bytes] | None = None
        self._machine = machine
        # The arguments of a `judge` call that came before this replica's own table was complete.
        self._verdict: tuple[int, int, bool, bytes] | None = None

    def record(self, result: int) -> None:
        """Add the outcome of a call, given the checksum of its result. The alarms of an entry share it."""
        outcomes = self.outcomes
        assert outcomes is not None
        entry = self.entry
        effect = self.effect
        self.effect = 0
        if outcomes and outcomes[-3] == entry.index:
            outcomes[-1] = crc32(outcomes[-1].to_bytes(8), effect) << RESULT_BITS | result
        else:
            outcomes += entry.index, entry.term, effect << RESULT_BITS | result

    def saved(self) -> list[Any]:
        """Return what a snapshot keeps. A copy of a disputed state is disputed too."""
        disputes = [] if self.dispute is None else [[STATE, self.dispute]]
        return [dict(sorted(self.results.items())), disputes]

    def restore(self, saved: list[Any] | None) -> None:
        """Continue from a snapshot."""
        results, disputes = saved or ({}, ())
        self.results = dict(results)
        self.dispute = dict(disputes).get(STATE)  # earlier releases also stored disputes about `RESULTS`
        self.tables = {}
        self.unreported = []
        self.audited = None

    def results_table(self) -> bytes:
        """Return the table of the results so far."""
        return _table(0, self.results)

    def of_replies(self) -> bytes:
        """Return a checksum of the replies that are kept for retries."""
        checksum = 0
        for chunk in () if self.sessions is None else self.sessions.snapshot(comparable):
            checksum = crc32(chunk, checksum)
            pause()
        return checksum.to_bytes(REPLIES_BYTES)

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
        if kind == RESULTS:
            if self._release.code:
                self.results.clear()  # as the release that logged this verdict does
            return False
        own_index, own = self.tables.get(STATE, (0, b""))
        self._verdict = (kind, index, has_majority, table) if own_index < index else None
        if self.audited is not None and self.audited[0] == index:
            own_index, own = self.audited  # there may have been later comparisons during the replay
        is_compared = own_index == index
        where = difference(own, table) if is_compared else self.dispute or ""
        if has_majority:
            self.audited = None
            if not where:
                self.dispute = None
            elif kind == STATE and is_compared and self._release.trust.is_certain:
                self._give_up_state(index, where)
            return False
        if kind == AUDIT:
            if is_compared:
                self.audited = index, own
            return False
        if where and where != self.dispute:
            logger.error(_KEEPS_VOTING, self._machine, index, where)
        is_new = self.dispute is None
        self.dispute = where
        return is_new

    def _give_up_state(self, index: int, where: str) -> None:
        """Begin to heal, or raise `StateDiffers`. Replicas can fetch a state only once a release is in force."""
        if not (self._release.code and self.healer is not None and self.healer.begin(index, where)):
            raise StateDiffers(index, where)

    def report(self, members: Iterable[str], one: bytes, other: bytes) -> None:
        """Log, on the leader, that members have diverged."""
        where = difference(one, other)
        logger.error("replicas of {} have diverged in {}: {}", self._machine, where, ", ".join(members))


def differing_part(one: int, other: int) -> str:
    """Name the part in which the checksums of two outcomes differ."""
    return "result" if (one ^ other) % (1 << RESULT_BITS) else "effect"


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


def difference(one: bytes, two: bytes, *, other: str = "the key-value store") -> str:
    """Name the fields in which two tables differ; return "" if they are equal or cannot be compared."""
    if one == two or one[:LAYOUT_BYTES] != two[:LAYOUT_BYTES]:
        return ""
    try:
        mine, theirs = (dict(unpack(each[LAYOUT_BYTES:])) for each in (one, two))
        names = sorted(name for name in {*mine, *theirs} - {ROWS} if mine.get(name) != theirs.get(name))
    except ValueError, TypeError:
        return ""
    return ", ".join("the alarms" if name == ALARMS else f"the field {name}" for name in names) or other


def _field_of(chunk: bytes) -> str | None:
    """Return the name with which a snapshot's batch begins; None for the heading and the end."""
    reader = msgpack.Unpacker()
    reader.feed(chunk[:1024])
    try:
        name: str | None = reader.unpack() if reader.read_array_header() else None
        return reader.unpack() if name in (LINKED, TABLE) else name
    except ValueError, msgpack.OutOfData:
        return None
