"""Factories for the storage of a local cluster's nodes: in memory, or one directory per node."""

from __future__ import annotations

from collections.abc import Callable, Collection
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple, Protocol

from quorate.actors.ports import Storage
from quorate.raft.errors import InvalidConfig
from quorate.raft.machines.session_table import SessionLimits
from quorate.raft.membership import Configuration
from quorate.raft.storage.log import SEGMENT_BYTES, segment_bytes_for
from quorate.system.paths import is_dir

from . import first_limits
from .directory import DirectoryStorage
from .memory import MemoryStorage
from .ownership import check_joins, check_may_begin, clear, identity_of, is_unfinished, names_a_folder
from .policy import ALWAYS, NEVER, SyncPolicy
from .real_disk import DirectoryInUse, held, warn_unless_durable


class StoredNode(NamedTuple):
    """A node found on disk from an earlier run.

    Attributes:
        first: the configuration with which the node bootstrapped the cluster; None if it joined later.
        limits: the session limits that apply at the start of the node's log; None if unknown.
    """

    id: str
    is_witness: bool
    first: Configuration | None
    limits: SessionLimits | None = None


class StorageFactory(Protocol):
    """Creates and deletes each node's storage."""

    @property
    def forgets(self) -> bool:
        """Whether a node loses its data when it restarts."""

    @property
    def may_lose_acknowledged(self) -> bool:
        """Whether a node may lose acknowledged entries in a power failure; see `Config`."""

    def existing(self) -> list[StoredNode]:
        """Return the nodes that have stored data."""

    def make(
        self,
        id: str,
        is_witness: bool,
        first: Configuration | None,
        limits: SessionLimits,
        clusters: Collection[int] = (),
    ) -> Storage:
        """Return the storage of a node, with the data of its earlier runs.

        Args:
            first: the configuration with which the node bootstraps a cluster if it has no data; None if it joins a
                cluster.
            limits: the session limits that apply at the start of the node's log.
            clusters: the possible ids of the cluster that the node joins; empty if unknown.
        """

    def discard(self, id: str, storage: Storage) -> None:
        """Delete the data of a node that is down."""

    def undo_make(self, id: str, storage: Storage) -> None:
        """Roll back `make` for a stopped node that failed to join. Data that existed before `make` is kept."""

    def begin_settling(self, storage: Storage, is_wanted: Callable[[], bool]) -> None:
        """Start syncing a stopped node's data to disk; `is_wanted` is checked before each step and can cancel it."""

    def release(self, storage: Storage) -> None:
        """Unlock a stopped node's data, so that other processes can use it."""


class MemoryFactory:
    """Creates in-memory storage, which survives a node restart but not process exit."""

    forgets = False
    may_lose_acknowledged = False

    def existing(self) -> list[StoredNode]:
        return []

    def make(
        self,
        id: str,
        is_witness: bool,
        first: Configuration | None,
        limits: SessionLimits,
        clusters: Collection[int] = (),
    ) -> Storage:
        return MemoryStorage(is_witness)

    def discard(self, id: str, storage: Storage) -> None:
        """Nothing to delete."""

    def undo_make(self, id: str, storage: Storage) -> None:
        """Nothing to delete."""

    def begin_settling(self, storage: Storage, is_wanted: Callable[[], bool]) -> None:
        """Nothing to sync."""

    def release(self, storage: Storage) -> None:
        """Nothing to release."""


class DirectoryFactory:
    """Creates a data directory for each node, named after its id.

    Args:
        directory: the parent of the data directories; created if it is missing.
        entry_bytes: the maximum size of a command.
    """

    def __init__(self, directory: Path, policy: SyncPolicy = ALWAYS, entry_bytes: int = 0) -> None:
        self._directory = directory.absolute()  # the program may change its working directory
        self._policy = policy
        self._segment_bytes = max(SEGMENT_BYTES, segment_bytes_for(entry_bytes))
        self._shared: set[str] = set()  # nodes whose own data was deleted; their directories may still hold other files
        self._found: set[str] = set()  # nodes that already had data before `make`

    @property
    def forgets(self) -> bool:
        return self._policy is NEVER

    @property
    def may_lose_acknowledged(self) -> bool:
        return self._policy.may_lose_acknowledged

    def existing(self) -> list[StoredNode]:
        """Return the nodes that have a data directory. Under the `never` policy, delete their data and return none.

        Raises:
            StorageError: a data directory cannot be read, or belongs to a node with another id.
            DirectoryInUse: a data directory is in use and cannot be emptied.
        """
        found = []
        to_clear = []
        folders = self._directory.iterdir() if is_dir(self._directory) else ()
        for folder in sorted(folder for folder in folders if is_dir(folder) and not is_unfinished(folder.name)):
            identity = identity_of(folder)
            if identity is None:
                continue  # unfinished, or not a data directory
            identity.check(folder.name, identity.is_witness)
            if self.forgets:
                with held(folder):
                    to_clear.append(folder)
                continue
            first = Configuration.decode(identity.first) if identity.first else None
            found.append(StoredNode(identity.node, identity.is_witness, first, first_limits.read(folder)))
        for folder in to_clear:  # delete only after every directory has been checked
            clear(folder)
            self._shared.add(folder.name)
        return found

    def make(
        self,
        id: str,
        is_witness: bool,
        first: Configuration | None,
        limits: SessionLimits,
        clusters: Collection[int] = (),
    ) -> Storage:
        """Return the storage in a node's directory.

        Raises:
            InvalidConfig: the id is not a valid directory name.
            DirectoryInTheWay, StorageError: the directory is neither empty nor this node's, or it belongs to a member
                of another cluster.
            DirectoryInUse: a running node of another cluster or process uses the directory.
        """
        if not names_a_folder(id):
            raise InvalidConfig("node", id, "an id that can be the name of a directory")
        folder = self._directory / id
        owner = identity_of(folder)
        if owner is not None:
            owner.check(id, is_witness)
            if clusters:
                check_joins(folder, owner, clusters)
            self._found.add(id)
        elif id not in self._shared:
            check_may_begin(folder)
        warn_unless_durable()
        return DirectoryStorage(folder, id, is_witness, self._policy, first, self._segment_bytes, limits=limits)

    def discard(self, id: str, storage: Storage) -> None:
        """Delete a node's data, and its directory unless other files remain in it."""
        self.release(storage)
        with suppress(OSError, DirectoryInUse):
            clear(self._directory / id)
        self._shared.add(id)
        self._found.discard(id)

    def undo_make(self, id: str, storage: Storage) -> None:
        """Delete a node's data, unless its directory already held a member before `make`."""
        if id in self._found:
            self.release(storage)
        else:
            self.discard(id, storage)

    def begin_settling(self, storage: Storage, is_wanted: Callable[[], bool]) -> None:
        """Start syncing a node's data, unless the next start deletes it anyway."""
        assert isinstance(storage, DirectoryStorage)
        if not self.forgets:
            storage.begin_settling(is_wanted)

    def release(self, storage: Storage) -> None:
        assert isinstance(storage, DirectoryStorage)
        storage.release()
