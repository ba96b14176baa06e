"""Generated initial states are reachable in Raft: every past leader had a majority, whose votes cannot be reused."""

import pytest

from quorate.raft.quorum import majority
from quorate.transport_sim.world.delays import DiskSpeed
from quorate.transport_sim.world.disk import SimDisk
from quorate.transport_sim.world.initial_state import TERMS, write_initial_state
from quorate.transport_sim.world.rng import RandomSource
from quorate.transport_sim.world.scheduler import Scheduler


def past(seed, nodes):
    scheduler = Scheduler()
    rng = RandomSource(seed)
    disks = {
        f"n{number}": SimDisk(scheduler, rng, DiskSpeed(), lambda number: None, lambda write: None)
        for number in range(1, nodes + 1)
    }
    write_initial_state(rng, disks)
    return disks


@pytest.mark.parametrize("nodes", [2, 3, 4, 5])
def test_term_that_had_a_leader_cannot_be_won_again(nodes):
    led = set()
    for seed in range(500):
        disks = past(seed, nodes).values()
        for term in {entry.term for disk in disks for entry in disk.entries}:
            spent = sum(disk.term > term or (disk.term == term and disk.vote is not None) for disk in disks)
            assert spent >= majority(nodes), (seed, term)
            led.add(term)
    assert led == set(range(1, TERMS + 1))


def test_initial_logs_satisfy_log_matching():
    for seed in range(500):
        prefixes = {}
        for disk in past(seed, 5).values():
            assert disk.term >= max([entry.term for entry in disk.entries], default=0)
            for length in range(1, len(disk.entries) + 1):
                last = disk.entries[length - 1]
                assert last.index == length
                assert prefixes.setdefault((last.index, last.term), disk.entries[:length]) == disk.entries[:length]


def test_initial_states_include_longer_logs_with_older_terms():
    behind_but_longer = 0
    for seed in range(200):
        disks = list(past(seed, 3).values())
        behind_but_longer += any(
            one.term < other.term and len(one.entries) > len(other.entries) for one in disks for other in disks
        )
    assert behind_but_longer > 20
