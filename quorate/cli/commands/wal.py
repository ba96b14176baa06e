"""`quorate wal`: check or print a data directory's write-ahead log, or skip a command in the log."""

from __future__ import annotations

import base64
import json
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import click
from rich.table import Table

from quorate.actors.storage import skipped
from quorate.actors.storage.real_disk import ReadableDirectory, read_with_retries
from quorate.actors.text import one_line
from quorate.cli.console import plain_console
from quorate.cli.options import JSON
from quorate.raft.entries import COMMAND, CONFIGURATION, NOOP
from quorate.raft.storage.errors import REPLACE_MEMBER, DamagedStorage
from quorate.raft.storage.identity import read_identity
from quorate.raft.storage.recovery import Recovered, recover
from quorate.raft.storage.segment import BASE, RESET, Record
from quorate.raft.storage.snapshots import SnapshotFile
from quorate.raft.storage.walk import walk

from .offline import DAMAGED, DIRECTORY, exit_on_error, exit_on_read_error, opened

KINDS = {NOOP: "noop", COMMAND: "command", CONFIGURATION: "configuration", BASE: "base", RESET: "reset"}
"""Names of the kinds of records. `base`: the log begins after this entry; `reset`: the same, and the log is empty."""
_COLUMNS = "{:<20} {:>8} {:<13} {:>9} {:>9} {:>7} {:>8}"  # 80 characters


@click.group("wal")
def command() -> None:
    """Inspect the write-ahead log of a data directory.

    \b
      quorate wal verify data/n1
      quorate wal inspect data/n1
      quorate wal dump --json data/n1 | head
    """


@command.command(short_help="Check that the log and the snapshots are intact.")
@click.argument("directory", type=DIRECTORY)
@JSON
def verify(directory: Path, as_json: bool) -> None:
    """Check everything that a node reads from DIRECTORY when it starts, and every snapshot.

    Nothing is changed, and the member may be running. A torn tail is an unfinished write after a crash, which was never
    acknowledged; the node removes it. A damaged snapshot counts as damage even if an older one can take its place.

    Exit code 0 when all is intact (with or without a torn tail), 1 when something is damaged, 2 when DIRECTORY is not a
    data directory or a newer version of Quorate wrote it.
    """
    damage: DamagedStorage | None = None
    found: Recovered | None = None

    def check(disk: ReadableDirectory) -> None:
        nonlocal found
        found = None
        found = recover(disk)
        for name in found.snapshots:
            for _ in SnapshotFile(disk, name).pieces():
                pass
        if found.passed_over:
            raise found.passed_over[0]

    with exit_on_read_error(directory):
        try:
            read_with_retries(directory, check)[0].close()
        except DamagedStorage as error:
            damage = error
    answer = _verdict(found, damage)
    if as_json:
        click.echo(json.dumps(answer))
    else:
        _print_verdict(answer)
    sys.exit(DAMAGED if damage is not None else 0)


def _verdict(found: Recovered | None, damage: DamagedStorage | None) -> dict[str, Any]:
    entries = found.restored.entries if found is not None else ()
    tail = found.torn_tail if found is not None else None
    return {
        "ok": damage is None,
        "records": found.records if found is not None else None,
        "first_index": entries[0].index if entries else None,
        "last_index": entries[-1].index if entries else None,
        "torn_tail": None if tail is None else dict(zip(("file", "offset", "bytes"), tail, strict=True)),
        "damage": None if damage is None else {"file": damage.file, "offset": damage.offset, "reason": damage.reason},
    }


