"""The requests that a queue sends. Each is one command or query."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import NamedTuple

from quorate.actors.client.deadline import Deadline
from quorate.actors.errors import StoreFull
from quorate.actors.log import logger
from quorate.client.store.results import in_doubt_without_result
from quorate.raft.machines import kv_queue_commands as commands
from quorate.raft.machines.kv import CROWDED, Result

from . import stored
from .errors import QueueFull
from .stored import Exchanged, StoredJobs

Added = bytes | str  # a job's id, or why it was refused
Batched = Callable[["NewJob", Deadline], Awaitable[Added]]


class NewJob(NamedTuple):
    """A job to add. An empty key stands for none."""

    delay_ms: int
    key: bytes
    value: bytes
    priority: int = 0
    context: bytes = b""


async def put(jobs: StoredJobs, job: NewJob, limit: int, deadline: Deadline, batched: Batched | None) -> str:
    """Add a job, unless a waiting or running one has its key. Return the id of either."""
    if batched is None:
        (added,) = await add(jobs, [job], limit, deadline)
    else:
        added = await batched(job, deadline)
    if isinstance(added, str):
        raise QueueFull(jobs.name, limit) if added == CROWDED else StoreFull(added)
    return added.decode(errors="replace")


async def add(jobs: StoredJobs, new: list[NewJob], limit: int, deadline: Deadline) -> list[Added]:
    """Send jobs in one command."""
    result = await _send(jobs, commands.add(jobs.name.encode(), stored.wall_ms(), limit, new), deadline)
    return list(result.value)


async def exchange(jobs: StoredJobs, request: commands.Exchange, timeout: float) -> Exchanged:
    """Report on claimed jobs, and claim more."""
    result = await _send(jobs, commands.exchange(jobs.name.encode(), request), Deadline(timeout))
    return Exchanged(*result.value)


async def cancel(jobs: StoredJobs, id: bytes, deadline: Deadline) -> bool:
    """Delete a job that is ready or delayed, and return whether there was one."""
    result = await _send(jobs, commands.cancel(jobs.name.encode(), id), deadline)
    return bool(result.value)


async def requeue(jobs: StoredJobs, id: str | None, timeout: float) -> int:
    """Requeue one dead letter, or all of them; return how many."""
    count = 0
    for _, record in await jobs.find_dead(id, timeout):
        result = await _send(jobs, commands.requeue(jobs.name.encode(), record.id.encode()), Deadline(timeout))
        if result.value == record.id.encode():
            count += 1
        elif result.value is not None:
            logger.warning(
                "job {} of the queue {!r} stays a dead letter, because another job has its key; discard it, or requeue "
                "it later",
                record.id,
                jobs.name,
            )
    return count


async def length(jobs: StoredJobs, timeout: float) -> int:
    """Count the jobs that are ready, delayed or running."""
    ready, delayed, running, *_ = await _counts(jobs, timeout)
    return ready + delayed + running


async def dead_count(jobs: StoredJobs, timeout: float) -> int:
    """Count the dead letters."""
    _, _, _, dead, _ = await _counts(jobs, timeout)
    return dead


async def has_ready(jobs: StoredJobs, timeout: float) -> bool:
    """Return whether a job waits for a worker, without writing."""
    ready, *_ = await _counts(jobs, timeout)
    return ready > 0


async def unserved_s(jobs: StoredJobs, timeout: float) -> float:
    """Return how long the oldest ready job has waited; 0 if any job is running."""
    ready, _, running, _, due_ms = await _counts(jobs, timeout)
    return (stored.wall_ms() - due_ms) / 1000 if ready and not running else 0.0


async def _counts(jobs: StoredJobs, timeout: float) -> tuple[int, ...]:
    result = await jobs.calls._query(commands.count(jobs.name.encode()), timeout)
    return tuple(result.value)


async def _send(jobs: StoredJobs, command: bytes, deadline: Deadline) -> Result:
    with in_doubt_without_result():
        return await jobs.calls._command(command, deadline.left_s)
