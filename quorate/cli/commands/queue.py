"""`quorate queue`: list and inspect the work queues, and requeue or discard their dead letters."""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING

import click

from .asking import NO, asks

if TYPE_CHECKING:
    from quorate.cli.queues import Answer, Queues
    from quorate.client.client import Client

SHOWN_LETTERS = 20

_NAME = click.argument("name")
_ID = click.argument("id", required=False)
_ALL = click.option("--all", "is_all", is_flag=True, help="Every dead letter of the queue.")


@click.group("queue")
def command() -> None:
    """List and show the work queues, and requeue their dead letters.

    \b
      quorate queue list
      quorate queue show mail
      quorate queue requeue mail --all
      quorate queue discard mail 000000000000002a5f0c1e7b9d34

    In a Django project, manage.py quorate_queue does the same with the project's settings.

    \b
    Exit codes:
      0  done
      1  there is no such queue or dead letter
      2  usage error
      3  timed out; it is safe to repeat the command
      4  outcome unknown: the request may have taken effect, or still may
      5  refused; a retry would be refused too
    """


@command.command("list")
@asks
def list_(client: Client, timeout: float, as_json: bool) -> None:
    """Count the jobs and the dead letters of every queue."""
    _tell(_queues(client, timeout).count(), as_json)


@command.command()
@_NAME
@click.option(
    "--limit", type=click.IntRange(0), default=SHOWN_LETTERS, show_default=True, help="How many dead letters to list."
)
@asks
def show(client: Client, timeout: float, as_json: bool, name: str, limit: int) -> None:
    """Show the length, the oldest job and the dead letters of queue NAME."""
    _tell(_queues(client, timeout).show(name, limit), as_json)


@command.command()
@_NAME
@_ID
@_ALL
@asks
def requeue(client: Client, timeout: float, as_json: bool, name: str, id: str | None, is_all: bool) -> None:
    """Give dead letter ID of queue NAME fresh attempts."""
    _check_choice(id, is_all)
    _tell(_queues(client, timeout).requeue(name, id), as_json)


@command.command()
@_NAME
@_ID
@_ALL
@asks
def discard(client: Client, timeout: float, as_json: bool, name: str, id: str | None, is_all: bool) -> None:
    """Delete dead letter ID of queue NAME."""
    _check_choice(id, is_all)
    _tell(_queues(client, timeout).discard(name, id), as_json)


def _check_choice(id: str | None, is_all: bool) -> None:
    if is_all == (id is not None):
        raise click.UsageError("give either the ID of a dead letter or --all")


def _queues(client: Client, timeout: float) -> Queues:
    from quorate.cli.queues import Queues  # --help needs no client

    return Queues(client, timeout)


def _tell(answer: Answer, as_json: bool) -> None:
    click.echo(answer.format(as_json))
    if not answer.is_found:
        sys.exit(NO)
