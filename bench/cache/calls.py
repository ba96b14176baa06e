"""One call at a time, interleaved with the same call on Redis in the same process."""

from __future__ import annotations

from statistics import median

from bench.workers import Worker

from .servers import Servers, Table, find, interleaved

# The alias, the call, and how many calls make a batch: so few that both sides meet the same load on the machine.
CASES = {
    "`get`": ("default", "get", 50),
    "`get`, `LOCAL_READS: False`": ("linearizable", "get", 15),
    "`set`": ("default", "set", 7),
    "`incr`": ("default", "incr", 7),
}
BATCHES = 5  # in a round
WARM_UP_CALLS = 500  # meanwhile, the host gets its lease, and an attached process its copy


def table(rounds: int) -> Table:
    yield ["µs, Quorate : Redis (speed)", *CASES]
    with Servers() as servers:
        redis = servers.start_redis()
        hosts = {servers.start_worker(host | redis): host | redis for host in servers.new_cluster()}
        owners = list(hosts)
        for role in ("leader", "follower"):
            owner = find(owners, role)
            owner.ask("fill")
            for kind, worker in (("owner", owner), ("attached", servers.start_worker(hosts[owner]))):
                worker.ask("measure", "default", "get", WARM_UP_CALLS)
                cells = [compare(worker, owners, *case, BATCHES * rounds) for case in CASES.values()]
                yield [f"{role}, {kind}", *cells]


def compare(worker: Worker, owners: list[Worker], alias: str, call: str, count: int, batches: int) -> str:
    """Return a cell of the table: our time, that of Redis, and the median ratio of adjacent batches."""
    for owner in owners:
        owner.ask("measure", "default", "get", 1)  # so that a write has to wait for every host, as on a real site
    times_s: dict[str, list[float]] = {alias: [], "redis": []}
    for _, side in interleaved(list(times_s), batches):
        times_s[side].append(worker.ask("measure", side, call, count))
    ours_s, theirs_s = times_s.values()
    speed = median(theirs / ours for ours, theirs in zip(ours_s, theirs_s, strict=True))
    return f"{1e6 * median(ours_s):,.0f} : {1e6 * median(theirs_s):,.0f} ({speed:.2g}×)"
