"""Deliberate bugs around state machines that are being restored while their nodes go on (contract N7)."""

from __future__ import annotations

from .mutation import Mutation, in_core

_SCENARIOS = "tests/transport_sim/test_scenarios_restoring.py"

RESTORING = (
    in_core(
        "commands applied to a half-restored state machine",
        "log",
        "        if last < first or self.is_held or self.is_paused:\n",
        "        if last < first or self.is_paused:\n",
    ),
    Mutation(
        "stale read of a half-restored state machine",
        (
            (
                "raft/driver/actor.py",
                "        if self.node.snapshots.restoring is not None:\n",
                "        if self.node.snapshots.restoring is not None and read.consistency != STALE:\n",
            ),
            (
                "raft/driver/machine_reads.py",
                "            if self._node.snapshots.restoring is not None:\n",
                "            if self._node.snapshots.restoring is not None and stale_at is None:\n",
            ),
        ),
        _SCENARIOS,
    ),
    in_core(
        "campaigns while its state machine is being restored",
        "members/eligibility",
        " or node.snapshots.restoring is not None:\n",
        ":\n",
        "tests/transport_sim/test_scenarios_restoring.py",
    ),
    Mutation(
        "restoring again and again counts as progress",
        (("raft/progress.py", "(index, taken_bytes) > self._max_restored:\n", "self.restoring is not None:\n"),),
        _SCENARIOS,
    ),
    Mutation(
        "a member that restores counts as caught up",
        (("raft/reconfiguration.py", "progress.restoring is not None:\n", "False:\n"),),
        _SCENARIOS,
    ),
)
