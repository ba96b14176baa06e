"""`quorate restore`: create a new cluster from a backup."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Any

import click

from quorate.actors.storage.backup_file import path_of
from quorate.actors.storage.bootstrap import restore
from quorate.cli.options import JSON

from .offline import (
    DIRECTORY,
    FILE_OR_DASH,
    GAP,
    backup_input,
    clean_up_on_signals,
    exit_on_error,
    machine_option,
    members_option,
    print_cluster,
    progress,
)


@click.command("restore", short_help="Create a new cluster from a backup.")
@click.argument("file", type=FILE_OR_DASH)
@click.argument("directory", type=DIRECTORY)
@members_option(
    "The members of the new cluster; with addresses, unless all nodes run in one process.",
    required=True,
)
@machine_option("required if it defines skip_numbers, and for an empty key-value store")
@GAP
@JSON
@clean_up_on_signals()
def command(
    file: str, directory: Path, members: dict[str, str], machine: Callable[[], Any] | None, gap: int, as_json: bool
) -> None:
    """Create a new cluster from the backup FILE: a data directory for each member, in DIRECTORY.

    \b
      quorate restore monday.backup new --members n1,n2,n3

    If FILE is -, the backup is read from standard input, and buffered in an unnamed file in $TMPDIR.

    To open the result from Python, use LocalCluster(directory="new").

    The new cluster has the state and the client sessions of the backup. Writes after the backup are lost. It has an id
    of its own and refuses members of the old cluster, which must join with empty directories. Make sure that the old
    cluster serves no clients.

    Indexes, terms, revisions and leases continue after a gap of 100,000,000. Revisions and leases also skip ahead to
    this host's clock, in microseconds, so that none is reused, even if another backup was restored before.
    Make sure that the clock is right. A client that watches keys from an earlier revision gets the error Compacted and
    must read them again.

    DIRECTORY must be empty or not exist. It appears only when it is complete. All members are voters; add witnesses and
    learners once the cluster is running.

    Exit code 0 when DIRECTORY is complete, 1 when FILE is damaged or not a backup, 2 when a newer version of Quorate
    wrote it, the members are invalid, or a file cannot be read or written.
    """
    source = backup_input(file)
    with exit_on_error(path_of(source), directory), progress("restoring") as told:
        snapshot = restore(source, directory, members, told, machine=machine, gap=gap)
    print_cluster(directory, snapshot, as_json)
