"""A restored cluster never reuses a revision, fencing token or lease id of the cluster that it replaces (M14)."""

import pytest

from quorate import OutcomeUnknown, Simulation, Unavailable
from quorate.raft.driver.requests import Backup
from quorate.raft.machines import kv_history, kv_leases, kv_transactions
from quorate.raft.machines.kv import COMPACTED, DONE, KeyValue
from quorate.raft.machines.kv_commands import PUT
from quorate.transport_sim.recovery import Recovery
from quorate.transport_sim.successors import restored
from quorate.transport_sim.workloads.processes import start_processes
from quorate.transport_sim.world.rng import RandomSource

SEEDS = range(4)


class Holders:
    """Clients that take a place under a lease, as the recipes do, and note the numbers that they are given."""

    def __init__(self):
        self.leases = []
        self.tokens = []

    def hold(self, client):
        while True:
            try:
                lease = (yield client.call(kv_leases.grant(client.rng.between(100, 600)))).value[0]
                self.leases.append(lease)
                key = b"lock/%d" % lease
                taken = yield client.call(kv_transactions.encode([], [(PUT, key, b"", lease)], []))
                if taken.outcome == DONE:
                    self.tokens.append(taken.value[1])
            except OutcomeUnknown, Unavailable:
                pass
            yield client.sleep(0.05)


def backup_of(simulation):
    """Returns a backup of the simulated cluster, from whichever node gives one."""
    found = []
    while not found:
        for host in simulation.hosts:
            if host.actor is not None and not host.is_witness:
                host.tell(Backup(lambda error, result: found.append(result) if error is None else None))
        simulation.advance(0.3)
    snapshot, chunks = found[0]
    return snapshot, b"".join(chunks)


@pytest.mark.contract("M14")
@pytest.mark.parametrize("seed", SEEDS)
def test_restored_cluster_reuses_no_revision_token_or_lease_id(seed):
    lost, new = Holders(), Holders()
    simulation = Simulation(seed, 3, seconds=5, machine=KeyValue, clients=(lost.hold, lost.hold))
    simulation.start()
    if seed:  # else the store has not begun to count
        simulation.advance(2)
    backup, content = backup_of(simulation)
    simulation.advance(1)
    while len(lost.tokens) < 10:
        simulation.advance(1)

    cluster = restored(simulation.cluster, RandomSource(seed), backup, content, ["a", "b", "c"])
    start_processes([new.hold, new.hold], cluster, {})
    simulation.advance(2)
    cluster.leader().crash()
    simulation.advance(2)
    recovery = Recovery(cluster)
    for host in cluster.hosts:
        if host.actor is None and host.starts:
            host.start()
    recovery.elect()
    recovery.converge()

    assert min(new.tokens) > max(lost.tokens)
    assert min(new.leases) > max(lost.leases)
    for host in recovery.settled:
        for token in (1, *lost.tokens):
            told = host.machine.inner.watcher(kv_history.changes(b"lock/", True, token + 1))()
            assert told.outcome == COMPACTED, "whoever remembers the lost cluster is told so, by every member"
    simulation.close()
    cluster.close()
