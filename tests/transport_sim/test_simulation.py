import pytest

from quorate import Simulation
from quorate.transport_sim.faults.fault_profile import CLIMATES, STRUCK
from quorate.transport_sim.faults.kinds import KINDS, parse_kinds


@pytest.mark.parametrize(
    "nodes", [1, 2, 3, 4, *(pytest.param(nodes, marks=pytest.mark.extended) for nodes in range(5, 9)), 9]
)
@pytest.mark.long
def test_any_number_of_nodes_works(nodes):
    result = Simulation(1, nodes=nodes, seconds=3).run()
    assert result.violation is None
    assert result.elections >= 1
    assert result.commits > 1


@pytest.mark.parametrize("climate", CLIMATES)
@pytest.mark.parametrize("seed", range(2))
@pytest.mark.long
def test_no_violation_under_any_fault_profile(climate, seed):
    assert Simulation(seed, seconds=5, climate=climate).run().violation is None


@pytest.mark.long
def test_drawn_and_explicit_fault_profiles_give_the_same_run():
    simulation = Simulation(5, seconds=3)
    lines = []
    result = simulation.run()
    again = Simulation(5, seconds=3, trace=lines.append)
    assert Simulation(5, seconds=3, climate=lines[0]["climate"]).run() == result == again.run()


@pytest.mark.parametrize("seed", range(5))
@pytest.mark.long
def test_calm_profile_injects_no_disruptive_faults(seed):
    faults = Simulation(seed, seconds=5, climate="calm").run().faults
    assert not set(faults) & {*STRUCK, "worst-moment", "bit-rot", "torn-write", "usurper", "restart"}


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.extended
def test_any_single_kind_of_fault_is_survived(kind):
    assert Simulation(1, faults=(kind,), seconds=5, climate="hostile").run().violation is None


@pytest.mark.long
@pytest.mark.parametrize("seed", range(5))
def test_fault_free_run_has_exactly_one_election(seed):
    result = Simulation(seed, faults=(), seconds=5).run()

    assert result.violation is None
    assert not result.faults
    assert result.elections == 1


@pytest.mark.extended
def test_all_fault_kinds_are_injected():
    kinds = {
        "drop", "duplicate", "reorder", "cut", "partition", "one-way", "bridge", "ring", "crash", "rolling-restart",
        "restart", "worst-moment", "lost-write", "late", "pause", "usurper", "busy", "stall", "clock-jump",
        "disk-error", "disk-full", "torn-write",
    }  # fmt: skip
    seeds = iter(range(1, 80, 4))
    while kinds:
        kinds -= set(Simulation(next(seeds), climate="hostile", seconds=8).run().faults)


def test_fault_kinds_are_parsed():
    assert parse_kinds("all") == KINDS
    assert parse_kinds("none") == ()
    assert parse_kinds("drop, crash") == ("drop", "crash")
    with pytest.raises(
        ValueError, match="unknown fault 'gremlins'; use all, none, or a comma-separated list of latency"
    ):
        parse_kinds("drop,gremlins")


@pytest.mark.long
def test_simulation_leaks_no_actors():
    from pykka import ActorRegistry

    before = len(ActorRegistry.get_all())
    Simulation(1, seconds=2).run()
    assert len(ActorRegistry.get_all()) == before
