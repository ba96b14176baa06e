"""`quorate state`: print the state of a running cluster, a data directory, a snapshot or a backup as JSON."""

from __future__ import annotations

import io
import json
import sys
from collections.abc import Callable
from contextlib import redirect_stdout
from pathlib import Path
from typing import Any, BinaryIO

import click

from quorate.actors.storage.backup_file import DamagedBackup, opened_backup, path_of
from quorate.actors.storage.member_backup import backup_directory
from quorate.cli.options import PathType
from quorate.client.client import Client
from quorate.client.connections.remote import AnyMachine
from quorate.client.store.as_json import as_value
from quorate.system.paths import is_dir
from quorate.transport_zmq.errors import NotAnswerable
from quorate.typed.description import DESCRIBE_STATE, FORMAT
from quorate.typed.json_snapshots import is_typed, snapshot_as_json
from quorate.typed.machine import Machine
from quorate.typed.packing import unpacker

from .asking import USAGE, connected, fail, with_client_options
from .backup import refuse_client_options
from .backup_input import backup_input
from .offline import machine_option
from .saved_state import reloaded, split, store_as_json

Factory = Callable[[], Any]

_REMEDY = "name its class with --machine MODULE:NAME, or leave it out with --only store"


class UnreadableState(Exception):
    """The state of a typed machine cannot be converted to JSON."""


@click.command("state")
@click.argument("source", type=PathType(str, allow_dash=True), required=False)
@click.option("--only", type=click.Choice(["store", "machine"]), help="Print only this part of the state.")
@machine_option("needed for a typed machine in SOURCE, and for a directory with commands after its latest snapshot")
@with_client_options
def command(source: str | None, only: str | None, machine: Factory | None, timeout: float, as_json: bool) -> None:
    """Print the state of a running cluster, or of SOURCE, as one JSON object.

    SOURCE is a backup, a snapshot file, a member's data directory, - for a backup on standard input, or an s3:// URL
    as for quorate verify. It is only read. A directory shows what that member knows, which may include uncommitted
    writes.

    Without SOURCE, an up-to-date member sends a point-in-time copy, as for quorate backup. This needs the admin role.
    To choose the member, give its address in --endpoints, with --no-discover.

    "store" has the keys and leases. "machine" has the fields and alarms of a typed machine, or the snapshot bytes of
    any other machine. The whole state is held in memory. With --json, it is printed on one line.

    \b
      quorate state | jq .machine.fields
      quorate state monday.backup --machine jobs:Queue
      quorate state data/n1 --machine quorate:KeyValue

    \b
    Exit codes:
      0  printed
      1  SOURCE is damaged
      2  usage error, SOURCE cannot be read, or --machine is needed or does not fit
      3  no up-to-date member was free in time, the transfer was interrupted, or the store is unreachable
      5  refused; a retry would be refused too
    """
    try:
        if source is None:
            with connected(as_json, machine=AnyMachine) as client:
                state = _from_cluster(client, timeout, only, machine)
        else:
            refuse_client_options("SOURCE")
            state = _from_source(source, only, machine)
    except UnreadableState as error:
        fail(error, as_json, USAGE)
    click.echo(json.dumps({"ok": True, **state}, indent=None if as_json else 1))


def _from_cluster(client: Client, timeout: float, only: str | None, factory: Factory | None) -> dict[str, Any]:
    copy = io.BytesIO()
    client.cluster.backup(copy, timeout)
    copy.seek(0)
    return _state(copy, only, factory, lambda: _ask_for_description(client, timeout))


def _from_source(source: str, only: str | None, factory: Factory | None) -> dict[str, Any]:
    with backup_input(source) as file:
        if isinstance(file, Path) and is_dir(file):
            directory, file = file, io.BytesIO()
            with redirect_stdout(sys.stderr):  # the user's class may print
                backup_directory(directory, file, factory)
            file.seek(0)
        return _state(file, only, factory, lambda: b"")


def _state(
    file: Path | BinaryIO, only: str | None, factory: Factory | None, describe: Callable[[], bytes]
) -> dict[str, Any]:
    with opened_backup(file) as backup:
        try:
            store, name, saved = split(backup.pieces())
        except ValueError as error:
            raise DamagedBackup(path_of(file), 0, str(error)) from None
        snapshot = backup.snapshot
        state = {"index": snapshot.index, "term": snapshot.term, "members": list(snapshot.configuration.members)}
        if only != "machine":
            state["store"] = store_as_json(store)
        if only == "store":
            return state
        if saved is None:
            return {**state, "machine": None}
        if not is_typed(saved):
            return {**state, "machine": {"name": name or None, **as_value(saved)}}
        if factory is None:
            answer = describe()
        else:
            with redirect_stdout(sys.stderr):
                machine, saved = reloaded(backup.pieces, factory)
            answer = machine.read(DESCRIBE_STATE) if isinstance(machine, Machine) else b""
    return {**state, "machine": {"name": name or None, **_typed_state(saved, answer)}}


def _ask_for_description(client: Client, timeout: float) -> bytes:
    try:
        answer: bytes = client.read(DESCRIBE_STATE, timeout)
    except NotAnswerable:
        return b""
    return answer


def _typed_state(saved: bytes, answer: bytes) -> dict[str, Any]:
    try:
        description = next(unpacker([answer]), None)
    except ValueError:  # the answer is not that of a typed machine
        description = None
    if not isinstance(description, dict) or description.get("format") != FORMAT:
        raise UnreadableState(f"the types of the machine's fields are unknown; {_REMEDY}")
    try:
        return snapshot_as_json(saved, description)
    except ValueError as error:
        raise UnreadableState(f"the machine cannot be printed, because {error}; {_REMEDY}") from None
