"""Lets a cluster that began as the key-value store add a typed machine (contract C12, ADR 0019).

A replica with a typed machine learns from its snapshot, or from the first commands of the log, how its cluster began.
On the store's data it gives the results, snapshots and digests of a member without a machine, until one entry adds the
machine (see `raft.members.machine_addition`). The same store is then the one beside the machine.

The store's setup proves little, since the first leader may have lacked the machine by mistake. Earlier releases then
served typed calls before the members had agreed on their machine. So below feature level 7, the first use decides.
"""

from ..entries import COMMAND, OVERHEAD_BYTES, Entry
from ..errors import MachineDiffers, ReadFailed
from ..features import RELEASE_LEVEL
from . import kv_commands, sections
from .kv import _FIRST_COMMAND, KeyValue
from .kv_quota import DEFAULT_BYTES
from .machine_version import MachineVersion, is_addition, take_header
from .revocations import REVOCATIONS_SECTION
from .session_commands import (
    COMPARE,
    HEADER_BYTES,
    MACHINE,
    MACHINE_LEVEL,
    PLAIN,
    SCHEMA,
    SESSION,
    STORE,
    STORE_KINDS,
    STORE_SESSION,
    TYPED_KINDS,
    StoreBytes,
    numbers_in,
)
from .session_table import APPLIED, Reply, SessionLimits, SessionTable
from .sessions import SnapshotSessionMachine
from .side_store import EncodingWatcher, SideStore
from .snapshot_reader import Reader

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator
    from typing import Any

    from .protocols import SnapshotMachine

ORIGIN_SECTION = "began-as-store"
MAX_UNDO_BYTES = 16 * 1024 * 1024  # of entries; beyond that, a member that would have to start over stops

_SIDE_KINDS = {PLAIN: bytes([STORE]), SESSION: bytes([STORE_SESSION])}


class _StoreIsSubclass(MachineDiffers):
    """The cluster's machine has the name of the store, but commands of its own."""

    def __init__(self, index: int, own: MachineVersion) -> None:
        super().__init__(KeyValue.name, 1, own.name, own.oldest, own.newest)
        self.args = (
            f"entry {index} is no command of the built-in store, so the cluster seems to run a subclass of KeyValue, "
            f"whose commands {own.name} would ignore; start the previous release. If no client needs such commands, "
            "deploy again once every member has taken a snapshot",
        )


class _UsedAsBoth(MachineDiffers):
    """The log does not say whether the store's commands or the machine's have taken effect."""

    def __init__(self, own: MachineVersion) -> None:
        super().__init__(KeyValue.name, 1, own.name, own.oldest, own.newest)
        self.args = (
            f"the log has commands for both the built-in store and {own.name}, and the members have not yet agreed "
            "which they run; start the previous release, let it serve for ten election timeouts, and deploy again",
        )


class Origin:
    """How the cluster began. Its section is empty, and only present once a store has added a machine.

    Attributes:
        is_store: whether it began as the store; None until the data says.
    """

    def __init__(self) -> None:
        self.is_store: bool | None = None

    def snapshot(self) -> "Iterable[bytes] | None":
        """See `protocols.Section`."""
        return () if self.is_store else None

    def restore(self, chunks: "Iterable[bytes] | None") -> None:
        """See `protocols.Section`."""
        self.is_store = chunks is not None


