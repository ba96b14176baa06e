"""Each drill passes, and notices work that is late or needless."""

import pytest

from quorate.raft.driver import backlog, idle_snapshots
from quorate.raft.driver.shared_snapshots import SharedSnapshots
from quorate.transport_sim.world.checker_state import InvariantError
from tests.seeds import CLUSTER_SECONDS
from tests.transport_sim.drills.loads.rotation import DRILLS, drill_of, run_drill


def test_any_forty_seeds_have_each_drill():
    assert {drill_of(seed, CLUSTER_SECONDS) for seed in range(1234, 1274)} >= set(DRILLS)


@pytest.mark.long
@pytest.mark.contract("N9", "N10", "N12", "N14", "O3", "R7")
@pytest.mark.parametrize("name", DRILLS)
def test_drill_passes(name):
    run_drill(name, 1)


@pytest.mark.parametrize(
    ("name", "bug", "promise"),
    [
        ("slow commands", (backlog, "MAX_WAIT_S", 4), "R7"),
        ("an idle machine", (idle_snapshots, "IDLE_MS", 700), "T5"),
        ("shared snapshots", (SharedSnapshots, "_may_store", lambda self: False), "N12"),
    ],
)
def test_wrong_rule_is_noticed(monkeypatch, name, bug, promise):
    monkeypatch.setattr(*bug)

    with pytest.raises(InvariantError, match=f"drill with {name}") as raised:
        run_drill(name, 1)

    assert raised.value.invariant == promise
