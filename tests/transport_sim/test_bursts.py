"""Bursts pass with the real machines, and name the promise that a bug in them breaks."""

import pytest

from quorate.transport_sim.workloads.store import small
from quorate.transport_sim.world.checker_state import InvariantError
from tests.transport_sim.drills.bursts.rotation import BURSTS, SECONDS_PER_BURST, run_bursts

ROUND_S = SECONDS_PER_BURST * len(BURSTS)


@pytest.mark.contract("C1", "C5", "C6", "C7", "Q1", "Q2", "Q4")
@pytest.mark.parametrize("seed", range(5))
def test_machines_agree_with_their_models_in_every_kind_of_burst(seed):
    run_bursts(seed, ROUND_S)


@pytest.mark.long
@pytest.mark.parametrize(
    ("module", "owner", "method", "promises"),
    [
        ("kv_queue_index", "QueueIndex", "_follow_dead", {"Q1", "Q4"}),
        ("kv_queues", "Queues", "subscribe", {"Q3"}),
        ("kv", "KeyValue", "_put_all", {"C1", "C6"}),
        ("state_digest", "StateDigest", "_compare", {"M16"}),
    ],
)
def test_method_that_does_nothing_is_found(module, owner, method, promises, monkeypatch):
    monkeypatch.setattr(getattr(small(module), owner), method, lambda *arguments: None)

    with pytest.raises(InvariantError) as raised:
        run_bursts(0, 40 * ROUND_S)

    assert raised.value.invariant in promises