def _print_verdict(answer: dict[str, Any]) -> None:
    table = Table(min_width=46, show_header=False)
    for name in ("records", "first_index", "last_index"):
        table.add_row(name.replace("_", " "), "-" if answer[name] is None else f"{answer[name]:,}")
    tail, damage = answer["torn_tail"], answer["damage"]
    table.add_row(
        "torn tail", "none" if tail is None else f"{tail['bytes']:,} bytes at {tail['file']}:{tail['offset']}"
    )
    table.add_row("damage", "none" if damage is None else f"{damage['file']}:{damage['offset']}")
    table.add_row("ok", "yes" if answer["ok"] else "no", style="green" if answer["ok"] else "bold red")
    console = plain_console()
    console.print(table)
    if damage is not None:
        starts = answer["records"] is not None
        outcome = "The node starts without it." if starts else f"{REPLACE_MEMBER}."
        console.print(f"{one_line(damage['reason'])}. {outcome}")


@command.command(short_help="Show every record of the log as a table.")
@click.argument("directory", type=DIRECTORY)
def inspect(directory: Path) -> None:
    """Show every record of the log of DIRECTORY as a table, one page at a time.

    Exit code 0, or 1 when the log is damaged and the table ends there, or 2 when DIRECTORY is not a data directory.
    """
    is_damaged = False

    def lines() -> Iterator[str]:
        nonlocal is_damaged
        yield _COLUMNS.format("segment", "offset", "kind", "index", "term", "size", "crc") + "\n"
        try:
            for name, record in walk(disk):
                yield _COLUMNS.format(
                    name, record.offset, _kind(record), record.index, record.term, len(record.data),
                    f"{record.checksum:08x}",
                ) + "\n"  # fmt: skip
        except DamagedStorage:
            is_damaged = True

    with opened(directory) as disk:
        read_identity(disk)
        click.echo_via_pager(lines())
    if is_damaged:
        _exit_if_damaged(directory)


@command.command(short_help="Print every record of the log as JSON.")
@click.argument("directory", type=DIRECTORY)
@click.option(
    "--json",
    "as_json",
    is_flag=True,
    required=True,
    help="Print one JSON object per line; required.",
)
def dump(directory: Path, as_json: bool) -> None:
    """Print every record of the log of DIRECTORY, with its data in base64.

    Exit code 0, or 1 when the log is damaged and the output ends there, or 2 when DIRECTORY is not a data directory.
    """
    is_damaged = False
    with opened(directory) as disk:
        try:
            for name, record in walk(disk):
                click.echo(json.dumps(_as_object(name, record)))
        except DamagedStorage:
            is_damaged = True
    if is_damaged:
        _exit_if_damaged(directory)


@command.command(short_help="Skip a command that crashes every member.")
@click.argument("directory", type=DIRECTORY)
@click.argument("receipts", metavar="RECEIPT...", nargs=-1, required=True)
@click.option("--without", metavar="ID", multiple=True, help="A member that is lost, or never received the entry.")
def skip(directory: Path, receipts: tuple[str, ...], without: tuple[str, ...]) -> None:
    """Make the stopped member of DIRECTORY skip a command that its state machine cannot apply.

    Each member logs a RECEIPT when it stops at the command. Pass every member's receipt, as proof that none has applied
    it. Do this in every member's directory before you start any of them.

    Exit code 0, or 1 when the directory is damaged, or 2 when nothing was changed for another reason.
    """
    with exit_on_error(directory, directory):
        index = skipped.skip(directory, receipts, without)
    click.echo(f"This member will skip entry {index}. Run the same command for every other member, then start them.")


def _as_object(name: str, record: Record) -> dict[str, Any]:
    return {
        "segment": name,
        "offset": record.offset,
        "kind": _kind(record),
        "index": record.index,
        "term": record.term,
        "stamp_ms": record.stamp_ms,
        "data": base64.b64encode(record.data).decode(),
        "crc": f"{record.checksum:08x}",
    }


def _kind(record: Record) -> str:
    return KINDS.get(record.kind, str(record.kind))


def _exit_if_damaged(directory: Path) -> None:
    """Exit if the log is damaged. Reread it first, since a concurrent write can look like damage."""

    def check(disk: ReadableDirectory) -> None:
        for _ in walk(disk):
            pass

    with exit_on_read_error(directory):
        read_with_retries(directory, check)[0].close()
