"""`quorate backup`: write the data of a running cluster, or of one member's directory, to a file."""

from __future__ import annotations

import json
from collections.abc import Callable
from pathlib import Path
from typing import Any

import click
from click.core import ParameterSource

from actors.storage.backup_file import BackupFile
from quorate.cli.commands.offline import FORCE, exit_on_error, machine_option, progress, say
from raft.storage.errors import StorageError

from .asking import connected, fail, with_client_options

CLIENT_OPTIONS = ("endpoints", "key_file", "server_key", "timeout")


@click.command("backup", short_help="Back up a cluster, or one member, to a file.")
@click.argument("places", metavar="[DIRECTORY] FILE", nargs=-1, required=True, type=click.Path(path_type=Path))
@machine_option("required with DIRECTORY if the log has commands after the latest snapshot")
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
    """Back up a running cluster, or the member whose data directory is DIRECTORY, to FILE.

    \b
      quorate backup monday.backup --endpoints db1:7201
      quorate backup data/n1 monday.backup --machine actors:KeyValue
      quorate restore monday.backup new --members n1,n2,n3

    FILE contains the state and the sessions of all clients. It appears only when it is complete.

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
      3  no up-to-date member was found in time, or the transfer was interrupted
      5  refused; a retry would be refused too
    """
    *directories, file = places
    if len(directories) > 1:
        raise click.UsageError(
            "too many arguments; name one DIRECTORY and one FILE, or for a running cluster only FILE"
        )
    if not directories:
        if machine is not None:
            raise click.UsageError("--machine applies only to a data directory; give DIRECTORY before FILE")
        if file.is_dir():
            raise click.UsageError(f"{file} is a directory; also give the FILE to write the backup to")
        with connected(endpoints, key_file, server_key, as_json) as client:
            try:
                written = client.cluster.backup(file, timeout, force=force)
            except (StorageError, OSError) as error:
                fail(error, as_json)
    else:
        context = click.get_current_context()
        if any(context.get_parameter_source(name) is ParameterSource.COMMANDLINE for name in CLIENT_OPTIONS):
            raise click.UsageError("--endpoints and the other client options cannot be used with DIRECTORY")
        from actors.storage.member_backup import backup_directory  # slow to import, and only needed here

        with exit_on_error(directories[0], file), progress("reading") as told:
            written = backup_directory(directories[0], file, machine, force=force, told=told)
    _print_result(written, as_json)


def _print_result(written: BackupFile, as_json: bool) -> None:
    if as_json:
        click.echo(json.dumps({"ok": True, **written.as_object()}))
    else:
        say(f"{written.file}: entry {written.snapshot.index:,}, {written.size_bytes:,} bytes")
