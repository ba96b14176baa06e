"""Random runs interleave the slices of a typed machine's work with every kind of fault."""

from contextlib import suppress

import pytest

from quorate import QuorateError, Simulation
from quorate.transport_sim.faults.kinds import KINDS
from quorate.transport_sim.workloads.bank import First
from tests.deploys.rollouts import Releases
from tests.support.seeds import first_seed, reach_all
from tests.workloads import simulation

pytestmark = [pytest.mark.contract("N11"), pytest.mark.long]

KIND_OF = {"stall": "slow-disk", "change": "membership"}  # decisions that are not named after their kind


def depositor(client):
    while True:
        with suppress(QuorateError):
            yield First.on(client).add(1)
        yield client.sleep(0.1)


def faults_between_slices(seed):
    """Run a seed with much long work, and return the kinds of faults that have struck while some was suspended."""
    run = Simulation(seed, nodes=3, seconds=6, machine=First, clients=[depositor], second_process=False)
    setting = run.cluster.setting
    setting.sliced_work = 1.0
    setting.long_work = 0.8
    constant = {"latency", "drift"} if setting.drift_ppm else {"latency"}
    seen = set()

    def watch(kind, key):
        if any(host.slicer.is_resting for host in run.hosts):
            seen.update(constant, [KIND_OF.get(kind, kind)])

    run.cluster.rng.decision_log.watch = watch
    run.run().check()
    return seen


@pytest.mark.recorded_seed
def test_every_kind_of_fault_strikes_between_two_slices():
    kinds = {*KINDS} - {"torn-write"}  # rare in runs this short, so it has a scenario

    reach_all(kinds, faults_between_slices, range(300), record="every fault between slices")


def test_sliced_run_is_repeatable():
    seed = first_seed(lambda seed: simulation(seed, Releases).cluster.setting.long_work)

    first, again = (simulation(seed, Releases).run().check() for _ in range(2))

    assert first.faults["slices"]
    assert again.digest == first.digest
