"""The encoding of the commands and queries for work queues, which `kv_queues` resolves.

Each is `QUEUE_PREFIX`, a 1-byte kind and the queue's name, followed by the fixed-size and then the variable-size fields
of its kind. Each string has a length before it. `wall_ms` is the sender's wall clock.
"""

import struct

from .kv_commands import (
    MAX_KEY_BYTES,
    MAX_VALUE_BYTES,
    QUEUE_PREFIX,
    MalformedCommand,
    OutOfBounds,
    check_end,
    key_field,
    take_key,
    take_number,
)
from .kv_transactions import MAX_TTL_MS, MIN_TTL_MS

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Sequence

    # A job's delay in milliseconds, its key (empty for none), its value, its priority, and its trace context.
    NewJob = tuple[int, bytes, bytes, int, bytes]

# Commands
ADD = 1
EXCHANGE = 2
CANCEL = 3
REQUEUE = 4
# Queries
COUNT = 5
WAIT = 6

# What a worker reports about a job that it has claimed.
RUNNING = 1  # renew its lease
FINISHED = 2
RETRY = 3
DEAD = 4

MAX_BATCH = 256  # new jobs, reports or claims in one command, so that one entry cannot stall the members
MAX_WAITED = 4096  # queues in one `wait`
MAX_NAME_BYTES = 800
MAX_ERROR_BYTES = 300
MAX_PRIORITY = 100  # and its negative is the lowest
MAX_CONTEXT_BYTES = 1024  # enough for W3C's `traceparent` and `tracestate`
MAX_WALL_MS = 1 << 46  # with any delay, it fits the 14 digits in a key

# An exchange that prefetches sends this plus their number as its `max_attempts`, which no worker of 0.4 exceeds.
# A store below level 8 thus serves the rest of it, and the sender need not know the level.
_PREFETCH_BASE = 1 << 31

_ADD = ">QIH"
_JOB = ">QHIbH"
_EXCHANGE = ">QQQIHBH"
_REPORT = ">QBIIQBH"


class Report:
    """The state of a claimed job, according to its worker.

    Attributes:
        ticket: that of the exchange which claimed the job. The report is ignored if another has claimed it since.
        state: `RUNNING`, `FINISHED`, `RETRY` or `DEAD`.
        attempts: the job's count from now on. It is absolute, so that a report can be repeated.
        tally: a number that the store only keeps for the job's next worker; see `quorate.queues.claims.Tally`.
        delay_ms: the time until a retry. From feature level 8 on, `RUNNING` may ask for a longer lease with it.
        error: the printable text of a dead letter.
    """

    __slots__ = ("attempts", "delay_ms", "error", "id", "state", "tally", "ticket")

    def __init__(
        self, id: bytes, ticket: int, state: int, attempts: int, tally: int, delay_ms: int = 0, error: bytes = b""
    ) -> None:
        self.id = id
        self.ticket = ticket
        self.state = state
        self.attempts = attempts
        self.tally = tally
        self.delay_ms = delay_ms
        self.error = error


class Exchange:
    """One round trip of a process's workers: they report on the jobs that they hold, and claim more.

    Attributes:
        ticket: a random number that marks the jobs which this exchange claims.
        ttl_ms: that of their leases.
        max_attempts: a job whose lease has expired after this many attempts becomes a dead letter. Only
            workers of release 0.4 rely on that.
        wanted: how many jobs to claim.
        is_undo: whether to return the jobs with this ticket, because the result of their claim was lost.
        prefetch: how many more jobs to claim, as long as the next one is new. It replaces `max_attempts`, and needs
            feature level 8.
    """

    def __init__(
        self,
        wall_ms: int,
        ticket: int,
        ttl_ms: int,
        max_attempts: int,
        wanted: int,
        is_undo: bool,
        reports: "list[Report]",
        prefetch: int = 0,
    ) -> None:
        self.wall_ms = wall_ms
        self.ticket = ticket
        self.ttl_ms = ttl_ms
        self.max_attempts = max_attempts
        self.wanted = wanted
        self.is_undo = is_undo
        self.reports = reports
        self.prefetch = prefetch


def add(name: bytes, wall_ms: int, limit: int, jobs: "Sequence[NewJob]") -> bytes:
    """Encode a command that adds jobs, each of which succeeds or fails by itself."""
    parts = [_head(ADD, name), struct.pack(_ADD, wall_ms, limit, len(jobs))]
    for delay_ms, key, value, priority, context in jobs:
        if len(value) > MAX_VALUE_BYTES:
            raise OutOfBounds("value", f"{len(value)} bytes", f"0 to {MAX_VALUE_BYTES} bytes")
        parts += (struct.pack(_JOB, delay_ms, len(key), len(value), priority, len(context)), key, value, context)
    return b"".join(parts)


def exchange(name: bytes, request: Exchange) -> bytes:
    """Encode an `Exchange`."""
    numbers = struct.pack(
        _EXCHANGE,
        request.wall_ms,
        request.ticket,
        request.ttl_ms,
        _PREFETCH_BASE + request.prefetch if request.prefetch else request.max_attempts,
        request.wanted,
        request.is_undo,
        len(request.reports),
    )
    parts = [_head(EXCHANGE, name), numbers]
    for each in request.reports:
        numbers = struct.pack(
            _REPORT, each.ticket, each.state, each.attempts, each.tally, each.delay_ms, len(each.id), len(each.error)
        )
        parts += (numbers, each.id, each.error)
    return b"".join(parts)


