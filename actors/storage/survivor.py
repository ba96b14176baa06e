"""Creates a new cluster from one member's data after permanent loss of the quorum: backup and restore in one step."""

from __future__ import annotations

import secrets
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from pathlib import Path

from quorate.raft.errors import InvalidConfig
from quorate.raft.machines.kv import INVALID, KeyValue, Result
from quorate.raft.machines.kv_commands import MalformedCommand
from quorate.raft.machines.kv_quota import FULL
from quorate.raft.machines.protocols import StateMachine
from quorate.raft.machines.session_table import SessionLimits
from quorate.raft.members.recovery import SKIPPED
from quorate.raft.snapshot import Snapshot
from quorate.raft.storage.snapshots import PART
from quorate.system import files

from .bootstrap import ProgressCallback, restore
from .member_backup import backup_directory
from .ownership import check_is_vacant
from .real_disk import held, make_directory


class AssumedStore(KeyValue):
    """A key-value store that fails if none of the cluster's commands is a key-value command.

    Used when the caller does not specify a state machine. The plain store would reject the commands of another machine
    one by one, and end up empty without an error.
    """

    def __init__(self) -> None:
        super().__init__()
        self._understood = 0
        self._malformed = 0

    def apply(self, command: bytes) -> Result:
        result = super().apply(command)
        if result.outcome == INVALID and not str(result.problem).startswith(FULL):
            self._malformed += 1
        else:
            self._understood += 1
        return result

    def snapshot(self) -> Iterable[bytes]:
        """Return the snapshot, or raise `MalformedCommand` if every command was malformed."""
        if self._malformed and not self._understood:
            raise MalformedCommand(f"the key-value store cannot decode any of the {self._malformed:,} commands")
        return super().snapshot()


def check_place(survivor: Path, directory: Path) -> None:
    """Check that a directory can hold the data directories of a recovered cluster.

    Raises:
        InvalidConfig: the directory is inside the survivor's data directory.
        DirectoryInTheWay: the directory is not empty.
    """
    check_is_vacant(directory)
    if directory.resolve().is_relative_to(survivor.resolve()):
        raise InvalidConfig(
            "directory", str(directory), f"outside {survivor}, because that directory may be deleted after the recovery"
        )


def recover(
    survivor: Path,
    directory: Path,
    members: Mapping[str, str],
    told: ProgressCallback = lambda done, of: None,
    *,
    machine: Callable[[], StateMachine] | None = None,
    limits: SessionLimits | None = None,
    gap: int = SKIPPED,
) -> Snapshot:
    """Create the data directories of a new cluster from the data of one stopped member (contract M9, M14).

        recover(Path("data/n1"), Path("recovered"), {"n1": ""})

    This is the last resort after a majority of the members is permanently lost. Writes that were committed without the
    survivor are lost. The survivor's whole log is applied, including uncommitted entries. Its directory is only read.

    Args:
        survivor: the data directory of the member.
        directory: the parent of the new data directories, outside `survivor`; it must be empty or not exist.
        members: as for `restore`.
        told: progress callback, called with (bytes done, total bytes).
        machine: creates a fresh state machine of the kind that the cluster runs; defaults to the key-value store.
        limits: as for `backup_directory`.
        gap: as for `restore`.

    Returns:
        The snapshot that every member starts from.

    Raises:
        DirectoryInUse: the member is running.
        NothingToBackUp: the member is a witness, or has stored nothing.
        DirectoryInTheWay, InvalidConfig, OSError: as for `restore`.
        MachineNeeded, MachineFailed, NoDataDirectory, NewerFormat, DamagedStorage: as for `backup_directory`.
    """
    with held(survivor):
        check_place(survivor, directory)
        directory = directory.resolve()
        make_directory(directory.parent, mode_above=0o700)
        backup = directory.parent / f".{directory.name}.{secrets.token_hex(4)}{PART}"
        try:
            backup_directory(survivor, backup, AssumedStore if machine is None else machine, limits, told=told)
            return restore(backup, directory, members, told, machine=machine, gap=gap)
        finally:
            with suppress(FileNotFoundError):
                files.delete(backup)
