"""Checks that the store refuses bad arguments, requests and snapshots. Its caller checks that nothing has changed."""

from __future__ import annotations

from collections.abc import Iterator
from functools import cache
from itertools import chain
from typing import Any

from quorate.raft.machines.errors import OutOfBounds
from quorate.raft.machines.kv import INVALID, KeyValue
from quorate.raft.machines.kv_commands import MAX_VALUE_BYTES
from quorate.transport_sim.workloads import malformed
from quorate.transport_sim.workloads.queue_model import NewJob, Report
from quorate.transport_sim.workloads.store import encode, small
from quorate.transport_sim.workloads.store_model import Command, State
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.rng import RandomSource

from .damage import check_equal, check_truncation, chunked, flipped, refusal, spoiled, truncated

_TOO_LONG = bytes(MAX_VALUE_BYTES + 1)
_WRONG: dict[type, tuple[object, ...]] = {bytes: ("text", _TOO_LONG), int: (200.0, 2**63, -(2**63) - 1)}
_ZEROS = bytes(1 << 16)


def check_arguments(rng: RandomSource, request: Command) -> None:
    """Encode a request with a wrong argument. The error must say what is wrong, unless the argument is unused."""
    if request[0] == "changes":
        request = request[:4]  # users do not choose the flags
    variants = [] if request[0].startswith("queue") else list(spoiled(request, _WRONG))
    if request[0] == "transaction" and rng.happens(0.2):
        operations = rng.pick(([("get", b"k", None, 0)] * 129, [("put", b"k", _ZEROS, 0)] * 32))
        variants = [(*request[:3], operations)]
    elif request[0] in ("hit", "slide"):
        variants = [variant for variant in variants if variant[4] != 2**63]  # a higher limit counts as the highest
    elif request[0] == "queue-add":
        variants = [(*request[:4], [NewJob(value=_TOO_LONG)])]
    for variant in rng.shuffle(variants)[:4]:
        try:
            if encode(variant) != encode(request):
                raise InvariantError("C6", f"{variant!r:.200} is encoded, although an argument is out of bounds")
        except OutOfBounds as error:
            if not (str(error).startswith(f"the {error.field} ") and str(error).endswith(error.bound)):
                raise InvariantError("C2", f"{error!r} does not name the argument and its bound") from error


def check_requests(rng: RandomSource, store: KeyValue, request: Command, is_command: bool) -> None:
    """Send a valid request with too few or too many bytes, and another with an invalid field."""
    data = encode(request)
    if not is_command:
        _check_query(store, data + b"\0")
        _check_query(store, data[:-1] if request[0] == "queue-wait" else truncated(rng, data))
        _check_query(store, rng.pick((*malformed.QUERIES, encode(("queue-wait", [b"q"] * 5)))))
        return
    if request[0] != "get":
        _check_query(store, data)
    for invalid in data + b"\0", rng.pick(malformed.COMMANDS), rng.pick(_out_of_bounds()):
        _check_invalid(invalid, store.apply(invalid))
    for short in truncated(rng, data), data[:-1]:
        result = store.apply(short)
        _check_invalid(short, result)
        check_truncation(result.problem)


def _check_query(store: KeyValue, data: bytes) -> None:
    _check_invalid(data, store.read(data))
    _check_invalid(data, store.watcher(data)())


def _check_invalid(data: bytes, result: Any) -> None:
    if result is None or result.outcome != INVALID or not result.problem:
        raise InvariantError("C6", f"the store answers the malformed request {data[:200]!r} with {result}")


