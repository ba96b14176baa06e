"""Splits the content of a snapshot into the store and the user's state machine, for `quorate state`."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any, NamedTuple

from quorate.actors.machine import make_machine, takes_snapshots, with_sessions
from quorate.actors.storage.new_cluster import MachineFailed, Saved
from quorate.client.store.as_json import as_item
from quorate.client.store.types import Item
from quorate.raft.errors import InvalidConfig
from quorate.raft.machines import kv_leases, kv_ranges, sections, side_store
from quorate.raft.machines.chunks import chunks_of
from quorate.raft.machines.kv import KeyValue
from quorate.raft.machines.kv_history import FIRST_REVISION
from quorate.raft.machines.kv_transactions import MAX_NUMBER
from quorate.raft.machines.machine_version import take_header
from quorate.raft.machines.session_table import SessionLimits, SessionTable
from quorate.raft.machines.sessions import SnapshotSessionMachine
from quorate.raft.machines.snapshot_reader import Reader
from quorate.raft.storage.errors import DamagedStorage


class SavedState(NamedTuple):
    """The state in a snapshot, without the client sessions.

    Attributes:
        name: the name of the state machine; empty if it has none.
        machine: the machine's own snapshot; None if the machine is the store.
    """

    store: KeyValue
    name: str
    machine: bytes | None


def split(content: Iterable[bytes]) -> SavedState:
    """Split a snapshot's content, or raise `ValueError` if it is malformed."""
    reader, store, is_beside = Reader(content), side_store.new_store(), False
    _, name = take_header(reader)
    for section, chunks in sections.decode(reader):
        if section == side_store.SECTION:
            store.restore(chunks)
            is_beside = bool(len(store) or store.lease_count)  # a restore may add an empty section to any snapshot
    SessionTable(SessionLimits()).restore(reader)
    machine = b"".join(reader.rest())
    own = None if is_beside else _as_store(name, machine)
    return SavedState(store, name, machine) if own is None else SavedState(own, name, None)


def _as_store(name: str, snapshot: bytes) -> KeyValue | None:
    """Recognize the store by its format, because a subclass may have any name, and old snapshots have none."""
    store = KeyValue()
    try:
        store.restore([snapshot])
    except ValueError:
        return None
    return store if name == KeyValue.name or store.revision >= FIRST_REVISION or len(store) else None


def reloaded(saved: Saved, factory: Callable[[], Any]) -> tuple[Any, bytes]:
    """Load a snapshot as a member would; return the machine and its own snapshot, which is sure to match its class.

    Raises:
        InvalidConfig, MachineFailed: the machine is invalid, or cannot load the snapshot.
    """
    try:
        machine = make_machine(factory)
        core = with_sessions(machine, SessionLimits())
        if not (takes_snapshots(machine) and isinstance(core, SnapshotSessionMachine)):
            raise InvalidConfig("machine", factory, "a class with the methods snapshot() and restore(chunks)")
        core.restore(saved())
        return machine, b"".join(chunks_of(machine.snapshot()))
    except DamagedStorage, InvalidConfig:
        raise
    except Exception as error:
        raise MachineFailed(error) from error


def store_as_json(store: KeyValue) -> dict[str, Any]:
    """Return a store's revision, quota, keys and leases."""
    items, leases = [], {}
    start: bytes | None = b""
    while start is not None:
        _, page, start = store.read(kv_ranges.between(start, None, kv_ranges.MAX_LIMIT)).value
        items += [as_item(Item(*item)) for item in page]
    resume: tuple[int, bytes] | None = (0, b"")
    while resume is not None:
        listed, resume = store.read(kv_leases.listing(resume[0], MAX_NUMBER, resume[1])).value
        leases.update({id: {"lease": id, "ttl_s": ttl_ms / 1000} for id, ttl_ms, _, _ in listed})
    return {"revision": store.revision, "quota": store.quota_bytes, "items": items, "leases": list(leases.values())}
