"""Deliberate bugs in clusters that are made of another one: of a member's disk, or of a backup (contract M9)."""

from __future__ import annotations

from .mutation import Mutation, in_core

CLUSTERS = (
    Mutation(
        "recovered cluster keeps the id of the old one",
        (
            (
                "raft/members/recovery.py",
                "incarnations=bound, cluster=cluster)",
                "incarnations=bound, cluster=old.cluster)",
            ),
            ("raft/members/recovery.py", "restored.base, cluster=cluster)", "restored.base, cluster=old.cluster)"),
        ),
    ),
    in_core(
        "id of a recovered cluster is not stored",
        "members/recovery",
        "restored.base, cluster=cluster)",
        "restored.base)",
    ),
    in_core(
        "who joins a recovered cluster believes the id that its log begins with",
        "follower",
        "            node.identity.take_over(log.configurations.all, message.cluster)\n",
        "            pass\n",
    ),
    in_core(
        "restored cluster keeps the id of the old one",
        "members/recovery",
        "        cluster=cluster,\n        feature_level=",
        "        cluster=old.cluster,\n        feature_level=",
    ),
    in_core("log time restarts in a restored cluster", "members/recovery", "backup.stamp_ms, new)", "0, new)"),
    in_core(
        "backup without sessions",
        "driver/machine_reads",
        "result = (self._described(), self._machine.snapshot())",
        "result = (self._described(), [bytes(8)] + list(self._machine._snapshots.snapshot()))",
    ),
)
