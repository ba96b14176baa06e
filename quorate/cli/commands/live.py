"""Shared code for the commands that start a cluster on running replicas: `init`, `recover` and `restore`."""

from __future__ import annotations

import os
import secrets
import sys
from collections.abc import Callable, Iterable
from contextlib import closing
from pathlib import Path
from typing import TYPE_CHECKING

import click

from quorate.actors.lists import parts
from quorate.actors.text import lines
from quorate.cli.options import JSON, PathType
from quorate.client import environment
from quorate.raft.errors import InvalidConfig, RaftError
from quorate.transport_zmq.errors import InvalidAddress, TransportError

from .asking import REFUSED, UNAVAILABLE, UNKNOWN, USAGE, complain, fail, tell
from .offline import Command, end
from .service import given_secrets, names_service, service_address

if TYPE_CHECKING:
    from quorate.runtime.membership.founding import Plan

PEERS = "QUORATE_PEERS"
LIVE_ONLY = ("timeout", "secret_file")

_OPTIONS = (
    click.option("--yes", is_flag=True, help="Do not ask for confirmation."),
    click.option(
        "--timeout",
        type=click.FloatRange(min=0),
        default=60.0,
        show_default=True,
        metavar="SECONDS",
        help="How long to wait for the replicas to answer, and then for them to join.",
    ),
    click.option(
        "--secret-file",
        type=PathType(),
        metavar="FILE",
        help="File with the replicas' secret.  [QUORATE_SECRET_FILE, or the secret in QUORATE_SECRET]",
    ),
    JSON,
)


def with_live_options(function: Command) -> Command:
    """Add the options that `start_cluster` needs to a command."""
    for option in reversed(_OPTIONS):
        function = option(function)
    return function


def require_replicas(alternative: str = "") -> None:
    """Raise a usage error unless the environment says where the replicas are."""
    if not names_service() and not os.environ.get(PEERS, "").strip():
        raise click.UsageError(f"set the replicas' {environment.DISCOVER} (or {PEERS}) and their secret{alternative}")


def start_cluster(
    goal: str,
    *,
    yes: bool,
    timeout: float,
    secret_file: Path | None,
    as_json: bool,
    backup: Callable[[], Iterable[bytes]] = tuple,
    cluster: int = 0,
) -> None:
    """Survey the replicas, print the plan, ask if it needs that, and carry it out. Exits on any failure.

    Args:
        goal: the name of a `Goal`, whose module is slow to load.
        backup, cluster: see `Founding.carry_out`.
    """
    from gevent import get_hub

    from quorate.actors.runtime.default_loop import GEVENT
    from quorate.actors.runtime.loop import run
    from quorate.cli.replica_requests import ReplicaRequests
    from quorate.runtime.membership.founding import ClusterExists, Founding, FoundingFailed, Goal
    from quorate.runtime.this_host import SystemResolver

    get_hub().NOT_ERROR += (KeyboardInterrupt,)  # or gevent prints Ctrl-C as an error, before it passes it on
    try:
        service = service_address() if names_service() else None
        peers = [] if service is not None else _peers()
        requests = ReplicaRequests(given_secrets(secret_file))
    except (RaftError, TransportError) as error:
        fail(error, as_json, USAGE)
    with closing(requests):
        founding = Founding(
            GEVENT,
            SystemResolver(),
            requests.ask,
            service,
            random_bits=secrets.randbits,
            peers=peers,
            timeout_s=timeout,
            on_wait=lambda obstacle: complain(f"waiting: {obstacle}"),
        )
        try:
            plan = run(founding.plan(Goal[goal]))
        except FoundingFailed as error:
            fail(error, as_json, REFUSED if isinstance(error, ClusterExists) else UNAVAILABLE)
        click.echo(lines(plan.describe()), err=True)
        if plan.needs_confirmation and not yes:
            _confirm()
        try:
            summary = run(founding.carry_out(plan, backup, cluster))
        except FoundingFailed as error:
            fail(error, as_json, REFUSED if isinstance(error, ClusterExists) else UNKNOWN)
    tell(as_json, {"message": summary, "replicas": _names(plan)}, summary)


def _names(plan: Plan) -> list[str]:
    return sorted(each.name for each in plan.replicas.values())


def _peers() -> list[str]:
    from quorate.transport_zmq.sockets.address import Address

    text = os.environ[PEERS]
    try:
        return [str(Address.parse(part.partition("=")[2].strip())) for part in parts(text)]
    except InvalidAddress:
        raise InvalidConfig(PEERS, text, "the replicas' names and peer addresses: n1=host:port,n2=host:port") from None


def _confirm() -> None:
    if sys.stdin is None or not sys.stdin.isatty():
        end(USAGE, "nothing was changed: cannot ask for confirmation without a terminal; use --yes to confirm")
    if not click.confirm("Go ahead?", err=True):
        end(USAGE, "nothing was changed")
