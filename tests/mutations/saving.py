"""Deliberate bugs around snapshots that fail, take long or are large (contract N8 to N10)."""

from __future__ import annotations

from .mutation import Mutation, in_core

_FAILING = "tests/transport_sim/test_scenarios_failing_snapshots.py"
_LARGE = "tests/transport_sim/test_scenarios_large_states.py"
_LONG = "tests/transport_sim/test_scenarios_long_snapshots.py"

SAVING = (
    in_core(
        "failed snapshot tried again at once",
        "driver/snapshot_schedule",
        "        self._retries.attempted(now)\n",
        "",
        _FAILING,
    ),
    in_core(
        "failed snapshot forgets the size of the log",
        "driver/snapshot_schedule",
        "        node.log.applied_bytes += self._covered_bytes\n",
        "",
        _FAILING,
    ),
    in_core(
        "long snapshots of several members at once",
        "driver/snapshot_schedule",
        "        if not self._has_turn(members, now - self._goal[1]):\n",
        "        if False:\n",
        _LONG,
    ),
    in_core(
        "snapshots of a large state as often as of a small one",
        "driver/snapshot_schedule",
        "        if is_small and not self.has_grown(MAX_THRESHOLD_MULTIPLE):\n",
        "        if False:\n",
        _LARGE,
    ),
    in_core(
        "members begin their snapshots at the same entry",
        "driver/snapshot_schedule",
        "        return members[log.applied_index // turn % len(members)] == node.id\n",
        "        return True\n",
        _LARGE,
    ),
    in_core(
        "leader keeps leading during its long snapshot",
        "driver/snapshot_schedule",
        "        if self._has_handed_over or not self._can_be_spared(leading, now):\n",
        "        if True:\n",
        _LONG,
    ),
    Mutation(
        "part of a failed snapshot stays on the disk",
        (("actors/storage/transfers.py", "            yield store.drop_snapshot()\n", ""),),
        "tests/actors/test_directory_storage.py",
    ),
)
