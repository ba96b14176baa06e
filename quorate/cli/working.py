"""Runs the workers of queues until a signal arrives, or their member fails."""

from __future__ import annotations

import asyncio
import time
from contextlib import suppress
from typing import Any

import click

from quorate.actors.errors import AlreadyRunning
from quorate.actors.log import logger
from quorate.client.client import Client
from quorate.member.async_member import AsyncMember
from quorate.member.member import Member
from quorate.queues.queue import AsyncQueue, Queue, client_of, has_workers, start_workers

from .stop_signals import StopSignals

POLL_S = 0.1

Queues = dict[str, Queue[Any] | AsyncQueue[Any]]  # by their names on the command line


def work(queues: Queues, signals: StopSignals) -> None:
    """Start the queues' member, run their workers, and close it. Raise what keeps the member from running."""
    first = next(iter(queues))
    client = client_of(queues[first])
    for name, queue in queues.items():
        if not has_workers(queue):
            decorator = f"@{name.partition(':')[2]}.worker()"
            raise click.UsageError(
                f"{name} has no workers; add {decorator} to a function, or name the module that does"
            )
        if client_of(queue) is not client:
            raise click.UsageError(f"{first} and {name} have different members or clients; run a process for each")
    if isinstance(client, Member | Client):
        _work_in_threads(client, queues, signals)
    elif isinstance(client, AsyncMember):
        with suppress(asyncio.CancelledError):
            asyncio.run(_work_in_tasks(client, queues, signals))
    else:
        raise click.UsageError(f"{first} uses a {type(client).__name__}; give it a Member, an AsyncMember or a Client")


def _work_in_threads(client: Member | Client, queues: Queues, signals: StopSignals) -> None:
    try:
        if isinstance(client, Member):
            with suppress(AlreadyRunning):
                client.start()
        _begin(queues, signals)
        while _should_continue(client, signals):
            time.sleep(POLL_S)
    finally:
        client.close()


async def _work_in_tasks(member: AsyncMember, queues: Queues, signals: StopSignals) -> None:
    task = asyncio.current_task()
    assert task is not None

    def cancel() -> None:
        if not task.done():
            task.get_loop().call_soon_threadsafe(task.cancel)

    signals.interrupt = cancel
    async with member:
        _begin(queues, signals)
        while _should_continue(member, signals):
            await asyncio.sleep(POLL_S)


def _begin(queues: Queues, signals: StopSignals) -> None:
    signals.is_polled = True
    for queue in queues.values():
        start_workers(queue)
    logger.info("working on {}", ", ".join(queues))


def _should_continue(client: object, signals: StopSignals) -> bool:
    if isinstance(client, Member | AsyncMember) and (failure := client.failure):
        raise failure
    if signals.count:
        logger.info("stopping once the running jobs have finished; a second signal cuts them off")
    return not signals.count
