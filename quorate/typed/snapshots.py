"""Snapshots of typed machines: a header, then batches. Each batch lists a field's name and parts of its value.

Batches are of similar size, so that a member can do other work between them. An empty list ends the snapshot. In
encoding 2, fields are sorted by name, and each field comes after the shared rows that it adds; see `references.py`.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from itertools import islice
from typing import Any, NamedTuple

from quorate.actors.runtime.slices import pause
from quorate.raft.errors import PortableError

from .carried import Carried
from .encoding import VALUE_1, VALUE_2, Encoding, Misfit, RemovedFields
from .errors import WrongState
from .kinds import Kind
from .packing import Link, pack, pack_state, unpacker
from .records import Field
from .references import Objects, Survey, write_rows

BATCH_BYTES = 64 << 10  # takes about a millisecond
FIRST_PARTS = 16
MAX_PARTS = 4096

ALARMS = ""  # the name of the field that holds the alarms
ROWS = "#"  # replaces the field name in a batch of shared object rows
LINKED = "@"  # replaces the field name if the field's value is shared; the name and link follow
_END = pack([])


class _Taken(NamedTuple):
    name: str
    kind: Kind
    value: Any
    rows: list[Any]


def write(
    machine: str, heading: dict[str, Any], values: Iterable[tuple[Field, Any]], encoding: Encoding
) -> Iterator[bytes]:
    """Capture the field values now, and return an iterator that encodes them incrementally.

    Raises:
        WrongState: a value does not match its annotation or cannot be stored. The iterator may raise it too.
    """
    taken = []
    encoding = replace(encoding, is_sliced=True)
    for field, value in values:
        try:
            value = field.kind.take(value, encoding)
            rows = [] if encoding.rows is None else encoding.rows.added(encoding)
        except Misfit as misfit:
            raise _wrong(machine, field.name, misfit) from None
        taken.append(_Taken(field.name, field.kind, value, rows))
        pause()
    return _encoded(machine, heading, taken, replace(encoding, rows=None))


def _encoded(machine: str, heading: dict[str, Any], fields: list[_Taken], encoding: Encoding) -> Iterator[bytes]:
    yield pack(heading)
    for name, kind, value, rows in fields:
        try:
            if rows:
                yield from _batches(ROWS, write_rows, rows, encoding)
            if type(value) is Link:
                yield pack_state([LINKED, name, value])
            else:
                yield from _batches(name, kind.write_parts, kind.parts(value, encoding), encoding)
        except Misfit as misfit:
            raise _wrong(machine, name, misfit) from None
    yield _END


def checked(machine: str, chunks: Iterator[bytes], survey: Survey) -> Iterator[bytes]:
    """Yield a snapshot's chunks; raise `WrongState` if an instance has attributes that the snapshot omits."""
    checks = survey.checks()
    for chunk in chunks:
        for field, record, instances in checks if chunk == _END else islice(checks, 1):
            try:
                record.check_attributes(instances)
            except Misfit as misfit:
                raise _wrong(machine, field, misfit) from None
        yield chunk


def _batches(
    name: str, write_parts: Callable[[list[Any], Encoding], list[Any]], parts: list[Any], encoding: Encoding
) -> Iterator[bytes]:
    start, count = 0, FIRST_PARTS
    while True:
        batch = (pack if encoding.is_first else pack_state)(
            [name, *write_parts(parts[start : start + count], encoding)]
        )
        yield batch
        pause()
        start += count
        if start >= len(parts):
            return
        count = min(MAX_PARTS, max(1, count * BATCH_BYTES // len(batch) // 2) * 2)


def _wrong(machine: str, name: str, misfit: Misfit) -> WrongState:
    return WrongState(
        f"{machine}: {misfit.describe(name)}, or snapshots cannot be restored; correct the annotation, or the "
        "command that stored the value"
    )


class UnreadableField(PortableError, ValueError):
    """A field of a snapshot does not match the class."""

    def __init__(self, field: str, problem: str) -> None:
        super().__init__(f"in the snapshot, {problem}")
        self.field = field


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
    batches = _unpacked(chunks)
    match next(batches, None):
        case {"version": int(version), "now_ms": int(now_ms), **more} if more.get("encoding", 2) == 2:
            is_first = "encoding" not in more
        case _:
            raise ValueError("the snapshot was not written by a typed machine, or comes from a later release")
    fields, unread, shown = fields_for(version, more)
    since: Any = more.get("since", {})
    removed = RemovedFields(oldest, 0 if is_first else version, since, has_schema="schema" in more)
    objects = Objects()
    encoding = replace(VALUE_1 if is_first else VALUE_2, follow=objects.follow, removed=removed)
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
        for batch in batches:
            name, *parts = batch[1:] if batch[0] == LINKED else batch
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
                fields[name].kind.add(collected[name], parts, encoding)
            objects.complete(encoding)
        for name, parts in collected.items():
            values[name] = fields[name].kind.end(parts, encoding)
            objects.complete(encoding)
        for name, kept in aside.items():
            with suppress(Misfit):  # such a class objects to a switch
                values[name] = _decoded(shown[name].kind, kept, objects, encoding)
        name = "the state"
        for each, plain in unknown.items():
            removed.check(each, plain, {one.name: one.since for one in fields.values() if one.name not in values})
    except Misfit as misfit:
        raise UnreadableField(name, misfit.describe(name)) from None
    except (ArithmeticError, AttributeError, LookupError, TypeError) as error:
        raise UnreadableField(name, f"{name} is malformed, or its type has changed") from error
    carried.source = []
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


def _unpacked(chunks: Iterable[bytes]) -> Iterator[Any]:
    """Yield a snapshot's header, then its batches."""
    is_whole = False
    for packed in unpacker(chunks):
        if packed == []:
            is_whole = True
        else:
            yield packed
            pause()
    if not is_whole:
        raise ValueError("the end of the snapshot is missing")
