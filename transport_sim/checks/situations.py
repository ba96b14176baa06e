"""Rare situations that some runs must reach: a guarantee is tested only if the situation it covers occurs.

An invariant asserts that something never happens; a situation asserts that something sometimes happens. A series of
runs that misses a situation is not testing hard enough. `coverage.py` detects the situations.
"""

from __future__ import annotations

from collections import Counter

SITUATIONS = {
    # Elections
    "split-vote": "two candidates split the votes of a term, which got no leader",
    "pre-vote-beside-leader": "a voter refused a pre-vote because it heard its leader (E6)",
    "vote-request-beside-leader": "a voter ignored a vote request because it heard its leader (E6)",
    "term-learned-by-rejection": "a pre-candidate adopted a higher term from a refusal (E3, E4)",
    "vote-remembered": "a restarted voter refused another candidate because of its earlier vote in the term (E1)",
    "promise-outlives-restart": "a restarted voter refused its vote because of a possible earlier lease promise (E10)",
    "two-leaders": "a leader was elected while another one still led an earlier term",
    "leader-unheard": "a leader without replies from a quorum stepped down (E5)",
    "leader-disk-stalled": "a leader stepped down because its disk was stalled (D4)",
    "leader-freed-returning-node": "a returning node with a higher term made the leader step down (E6)",
    "quiet-leader-found-dead": "a quiescent leader crashed, and a follower campaigned (L4)",
    "fast-failover": "a member was elected within half an election timeout of being refused by its leader (E13)",
    "live-leader-reported-down": "a follower was told, falsely or late, that its running leader had ended (E13)",
    # Replication
    "leader-lost-entries": "a former leader's uncommitted entries were truncated from its own log",
    "truncation-of-several": "a conflict truncated more than one entry (R1)",
    "majority-lost-entry": "an uncommitted entry was overwritten although a majority held it on disk (Figure 8)",
    "successor-committed-entry": "entries of an earlier term were committed together with one of the leader's own (R3)",
    "committed-before-own-disk": "a leader committed an entry before its own disk held it (R10)",
    "follower-stuck": "a leader reported a follower that replies but makes no progress (R8)",
    "append-before-base": "an append arrived with entries that were already compacted (R1)",
    "back-pressure": "a proposal was refused because too many bytes were uncommitted (R7)",
    "crash-behind-overtaken": "a machine crashed after a write finished before an earlier one (R9, D5)",
    "real-storage-crashed-unsynced": "the real storage crashed with acknowledged entries that were not synced (D6)",
    # Progress during faults
    "able-beside-trouble": "conditions were stable for a period, with a faulty voter beside the working ones (P1)",
    "able-with-slow-disks": "the same, and every write of the working voters took longer than an election timeout (P1)",
    "able-by-witness": "the same, and the working voters were a majority only with a witness (P1)",
    "settled-for-long": "conditions were stable for a second period, in which no leader may be elected (P2)",
    # Space
    "command-without-space": "a command was refused because the leader's disk was full (D2)",
    "follower-without-space": "a follower refused entries because its disk was full (D2)",
    "full-leader-gave-way": "a leader with a full disk transferred leadership (D2)",
    # Snapshots
    "snapshot-superseded": "a newer snapshot replaced one that was partly sent (N2)",
    "snapshot-resumed": "a snapshot transfer continued after a pause of an election timeout (N2)",
    "snapshot-continued": "a partly received snapshot was continued with another leader or after a restart (N2)",
    "snapshot-over-conflict": "a snapshot replaced a longer log with conflicting entries (N3)",
    "restart-from-snapshot-alone": "a node restarted from a snapshot without entries after it (N5)",
    "append-during-install": "an append arrived during the installation of a snapshot (N3)",
    "snapshot-during-change": "a snapshot was taken while a configuration was joint or not committed (N4)",
    # Sliced work on a typed machine
    "crash-between-slices": "a node crashed between two slices (N11)",
    "stop-between-slices": "a node stopped cleanly between two slices (N11)",
    "vote-between-slices": "a node granted its vote between two slices (N11)",
    "elected-between-slices": "a node became the leader between two slices (N11)",
    "deposed-between-slices": "a leader lost its leadership between two slices (N11)",
    "commit-between-slices": "a leader committed entries between two slices (N11)",
    "read-between-slices": "a read arrived between two slices (N11)",
    "install-between-slices": "a leader's snapshot replaced the state between two slices (N11)",
    "typed-backup-restored": "a backup that was asked for between two slices was restored and compared (N11)",
    # Membership
    "joint-change-inherited": "a leader left a joint configuration that another one had entered (M1)",
    "joint-change-truncated": "a joint configuration was truncated, which restored the previous one (M3)",
    "leader-lost-when-joint": "a leader crashed or stepped down in a joint configuration (M1)",
    "elected-when-joint": "a leader was elected by majorities of both halves (M3)",
    "change-refused": "a change was refused: no commit in the term yet, or another change in progress (M2)",
    "voter-promoted": "a new voter caught up and was promoted (M4)",
    "voter-too-slow": "a new voter did not catch up and remained a learner (M4)",
    "removed-leader-handed-over": "a leader removed by a joint configuration transferred leadership first (M5)",
    "removed-leader-stepped-down": "a leader stepped down after its removal was committed (M5)",
    "member-replaced": "on the healed cluster, a member was removed and added again with a new disk (M6)",
    "replacement-elected-behind": "a replaced member was elected while it was far behind in applying (M4, L3)",
    "spare-took-over": "on the healed cluster, a standby machine was added and became the leader (M4, L3)",
    "wrong-incarnation": "a message from another incarnation was refused (M6)",
    "witness-decided-election": "an election needed the vote of a witness (M8)",
    "witness-decided-commit": "a commit needed the disk of a witness (M8)",
    # Recovered and restored clusters
    "recovered-beside-old": "a cluster recovered from one member's disk worked while the old one was running (M9)",
    "restored-beside-old": "a cluster restored from a backup worked while the old one was running (M9)",
    "session-outlived-cluster": "a session of the old cluster continued in one made from it (C1)",
    # Reads and leadership
    "lease-at-its-end": "a lease read arrived less than a hundredth of an election timeout before the lease ended (L2)",
    "lease-refused": "a lease read arrived at a leader whose lease had expired (L2)",
    "lease-ended-by-transfer": "a lease read arrived at a leader that had asked a successor to campaign (L2)",
    "lease-ended-in-pause": "a lease read arrived at a suspended leader whose lease had expired meanwhile (L2)",
    "crash-with-open-promise": "a follower crashed while its lease promise was open (E10)",
    "read-when-joint": "a read arrived at the leader of a joint configuration (L1, M3)",
    "read-unconfirmed": "a read failed because no leader confirmed it (L1)",
    "transfer-failed": "a leadership transfer started and failed (L3)",
    "proposal-during-transfer": "a proposal was refused during a leadership transfer (L3)",
    # Sessions
    "command-repeated": "a command was logged twice, and the second one was answered with the stored reply (C1)",
    "session-expired": "a command of an expired session was refused (C1)",
    "session-closed": "a client closed its session (C5)",
    "reply-dropped": "a command was repeated after its reply was dropped, because its session used too much (C5)",
    "session-full": "a command was refused because its session was full: too many commands or stored replies (C1)",
}
"""Every situation with its description, in the order that reports list them."""


class Situations:
    """Counts how often a run reaches each situation."""

    def __init__(self) -> None:
        self.reached: Counter[str] = Counter()

    def reach(self, name: str) -> None:
        """Count one occurrence of a situation; raise `ValueError` if it is not in `SITUATIONS`."""
        if name not in SITUATIONS:
            raise ValueError(f"unknown situation {name!r}: add it to SITUATIONS with a description")
        self.reached[name] += 1
