"""Snapshots of typed machines: a header, then batches. Each batch lists a field's name and parts of its value.

Batches are of similar size, so that a member can do other work between them. An empty list ends the snapshot. In
encoding 2, fields are sorted by name, and each field comes after the shared rows that it adds; see `references.py`.
Encoding 3 is the same, except that a batch of similar records is a table; see `tables.py`.

A batch is large if one of its parts is. It is then written in several chunks, and read a window at a time.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import nullcontext, suppress
from dataclasses import replace
from functools import partial
from itertools import chain, tee
from typing import Any, NamedTuple

from quorate.actors.runtime.disposal import dispose
from quorate.actors.runtime.slices import can_pause, in_runs, pause, without_pauses
from quorate.raft.errors import PortableError

from . import tables
from .carried import Carried
from .containers import OrNone
from .encoding import VALUE_1, VALUE_2, Encoding, Misfit, RemovedFields
from .errors import WrongState
from .kinds import Kind
from .packing import HasLong, Link, pack, pack_piece, pack_state
from .records import Field, Named
from .references import Objects
from .runs import Budget, Long, drained
from .streams import Local, Reader, pieces
from .tables import Table, Written

BATCH_BYTES = 64 << 10  # takes about a millisecond
FIRST_PARTS = 16
MAX_PARTS = 4096

ALARMS = ""  # the name of the field that holds the alarms
ROWS = "#"  # replaces the field name in a batch of shared object rows
LINKED = "@"  # replaces the field name if the field's value is shared; the name and link follow
TABLE = "|"  # replaces the field name if the parts form a table; the name and `Table.saved` follow
_END = pack([])

_REPAIR_FIRST = (
    "before you correct the command that stored the value, deploy a release that only widens the annotation, or only "
    "adds a command that replaces the value: see Unsaveable state in docs/runbook.md"
)


class Continuation(bytes):
    """A chunk that continues the batch of the chunk before it."""


class Taken(NamedTuple):
    """A captured field, with the shared rows that it adds."""

    name: str
    kind: Kind
    value: Any
    rows: Long | None


def capture(machine: str, values: Iterable[tuple[Field, Any]], encoding: Encoding) -> list[Taken]:
    """Capture the values of fields, so that later changes do not affect them.

    Raises:
        WrongState: a value does not match its annotation or cannot be stored.
    """
    taken = []
    encoding = replace(encoding, budget=Budget())
    for field, value in values:
        try:
            value = field.kind.take(value, encoding)
            rows = None if encoding.rows is None else encoding.rows.added(encoding)
        except Misfit as misfit:
            raise wrong_state(machine, field.name, misfit) from None
        taken.append(Taken(field.name, field.kind, value, rows))
        pause()
    return taken


def encode(machine: str, heading: dict[str, Any], fields: list[Taken], encoding: Encoding) -> Iterator[bytes]:
    """Yield the chunks of a snapshot. Empties `fields`, so that the capture is freed as it is written.

    Raises:
        WrongState: as for `capture`, which leaves most checks to this stage.
    """
    yield pack(heading)
    while fields:
        name = fields[0].name
        try:
            yield from _field_chunks(fields.pop(0), encoding)
        except Misfit as misfit:
            raise wrong_state(machine, name, misfit) from None
    yield _END


def _holds_records(kind: Kind) -> bool:
    """Whether a field is a collection of records, so that its batches may be tables.

    Other dicts must not form tables. Whether one of them is captured as a `Long` depends on the runs, and the bytes
    must not.
    """
    if not (kind.is_split and kind.inner):
        return False
    item = kind.inner[-1]
    return isinstance(item.inner[0] if isinstance(item, OrNone) else item, Named)


def _field_chunks(field: Taken, encoding: Encoding) -> Iterator[bytes]:
    if encoding.has_tables and not _holds_records(field.kind):
        encoding = replace(encoding, has_tables=False)
    rows = _Batches(ROWS, field.rows.written(encoding), encoding) if field.rows else ()
    if type(field.value) is Link:
        return chain(rows, [pack_state([LINKED, field.name, field.value])])
    written = field.kind.write(field.value, encoding)
    return chain(rows, _Batches(field.name, written if field.kind.is_split else [written], encoding))


class _Batches:
    """Divides the parts of a value among batches. Digests cover the division, so it must not depend on the runs."""

    def __init__(self, name: str, parts: Long | list[Any], encoding: Encoding) -> None:
        self._name = name
        self._left = len(parts)
        self._runs: Iterator[Written] = parts.write_runs() if isinstance(parts, Long) else drained([parts])
        self._run: Written = []
        self._has_tables = encoding.has_tables
        self._is_local = encoding.is_local
        self._pack = partial(pack_piece, is_first=encoding.is_first)

    def __iter__(self) -> Iterator[bytes]:
        count = FIRST_PARTS
        while True:
            size_bytes = 0
            for chunk in self._packed(self._batch(min(count, self._left))):
                size_bytes += len(chunk)
                yield chunk
            if not self._left:
                return
            count = min(MAX_PARTS, max(1, count * BATCH_BYTES // size_bytes // 2) * 2)

    def _packed(self, batch: list[Any]) -> Iterable[bytes]:
        if self._is_local:
            with suppress(HasLong):
                chunk = Local(self._pack(batch))
                chunk.original = batch
                return [chunk]
        return _joined(pieces([batch], self._pack))

    def _batch(self, count: int) -> list[Any]:
        self._left -= count
        runs = []
        while count:
            run = self._run or next(self._runs)
            runs.append(run[:count])
            self._run = run[count:]
            count -= len(runs[-1])
            pause()
        parts = tables.joined(runs) if self._has_tables else chain.from_iterable(runs)
        return [TABLE, self._name, *parts.saved()] if isinstance(parts, Table) else [self._name, *parts]


def without_table(batch: list[Any]) -> list[Any]:
    """Return a batch as encoding 2 would have it."""
    return [batch[1], *tables.restored(*batch[2:])] if batch[0] == TABLE else batch


def _joined(batch: Iterable[bytes]) -> Iterator[bytes]:
    """Join the pieces of a batch into chunks."""
    cls = bytes
    chunk = bytearray()
    for piece in batch:
        if len(chunk) > BATCH_BYTES:
            yield cls(chunk)
            cls = Continuation
            chunk.clear()
        chunk += piece
        pause()
    yield cls(chunk)


def wrong_state(machine: str, name: str, misfit: Misfit) -> WrongState:
    """Return the error for a field that cannot be saved."""
    error = WrongState(f"{machine}: {misfit.describe(name)}, or snapshots cannot be restored; {_REPAIR_FIRST}")
    error.public_text = f"the field {name} of {machine} holds a value that cannot be saved; {_REPAIR_FIRST}"
    return error


class UnreadableField(PortableError, ValueError):
    """A field of a snapshot does not match the class."""

    def __init__(self, field: str, problem: str) -> None:
        super().__init__(f"in the snapshot, {problem}")
        self.field = field


class Rereadable:
    """The chunks of a snapshot, which can be read again from the start until `stop_keeping` is called."""

    def __init__(self, chunks: Iterable[bytes]) -> None:
        self._chunks = iter(chunks)
        self._kept: list[bytes] = []
        self._is_keeping = True

    def stop_keeping(self) -> None:
        self._is_keeping = False

    def __iter__(self) -> Iterator[bytes]:
        assert self._is_keeping
        yield from self._kept
        for chunk in self._chunks:
            if self._is_keeping:
                self._kept.append(chunk)
            yield chunk


class Shared:
    """The chunks of a snapshot, for several readers. Each chunk is encoded once, for the reader that is ahead.

    This object keeps them for readers that have yet to begin. Without it, a chunk is freed once all have passed it.
    """

    def __init__(self, chunks: Iterator[bytes]) -> None:
        self._unread: Iterator[bytes] = _Source(chunks)

    def __iter__(self) -> Iterator[bytes]:
        self._unread, chunks = tee(self._unread)
        return chain.from_iterable(in_runs(chunks, 1))


class _Source(Iterator[bytes]):
    """Shields a generator from its readers. One that paused in it, or saw it fail, would cut the others short."""

    def __init__(self, chunks: Iterator[bytes]) -> None:
        self._chunks = chunks
        self._error: Exception | None = None

    def __next__(self) -> bytes:
        if self._error is not None:
            raise self._error
        try:
            with without_pauses() if can_pause() else nullcontext():
                return next(self._chunks)
        except StopIteration:
            raise
        except Exception as error:
            self._error = error
            raise


class Wanted(NamedTuple):
    """What to take from a snapshot.

    Attributes:
        fields: the fields to read.
        carried: the machine's fields to keep unread; None if no field is carried, not even in a record.
        shown: those of them to decode as well, if the class can.
    """

    fields: Mapping[str, Field]
    carried: Collection[str] | None = None
    shown: Mapping[str, Field] = {}


class Contents(NamedTuple):
    """The decoded contents of a snapshot.

    Attributes:
        is_first: whether the snapshot uses encoding 1.
        version, now_ms: the active version and the log time.
        values: the field values, by name.
        dropped: the fields whose data was dropped, because the class no longer has them.
        carried: the data that was kept unread.
    """

    is_first: bool
    version: int
    now_ms: int
    values: dict[str, Any]
    dropped: Sequence[str]
    carried: Carried


def read(chunks: Iterable[bytes], fields_for: Callable[[int, dict[Any, Any]], Wanted], oldest: int) -> Contents:
    """Read a snapshot for a class that supports version `oldest` and later.

    `fields_for` returns the class's fields, given the snapshot's version and the rest of its header.

    Raises:
        ValueError: the snapshot is malformed, does not match the fields, or holds data that would be lost.
    """
    reader = Reader(chunks)
    match reader.read():
        case {"version": int(version), "now_ms": int(now_ms), **more} if more.get("encoding", 2) in (2, 3):
            is_first = "encoding" not in more
        case _:
            raise ValueError("the snapshot was not written by a typed machine, or comes from a later release")
    fields, unread, shown = fields_for(version, more)
    since: Any = more.get("since", {})
    removed = RemovedFields(oldest, 0 if is_first else version, since, has_schema="schema" in more)
    objects = Objects()
    encoding = replace(VALUE_1 if is_first else VALUE_2, is_sliced=True, follow=objects.follow, removed=removed)
    carried = Carried()
    if unread is not None:
        carried.source = objects.rows
        encoding = replace(encoding, carried=carried)
    collected: dict[str, Any] = {}
    values: dict[str, Any] = {}
    unknown: dict[str, Any] = {}
    aside: dict[str, list[Any]] = {}
    name = ""
    try:
        while (batch := reader.read()) != []:
            if batch[0] == TABLE and (batch[1] not in fields or batch[1] in (unread or ())):
                batch = without_table(batch)
            name, *parts = batch[1:] if batch[0] in (LINKED, TABLE) else batch
            if name == ROWS:
                objects.rows += parts
            elif unread and name in unread:
                carried.keep_field(name, parts, is_linked=batch[0] == LINKED)
                if name in shown:
                    aside.setdefault(name, []).append(batch)
            elif name not in fields:
                unknown[name] = unknown.get(name) or (None if parts == [None] else parts[:1])
            elif batch[0] == LINKED:
                values[name] = fields[name].kind.read(parts[0], encoding)
            else:
                if name not in collected:
                    collected[name] = fields[name].kind.begin()
                if batch[0] == TABLE:
                    fields[name].kind.add_table(collected[name], tables.restored(*parts), encoding)
                else:
                    fields[name].kind.add(collected[name], parts, encoding)
            objects.complete(encoding)
            del batch, parts
            dispose(reader.large)
        if not reader.is_at_end():
            raise ValueError("the snapshot has data after its end")
        for name in collected:
            values[name] = fields[name].kind.end(collected[name], encoding)
            objects.complete(encoding)
        for name, kept in aside.items():
            with suppress(Misfit):  # such a class objects to a switch
                values[name] = _decoded(shown[name].kind, kept, objects, encoding)
        name = "the state"
        for each in unknown:
            removed.check(
                each, unknown[each], {one.name: one.since for one in fields.values() if one.name not in values}
            )
    except Misfit as misfit:
        raise UnreadableField(name, misfit.describe(name)) from None
    except WrongState:  # the chunks come straight from `encode`
        raise
    except (ArithmeticError, AttributeError, LookupError, TypeError) as error:
        raise UnreadableField(name, f"{name} is malformed, or its type has changed") from error
    carried.source = []
    garbage = [objects, collected, unknown]
    del objects, collected, unknown, encoding
    dispose(garbage)
    return Contents(is_first, version, now_ms, values, sorted(removed.dropped), carried)


def _decoded(kind: Kind, batches: list[Any], objects: Objects, encoding: Encoding) -> Any:
    """Return the value of a field, given all its batches."""
    if batches[0][0] == LINKED:
        value = kind.read(batches[0][2], encoding)
    else:
        collected = kind.begin()
        for _, *parts in batches:
            kind.add(collected, parts, encoding)
        value = kind.end(collected, encoding)
    objects.complete(encoding)
    return value
