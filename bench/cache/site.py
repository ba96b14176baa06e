"""A site on three hosts with two sync workers of gunicorn each, interleaved with the same site on Redis.

Requests arrive at random, whether or not earlier ones have been answered. Each holds the GIL for a while, but sleeps
meanwhile, so that two cores behave like one for each worker.
"""

from __future__ import annotations

import asyncio
import json
import random
import time
import timeit
from statistics import fmean, median, quantiles
from typing import NamedTuple

import click

from .project import KEYS, nap
from .servers import GUNICORN, NAMES, Servers, Table, interleaved

GETS = (1, 5, 20)  # in a request
SET_EVERY = 10  # requests
HOLD_S = 0.005
RATE = 100  # requests a second
REQUESTS = 120  # in a round
SERVER = f"{GUNICORN} --workers 2"

_ITEMS = [f"item{number}" for number in range(KEYS)]
_ZIPF = [1 / rank for rank in range(1, KEYS + 1)]


class Visit(NamedTuple):
    """The times of one request."""

    response_s: float
    cache_s: float
    set_s: float | None


def table(rounds: int) -> Table:
    yield ["µs, Quorate : Redis (ratio)", "mean time in the cache", "median `set`", "mean response", "p99 response"]
    with Servers() as servers:
        redis = servers.start_redis()
        sites = {
            "Quorate": [servers.start_web_server(SERVER, host) for host in servers.new_cluster()],
            "Redis": [servers.start_web_server(SERVER, redis) for _ in NAMES],
        }
        for gets in GETS:
            visits = asyncio.run(compare(sites, gets, rounds))
            pairs = zip(summarize(visits["Quorate"]), summarize(visits["Redis"]), strict=True)
            cells = [f"{1e6 * ours:,.0f} : {1e6 * theirs:,.0f} ({ours / theirs:.2f}×)" for ours, theirs in pairs]
            yield [f"{gets} × `get`", *cells]


async def compare(sites: dict[str, list[int]], gets: int, rounds: int) -> dict[str, list[Visit]]:
    """Send the same requests to each site, which is given by the ports of its hosts."""
    naps = round(HOLD_S / median(timeit.repeat(nap, repeat=200, number=1)))
    for ports in sites.values():
        await asyncio.gather(*(fetch(port, "/fill") for port in ports))
        await load(ports, gets, naps, seed=-1)  # a warm-up
    visits: dict[str, list[Visit]] = {name: [] for name in sites}
    for number, name in interleaved(list(sites), rounds):
        visits[name] += await load(sites[name], gets, naps, seed=number)
    return visits


def summarize(visits: list[Visit]) -> list[float]:
    responses_s = [visit.response_s for visit in visits]
    return [
        fmean(visit.cache_s for visit in visits),
        median(visit.set_s for visit in visits if visit.set_s is not None),
        fmean(responses_s),
        quantiles(responses_s, n=100, method="inclusive")[-1],
    ]


async def load(ports: list[int], gets: int, naps: int, seed: int) -> list[Visit]:
    chance = random.Random(f"{gets} {seed}")
    tasks = []
    due_s = time.monotonic()
    for number in range(REQUESTS):
        written, *read = chance.choices(_ITEMS, _ZIPF, k=1 + gets)
        path = f"/page?naps={naps}&get={','.join(read)}"
        if number % SET_EVERY == 0:
            path += f"&set={written}"
        due_s += chance.expovariate(RATE)
        await asyncio.sleep(due_s - time.monotonic())
        tasks.append(asyncio.create_task(visit_page(ports[number % len(ports)], path)))
    return await asyncio.gather(*tasks)


async def visit_page(port: int, path: str) -> Visit:
    began_s = time.perf_counter()
    times_s = await fetch(port, path)
    return Visit(time.perf_counter() - began_s, sum(times_s.values()), times_s.get("set"))


async def fetch(port: int, path: str) -> dict[str, float]:
    """Return a view's JSON. An HTTP library would take more CPU time than the server."""
    reader, writer = await asyncio.open_connection("127.0.0.1", port)
    writer.write(f"GET {path} HTTP/1.0\r\nHost: localhost\r\n\r\n".encode())
    response = await reader.read()
    writer.close()
    if response.split()[1:2] != [b"200"]:
        raise click.ClickException(f"{path} has failed: {response[:100]!r}")
    answer: dict[str, float] = json.loads(response[response.index(b"{") : response.rindex(b"}") + 1])
    return answer
