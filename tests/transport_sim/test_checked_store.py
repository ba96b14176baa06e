"""The real key-value store agrees with the simulator's model. `tests/mutations/key_value.py` has bugs that it finds."""

import ast
import sys
from pathlib import Path

import pytest

from quorate import Simulation
from quorate.raft.machines import kv, kv_history
from quorate.transport_sim.workloads import cache_model, queue_model, store, store_model, workload
from quorate.transport_sim.world.rng import RandomSource
from tests.support.seeds import first_run


@pytest.mark.parametrize("small_share", [0.0, 1.0], ids=["shipped limits", "small limits"])
@pytest.mark.contract("C6", "C7")
@pytest.mark.long
def test_store_agrees_with_the_model_in_a_run_that_uses_every_command(small_share, monkeypatch):
    monkeypatch.setattr(store, "SMALL_SHARE", small_share)
    monkeypatch.setattr(store, "HOSTILE_SHARE", 1.0)
    monkeypatch.setattr(store, "CACHE_SHARE", 1.0)
    monkeypatch.setattr(store, "TIME_FROM_MS", (0,))
    monkeypatch.setattr(workload, "QUOTA_SHARE", 1.0)
    monkeypatch.setattr(workload, "CACHE_KEYS", workload.CACHE_KEYS[-1:])
    # Only bursts send the queues' queries, and only small stores get their commands.
    unused = {"queue-count", "queue-wait", *(() if small_share else queue_model.COMMANDS)}

    def uses_everything(simulation):
        oracle = simulation.workload._oracle
        return (
            {command[0] for command in oracle.meanings.values()} == set(store._ENCODERS) - unused
            and any(lease.is_implicit for state in oracle.states for lease in state.leases.values())
            and any(0 < state.quota < state.used_bytes for state in oracle.states)
            and oracle.states[-1].evictions > 3
            and oracle.states[-1].clock is not None
            and len(simulation.workload.additions.operations) > 20
            and any(step[0] == "expire" for _, step, _ in oracle._steps)
        )

    oracle = first_run(lambda seed: Simulation(seed, 1, "none", seconds=20), uses_everything).workload._oracle

    assert (oracle.module is kv) == (not small_share)
    assert (oracle.states[-1].histories[0].first > 2) == bool(small_share)


def test_small_limits_do_not_affect_real_stores():
    assert store._small_store().kv_history.MAX_CHANGES < 100 < kv_history.MAX_CHANGES


def test_replica_restored_from_a_backup_advances_counters_and_keeps_leases():
    oracle = store.Oracle(RandomSource(0))
    old, new = store.CheckedStore(oracle, 1), store.CheckedStore(oracle, 1)
    old.apply(oracle.encode(("grant", 100)))
    old.apply(oracle.encode(("transaction", (), (("put", b"k", b"v", 1),), ())))

    new.restore(old.snapshot())
    new.skip_numbers(1000)

    compacted = new.watcher(oracle.encode(("changes", b"k", False, 2)))()
    assert (compacted.outcome, compacted.value) == (kv.COMPACTED, 1003)
    new.pass_time(101)
    assert new.watcher(oracle.encode(("changes", b"k", False, 1003)))().value == (1004, [(1003, b"k", None)])
    assert new.apply(oracle.encode(("grant", 100))).value == (1002, 100)


@pytest.mark.parametrize("model", [store_model, cache_model, queue_model])
def test_model_does_not_import_the_product(model):
    nodes = ast.walk(ast.parse(Path(model.__file__).read_text(encoding="utf-8")))
    imports = {ast.unparse(node) for node in nodes if isinstance(node, (ast.Import, ast.ImportFrom))}
    imported = {line.split()[1] for line in imports - {"from . import cache_model, queue_model"}}

    assert {name.partition(".")[0] for name in imported} <= sys.stdlib_module_names
