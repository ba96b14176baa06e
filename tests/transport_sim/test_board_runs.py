"""Some random runs exercise the actor as boards build it, without its optional features."""

from quorate.transport_sim.setting import BOARDS
from quorate.transport_sim.simulation import Simulation
from quorate.transport_sim.world.rng import RandomSource


def test_board_runs_install_snapshots_without_the_optional_features():
    seeds = [seed for seed in range(100) if RandomSource(seed).fork("setting").fork("boards").happens(BOARDS)]
    for seed in seeds:
        simulation = Simulation(seed, 3, seconds=3)
        result = simulation.run()
        result.check()
        actors = [host.actor.behaviour for host in simulation.hosts if host.actor is not None]
        assert actors
        assert all(actor.snapshots is None and not actor.node.extensions for actor in actors)
        if result.snapshots_installed:
            return
    raise AssertionError(f"none of the seeds {seeds} installs a snapshot")
