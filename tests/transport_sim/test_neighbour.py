"""A second cluster shares the network with the first: stray messages between them affect neither."""

import pytest

from transport_sim import Simulation, neighbour
from transport_sim.neighbour import BOOTSTRAPPED, RECOVERED, RESTORED


def run_beside(monkeypatch, origin, seed, **settings):
    """Run a simulation with a second cluster of this origin; no promise is broken."""
    monkeypatch.setattr(neighbour, "SHARES", {origin: 1.0})
    run = Simulation(seed, nodes=3, seconds=4, **settings)
    result = run.run()
    assert result.violation is None
    assert run.neighbour.strayed
    return run, result


@pytest.mark.contract("M9")
@pytest.mark.long
def test_both_clusters_work_despite_stray_messages(monkeypatch):
    run, _ = run_beside(monkeypatch, BOOTSTRAPPED, 1, faults=("crash",))

    assert len(run.neighbour.cluster.checker.committed) > 2


@pytest.mark.contract("M9", "C1", "M10")
@pytest.mark.parametrize("origin", [RECOVERED, RESTORED])
@pytest.mark.parametrize(("seed", "storage"), [(1, "model"), (2, "real")])
@pytest.mark.long
def test_derived_cluster_shares_a_history_prefix_and_then_diverges(monkeypatch, origin, seed, storage):
    run, result = run_beside(monkeypatch, origin, seed, faults=("crash",), storage=storage)

    assert result.situations[f"{origin}-beside-old"] == 1
    assert result.situations["session-outlived-cluster"]
    first, second = run.cluster.checker, run.neighbour.cluster.checker
    past = next(
        at for at, (one, other) in enumerate(zip(first.commands, second.commands, strict=False)) if one != other
    )
    assert past > 10
    assert len(first.commands) > past
    assert len(second.commands) > past
    assert second.memberships.newest.cluster not in (0, first.memberships.newest.cluster)
    assert len(second.memberships.newest.voters) == 3


def test_each_kind_of_second_cluster_is_drawn_with_the_expected_frequency(monkeypatch):
    monkeypatch.setattr(neighbour, "SHARES", {BOOTSTRAPPED: 0.2, RECOVERED: 0.2, RESTORED: 0.2})
    origins = [Simulation(seed, nodes=1).neighbour for seed in range(60)]

    for origin in (BOOTSTRAPPED, RECOVERED, RESTORED):
        assert 4 <= sum(one is not None and one._origin == origin for one in origins) <= 20
    assert None in origins
