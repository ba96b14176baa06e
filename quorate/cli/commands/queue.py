"""`quorate queue`: inspect a work queue, and requeue or discard its dead letters."""

from __future__ import annotations

import sys
from contextlib import suppress
from operator import attrgetter
from typing import TYPE_CHECKING, Any

import click

from quorate.actors.runtime.loop import run

from .asking import NO, as_line, asks, tell

if TYPE_CHECKING:
    from quorate.client.client import Client
    from quorate.queues.stored import Record, StoredJobs

MAX_PREVIEW = 200  # characters of a value

_NAME = click.argument("name")
_ID = click.argument("id", required=False)
_ALL = click.option("--all", "is_all", is_flag=True, help="Every dead letter of the queue.")


@click.group("queue")
def command() -> None:
    """Show a work queue, and requeue its dead letters.

    \b
      quorate queue show mail
      quorate queue requeue mail --all
      quorate queue discard mail 000000000000002a5f0c1e7b9d34

    \b
    Exit codes:
      0  done
      1  there is no such queue or dead letter
      2  usage error
      3  timed out; it is safe to repeat the command
      4  outcome unknown: the request may have taken effect, or still may
      5  refused; a retry would be refused too
    """


@command.command()
@_NAME
@click.option("--limit", type=click.IntRange(0), default=20, show_default=True, help="How many dead letters to list.")
@asks
def show(client: Client, timeout: float, as_json: bool, name: str, limit: int) -> None:
    """Show the length, the oldest job and the dead letters of queue NAME."""
    jobs = _jobs(client, name)
    if not client.prefix(jobs.key(""), limit=1, timeout=timeout).items:
        tell(as_json, {"queue": name, "found": False}, f"there is no queue {name}")
        sys.exit(NO)
    records, dead = run(jobs.records(timeout)), run(jobs.dead(timeout))
    counts = {state: len(found) for state, found in records.items()}
    length = sum(counts.values())
    first = min((record for found in records.values() for record in found), key=attrgetter("id"), default=None)
    oldest = None if first is None else _as_object(jobs, first, timeout)
    letters = [_as_object(jobs, record, timeout) for record in dead[:limit]]
    if as_json:
        totals = {"queue": name, "found": True, "length": length, **counts, "dead": len(dead)}
        tell(as_json, {**totals, "oldest": oldest, "dead_letters": letters}, "")
        return
    lines = [
        f"length: {length} ({', '.join(f'{count} {state}' for state, count in counts.items())})",
        f"oldest: {_summary(oldest) if oldest else 'none'}",
        f"dead letters: {len(dead)}",
    ]
    for letter in letters:
        lines += [f"  {_summary(letter)}", f"    {letter['error']}"]
    click.echo("\n".join(as_line(line.encode()) for line in lines))


@command.command()
@_NAME
@_ID
@_ALL
@asks
def requeue(client: Client, timeout: float, as_json: bool, name: str, id: str | None, is_all: bool) -> None:
    """Give dead letter ID of queue NAME fresh attempts."""
    _clear(_jobs(client, name), timeout, as_json, id, is_all, "requeued")


@command.command()
@_NAME
@_ID
@_ALL
@asks
def discard(client: Client, timeout: float, as_json: bool, name: str, id: str | None, is_all: bool) -> None:
    """Delete dead letter ID of queue NAME."""
    _clear(_jobs(client, name), timeout, as_json, id, is_all, "discarded")


def _jobs(client: Client, name: str) -> StoredJobs:
    from quorate.queues.stored import StoredJobs  # --help needs no client

    return StoredJobs(client._async, name)


def _clear(jobs: StoredJobs, timeout: float, as_json: bool, id: str | None, is_all: bool, verb: str) -> None:
    if is_all == (id is not None):
        raise click.UsageError("give either the ID of a dead letter or --all")
    if verb == "requeued":
        from quorate.queues import operations  # --help needs no client

        count = run(operations.requeue(jobs, id, timeout))
    else:
        count = run(jobs.discard_dead(id, timeout))
    is_missing = not count and not is_all
    text = f"there is no dead letter {id}" if is_missing else f"{verb} {count}"
    if is_missing and run(jobs.find_dead(id, timeout)):
        text = f"another job has the key of dead letter {id}; discard it, or requeue it later"
    tell(as_json, {"queue": jobs.name, verb: count}, text)
    if is_missing:
        sys.exit(NO)


def _as_object(jobs: StoredJobs, record: Record, timeout: float) -> dict[str, Any]:
    from quorate.typed.packing import unpack

    value = run(jobs.value(record.id, timeout))
    with suppress(ValueError, TypeError):
        value = unpack(value)
    return {
        "id": record.id,
        "put_at": record.put_at.isoformat(timespec="seconds"),
        "attempts": record.attempts,
        "preview": repr(value)[:MAX_PREVIEW],
        "error": record.error or None,
    }


def _summary(job: dict[str, Any]) -> str:
    return "{id}, put at {put_at}, attempts: {attempts}, value: {preview}".format_map(job)
