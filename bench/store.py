"""Do rate limits, sessions and keys with a TTL stay cheap in great numbers?

python -m bench.store --help
"""

from __future__ import annotations

import asyncio
import random
import time
from collections.abc import Callable, Iterable
from concurrent.futures import ProcessPoolExecutor
from contextlib import ExitStack
from functools import partial
from itertools import batched
from multiprocessing import Manager
from pathlib import Path
from statistics import median
from threading import Barrier

import click
from limits import parse
from limits.aio.strategies import MovingWindowRateLimiter

from quorate import AsyncMember, KeyValue, LocalCluster, Member
from quorate.actors.runtime import background
from quorate.actors.runtime.loop import run
from quorate.actors.runtime.timers import SystemWall
from quorate.actors.storage.bootstrap import restore
from quorate.client.store import updates
from quorate.daemon.local_daemons import free_ports
from quorate.limits import AsyncStorage
from quorate.raft.machines import kv_quota, kv_transactions
from quorate.raft.machines.kv_commands import EVICTABLE_ROOT, LIMITS_ROOT, PUT_WITH_TTL
from quorate.system.clocks import wall_ms

from .peers.system import home
from .peers.typed.stalls import StallMeter

DAY_S = 86_400
LIMITED_KEYS = 10_000
HITS_EACH = 100
USUAL_KEYS = 80_000  # about what the default budget holds
IN_FLIGHT = 200
PAGE_BYTES = 100_000
ROUNDS, CALLS = 60, 200
MAX_GROWTH = 1.2
MAX_STALL_MS = 150
TIMEOUT_S = 600


@click.group(context_settings={"help_option_names": ["-h", "--help"]})
def main() -> None:
    """Measure the store under the load of a cache. Each command exits with 1 if it misses its target."""


@main.command()
@click.option("--keys", type=click.IntRange(min=1), default=LIMITED_KEYS, show_default=True)
def fit(keys: int) -> None:
    """Add 100 hits to each key's moving window, on a member with default settings whose page cache is full."""
    with home() as folder:
        admitted, extra, limits_bytes, space_bytes = asyncio.run(_fit(folder, keys))
    click.echo(f"{admitted:,} hits of {keys * HITS_EACH:,} admitted, and {extra} beyond the limits")
    click.echo(f"{limits_bytes:,} bytes of {space_bytes:,}: {limits_bytes / admitted:.1f} for each hit")
    raise SystemExit(admitted != keys * HITS_EACH or extra > 0)


async def _fit(folder: Path, keys: int) -> tuple[int, int, int, int]:
    async with AsyncMember(dev=True, data_dir=folder / "data") as member:
        while not (await member.usage()).evictions:
            await member.put(EVICTABLE_ROOT + b"cache/" + random.randbytes(8), bytes(PAGE_BYTES), ttl=DAY_S)
        limiter, limit = MovingWindowRateLimiter(AsyncStorage(client=member)), parse(f"{HITS_EACH}/day")

        async def hit_each() -> int:
            admitted = 0
            for batch in batched(range(keys), IN_FLIGHT, strict=False):
                admitted += sum(await asyncio.gather(*(limiter.hit(limit, str(key)) for key in batch)))
            return admitted

        admitted = sum([await hit_each() for _ in range(HITS_EACH)])
        extra = await hit_each()
        store = member._state.node().store
        assert isinstance(store, KeyValue)
        return next((admitted, extra, row[1], row[2]) for row in store.group_usage() if row[0] == b"limits")


def _prefilled(commands: Iterable[bytes]) -> KeyValue:
    """Return a store without a quota that has applied these commands."""
    store = KeyValue()
    store.__quorate_level__(8)
    store.__quorate_time__(0, SystemWall().wall_ms(), SystemWall().wall_ms())
    store.apply(kv_quota.set_quota(None))
    store.apply(kv_quota.set_budget(1 << 40))
    for command in commands:
        store.apply(command)
    return store


def _puts(prefix: bytes, count: int) -> Iterable[bytes]:
    for numbers in batched(range(count), kv_transactions.MAX_PARTS, strict=False):
        puts = [(PUT_WITH_TTL, prefix + b"%d" % number, bytes(50), 1000 * DAY_S) for number in numbers]
        yield kv_transactions.encode([], list(puts), [])


def _windows(keys: int, hits: int) -> Iterable[bytes]:
    """Yield each window as a whole, since ten million hits would take minutes."""
    marks = b"".join((number << 48 | number).to_bytes(12) for number in range(hits + 1))
    for key in range(keys):
        yield kv_transactions.encode([], [(PUT_WITH_TTL, _window(key), marks, 1000 * DAY_S)], [])


def _window(key: int) -> bytes:
    return LIMITS_ROOT + b"%032d/window" % key


Case = tuple[Iterable[bytes], Callable[[LocalCluster], object]]
"""The commands that fill a store, and one call to measure."""


