"""Deliberate bugs in clusters that are made of another one: of a member's disk, or of a backup (contract M9)."""

from __future__ import annotations

from .mutation import BURSTS, Mutation, in_actors, in_core

_IN_PLACE = "tests/raft/test_recovery.py"  # release 0.1 offered this function; `quorate recover` does not use it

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
        _IN_PLACE,
    ),
    in_core(
        "id of a recovered cluster is not stored",
        "members/recovery",
        "restored.base, cluster=cluster)",
        "restored.base)",
        _IN_PLACE,
    ),
    in_core(
        "a joiner of a recovered cluster adopts the first id in its log",
        "follower",
        "            node.identity.take_over(log.configurations.all, message.cluster)\n",
        "            pass\n",
        _IN_PLACE,
    ),
    in_core(
        "restored cluster keeps the id of the old one",
        "members/recovery",
        "cluster=cluster,\n        feature_level=old.feature_level,\n    )",
        "cluster=old.cluster,\n        feature_level=old.feature_level,\n    )",
    ),
    in_core("log time restarts in a restored cluster", "members/recovery", "skipped, backup.stamp_ms", "skipped, 0"),
    in_core(
        "backup without sessions",
        "driver/machine_reads",
        "return self._machine.snapshot()",
        "return [bytes(8)] + list(self._machine._snapshots.snapshot())",
    ),
    in_actors(
        "recover skips the first entry after the snapshot",
        "storage/member_state",
        "entry.index > covered]",
        "entry.index > covered + 1]",
    ),
    in_actors(
        "recover applies old entries at the newest feature level",
        "storage/member_state",
        "    core.follow_levels(lambda index: configurations.at(index).feature_level)\n",
        "",
    ),
    in_actors(
        "restore does not renumber the store beside a machine",
        "storage/new_cluster",
        "return with_store_skipped(content, count, floor)",
        "return content",
    ),
    in_actors(
        "restore leaves the fencing tokens behind the clock",
        "storage/new_cluster",
        "gap, self._floor, draw())",
        "gap, 0, draw())",
    ),
    in_core(
        "revocations are not in the snapshot",
        "machines/revocations",
        "[self.encode()] if self._names else None",
        "None",
    ),
    in_core(
        "a revocation closes no connection",
        "machines/revocations",
        "add(name)\n            self.on_revoked()\n",
        "add(name)\n",
        BURSTS,
    ),
    in_core(
        "the count of kept reply bytes is lost in a restore",
        "machines/session_table",
        "        self._reply_bytes = table._reply_bytes\n",
        "",
    ),
)
