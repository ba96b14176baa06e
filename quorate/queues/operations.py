"""The requests that a queue sends. Each is one command or query, or transactions if the store refuses that."""

from __future__ import annotations

import math

from quorate.actors.client.deadline import Deadline
from quorate.actors.errors import CommandRefused
from quorate.actors.log import logger
from quorate.client.store.operations import LEVEL_PAUSE_S
from quorate.client.store.results import in_doubt_without_result, is_unsupported
from quorate.raft.machines import kv_queue_commands as commands
from quorate.raft.machines.kv import CROWDED, Result
from quorate.raft.machines.kv_commands import QUEUE_LEVEL, QUEUE_PREFIX

from . import stored, transactions
from .errors import QueueFull
from .stored import Exchanged, StoredJobs

_UNSUPPORTED = f"there are {QUEUE_PREFIX[1]} parts;"  # see `QUEUE_PREFIX`


async def put(jobs: StoredJobs, value: bytes, delay: float, key: bytes, limit: int, deadline: Deadline) -> str:
    """Add a job, unless a waiting or running one has its key. Return the id of either."""
    command = commands.add(jobs.name.encode(), stored.wall_ms(), math.ceil(1000 * delay), limit, key, value)
    result = await (_require(jobs, command, "a job's key", deadline) if key else _try(jobs, command, deadline))
    if result is None:
        return await jobs.put(value, delay, limit, deadline)
    if result.outcome == CROWDED:
        raise QueueFull(jobs.name, limit)
    return str(result.value, errors="replace")


async def exchange(jobs: StoredJobs, request: commands.Exchange, timeout: float) -> Exchanged:
    """Report on claimed jobs, and claim more."""
    result = await _try(jobs, commands.exchange(jobs.name.encode(), request), Deadline(timeout))
    if result is None:
        return await transactions.exchange(jobs, request, timeout)
    return Exchanged(*result.value)


async def cancel(jobs: StoredJobs, id: bytes, deadline: Deadline) -> bool:
    """Delete a job that is ready or delayed, and return whether there was one."""
    result = await _require(jobs, commands.cancel(jobs.name.encode(), id), "cancel", deadline)
    return bool(result.value)


async def requeue(jobs: StoredJobs, id: str | None, timeout: float) -> int:
    """Requeue one dead letter, or all of them; return how many."""
    count = 0
    for _, record in await jobs.find_dead(id, timeout):
        result = await _try(jobs, commands.requeue(jobs.name.encode(), record.id.encode()), Deadline(timeout))
        if result is None:
            return await jobs.clear_dead(id, timeout, requeue=True)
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
    counts = await _counts(jobs, timeout)
    if counts is None:
        return sum(map(len, (await jobs.records(timeout)).values()))
    ready, delayed, running, *_ = counts
    return ready + delayed + running


async def has_ready(jobs: StoredJobs, timeout: float) -> bool:
    """Return whether a job waits for a worker, without writing."""
    counts = await _counts(jobs, timeout)
    if counts is None:
        return await jobs.next_ready() is not None
    ready, *_ = counts
    return ready > 0


async def _counts(jobs: StoredJobs, timeout: float) -> tuple[int, ...] | None:
    """Return None if the member runs an earlier release."""
    try:
        result = await jobs.calls._query(commands.count(jobs.name.encode()), timeout)
    except CommandRefused as error:
        if is_unsupported(error, QUEUE_PREFIX[0]):
            return None
        raise
    return tuple(result.value)


async def _try(jobs: StoredJobs, command: bytes, deadline: Deadline) -> Result | None:
    """Return None if the feature level is too low."""
    try:
        with in_doubt_without_result():
            return await jobs.calls._command(command, deadline.left_s)
    except CommandRefused as error:
        if _UNSUPPORTED in str(error):
            return None
        raise


async def _require(jobs: StoredJobs, command: bytes, feature: str, deadline: Deadline) -> Result:
    """Wait for the feature level, which a cluster raises a moment after its start or its upgrade."""
    while (result := await _try(jobs, command, deadline)) is None:
        if deadline.left_s < deadline.timeout_s / 2:  # a last attempt that timed out would hide the cause
            raise CommandRefused(
                f"{feature} needs feature level {QUEUE_LEVEL}; upgrade all members, and run none with --feature-level"
            )
        await jobs.calls.loop.sleep(min(LEVEL_PAUSE_S, deadline.left_s / 2))
    return result
