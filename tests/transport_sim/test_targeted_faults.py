"""Targeted faults cope with what an earlier fault of the same instant has done to their host."""

import pytest

from quorate import Simulation
from quorate.transport_sim.faults.fault_profile import THEMES


def with_targeted_faults():
    for seed in range(100):
        simulation = Simulation(seed, 5, ("worst-moment", "membership", "transfer"), climate="hostile")
        if targeted := simulation.races:
            return simulation, targeted
    raise AssertionError("no seed has targeted faults")


@pytest.mark.parametrize("theme", THEMES)
def test_every_race_can_strike_a_host_that_has_just_restarted_empty(theme):
    for number in range(len(with_targeted_faults()[1]._themes()[theme])):
        simulation, targeted = with_targeted_faults()
        simulation.start()
        host = simulation.cluster.hosts[0]
        host.crash()
        host.lose_disk()
        host.start()
        assert not host.node.configuration.members

        for _ in targeted._themes()[theme][number].strike(host) or ():
            pass
        simulation.close()
