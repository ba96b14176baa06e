"""`quorate import`: store the keys and values of a JSON lines file."""

from __future__ import annotations

import json
import sys
from collections.abc import Iterator
from typing import IO, Any, NamedTuple

import click

from quorate.actors.errors import Unavailable
from quorate.actors.text_files import decoded
from quorate.client.client import Client
from quorate.client.store.as_json import key_in, value_in
from quorate.raft.errors import NoEffect, OutcomeUnknown, RaftError
from quorate.raft.machines import kv_commands
from quorate.raft.machines.kv_transactions import MAX_PARTS

from .asking import USAGE, asks, complain, fail, tell
from .offline import FILE_OR_DASH

FIELDS = ("key", "key_base64", "value", "base64", "revision", "lease")
MAX_LINE_BYTES = 8 << 20  # fits the largest key and value, even if every byte is escaped as \u0000
BATCH_BYTES = 1 << 20  # half the limit of a transaction; a batch of one key may be slightly larger


class InvalidImport(Exception):
    """The file cannot be imported."""


class _Line(NamedTuple):
    number: int
    key: bytes
    value: bytes
    is_leased: bool


@click.command("import")
@click.argument("file", type=FILE_OR_DASH, default="-")
@click.option("--drop-leases", is_flag=True, help="Store leased keys as permanent keys, instead of skipping them.")
@asks
def command(client: Client, timeout: float, as_json: bool, file: str, drop_leases: bool) -> None:
    """Store the keys and values of FILE, as quorate export writes it.

    Each line is a JSON object such as {"key": "color", "value": "blue"}; binary data goes in "key_base64" or "base64".
    Without FILE, or if it is -, the lines are read from standard input. They must be UTF-8, and blank lines are
    ignored.

    The whole file is checked and held in memory before anything is written. Keys are then stored in order, in atomic
    batches of up to 128, each within --timeout. Existing keys are overwritten, and none are deleted. If a batch fails,
    the error says at which line; it is safe to import the same file again.

    Keys that had a lease or a TTL are skipped: as permanent keys, they would hold locks forever.

    \b
      quorate import keys.jsonl
      quorate export --prefix config/ | quorate import --endpoints staging:7201

    \b
    Exit codes:
      0  imported
      2  usage error, or FILE is unreadable or has a bad line; nothing was changed
      3  timed out; nothing was changed
      4  timed out after some keys were stored, or may have been
      5  refused, for example by a full store; earlier batches remain stored
    """
    try:
        lines = _read(file)
    except (InvalidImport, OSError) as error:
        fail(error, as_json, USAGE)
    wanted = [line for line in lines if drop_leases or not line.is_leased]
    _store(client, wanted, timeout, as_json)
    skipped = len(lines) - len(wanted)
    note = f"; skipped {_keys(skipped)} with a lease (see --drop-leases)" if skipped else ""
    tell(as_json, {"count": len(wanted), "skipped": skipped}, f"imported {_keys(len(wanted))}{note}")


def _read(file: str) -> list[_Line]:
    if file == "-" and (sys.stdin is None or sys.stdin.isatty()):
        raise click.UsageError("standard input is a terminal or closed; pipe JSON lines into it, or name a file")
    with click.open_file(file, "rb") as stream:
        try:
            return [_parse(number, text) for number, text in _numbered_lines(stream) if text.strip()]
        except ValueError as error:
            name = "standard input" if file == "-" else file
            raise InvalidImport(f"{name}: {error}. Nothing was imported") from None


def _numbered_lines(stream: IO[bytes]) -> Iterator[tuple[int, str]]:
    for number, line in enumerate(iter(lambda: stream.readline(MAX_LINE_BYTES + 1), b""), 1):
        if len(line) > MAX_LINE_BYTES:
            raise ValueError(f"line {number} has more than {MAX_LINE_BYTES:,} bytes")
        yield number, decoded(line, number).removesuffix("\n")


def _parse(number: int, text: str) -> _Line:
    try:
        fields = _fields(text)
        key, value, lease = key_in(fields), value_in(fields), fields.get("lease")
        kv_commands.put(key, value)  # checks the store's limits
        if lease is not None and type(lease) is not int:
            raise ValueError('"lease" must be an integer or null')
    except ValueError as error:
        raise ValueError(f"line {number}: {error}") from None
    return _Line(number, key, value, bool(lease))


def _fields(text: str) -> dict[str, Any]:
    expected = 'expected one object per line, such as {"key": "color", "value": "blue"}, as jq -c prints it'
    try:
        fields = json.loads(text, object_pairs_hook=_without_duplicates)
    except json.JSONDecodeError as error:
        raise ValueError(f"invalid JSON at column {error.colno}; {expected}") from None
    except RecursionError:
        raise ValueError(expected) from None
    if not isinstance(fields, dict):
        raise ValueError(expected)
    for name in fields:
        if name not in FIELDS:
            raise ValueError(f"unknown field {name[:40]!r}; the fields are {', '.join(FIELDS)}")
    return fields


def _without_duplicates(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    fields = dict(pairs)
    if len(fields) < len(pairs):
        raise ValueError("a field appears twice; put each key on its own line")
    return fields


def _store(client: Client, lines: list[_Line], timeout: float, as_json: bool) -> None:
    count = 0
    for batch in _batches(lines):
        transaction = client.txn()
        for line in batch:
            transaction.put(line.key, line.value)
        try:
            transaction.commit(timeout)
        except (RaftError, KeyboardInterrupt) as error:
            first, last = batch[0].number, batch[-1].number
            progress = f"imported {count} of {_keys(len(lines))}, stopping at line {first}"
            if not isinstance(error, NoEffect):
                progress += f"; the outcome of lines {first} to {last} is unknown"
            complain(f"{progress}. It is safe to import the file again")
            if isinstance(error, KeyboardInterrupt):
                raise
            if count and isinstance(error, Unavailable):  # its exit code would promise that nothing was changed
                fail(OutcomeUnknown(f"the import is incomplete ({error})"), as_json, count=count, line=first)
            fail(error, as_json, count=count, line=first)
        count += len(batch)


def _batches(lines: list[_Line]) -> Iterator[list[_Line]]:
    batch: list[_Line] = []
    size = 0
    for line in lines:
        more = len(line.key) + len(line.value)
        if batch and (len(batch) == MAX_PARTS or size + more > BATCH_BYTES):
            yield batch
            batch, size = [], 0
        batch.append(line)
        size += more
    if batch:
        yield batch


def _keys(count: int) -> str:
    return "1 key" if count == 1 else f"{count} keys"