class FirstMachine(SnapshotSessionMachine):
    """The sessions of a typed machine, which also accept the data of a cluster that has no machine yet.

    Attributes:
        origin: how the cluster began.
        store_only: applies the log until the machine is added, else None. It shares the store and the sessions.
    """

    side: SideStore

    # CPython is slower at every attribute and method of an object whose dict has 30 keys or more.
    __slots__ = (
        "_expects_store",
        "_has_store_data",
        "_is_store_used",
        "_store_only_index",
        "_undo",
        "_undo_bytes",
        "origin",
        "store_only",
    )

    def __init__(
        self, machine: "SnapshotMachine", limits: SessionLimits, wanted: "SessionLimits | None", side: SideStore
    ) -> None:
        super().__init__(machine, limits, wanted, side)
        self.origin = self.sections[ORIGIN_SECTION] = Origin()
        self.store_only: SnapshotSessionMachine | None = None
        self._divert = self._apply_undecided
        self._expects_store = False
        self._has_store_data = False
        self._is_store_used = False  # by a client, as opposed to its setup
        self._store_only_index = 0  # the last entry that `store_only` has applied
        # Until the members agree on their machine: the sessions before the store's first entry, and the entries since.
        self._undo: tuple[list[bytes], list[Entry]] | None = None
        self._undo_bytes = 0
        self.read = self._route_read
        self.watcher = self._route_watcher

    @property
    def is_store_only(self) -> "bool | None":
        """Whether the cluster has yet to add the machine; None if this replica cannot tell."""
        if self.origin.is_store is None:
            return self._expects_store or None
        return self.store_only is not None

    @property
    def began_as_store(self) -> bool:
        """Whether clients may address the store as if it were the machine."""
        return bool(self.origin.is_store or self.is_store_only)

    def is_tentative(self, level: int) -> bool:
        """Whether the store is unused, and an entry at this feature level may yet show that it was a mistake."""
        return self._undo is not None and not self._is_store_used and level < RELEASE_LEVEL

    def may_start_over(self, level: int) -> bool:
        """Whether the log may yet be applied again, as the machine's. Below `MACHINE_LEVEL`, no agreement is due."""
        return self._undo is not None and (level >= MACHINE_LEVEL or not self._is_store_used)

    def foresee(self, stored: "Iterable[Entry]", level_at: "Callable[[int], int]") -> None:
        """Look at a log from its first entry, for the sake of clients that connect before it is replayed.

        Raises:
            MachineDiffers: the replay might drop acknowledged calls. Later, the feature level could bar a rollback.
        """
        is_used = False
        is_ambiguous = False
        for entry in stored:
            is_store = _shows_store(entry.data) if entry.kind == COMMAND else None
            if is_store is None:
                continue
            if entry.data[0] == MACHINE or not (is_store or self._expects_store):
                self._expects_store = is_store
                return
            self._expects_store = True
            is_used = is_used or _uses_store(entry.data)
            if _uses_machine(entry.data) and level_at(entry.index) < RELEASE_LEVEL:
                if not is_used:
                    self._expects_store = False
                    return
                is_ambiguous = level_at(entry.index) >= MACHINE_LEVEL  # below, no agreement would ever come
        if is_ambiguous:
            raise _UsedAsBoth(self.version)

    # Entries. Each `_apply_` method is a `_divert`, and returns None to leave the entry to the machine.

    def _apply_undecided(self, entry: Entry) -> "Reply | None":
        is_store = _shows_store(entry.data)
        if is_store is None:
            return None
        if not is_store:
            self._run_machine(began_as_store=False)
            return None
        self.side.store._reset()
        self._run_store()
        self._undo = list(self._table.snapshot()), []
        return self._apply_store_only(entry)

    def _apply_store_only(self, entry: Entry) -> "Reply | None":
        assert self.store_only is not None
        data = entry.data
        kind = data[0] if data else None
        if kind == MACHINE and is_addition(data[1:]):
            self.version.add(entry.index, data[1:])
            self._run_machine(began_as_store=True)
            self.version.tell()
            return None
        if self._undo is not None:
            table, entries = self._undo
            if self._refutes_store(entry):
                self._replay_as_machine(table, entries)
                return None
            entries.append(entry)
            self._is_store_used = self._is_store_used or _uses_store(data)
            self._undo_bytes += OVERHEAD_BYTES + len(data)
            if kind == MACHINE:
                self._undo = None
            elif self._undo_bytes > MAX_UNDO_BYTES:
                self._undo = None
                self._has_store_data = self._is_store_used  # so that `_check_is_store` refuses a typed call
        if not self._has_store_data:
            self._check_is_store(entry)
        self._check_is_no_subclass(entry)
        self._store_only_index = entry.index
        reply = self.store_only.apply(entry)
        if kind == COMPARE and self._undo is not None and self._level_at(entry.index) < RELEASE_LEVEL:
            self.state.cancel()  # the others may have digested the machine
        if kind == PLAIN and reply.outcome == APPLIED:  # the machine's encoder does not know the store's results
            result: Any = reply.value
            return Reply(APPLIED, self.side.store.encode_result(result))
        return reply

    def _apply_added(self, entry: Entry) -> "Reply | None":
        """Serve the clients that have known the store as the machine, and their retries."""
        if not _is_store_request(_command_in(entry.data)):
            return None
        data = _SIDE_KINDS[entry.data[0]] + entry.data[1:]
        return self.apply(Entry(entry.index, entry.term, entry.kind, data, entry.stamp_ms))

    def _refutes_store(self, entry: Entry) -> bool:
        if entry.data[:1] == bytes([MACHINE]):
            return not _shows_store(entry.data)
        return self.is_tentative(self._level_at(entry.index)) and _uses_machine(entry.data)

    def _check_is_store(self, entry: Entry) -> None:
        """Refuse the log of a typed machine that has the store's name, since its state would be lost."""
        command = _command_in(entry.data) or b""
        self._has_store_data = _is_store_request(command)
        is_typed_call = command[:1].isdigit() and self._level_at(entry.index) < RELEASE_LEVEL
        if is_typed_call or entry.data[:1] == bytes([SCHEMA]):
            raise MachineDiffers(KeyValue.name, 1, self.version.name, self.version.oldest, self.version.newest)

    def _check_is_no_subclass(self, entry: Entry) -> None:
        """Refuse a command that only a subclass of the store can have applied, since its effect would be lost.

        A subclass with commands of its own gets no setup. Where there was one, any such command is a client's mistake.
        """
        store = self.side.store
        if store._is_new_cluster or store.quota_bytes == DEFAULT_BYTES or self.skipped.get(entry.index) == entry.term:
            return
        command = _command_in(entry.data)
        if command and not (kv_commands.PUT <= command[0] <= kv_commands.USAGE or command[:1].isdigit()):
            raise _StoreIsSubclass(entry.index, self.version)

    def _replay_as_machine(self, table: "list[bytes]", entries: "list[Entry]") -> None:
        """Start over: the first leader had no machine by mistake."""
        self._table.restore(Reader(table))
        self.side.restore(None)
        self._follow_store()
        self._run_machine(began_as_store=False)
        for entry in entries:
            self.apply(entry)

    def _run_store(self) -> SnapshotSessionMachine:
        store_only = SnapshotSessionMachine(self.side.store, self.limits)
        store_only._table = self._table
        store_only.revocations = store_only.sections[REVOCATIONS_SECTION] = self.revocations
        store_only.state = self.state
        store_only.skipped = self.skipped
        store_only.follow_levels(lambda index: self._level_at(index))
        self.side.is_used = True
        self._follow_store()
        self.store_only = store_only
        self.origin.is_store = True
        self._divert = self._apply_store_only
        return store_only

    def _run_machine(self, began_as_store: bool) -> None:
        self.store_only = None
        self.origin.is_store = began_as_store
        self.is_postponed = False
        self._undo = None
        self._divert = self._apply_added if began_as_store else None

    def _due(self) -> "tuple[int, bytes] | None":
        return super()._due() if self.store_only is None else self.store_only.due()

    def digest_done(self) -> bool:
        """Leave a digest of the store alone to be compared as members without a machine do."""
        return self.state.index > self._store_only_index and super().digest_done()

    # Queries

    def is_for_store(self, query: object) -> bool:
        """Whether the store answers a query."""
        return type(query) is StoreBytes or (self.origin.is_store is not False and _is_store_request(query))

    def _route_read(self, query: "Any") -> "Any":
        if not self.is_for_store(query):
            return self._read(query)
        if type(query) is StoreBytes and not self.origin.is_store:
            return self.side.read(query)
        store = self._original_store()
        return StoreBytes(store.encode_result(store.read(bytes(query))))

    def _route_watcher(self, query: "Any") -> "Any":
        if not self.is_for_store(query):
            return self._watcher(query)
        if type(query) is StoreBytes and not self.origin.is_store:
            return self.side.watcher(query)
        store = self._original_store()
        return EncodingWatcher(store.watcher(bytes(query)), store.encode_result)

    def _original_store(self) -> KeyValue:
        """Return the store with which the cluster began. Unlike one beside a machine, it needs no feature level."""
        if self.origin.is_store is None:
            raise ReadFailed("this node has not applied the first commands yet")
        return self.side.store

    # Snapshots

    def snapshot(self) -> "Iterable[bytes]":
        """Serialize the state; until the machine is added, as a member without one does."""
        if self.store_only is None:
            return super().snapshot()
        if not self.may_start_over(self.store_only._level):
            self._undo = None  # the log drops these entries too
        return self.store_only.snapshot()

    def restore(self, chunks: "Iterable[bytes]") -> None:
        """Restore a snapshot of either kind."""
        rest = iter(chunks)
        seen: list[bytes] = []
        if is_store_snapshot(_recorded(rest, seen)):
            self._undo = None
            self._has_store_data = True
            (self.store_only or self._run_store()).restore(_replayed(seen, rest))
        else:
            super().restore(_replayed(seen, rest))
            self._run_machine(began_as_store=bool(self.origin.is_store))


