"""`quorate restore`: create a new cluster from a backup."""

from __future__ import annotations

import io
import tempfile
from collections.abc import Buffer, Callable, Iterator
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import Any, BinaryIO, cast

import click

from quorate.actors.storage.bootstrap import restore, verify_backup

from .asking import given_flags
from .backup_input import backup_input
from .live import LIVE_ONLY, require_replicas, start_cluster, with_live_options
from .offline import (
    DIRECTORY,
    FILE_OR_DASH,
    GAP,
    clean_up_on_signals,
    machine_option,
    members_option,
    print_cluster,
    progress,
)

READ_BYTES = 1 << 20


@click.command("restore", short_help="Create a new cluster from a backup.")
@click.argument("file", type=FILE_OR_DASH)
@click.argument("directory", type=DIRECTORY, required=False)
@members_option(
    "The members of the cluster in DIRECTORY; with addresses, unless all nodes run in one process.",
    required=False,
)
@machine_option("required if it defines skip_numbers, and for an empty key-value store")
@GAP
@with_live_options
@clean_up_on_signals()
def command(
    file: str,
    directory: Path | None,
    members: dict[str, str] | None,
    machine: Callable[[], Any] | None,
    gap: int,
    yes: bool,
    timeout: float,
    secret_file: Path | None,
    as_json: bool,
) -> None:
    """Create a new cluster from the backup FILE.

    \b
      quorate restore monday.backup   # waiting replicas, with their variables
      quorate restore s3://my-bucket/tickets
      quorate restore monday.backup new --members n1,n2,n3

    Without DIRECTORY, it verifies FILE and starts the waiting replicas at QUORATE_DISCOVER from it. It asks for
    confirmation if a replica has data or does not answer, and never replaces a cluster that has a leader.

    With DIRECTORY, it writes a data directory for each of --members there. DIRECTORY must be empty or not exist, and
    appears only when it is complete. All members are voters; add witnesses and learners once the cluster is running.
    Members of the old cluster must join with empty directories. In Python, use LocalCluster(directory="new").

    FILE may be s3://BUCKET/PREFIX, for the newest backup there, or a URL that quorate backups lists.

    If FILE is -, the backup is read from standard input, and buffered in an unnamed file in $TMPDIR.

    The new cluster has the state and the client sessions of the backup. Writes after the backup are lost. It has an id
    of its own. Make sure that the old cluster serves no clients.

    Indexes, terms, revisions and leases continue after a gap of 100,000,000. Revisions and leases also skip ahead to
    the clock, in microseconds, so that none is reused, even if another backup was restored before.
    Make sure that the clock is right. A client that watches keys from an earlier revision gets the error Compacted and
    must read them again.

    \b
    Exit codes:
      0  the new cluster runs, or DIRECTORY is complete
      1  FILE is damaged or not a backup
      2  usage error, the confirmation was refused, a file cannot be used, or a newer version of Quorate wrote FILE
      3  nothing was changed: the replicas did not allow it in time, or the store of the bucket is unreachable
      4  it did not finish; the message says whether a cluster was started
      5  nothing was changed: the replicas' cluster has a leader
    """
    if directory is None:
        for flag in given_flags("members", "gap"):
            raise click.UsageError(f"{flag} works only with a DIRECTORY")
        require_replicas(", or give a DIRECTORY")
        with backup_input(file) as source, ExitStack() as files:
            content, cluster = _verified(source, machine, files)
            start_cluster(
                "RESTORE",
                yes=yes,
                timeout=timeout,
                secret_file=secret_file,
                as_json=as_json,
                backup=partial(_pieces, content),
                cluster=cluster,
            )
        return
    if members is None:
        raise click.UsageError("Missing option '--members'. To restore running replicas, give no DIRECTORY.")
    for flag in given_flags(*LIVE_ONLY):
        raise click.UsageError(f"{flag} works only on running replicas, without a DIRECTORY")
    with backup_input(file, directory) as source, progress("restoring") as told:
        snapshot = restore(source, directory, members, told, machine=machine, gap=gap)
    print_cluster(directory, snapshot, as_json)


def _verified(source: Path | BinaryIO, machine: Callable[[], Any] | None, files: ExitStack) -> tuple[BinaryIO, int]:
    """Verify a backup; return its content as a file that can be read again, and the id of its cluster."""
    content: BinaryIO
    if isinstance(source, Path) and not source.is_fifo():
        backup = verify_backup(source, machine=machine)
        content = files.enter_context(source.open("rb"))
    else:
        stream = files.enter_context(source.open("rb")) if isinstance(source, Path) else source
        content = cast(BinaryIO, files.enter_context(tempfile.TemporaryFile()))  # noqa: SIM115
        backup = verify_backup(cast(BinaryIO, _Tee(stream, content)), machine=machine)
    return content, backup.snapshot.configuration.cluster


def _pieces(content: BinaryIO) -> Iterator[bytes]:
    content.seek(0)
    while piece := content.read(READ_BYTES):
        yield piece


class _Tee(io.RawIOBase):
    """Reads from a stream, and keeps a copy of what was read. So an endless stream that is no backup fills no disk."""

    def __init__(self, stream: BinaryIO, copy: BinaryIO) -> None:
        self._stream = stream
        self._copy = copy

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Buffer) -> int:
        view = memoryview(buffer)
        data = self._stream.read(len(view))
        view[: len(data)] = data
        return self._copy.write(data)
