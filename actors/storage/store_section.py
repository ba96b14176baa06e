"""Advances the revisions and lease ids of the store beside a state machine, in a snapshot and without that machine."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator

from raft.machines import sections
from raft.machines.machine_version import take_header
from raft.machines.side_store import SECTION, new_store
from raft.machines.snapshot_reader import Reader

Saved = Callable[[], Iterable[bytes]]
"""Returns the content of a snapshot; may be called more than once."""


def outline(saved: Saved) -> tuple[str, bool]:
    """Return the name of a snapshot's state machine, empty if it has none, and whether a store is saved beside it.

    Raises:
        ValueError: the content is not a snapshot.
    """
    reader = Reader(saved())
    _, machine = take_header(reader)
    return machine, any(name == SECTION for name, _ in sections.decode(reader))


def with_store_skipped(saved: Saved, count: int, floor: int) -> Saved:
    """Return the content after its store has skipped some numbers; the rest is copied as it is.

    A snapshot without a store gets an empty one, because the lost cluster may have begun to use it after the backup.

    Raises:
        ValueError: a section is malformed, or the store has too few numbers left.
    """
    reader = Reader(saved())
    header, _ = take_header(reader)
    store = new_store()
    others = {}
    for name, chunks in sections.decode(reader):
        if name == SECTION:
            store.restore(chunks)
        else:
            others[name] = list(chunks)
    store.skip_numbers(count, floor)

    def content() -> Iterator[bytes]:
        if header:
            yield header
        yield from sections.encode({**others, SECTION: store.snapshot()})
        reader = Reader(saved())
        take_header(reader)
        for _ in sections.decode(reader):
            pass
        yield from reader.rest()

    return content
