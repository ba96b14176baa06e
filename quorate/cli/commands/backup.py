"""`quorate backup`: writes the data of a running cluster, or of one member's directory, to a file."""

from __future__ import annotations

import json
from collections.abc import Callable
from pathlib import Path
from typing import Any

import click
from click.core import ParameterSource

from actors.storage.backup_file import BackupFile
from quorate.cli.commands.offline import FORCE, ended_by_errors, machine_option, progress, say
from raft.storage.errors import StorageError

from .asking import connected, fail, with_client_options

OF_CLIENTS = ("endpoints", "key_file", "server_key", "timeout")


@click.command("backup", short_help="Write the data of a cluster, or of one member, to a file.")
@click.argument("places", metavar="[DIRECTORY] FILE", nargs=-1, required=True, type=click.Path(path_type=Path))
@machine_option("needed with DIRECTORY, if the log has commands after the newest snapshot")
@FORCE
@with_client_options
def command(
    places: tuple[Path, ...],
    machine: Callable[[], Any] | None,
    force: bool,
    endpoints: str,
    key_file: Path | None,
    server_key: tuple[str, ...],
    timeout: float,
    as_json: bool,
) -> None:
    """Write the data of a running cluster to FILE, or that of the member with the data directory DIRECTORY.

    \b
      quorate backup monday.backup --endpoints db1:7201
      quorate backup data/n1 monday.backup --machine actors:KeyValue
      quorate restore monday.backup new --members n1,n2,n3

    FILE contains the state and the sessions of all clients. It appears only when it is complete.

    A running cluster is asked for every write that it has acknowledged, as of one moment, and goes on meanwhile. If it
    uses keys, this needs a key with the role admin. --timeout is the time to find a member that has everything; sending
    it may take longer.

    With DIRECTORY, the member may be running or down; its directory is only read. The backup holds what this member
    knows. It may lack writes that the other members acknowledged, and it may contain writes that the cluster has not
    committed. If the log has commands after the newest snapshot, --machine must name the state machine of the cluster,
    which applies them. If only old programs have used DIRECTORY, it does not record the limits of client sessions; the
    command then assumes the defaults.

    \b
    Exit codes:
      0  FILE is complete
      1  DIRECTORY is damaged
      2  there is nothing to back up, --machine is needed, or a file cannot be read or written
      3  no member had everything in time, or one was lost before it had sent it
      5  refused; a retry would be refused too
    """
    *directories, file = places
    if len(directories) > 1:
        raise click.UsageError(
            "too many arguments; name one DIRECTORY and one FILE, or for a running cluster only FILE"
        )
    if not directories:
        if machine is not None:
            raise click.UsageError("--machine is for the data directory of a member; name it before FILE")
        if file.is_dir():
            raise click.UsageError(f"{file} is a directory; name the FILE for its backup, too")
        with connected(endpoints, key_file, server_key, as_json) as client:
            try:
                written = client.backup(file, timeout, force=force)
            except (StorageError, OSError) as error:
                fail(error, as_json)
    else:
        context = click.get_current_context()
        if any(context.get_parameter_source(name) is ParameterSource.COMMANDLINE for name in OF_CLIENTS):
            raise click.UsageError("--endpoints and its like are for a running cluster; leave them or DIRECTORY out")
        from actors.storage.member_backup import backup_directory  # a running cluster is backed up quicker without it

        with ended_by_errors(directories[0], file), progress("reading") as told:
            written = backup_directory(directories[0], file, machine, force=force, told=told)
    _tell(written, as_json)


def _tell(written: BackupFile, as_json: bool) -> None:
    if as_json:
        click.echo(json.dumps({"ok": True, **written.as_object()}))
    else:
        say(f"{written.file}: entry {written.snapshot.index:,}, {written.size_bytes:,} bytes")
