"""`quorate verify`: check a backup without restoring it."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import click

from quorate.actors.storage.bootstrap import verify_backup
from quorate.cli.options import JSON

from .backup_input import Download, backup_input
from .offline import FILE_OR_DASH, machine_option, print_backup


@click.command("verify", short_help="Check a backup without restoring it.")
@click.argument("file", type=FILE_OR_DASH)
@machine_option("if given, it must be able to load the backup")
@JSON
def command(file: str, machine: Callable[[], Any] | None, as_json: bool) -> None:
    """Check that quorate restore would accept the backup FILE, without creating a cluster.

    \b
      quorate verify monday.backup
      gunzip < monday.backup.gz | quorate verify -
      quorate verify s3://my-bucket/tickets

    This verifies every checksum, and that this version of Quorate supports the backup's format and feature level. A
    key-value store is also loaded, which takes as much memory as running a member.

    FILE may be s3://BUCKET/PREFIX, for the newest backup there, or a URL that quorate backups lists.

    If FILE is -, the backup is read from standard input, and buffered in an unnamed file in $TMPDIR. To check a data
    directory, use quorate wal verify.

    \b
    Exit codes:
      0  FILE is intact
      1  FILE is damaged, incomplete or not a backup
      2  FILE cannot be read, a newer version of Quorate wrote it, or --machine cannot load it
      3  the store of the bucket is unreachable
    """
    with backup_input(file) as source:
        backup = verify_backup(source, machine=machine)
    print_backup(backup, as_json, "intact, ", source.url if isinstance(source, Download) else "")
