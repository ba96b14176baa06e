"""A second cluster shares the network with the first: stray messages between them affect neither."""

from itertools import takewhile

import pytest

from quorate import Simulation
from quorate.transport_sim import neighbour
from quorate.transport_sim.neighbour import BOOTSTRAPPED, RECOVERED, RESTORED
from tests.support.seeds import first_run


def run_beside(monkeypatch, origin, reached=lambda run: True, **settings):
    """Return a run in which messages strayed to or from a second cluster of this origin."""
    monkeypatch.setattr(neighbour, "SHARES", {origin: 1.0})
    return first_run(
        lambda seed: Simulation(seed, nodes=3, faults=("crash",), seconds=4, **settings),
        lambda run: run.neighbour is not None and run.neighbour.strayed and reached(run),
    )


def shared_commands(run):
    pairs = zip(run.cluster.checker.commands, run.neighbour.cluster.checker.commands, strict=False)
    return sum(takewhile(bool, (ours == theirs for ours, theirs in pairs)))


@pytest.mark.contract("M9")
@pytest.mark.long
def test_both_clusters_work_despite_stray_messages(monkeypatch):
    run = run_beside(monkeypatch, BOOTSTRAPPED)

    assert len(run.neighbour.cluster.checker.committed) > 2


@pytest.mark.contract("M9", "C1", "M10")
@pytest.mark.parametrize("origin", [RECOVERED, RESTORED])
@pytest.mark.parametrize("storage", ["model", "real"])
@pytest.mark.extended
def test_derived_cluster_shares_a_history_prefix_and_then_diverges(monkeypatch, origin, storage):
    def continues_a_session(run):
        has_grown = len(run.neighbour.cluster.checker.memberships.newest.voters) == 3  # a run may end before that
        return has_grown and run.cluster.situations.reached["session-outlived-cluster"] and shared_commands(run) > 10

    run = run_beside(monkeypatch, origin, continues_a_session, storage=storage)

    assert run.cluster.situations.reached[f"{origin}-beside-old"] == 1
    first, second = run.cluster.checker, run.neighbour.cluster.checker
    assert min(len(first.commands), len(second.commands)) > shared_commands(run)
    assert second.memberships.newest.cluster not in (0, first.memberships.newest.cluster)


def test_each_kind_of_second_cluster_is_drawn_with_the_expected_frequency(monkeypatch):
    monkeypatch.setattr(neighbour, "SHARES", {BOOTSTRAPPED: 0.2, RECOVERED: 0.2, RESTORED: 0.2})
    origins = [Simulation(seed, nodes=1).neighbour for seed in range(60)]

    for origin in (BOOTSTRAPPED, RECOVERED, RESTORED):
        assert 4 <= sum(one is not None and one._origin == origin for one in origins) <= 20
    assert None in origins