def _keys(scale: int) -> Case:
    count = scale * USUAL_KEYS
    return _puts(b"key/", count), lambda cluster: cluster.put(b"key/%d" % random.randrange(count), bytes(50), ttl=DAY_S)


def _sessions(scale: int) -> Case:
    prefix, count = EVICTABLE_ROOT + b"sessions/", scale * USUAL_KEYS

    def visit(cluster: LocalCluster) -> None:
        key = prefix + random.randbytes(8)
        cluster.put(key, bytes(50), ttl=DAY_S)  # evicts another
        run(updates.read_cached(cluster._async, key, TIMEOUT_S, wall_ms))

    return [*_puts(prefix, count), kv_quota.set_budget(count * 750)], visit


def _hits(keys: int, hits: int) -> Case:
    def hit(cluster: LocalCluster) -> None:
        run(updates.hit(cluster._async, _window(random.randrange(keys)), DAY_S, 1, 1 << 40, TIMEOUT_S))

    return _windows(keys, hits), hit


CASES: dict[str, Callable[[int], Case]] = {
    "a put with a TTL, among 80,000 keys": _keys,
    "a new session and its first read, among 80,000": _sessions,
    "a hit, among 10,000 windows": lambda scale: _hits(scale * LIMITED_KEYS, HITS_EACH),
    "a hit, in a window of 100": lambda scale: _hits(LIMITED_KEYS, scale * HITS_EACH),
}


@main.command()
def scale() -> None:
    """Compare the CPU time of a call with that at ten times the size, on two in-memory members that take turns."""
    growths = []
    for name, case in CASES.items():
        with ExitStack() as stack:
            sides = []
            for commands, call in (case(1), case(10)):
                cluster = stack.enter_context(LocalCluster(1, machine=partial(_prefilled, commands)))
                sides.append(partial(call, cluster))
            rounds = [[_cpu_us(side) for side in sides] for _ in range(ROUNDS)]
        usual_us, large_us = map(median, zip(*rounds, strict=True))
        growths.append(median(large / usual for usual, large in rounds))
        click.echo(f"{name}: {usual_us:.0f} µs, and {large_us:.0f} µs at ten times that ({growths[-1]:.2f}×)")
    raise SystemExit(max(growths) > MAX_GROWTH)


def _cpu_us(call: Callable[[], object]) -> float:
    began_s = time.process_time()
    for _ in range(CALLS):
        call()
    return 1e6 * (time.process_time() - began_s) / CALLS


@main.command()
@click.option("--keys", type=click.IntRange(min=1), default=1_000_000, show_default=True)
def expiry(keys: int) -> None:
    """Start three members from a backup, with their clocks beyond the TTL of all its keys. Needs 4 GB of memory."""
    peers = {f"n{number}": f"127.0.0.1:{port}" for number, port in enumerate(free_ports(3), 1)}
    with home() as folder, Manager() as manager, ProcessPoolExecutor(len(peers)) as pool:
        with LocalCluster(1, machine=partial(_prefilled, _puts(b"key/", keys))) as cluster:
            cluster.put("plain", "", timeout=TIMEOUT_S)
            cluster.cluster.backup(folder / "backup", timeout=TIMEOUT_S)
        restore(folder / "backup", folder / "data", peers)
        together = manager.Barrier(len(peers), timeout=TIMEOUT_S)
        results = list(pool.map(partial(_expire, peers, folder / "data", keys, together), peers))
    start_stall_ms, stall_ms, ready_s, gone_s = map(max, zip(*results, strict=True))
    click.echo(f"ready after {ready_s:.1f} s, and all keys deleted after {gone_s:.1f} s; no read has seen one")
    click.echo(f"longest stall of a member: {start_stall_ms:.0f} ms until it was ready, and {stall_ms:.0f} ms later")
    raise SystemExit(max(start_stall_ms, stall_ms) > MAX_STALL_MS)


def _expire(peers: dict[str, str], folder: Path, keys: int, together: Barrier, name: str) -> tuple[float, ...]:
    real_ms = SystemWall.wall_ms
    SystemWall.wall_ms = staticmethod(lambda: real_ms() + 2000 * DAY_S)
    meter = background.call(partial(StallMeter, samples_stacks=False), TIMEOUT_S)
    began_s = time.monotonic()
    with Member(name=name, peers=peers, data_dir=folder / name, start_timeout=TIMEOUT_S) as member:
        ready_s = time.monotonic() - began_s
        start_stall_ms = 1000 * background.call(meter.take, TIMEOUT_S).cpu_s
        while member.usage(TIMEOUT_S).keys > 1:
            if member.get(b"key/%d" % (keys - 1), TIMEOUT_S) is not None:
                raise click.ClickException("a read has returned an expired key")
            time.sleep(0.1)
        gone_s = time.monotonic() - began_s
        stall_ms = 1000 * background.call(meter.take, TIMEOUT_S).cpu_s
        together.wait()
    return start_stall_ms, stall_ms, ready_s, gone_s


if __name__ == "__main__":
    main()
