"""Random runs interleave the slices of a typed machine's work with every kind of fault."""

from contextlib import suppress

import pytest

from quorate import QuorateError, Simulation
from quorate.transport_sim.faults.kinds import KINDS
from quorate.transport_sim.workloads.bank import First
from tests.deploys.rollouts import Releases
from tests.support.seeds import first_seed, reach_all
from tests.workloads import simulation

pytestmark = [pytest.mark.contract("N11"), pytest.mark.long, pytest.mark.background]

KIND_OF = {"stall": "slow-disk", "change": "membership"}  # decisions that are not named after their kind
EXCLUSIVE = ("lasting", "usurper")  # they suspend all other faults, so only runs of a user's typed machine have them


def faults_between_slices(seed):
    """Run a seed if it has sliced work, and return the kinds of faults that have struck while some was suspended."""
    run = Simulation(seed, nodes=3, seconds=4)
    setting = run.cluster.setting
    if run.deploys is None or not setting.sliced_work:
        run.close()
        return set()
    constant = {"latency", "drift"} if setting.drift_ppm else {"latency"}
    seen = set()

    def watch(kind, key):
        if any(host.starts and host.node.log.is_paused for host in run.hosts):
            seen.update(constant, [KIND_OF.get(kind, kind)])

    run.cluster.rng.decision_log.watch = watch
    run.run().check()
    return seen


@pytest.mark.recorded_seed
def test_every_kind_of_fault_strikes_between_two_slices():
    reach_all({*KINDS} - {*EXCLUSIVE}, faults_between_slices, range(1000), record="every fault between slices")


def depositor(client):
    while True:
        with suppress(QuorateError):
            yield First.on(client).add(1)
        yield client.sleep(0.1)


@pytest.mark.parametrize("kind", EXCLUSIVE)
def test_work_is_sliced_during_an_exclusive_fault(kind):
    def rests_meanwhile(seed):
        run = Simulation(seed, nodes=3, seconds=4, machine=First, clients=[depositor], second_process=False)
        if not (getattr(run._profile, kind) and run.cluster.setting.sliced_work):
            run.close()
            return False
        seen = set()
        run.cluster.turn_checks.append(lambda host: seen.add(host.slicer.is_resting and run._injector.held))
        run.run().check()
        return True in seen

    first_seed(rests_meanwhile, range(200))


def test_sliced_run_is_repeatable():
    seed = first_seed(lambda seed: simulation(seed, Releases).cluster.setting.long_work)

    first, again = (simulation(seed, Releases).run().check() for _ in range(2))

    assert first.faults["slices"]
    assert again.digest == first.digest