@cache
def _out_of_bounds() -> list[bytes]:
    """Return commands that exceed one limit each. Many are too large for a simulated cluster."""
    long = bytes(1025)
    late_ms = 2**62
    jobs = NewJob(delay_ms=late_ms), NewJob(key=long), NewJob(priority=101), NewJob(context=long)
    reports = Report(b"a", state=5), Report(b"a", delay_ms=late_ms), Report(b"a", error=long)
    exchange = "queue-exchange", b"q", 0, 0, 100, 1, 0, False, ()
    fields = [(1, bytes(801)), (2, late_ms), (4, 99), (6, 257), (7, 2), (8, [Report(b"a")] * 5)]
    fields += [(8, [report]) for report in reports]
    requests: list[Command] = [(*exchange[:at], wrong, *exchange[at + 1 :]) for at, wrong in fields]
    requests += [("queue-add", b"q", 0, 1, [job]) for job in jobs]
    requests += [("queue-add", b"q", 0, 1, []), ("queue-add", b"q", late_ms, 1, [NewJob()])]
    length = len(_TOO_LONG).to_bytes(4)
    return [
        *map(encode, requests),
        encode(("queue-add", b"q", 0, 1, [NewJob()]))[:-7] + length + bytes(3) + _TOO_LONG,
        encode(("put", b"k", b""))[:-4] + length + _TOO_LONG,
        b"\5\0\0\x81" + encode(("delete", b"k")) * 0x81,
        b"\5\0\0\x20" + (encode(("put", b"k", _ZEROS)) + bytes(8)) * 0x20,
    ]


def check_snapshots(rng: RandomSource, store: KeyValue, state: State) -> None:
    """Restore damaged copies of the snapshot of a store, which is in this state."""
    data = b"".join(store.snapshot())
    error = small("kv_commands").MalformedCommand
    # The earliest format may end after any key.
    short = data[:3] + truncated(rng, data[3:]) if store.revision else data[:-1]
    if store.revision and state.items and rng.happens(0.1):
        short = data[: 8 - len(state.snapshot["keys"])]  # just after their number
    check_truncation(refusal("A6", "a truncated snapshot", error, store.restore, [short or b"\1"]))
    what, wrong = rng.pick(list(_inconsistent(data, state)))
    refusal("A6", f"a snapshot with {what}", error, store.restore, [wrong])
    at = rng.between(0, len(data))
    refusal(
        "A6", "an endless snapshot", error, store.restore, chain([data[:at], b"\xff" * rng.between(1, 30)], _zeros())
    )
    other = type(store)()
    try:
        other.restore(chunked(rng, flipped(rng, data)))
    except error:
        return
    keys = [key for key, _ in other.items()]
    check_equal("A6", "the order of the keys from a damaged snapshot", list(other._order.since(b"")), keys)


def _inconsistent(data: bytes, state: State) -> Iterator[tuple[str, bytes]]:
    """Yield snapshots with one mistake each that a random byte would seldom make."""
    yield "a further byte", data + b"\1"
    yield "a later format", b"\0\0\5" + data[3:]
    if not state.is_level_5:
        return
    head, leases, changes, *_, keys = state.snapshot.values()
    details = data[len(head + leases + changes) : -len(keys)]
    lease = b"\xff" * 24
    lead = bytes(8) if state.clock else b""
    for what, newest, rows in (
        ("a lease twice", lease[:8], [lease + b"\0" + lead] * 2),
        ("an unknown kind of lease", lease[:8], [lease + b"\3" + lead]),
        ("a lease after the newest", leases[:8], [lease + b"\0" + lead]),
    ):
        count = (len(state.leases) + len(rows)).to_bytes(8)
        yield what, b"".join((head, newest, count, *rows, leases[16:], changes, details, keys))
    yield "a checkpoint before its changes", head + leases + changes + bytes(8) + details[8:] + keys
    if state.items:
        yield "an unknown lease", data[:-8] + lease[:8]
        yield "more keys than it says", data + keys[8:]


def _zeros() -> Iterator[bytes]:
    yield from [_ZEROS] * (2 * MAX_VALUE_BYTES // len(_ZEROS))
    raise InvariantError("A6", "a restore trusts a size or a count in a damaged snapshot")
