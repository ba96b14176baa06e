"""`quorate export`: write keys and values as JSON lines."""

from __future__ import annotations

import json
import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager, redirect_stdout
from pathlib import Path
from typing import IO

import click

from quorate.actors.storage.backup_file import check_is_free
from quorate.client.client import Client
from quorate.client.store.as_json import as_item
from quorate.raft.machines.kv_ranges import after_prefix
from quorate.system.atomic_file import replacing

from .asking import as_typed, connected, tell, with_client_options
from .offline import FILE_OR_DASH, FORCE, UNUSABLE, clean_up_on_signals, end, exit_on_error, is_stdout


@click.command("export")
@click.argument("file", type=FILE_OR_DASH, default="-")
@click.option("--prefix", default="", metavar="TEXT", help="Export only the keys that begin with TEXT.")
@FORCE
@with_client_options
@clean_up_on_signals()
def command(file: str, prefix: str, force: bool, timeout: float, as_json: bool) -> None:
    """Write keys and values to FILE as JSON lines, for quorate import.

    Each line is one key, in key order, in the form of the items of quorate get --prefix --json. FILE appears only when
    it is complete. Without FILE, or if it is -, the lines go to standard output, and all messages, including --json, go
    to standard error.

    Keys are read in pages of at most 1,000 keys or 1 MiB, each within --timeout. If the store changes meanwhile, the
    export is not a snapshot, and the summary says so. For a point-in-time copy, use quorate backup or quorate state.

    \b
      quorate export keys.jsonl
      quorate export --prefix config/ | quorate import --endpoints staging:7201

    \b
    Exit codes:
      0  the export is complete, even if it has no keys
      2  usage error, or FILE cannot be written
      3  no answer in time
      5  refused; a retry would be refused too
    """
    # Path would drop the slash, and `export app/` would write every key to the file "app".
    if file.endswith(("/", os.sep)):
        raise click.UsageError(f"{file} is not a file name; to export the keys that begin with it, use --prefix")
    with _output(file, force) as out, connected(as_json) as client:
        count, first, last = _export(client, as_typed(prefix), out, timeout)
    when = f"at revision {first}"
    if last != first:
        when = f"between revisions {first} and {last}; the store changed meanwhile, so this is not a snapshot"
    with redirect_stdout(sys.stderr if file == "-" else sys.stdout):
        summary = {"count": count, "revision": first, "last_revision": last}
        tell(as_json, summary, f"exported {count} key{'' if count == 1 else 's'} {when}")


def _export(client: Client, prefix: bytes, out: IO[str], timeout: float) -> tuple[int, int, int]:
    """Write the keys; return their number, and the revisions of the first page and of the last."""
    page = client.prefix(prefix, timeout=timeout)
    count, first = 0, page.revision
    while True:
        # The lines are pure ASCII, so they survive a shell that re-encodes output, as PowerShell does.
        out.writelines(json.dumps(as_item(item)) + "\n" for item in page.items)
        count += len(page.items)
        if page.next_key is None:
            return count, first, page.revision
        page = client.range(page.next_key, after_prefix(prefix), timeout=timeout)


@contextmanager
def _output(name: str, force: bool) -> Iterator[IO[str]]:
    """Yield a temporary file that gets its name on success. For "-", yield stdout, and print to stderr meanwhile."""
    if name == "-":
        if sys.stdout is None:
            end(UNUSABLE, "standard output is closed; redirect it, or name a file")
        out = sys.stdout
        with redirect_stdout(sys.stderr):
            yield out
        out.flush()
        return
    if is_stdout(name):  # with --force, the export would replace a link such as /dev/stdout
        end(UNUSABLE, f"{name} is standard output; leave FILE out to write there")
    file = Path(name)
    with exit_on_error(file, file):
        check_is_free(file, force)
        with replacing(file, private=True) as out:
            yield out
            check_is_free(file, force)  # another process may have created it meanwhile
