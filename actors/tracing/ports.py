"""Wrappers for a traced node's storage and state machine, which report to `MemberTracing`."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING, Any, cast

from quorate.raft.driver.actor import Persisted, SnapshotSaved
from quorate.raft.driver.ports import MachineWrapper
from quorate.raft.driver.snapshot_schedule import SnapshotAborted
from quorate.raft.entries import Entry
from quorate.raft.machines.protocols import EntryMachine
from quorate.raft.ready import Write
from quorate.raft.snapshot import Snapshot

if TYPE_CHECKING:
    from pykka import ActorRef

    from .member import MemberTracing


class TracedStorage:
    """Wraps an `actors.ports.Storage`, to trace its writes and snapshots."""

    def __init__(self, storage: Any, tracing: MemberTracing) -> None:
        self._storage = storage
        self._tracing = tracing

    def __getattr__(self, name: str) -> Any:
        return getattr(self._storage, name)

    def open(self, mailbox: ActorRef[Any]) -> None:
        self._storage.open(cast("ActorRef[Any]", _TracedReports(mailbox, self._tracing)))

    def write(self, write: Write) -> bool:
        if write.entries:
            self._tracing.write_begins(write.number, write.entries)
        is_durable: bool = self._storage.write(write)
        if is_durable:
            self._tracing.write_ends(write.number)
        return is_durable

    def save_snapshot(self, snapshot: Snapshot, chunks: Iterable[bytes]) -> None:
        self._tracing.snapshot_begins(snapshot.index)
        self._storage.save_snapshot(snapshot, chunks)


class _TracedReports:
    """Wraps a node's mailbox, to end spans when the storage reports completion."""

    def __init__(self, mailbox: ActorRef[Any], tracing: MemberTracing) -> None:
        self._mailbox = mailbox
        self._tracing = tracing

    def tell(self, report: object) -> None:
        if type(report) is Persisted:
            self._tracing.write_ends(report.number)
        elif type(report) in (SnapshotSaved, SnapshotAborted):
            self._tracing.snapshot_ends()
        self._mailbox.tell(report)


class TracedMachine(MachineWrapper):
    """Wraps a state machine, to trace the entries that it applies."""

    def __init__(self, machine: EntryMachine, tracing: MemberTracing) -> None:
        super().__init__(machine)
        self._apply = machine.apply
        self._tracing = tracing

    def apply(self, entry: Entry) -> object:
        tracing = self._tracing
        return tracing.apply(entry, self._apply) if entry.index in tracing.entries else self._apply(entry)