def cancel(name: bytes, id: bytes) -> bytes:
    """Encode a command that deletes a job, unless it is running or dead."""
    return _head(CANCEL, name) + key_field(id)


def requeue(name: bytes, id: bytes) -> bytes:
    """Encode a command that gives a dead letter fresh attempts, unless another job has its key."""
    return _head(REQUEUE, name) + key_field(id)


def count(name: bytes) -> bytes:
    """Encode a query for the result of `QueueIndex.counts`."""
    return _head(COUNT, name)


def wait(names: "list[bytes]") -> bytes:
    """Encode a blocking query for those of these queues that have a job ready."""
    return _head(WAIT, names[0]) + b"".join([key_field(name) for name in names[1:]])


# The functions below raise `MalformedCommand`.


def decode_head(data: bytes) -> "tuple[int, bytes, int]":
    """Return the kind, the queue's name, and the position of the other fields."""
    kind, at = take_number(data, len(QUEUE_PREFIX), 1, "kind")
    name, at = take_key(data, at)
    if len(name) > MAX_NAME_BYTES or b"/" in name:
        raise MalformedCommand(f"the name of a queue must have at most {MAX_NAME_BYTES} bytes, and no slash")
    return kind, name, at


def decode_add(data: bytes, at: int) -> "tuple[int, int, list[NewJob]]":
    """Return the arguments of `add` after the name."""
    (wall_ms, limit, length), at = _take_numbers(data, at, _ADD)
    _check("wall clock", wall_ms, 0, MAX_WALL_MS)
    _check("number of jobs", length, 1, MAX_BATCH)
    jobs = []
    for _ in range(length):
        job, at = _take_job(data, at)
        jobs.append(job)
    check_end(data, at)
    return wall_ms, limit, jobs


def decode_exchange(data: bytes, at: int) -> Exchange:
    """Return the request of `exchange`."""
    (wall_ms, ticket, ttl_ms, max_attempts, wanted, undo, length), at = _take_numbers(data, at, _EXCHANGE)
    _check("wall clock", wall_ms, 0, MAX_WALL_MS)
    _check("ttl", ttl_ms, MIN_TTL_MS, MAX_TTL_MS)
    _check("number of claims", wanted, 0, MAX_BATCH)
    _check("undo flag", undo, 0, 1)
    _check("number of reports", length, 0, MAX_BATCH)
    reports = []
    for _ in range(length):
        report, at = _take_report(data, at)
        reports.append(report)
    check_end(data, at)
    prefetch = min(max(max_attempts - _PREFETCH_BASE, 0), MAX_BATCH - wanted)
    return Exchange(wall_ms, ticket, ttl_ms, max_attempts, wanted, undo == 1, reports, prefetch)


def decode_id(data: bytes, at: int) -> bytes:
    """Return the id in `cancel` or `requeue`."""
    id, at = take_key(data, at)
    check_end(data, at)
    return id


def decode_wait(data: bytes) -> "list[bytes]":
    """Return the names in `wait`, sorted and without duplicates."""
    kind, name, at = decode_head(data)
    _check("kind", kind, WAIT, WAIT)
    names = [name]
    while at < len(data):
        name, at = take_key(data, at)
        names.append(name)
        _check("number of queues", len(names), 1, MAX_WAITED)
    return sorted(set(names))


def _head(kind: int, name: bytes) -> bytes:
    return QUEUE_PREFIX + bytes([kind]) + key_field(name)


def _take_job(data: bytes, at: int) -> "tuple[NewJob, int]":
    (delay_ms, key_bytes, value_bytes, priority, context_bytes), key_at = _take_numbers(data, at, _JOB)
    value_at = key_at + key_bytes
    context_at = value_at + value_bytes
    end = context_at + context_bytes
    _check("priority", priority, -MAX_PRIORITY, MAX_PRIORITY)
    _check("size of the trace context", context_bytes, 0, MAX_CONTEXT_BYTES)
    if delay_ms > MAX_TTL_MS or key_bytes > MAX_KEY_BYTES or value_bytes > MAX_VALUE_BYTES or end > len(data):
        raise MalformedCommand("the delay, the key or the value of a job is too long")
    return (delay_ms, data[key_at:value_at], data[value_at:context_at], priority, data[context_at:end]), end


def _take_report(data: bytes, at: int) -> "tuple[Report, int]":
    (ticket, state, attempts, tally, delay_ms, id_bytes, error_bytes), id_at = _take_numbers(data, at, _REPORT)
    error_at = id_at + id_bytes
    end = error_at + error_bytes
    _check("state", state, RUNNING, DEAD)
    if delay_ms > MAX_TTL_MS or error_bytes > MAX_ERROR_BYTES or end > len(data):
        raise MalformedCommand("the delay, the id or the error of a report is too long")
    return Report(data[id_at:error_at], ticket, state, attempts, tally, delay_ms, data[error_at:end]), end


def _take_numbers(data: bytes, at: int, layout: str) -> "tuple[tuple[int, ...], int]":
    end = at + struct.calcsize(layout)
    if end > len(data):
        raise MalformedCommand("it ends within its numbers")
    return struct.unpack_from(layout, data, at), end


def _check(field: str, number: int, least: int, most: int) -> None:
    if not least <= number <= most:
        raise MalformedCommand(f"the {field} is {number}; it must be {least} to {most}")
