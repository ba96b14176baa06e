"""Random and malformed commands, entries and snapshots have the effects that the models predict."""

import pytest

from quorate.transport_sim.workloads.store import small
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.rng import RandomSource
from tests.transport_sim.drills.bursts import entries, indexes, origins, results, store

SEEDS = range(20)  # more than other drills have, since bursts are mostly random
BURSTS = 10  # of each test, for each seed


def sources(seed):
    return [RandomSource(seed, name=f"burst {number}") for number in range(BURSTS)]


@pytest.mark.contract("C6", "C7", "N4")
@pytest.mark.parametrize("seed", SEEDS)
def test_store_agrees_with_its_model(seed):
    for rng in sources(seed):
        store.run(store.StoreBurst, rng)


@pytest.mark.contract("C6", "N4")
@pytest.mark.parametrize("seed", SEEDS)
def test_store_with_many_keys_and_leases_agrees_with_its_model(seed):
    for rng in sources(seed):
        store.run(store.WideBurst, rng)


@pytest.mark.contract("C6")
@pytest.mark.parametrize("seed", SEEDS)
def test_increments_and_evictions_agree_with_the_model(seed):
    for rng in sources(seed):
        store.run(store.CacheBurst, rng)


@pytest.mark.contract("C6", "C7", "N4")
@pytest.mark.parametrize("seed", SEEDS)
def test_store_with_overdue_keys_agrees_with_its_model(seed):
    for rng in sources(seed):
        store.run(store.DowntimeBurst, rng)


@pytest.mark.contract("C6")
@pytest.mark.parametrize("seed", SEEDS)
def test_moving_windows_agree_with_the_model(seed):
    for rng in sources(seed):
        store.run(store.WindowBurst, rng)


@pytest.mark.contract("Q1", "Q2", "Q4")
@pytest.mark.parametrize("seed", SEEDS)
def test_queues_agree_with_their_model(seed):
    for rng in sources(seed):
        store.run(store.QueueBurst, rng)


@pytest.mark.contract("Q1", "Q2", "Q4")
@pytest.mark.parametrize("seed", SEEDS)
def test_queues_agree_with_their_model_although_others_write_to_their_keys(seed):
    for rng in sources(seed):
        store.run(store.SharedQueueBurst, rng)


@pytest.mark.contract("C6")
@pytest.mark.parametrize("seed", SEEDS)
def test_store_agrees_with_its_model_at_every_feature_level(seed):
    for rng in sources(seed):
        store.run_upgrades(rng)


@pytest.mark.contract("C1", "C5")
@pytest.mark.parametrize("seed", SEEDS)
def test_sessions_of_the_store_agree_with_their_model(seed):
    for rng in sources(seed):
        entries.run(entries.StoreEntries, rng)


@pytest.mark.contract("C1", "C5", "M16")
@pytest.mark.parametrize("seed", SEEDS)
def test_sessions_of_a_users_machine_agree_with_their_model(seed):
    for rng in sources(seed):
        entries.run(entries.MachineEntries, rng)


@pytest.mark.contract("N10", "N11")
@pytest.mark.parametrize("seed", SEEDS)
def test_indexes_stay_sorted_with_bounded_work(seed):
    for rng in sources(seed):
        indexes.run(rng)


@pytest.mark.contract("A3")
@pytest.mark.parametrize("seed", SEEDS)
def test_results_survive_encoding_and_damaged_ones_are_refused(seed):
    for rng in sources(seed):
        results.run(rng)


@pytest.mark.contract("C12")
@pytest.mark.parametrize("seed", SEEDS)
def test_first_entries_show_whether_a_cluster_began_as_the_store(seed):
    for rng in sources(seed):
        origins.run(rng)


@pytest.mark.parametrize(
    ("module", "owner", "method", "test", "promises"),
    [
        ("kv_queue_index", "QueueIndex", "_follow_dead", test_queues_agree_with_their_model, {"Q1", "Q4"}),
        ("kv_queues", "Queues", "subscribe", test_queues_agree_with_their_model, {"Q3"}),
        ("kv", "KeyValue", "_put_all", test_sessions_of_the_store_agree_with_their_model, {"C1", "C6"}),
        ("state_digest", "StateDigest", "_compare", test_sessions_of_a_users_machine_agree_with_their_model, {"M16"}),
    ],
)
def test_method_that_does_nothing_is_found(module, owner, method, test, promises, monkeypatch):
    monkeypatch.setattr(getattr(small(module), owner), method, lambda *arguments: None)

    with pytest.raises(InvariantError) as raised:
        for seed in SEEDS:
            test(seed)

    assert raised.value.invariant in promises
