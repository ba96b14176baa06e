"""`quorate snapshot`: list, check, export and import the snapshots in a data directory."""

from __future__ import annotations

import json
from pathlib import Path
from typing import BinaryIO

import click

from quorate.actors.storage.backup_file import BackupFile, path_of, write_backup
from quorate.actors.storage.bootstrap import import_snapshot
from quorate.actors.storage.ownership import check_is_vacant
from quorate.actors.storage.real_disk import ReadableDirectory, read_with_retries
from quorate.actors.text import one_line
from quorate.cli.options import JSON
from quorate.raft.storage import snapshots
from quorate.raft.storage.errors import DamagedStorage
from quorate.raft.storage.identity import read_identity
from quorate.raft.storage.snapshots import SnapshotFile

from .backup_input import backup_input
from .offline import (
    DAMAGED,
    DIRECTORY,
    FILE_OR_DASH,
    FORCE,
    UNUSABLE,
    backup_output,
    clean_up_on_signals,
    end,
    exit_on_error,
    exit_on_read_error,
    opened,
    progress,
    say,
)

_FIELDS = ("file", "index", "term", "bytes", "members")
_COLUMNS = "{:<46}  {:>10}  {:>10}  {:>12}  {}"  # file names are never truncated, so that they can be copied


@click.group("snapshot", short_help="Inspect, export and import snapshots.")
def command() -> None:
    """Inspect the snapshots of a data directory, export them, and import them into a new one.

    \b
      quorate snapshot ls data/n1
      quorate snapshot export data/n1 copy.snap
      quorate snapshot import copy.snap data/n4
    """


@command.command()
@click.argument("directory", type=DIRECTORY)
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object per line.")
def ls(directory: Path, as_json: bool) -> None:
    """List the snapshots of DIRECTORY, the newest last.

    Exit code 0, or 1 when a snapshot is damaged, or 2 when DIRECTORY is not a data directory.
    """

    def read(disk: ReadableDirectory) -> tuple[list[SnapshotFile], list[DamagedStorage]]:
        found: list[SnapshotFile] = []
        damage: list[DamagedStorage] = []
        read_identity(disk)
        for name in _names(disk):
            try:
                found.append(SnapshotFile(disk, name))
            except DamagedStorage as error:
                damage.append(error)
        return found, damage

    with exit_on_read_error(directory):
        disk, (found, damage) = read_with_retries(directory, read)
        disk.close()
        if found and not as_json:
            click.echo(_COLUMNS.format(*_FIELDS))
        for file in found:
            taken = file.snapshot
            members = list(taken.configuration.members)
            if as_json:
                row = (file.name, taken.index, taken.term, file.size, members)
                click.echo(json.dumps(dict(zip(_FIELDS, row, strict=True))))
            else:
                ids = one_line(",".join(members))
                click.echo(_COLUMNS.format(file.name, taken.index, taken.term, file.size, ids))
        if not found and not damage:
            say(f"{directory} holds no snapshot yet")
    _end(directory, damage)


@command.command()
@click.argument("directory", type=DIRECTORY)
def verify(directory: Path) -> None:
    """Check every snapshot of DIRECTORY by reading all of it.

    Exit code 0 when all are intact, 1 when one is damaged, 2 when DIRECTORY is not a data directory.
    """

    def read(disk: ReadableDirectory) -> tuple[int, list[DamagedStorage]]:
        damage: list[DamagedStorage] = []
        read_identity(disk)
        names = _names(disk)
        for name in names:
            try:
                for _ in SnapshotFile(disk, name).pieces():
                    pass
            except DamagedStorage as error:
                damage.append(error)
        return len(names), damage

    with exit_on_read_error(directory):
        disk, (count, damage) = read_with_retries(directory, read)
        disk.close()
    if count:
        say(f"{count - len(damage)} of {count} snapshots are intact")
    else:
        say(f"{directory} holds no snapshot yet")
    _end(directory, damage)


@command.command(short_help="Copy the newest snapshot to a file.")
@click.argument("directory", type=DIRECTORY)
@click.argument("file", type=FILE_OR_DASH)
@FORCE
@JSON
@clean_up_on_signals()
def export(directory: Path, file: str, force: bool, as_json: bool) -> None:
    """Copy the newest snapshot of DIRECTORY to FILE, verifying it while copying.

    FILE appears only when it is complete. It lacks the commands after the snapshot; quorate backup includes them.
    If FILE is -, the copy goes to standard output, and --json to standard error.

    Exit code 0 when the copy is complete, 1 when the snapshot is damaged, 2 when there is none or FILE cannot be
    written.
    """
    with backup_output(file) as target:
        written = _export(directory, target, force)
        if as_json:
            click.echo(json.dumps(written.as_object()))
        else:
            say(f"{written.file}: entry {written.snapshot.index:,}, {written.size_bytes:,} bytes")


def _export(directory: Path, file: Path | BinaryIO, force: bool) -> BackupFile:
    with opened(directory) as disk, exit_on_error(directory, path_of(file)), progress("copying") as told:
        read_identity(disk)
        names = _names(disk)
        if not names:
            end(UNUSABLE, f"{directory} holds no snapshot yet")
        try:
            newest = SnapshotFile(disk, names[-1])
            return write_backup(file, newest.snapshot, newest.counted(told), force=force)
        except DamagedStorage as damage:
            remedy = (
                f"if quorate wal verify says that the node starts without it, use quorate backup {directory} instead"
            )
            end(DAMAGED, f"{_described(directory, damage)}; {remedy}")


@command.command("import", short_help="Seed a new member from a snapshot.")
@click.argument("file", type=FILE_OR_DASH)
@click.argument("directory", type=DIRECTORY)
@click.option("--node", help="The id of the new member.  [default: the name of DIRECTORY]")
@JSON
@clean_up_on_signals()
def import_(file: str, directory: Path, node: str | None, as_json: bool) -> None:
    """Create DIRECTORY for a new member that starts from the snapshot FILE instead of an empty log.

    Then add the member to the cluster from which the snapshot was taken, as with `add_member("n4")`. The leader sends
    it only what came after the snapshot, so a large state need not travel over the network. If FILE is -, the snapshot
    is read from standard input.

    Nothing is overwritten: DIRECTORY must be empty or not exist. The new member's id must not already be in the
    snapshot's membership. To replace a member that has lost its directory, and with it its votes and acknowledgements,
    remove it first and take a new snapshot. To make a new cluster after a majority is lost, use quorate restore.

    Exit code 0 when DIRECTORY is complete, 1 when FILE is damaged or not a snapshot, 2 when this member cannot start
    from it, or a file cannot be read or written.
    """
    with backup_input(file, directory) as source, progress("importing") as told:
        check_is_vacant(directory)
        node = directory.resolve().name if node is None else node
        snapshot = import_snapshot(source, directory, node, told)
    if as_json:
        click.echo(json.dumps({"directory": str(directory), "node": node, "index": snapshot.index}))
    else:
        say(f"{directory}: {node!r} starts after entry {snapshot.index:,}")


def _names(disk: ReadableDirectory) -> list[str]:
    return [name for name in disk.names() if snapshots.is_snapshot(name)]


def _described(directory: Path, damage: DamagedStorage) -> str:
    return f"{directory / damage.file} is damaged at offset {damage.offset}: {damage.reason}"


def _end(directory: Path, damage: list[DamagedStorage]) -> None:
    """Print a snapshot corruption error and exit. The error is not called fatal: the member may still start."""
    if problems := "; ".join(_described(directory, error) for error in damage):
        end(DAMAGED, f"{problems}; quorate wal verify {directory} says whether the node can start without it")
