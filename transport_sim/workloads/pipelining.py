"""A workload for the real client: many commands and reads at once, over connections that lose and delay them."""

from __future__ import annotations

from functools import partial

from quorate.actors.errors import Unavailable
from quorate.raft.machines.session_commands import StoreBytes
from quorate.transport_sim.histories.operation import GET
from quorate.transport_sim.world.rng import RandomSource

from .real_client import RealClient
from .workload import CONSISTENCIES, MAX_OPERATIONS, READERS, Workload

SHARE = 0.5  # share of key-value runs in which this replaces one of the hostile session clients
LONG_TIMEOUT_S = 60.0  # finite, because the cluster keeps the replies to all commands after a pending one
LEAVES = (0.0, 0.02, 0.2)  # probability of replacing the session with commands in flight, as a restart does
ONE_MEMBER = 0.1  # share of the reads that go to one particular member, even if it is down


def start(client: RealClient, rng: RandomSource, workload: Workload) -> RealClient:
    """Keep a client busy until it is stopped, and return it. Its reads are part of the workload's history."""
    client.loop.spawn(partial(_write, client, rng))
    for process in READERS:
        client.loop.spawn(partial(_read, client, rng.fork(f" reads {process}"), workload, process))
    return client


async def _write(client: RealClient, rng: RandomSource) -> None:
    mean_pause_us = rng.pick((50_000, 200_000))
    padding = rng.pick((0, 0, 50, 200))
    max_pending = rng.pick((1, 8, 32))
    timeout_s = rng.pick((LONG_TIMEOUT_S, LONG_TIMEOUT_S, 0.5, 5.0))
    leaves = rng.pick(LEAVES)
    while True:
        await client.loop.sleep(rng.long_tailed(0, mean_pause_us) / 1_000_000)
        if client.paused:
            continue
        if rng.happens(leaves):
            client.close_session()
        count = min(rng.pick((1, 1, 1, 8)), max_pending - len(client.in_flight))
        commands = [client.new_command(padding=rng.between(0, padding)) for _ in range(count) if rng.acts("command")]
        client.send_all(commands, timeout_s)


async def _read(client: RealClient, rng: RandomSource, workload: Workload, process: int) -> None:
    timeout_s = rng.pick((0.3, 1.0, 3.0))
    for _ in range(MAX_OPERATIONS):
        await client.loop.sleep(rng.unit() * 2 * workload.pause_s)
        if client.paused or not rng.acts("read"):
            continue
        key, consistency = rng.pick(workload.keys), rng.pick(CONSISTENCIES)
        node = rng.pick(client.members) if rng.happens(ONE_MEMBER) else None
        operation = workload.history.begin(process, GET, key, consistency=consistency)
        try:
            answer = await client.read(StoreBytes(workload.query(key)), client.deadline(timeout_s), consistency, node)
        except Unavailable:
            operation.discard()
        else:
            workload.end_read(operation, answer)
