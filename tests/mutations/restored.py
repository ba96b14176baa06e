"""Deliberate bugs in clusters that are made of a backup or of a survivor (contract M9 and M14)."""

from __future__ import annotations

from .mutation import Mutation

_SIMULATED = "tests/transport_sim/test_restored_numbers.py"
_LOCAL = "tests/cluster/test_restored_clusters.py"

RESTORED = (
    Mutation(
        "a restored cluster gives out revisions again",
        (("raft/machines/kv.py", "        self.revision = max(self.revision + count, floor)\n", ""),),
        _SIMULATED,
    ),
    Mutation(
        "a restored cluster gives out leases again",
        (("raft/machines/kv.py", "        self._leases.last = max(self._leases.last + count, floor)\n", ""),),
        _SIMULATED,
    ),
    Mutation(
        "a store that has not counted begins where the lost cluster began",
        (
            (
                "raft/machines/kv.py",
                "        self._count()\n        self.revision = max(",
                "        if not self.revision:\n            return\n        self.revision = max(",
            ),
        ),
        _SIMULATED,
    ),
    Mutation(
        "a restore does not read the clock",
        (("actors/storage/bootstrap.py", "gap, time.time(), ", "gap, 0, "),),
        _LOCAL,
    ),
    Mutation(
        "an older backup that is restored after a newer one repeats its numbers",
        (("actors/storage/new_cluster.py", "    return floor\n", "    return 0\n"),),
    ),
    Mutation(
        "a restore trusts a clock that is behind",
        (("raft/machines/kv.py", "max(self.revision + count, floor)", "floor or self.revision + count"),),
        _LOCAL,
    ),
    Mutation(
        "a machine whose skip_numbers has no floor skips only the gap",
        (("actors/storage/new_cluster.py", "saved, max(count, floor))", "saved, count)"),),
        _LOCAL,
    ),
    Mutation(
        "a watch waits for revisions that only the lost cluster had",
        (
            (
                "quorate/client/store/watches.py",
                "        if self._is_certain or revision > newest + 1 + self._allowed:\n",
                "        if self._is_certain:\n",
            ),
        ),
        _LOCAL,
    ),
    Mutation(
        "a running member counts as a survivor",
        (("actors/storage/real_disk.py", "not files.try_lock(lock, shared=True)", "False"),),
        _LOCAL,
    ),
)
