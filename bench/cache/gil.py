"""What a shorter switch interval gains for a cache write, and what it costs the program's own threads."""

from __future__ import annotations

import asyncio
import timeit
from collections.abc import Callable
from functools import partial
from statistics import median

from bench.workers import Worker

from .project import compute
from .servers import GUNICORN, UVICORN, Servers, Table, find, interleaved
from .site import HOLD_S, fetch

INTERVALS_US = (5000, 1000, 500, 200, 100, 50)  # the first is Python's default
HEADER = [f"{interval_us:,} µs" for interval_us in INTERVALS_US]
SETS = 3  # in a round
PUTS = 4000  # in a round
CLIENTS = 4
REQUESTS = 8  # of each client in a round
SERVERS = {
    "gunicorn, sync": GUNICORN,
    f"gunicorn, {CLIENTS} threads": f"{GUNICORN} --threads {CLIENTS}",
    "uvicorn": UVICORN,
}


def table(rounds: int) -> Table:
    yield ["ms for a `set`, with a computing thread in", *HEADER]
    with Servers() as servers:
        hosts = {servers.start_worker(host): host for host in servers.new_cluster()}
        owners = list(hosts)
        leader, follower = find(owners, "leader"), find(owners, "follower")
        attached = servers.start_worker(hosts[follower])
        leader.ask("fill")
        cases = {
            "no process": (leader, [], "keep_computing"),
            "a follower's owner": (leader, [follower], "keep_computing"),
            "each owner": (leader, owners, "keep_computing"),
            "each owner, without using a core": (leader, owners, "keep_napping"),
            "the caller, which is attached": (attached, [attached], "keep_computing"),
        }
        for name, (caller, busy, work) in cases.items():
            for worker in busy:
                worker.ask(work)
            yield [name, *time_sets(caller, [*owners, attached], rounds)]
            for worker in busy:
                worker.ask("stop_threads")


def time_sets(caller: Worker, workers: list[Worker], rounds: int) -> list[str]:
    times_s: dict[int, list[float]] = {interval_us: [] for interval_us in INTERVALS_US}
    for _, interval_us in interleaved(INTERVALS_US, rounds):
        for worker in workers:
            worker.ask("switch", interval_us)
            worker.ask("measure", "default", "get", 1)  # every host keeps its lease
        times_s[interval_us].append(caller.ask("measure", "default", "set", SETS))
    return [f"{1000 * median(each):.1f}" for each in times_s.values()]


def cost_table(rounds: int) -> Table:
    """Each case is a process that runs a cluster of one, and has all the work that it can do."""
    yield ["rate, and CPU time for the same work", *HEADER[1:]]
    steps = round(HOLD_S / min(timeit.repeat(partial(compute, 10_000), number=1)) * 10_000)
    with Servers() as servers:
        (host,) = servers.new_cluster(["n1"])
        worker = servers.start_worker(host)
        work = partial(worker.ask, "compute_twice", steps * CLIENTS * REQUESTS // 2)
        yield ["two computing threads", *costs(partial(worker.ask, "switch"), work, rounds)]
        work = partial(worker.ask, "put_keys", 0, PUTS)
        yield ["a pipeline of store writes", *costs(partial(worker.ask, "switch"), work, rounds)]
    for name, arguments in SERVERS.items():
        with Servers() as servers:
            (host,) = servers.new_cluster(["n1"])
            port = servers.start_web_server(arguments, host)
            yield [name, *costs(partial(switch_server, port), partial(load_server, port, steps), rounds)]


def costs(switch: Callable[[int], float], work: Callable[[], object], rounds: int) -> list[str]:
    """Return the median ratios to Python's default. `switch` sets the interval, and returns the CPU time so far."""
    work()  # a warm-up
    wall_s = {}
    cpu_s = {}
    for number, interval_us in interleaved(INTERVALS_US, rounds):
        used_s = switch(interval_us)
        wall_s[number, interval_us] = timeit.timeit(work, number=1)
        cpu_s[number, interval_us] = switch(interval_us) - used_s

    def ratio(times_s: dict[tuple[int, int], float], interval_us: int) -> float:
        return median(times_s[number, interval_us] / times_s[number, INTERVALS_US[0]] for number in range(rounds))

    return [f"{1 / ratio(wall_s, each):.2f}×, {ratio(cpu_s, each):.2f}×" for each in INTERVALS_US[1:]]


def switch_server(port: int, interval_us: int) -> float:
    return asyncio.run(fetch(port, f"/switch?us={interval_us}"))["cpu"]


def load_server(port: int, steps: int) -> None:
    async def client() -> None:
        for _ in range(REQUESTS):
            await fetch(port, f"/work?steps={steps}")

    async def clients() -> None:
        await asyncio.gather(*(client() for _ in range(CLIENTS)))

    asyncio.run(clients())
