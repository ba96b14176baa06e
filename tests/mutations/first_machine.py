"""Deliberate bugs in how a store-only cluster adds its first machine."""

from __future__ import annotations

from .mutation import in_core

STORIES = "tests/cluster/test_first_machine.py"

FIRST_MACHINE = (
    in_core(
        "first machine is added once a majority has it",
        "members/machine_addition",
        "if self._poll.silent():",
        "if len(self._poll.responses()) < len(self._poll.silent()):",
        f"{STORIES}::test_rollback_works_until_every_replica_has_the_machine[log]",
    ),
    in_core(
        "first machine leaves the store out of snapshots",
        "machines/first_machine",
        "        self.side.is_used = True\n",
        "",
        f"{STORIES}::test_all_at_once[1-Visits-log]",
    ),
)