def is_store_snapshot(chunks: "Iterable[bytes]") -> bool:
    """Whether a snapshot is that of the store, and not of a typed machine. Raises `ValueError` if it is malformed."""
    reader = Reader(chunks)
    header, name = take_header(reader)
    if header and name != KeyValue.name:
        return False
    # The name is not enough: early snapshots have none, and a typed machine may have the store's.
    for _ in sections.decode(reader):
        pass
    SessionTable(SessionLimits()).restore(reader)
    for chunk in reader.rest():
        if chunk:  # the store begins with zero or a key's length, and a typed machine with a msgpack map
            return chunk[0] <= kv_commands.MAX_KEY_BYTES >> 8
    return True


def _shows_store(data: bytes) -> "bool | None":
    """Whether a log that begins with this command is the store's; None if any log may begin so."""
    if data[:1] == bytes([MACHINE]):
        return data[9:] == KeyValue.name.encode()  # after the kind and two versions
    if data[:1] in TYPED_KINDS or data[:1] in STORE_KINDS:
        return False
    command = _command_in(data)
    return None if command is None else _is_store_request(command)


def _uses_store(data: bytes) -> bool:
    """Whether a command addresses the store as the machine, and is no part of its setup."""
    command = _command_in(data) or b""
    return _is_store_request(command) and command != _FIRST_COMMAND and command[0] != kv_commands.SET_QUOTA


def _uses_machine(data: bytes) -> bool:
    """Whether a command is a typed machine's call or schema, or is for the store beside a machine."""
    return data[:1] in STORE_KINDS or data[:1] == bytes([SCHEMA]) or (_command_in(data) or b"")[:1].isdigit()


def _command_in(data: bytes) -> "bytes | None":
    """Return the command that an entry has for the state machine, if any."""
    if data and data[0] == PLAIN:
        return data[1:]
    return None if numbers_in(data) is None else data[HEADER_BYTES:]


def _is_store_request(request: object) -> bool:
    """Tell the store's requests from a typed machine's, which begin with printable text."""
    return isinstance(request, bytes) and request != b"" and kv_commands.PUT <= request[0] < ord(" ")


def _recorded(chunks: "Iterator[bytes]", seen: "list[bytes]") -> "Iterator[bytes]":
    for chunk in chunks:
        seen.append(chunk)
        yield chunk


def _replayed(seen: "list[bytes]", rest: "Iterator[bytes]") -> "Iterator[bytes]":
    yield from seen
    yield from rest
