"""The prices of local reads: writes that wait for a lost host's lease, and each process's copy."""

from __future__ import annotations

import time
from collections.abc import Callable
from statistics import median

from bench.probe import peak_rss_bytes, rss_bytes
from bench.workers import POLL_S, Worker

from .servers import Servers, Table, find

SETTLE_S = 0.5
PAGES = 200_000  # more than the default eviction budget holds
PAGE_BYTES = 300
RECORDS = 200_000
LOCAL_S = 100e-6  # no read that asks another process is this fast

type Stop = Callable[[Worker], None]


def pause_table(rounds: int) -> Table:
    """A follower keeps writing, while every host reads. The victim is the only process of another host."""
    yield ["longest pause in writes, ms", "median", "worst"]
    cases: dict[str, tuple[str, Stop | None]] = {
        "nothing happens": ("follower", None),
        "a follower gets SIGTERM": ("follower", Worker.terminate),
        "a follower is killed": ("follower", Worker.kill),
        "the leader gets SIGTERM": ("leader", Worker.terminate),
        "the leader is killed": ("leader", Worker.kill),
    }
    with Servers() as servers:
        hosts = {servers.start_worker(host): host for host in servers.new_cluster()}
        find(list(hosts), "leader").ask("fill")
        for name, (role, stop) in cases.items():
            pauses_ms = []
            for _ in range(rounds):
                victim = find(list(hosts), role)
                writer = find([owner for owner in hosts if owner is not victim], "follower")
                pauses_ms.append(1000 * pause_s(list(hosts), writer, victim, stop))
                if victim.poll() is not None:
                    host = hosts.pop(victim)
                    hosts[servers.start_worker(host)] = host
            yield [name, f"{median(pauses_ms):,.0f}", f"{max(pauses_ms):,.0f}"]


def pause_s(owners: list[Worker], writer: Worker, victim: Worker, stop: Stop | None) -> float:
    for owner in owners:
        owner.ask("keep_reading")
    time.sleep(SETTLE_S)
    writer.ask("keep_writing")
    if stop is not None:
        stop(victim)
        victim.wait()
    time.sleep(SETTLE_S)
    longest_s = writer.ask("longest_pause")
    for owner in owners:
        if owner.poll() is None:
            owner.ask("stop_threads")
    return longest_s


def memory_table(rounds: int) -> Table:
    """Memory hardly varies, so this takes one round."""
    yield ["MB, with a full cache", "the owner", "an attached process", "with its copy", "at its peak"]
    with Servers() as servers:
        (host,) = servers.new_cluster(["n1"])
        host["QUORATE_MACHINE"] = "bench.cache.worker.Orders"
        owner = servers.start_worker(host)
        owner.ask("add_pages", PAGES, PAGE_BYTES)
        owner.ask("fill")
        yield ["and nothing else", *footprint(owner, servers.start_worker(host))]
        owner.ask("add_other_state", RECORDS)
        yield [f"and {RECORDS:,} records and keys each", *footprint(owner, servers.start_worker(host))]


def footprint(owner: Worker, attached: Worker) -> list[str]:
    attached.ask("leads")
    sizes = [rss_bytes(owner.pid), rss_bytes(attached.pid)]
    while attached.ask("measure", "default", "get", 10) > LOCAL_S:
        time.sleep(POLL_S)
    sizes += [rss_bytes(attached.pid), peak_rss_bytes(attached.pid)]
    return [f"{size / 1e6:,.0f}" for size in sizes]
