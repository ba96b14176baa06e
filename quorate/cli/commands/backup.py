"""`quorate backup`: write the data of a running cluster, or of one member's directory, to a file."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Any, BinaryIO

import click

from quorate.actors.storage.backup_file import BackupFile, FileIsThere, path_of
from quorate.cli.commands.offline import FORCE, exit_on_error, machine_option, progress
from quorate.system.paths import is_dir

from .asking import connected, fail, given_flags, with_client_options
from .offline import backup_output, clean_up_on_signals, print_backup

CLIENT_OPTIONS = ("endpoints", "token_file", "secret_file", "key_file", "server_key", "timeout")


@click.command("backup", short_help="Back up a cluster, or one member, to a file.")
@click.argument("places", metavar="[DIRECTORY] FILE", nargs=-1, required=True, type=click.Path(allow_dash=True))
@machine_option("required with DIRECTORY if the log has commands after the latest snapshot")
@FORCE
@with_client_options
@clean_up_on_signals()
def command(
    places: tuple[str, ...], machine: Callable[[], Any] | None, force: bool, timeout: float, as_json: bool
) -> None:
    """Back up a running cluster, or the member whose data directory is DIRECTORY, to FILE.

    \b
      quorate backup monday.backup --endpoints db1:7201
      quorate backup data/n1 monday.backup --machine quorate:KeyValue
      quorate backup - | gzip > monday.backup.gz
      quorate restore monday.backup new --members n1,n2,n3

    FILE contains the state and the sessions of all clients. It appears only when it is complete.

    If FILE is -, the backup goes to standard output, and all messages, including --json, go to standard error. After a
    failure the output is incomplete, and quorate verify and quorate restore reject it.

    The backup of a running cluster is a point-in-time copy with every acknowledged write; the cluster keeps serving
    meanwhile. If it uses keys, this needs a key with the admin role. --timeout limits the search for an up-to-date
    member; the transfer may take longer.

    With DIRECTORY, the member may be running or down; its directory is only read. The backup holds what this member
    knows. It may lack writes that the other members acknowledged, and it may contain writes that the cluster has not
    committed. If the log has commands after the newest snapshot, --machine must name the state machine of the cluster,
    which applies them. If only old versions have used DIRECTORY, it does not record the client session limits, and the
    defaults are assumed.

    \b
    Exit codes:
      0  FILE is complete
      1  DIRECTORY is damaged
      2  there is nothing to back up, --machine is needed, or a file cannot be read or written
      3  no up-to-date member was free in time, or the transfer was interrupted
      5  refused; a retry would be refused too
    """
    *directories, name = places
    if len(directories) > 1:
        raise click.UsageError("too many arguments; give DIRECTORY and FILE, or only FILE for a running cluster")
    if directories:
        refuse_client_options("DIRECTORY")
    elif machine is not None:
        raise click.UsageError("--machine applies only to a data directory; give DIRECTORY before FILE")
    elif name != "-" and is_dir(Path(name)):
        raise click.UsageError(f"{Path(name)} is a directory; also give the FILE to write the backup to")
    with backup_output(name) as file:
        if directories:
            written = _from_directory(Path(directories[0]), file, machine, force)
        else:
            with connected(as_json) as client:
                try:
                    written = client.cluster.backup(file, timeout, force=force)
                except FileIsThere as error:
                    fail(FileIsThere(error.file, "--force"), as_json)
                except OSError as error:
                    error.filename = error.filename or path_of(file)
                    fail(error, as_json)
        print_backup(written, as_json)


def refuse_client_options(argument: str) -> None:
    """Raise a usage error if a command that reads files was given client options."""
    if given_flags(*CLIENT_OPTIONS):
        raise click.UsageError(f"--endpoints and the other client options cannot be used with {argument}")


def _from_directory(
    directory: Path, file: Path | BinaryIO, machine: Callable[[], Any] | None, force: bool
) -> BackupFile:
    from quorate.actors.storage.member_backup import backup_directory  # slow to import, and only needed here

    with exit_on_error(directory, path_of(file)), progress("reading") as told:
        return backup_directory(directory, file, machine, force=force, told=told)
