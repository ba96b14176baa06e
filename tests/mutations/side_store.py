"""Deliberate bugs in the store beside a user's state machine."""

from __future__ import annotations

from .mutation import Mutation, in_core

SIMULATED = "tests/transport_sim/test_side_store.py::test_store_workload_reaches_locks_and_snapshots"
UNIT = "tests/machines/test_side_store.py"

SIDE_STORE = (
    in_core(
        "side store gets no log time",
        "machines/sessions",
        "        self._timed_store.pass_time(now_ms)\n",
        "",
        SIMULATED,
    ),
    in_core(
        "side store is missing from snapshots",
        "machines/side_store",
        "return self.store.snapshot() if self.is_used else None",
        "return None",
        SIMULATED,
    ),
    in_core(
        "side store applies a retried command again",
        "machines/sessions",
        "        table.keep(session, command.sequence, reply)\n",
        "",
        SIMULATED,
    ),
    in_core(
        "side store applies entries from below its feature level",
        "machines/sessions",
        "if self._level_at(entry.index) < STORE_LEVEL:",
        "if False:",
        UNIT,
    ),
    Mutation(
        "side store reissues fencing tokens after a restore",
        (("actors/storage/new_cluster.py", "\n    store.skip_numbers(count, floor)\n", "\n"),),
        UNIT,
    ),
)
