"""Disaster recovery after the permanent loss of a majority of voters (contract M9).

Raft cannot continue then, and must not: entries that the lost members acknowledged may exist nowhere else. An operator
who accepts that loss makes one survivor the only member of a *new* cluster. Everything in the survivor's log counts as
committed, and all other entries are lost. The new cluster has a new id, so old members that reappear are refused, and
can rejoin only with an empty disk.

If there is no suitable survivor, a new cluster can be started from a backup in the same way, with a new cluster id and
new incarnations for all members.
"""

from ..entries import CONFIGURATION, Entry
from ..errors import InvalidConfig, ProgramTooOld
from ..features import FEATURE_LEVEL
from ..log import Log
from ..membership import MAX_INCARNATION, Configuration
from ..ready import Restored, Write
from ..snapshot import Snapshot

SKIPPED = 100_000_000
"""How many indexes and terms a restored cluster skips, to stay ahead of those used after the backup was taken.

Unlike the state machine's counters, these are not derived from the wall clock, because boards need them below 2**30.
"""

CONTINUATION_SKIPPED = 1_000_000
"""How many indexes a continuation skips, to stay ahead of the elections and membership changes after the stop."""


def found_new_cluster_and_lose_what_others_held(
    survivor: str, configuration: Configuration, restored: Restored, cluster: int, supported_level: int = FEATURE_LEVEL
) -> Write:
    """Return the write that makes a survivor the only member of a new cluster.

    The survivor must be stopped. Applying the write to its storage appends a configuration entry in a new term, which
    records the recovery. On restart the node elects itself, and other members can then be added.

    Args:
        survivor: the member's id; ideally the member with the most up-to-date log.
        configuration: as for `Node`.
        restored: the contents of its storage.
        cluster: the id of the new cluster, 1 to 2**64 - 1, drawn at random.
        supported_level: the highest feature level that the survivor supports.

    Raises:
        InvalidConfig: the survivor is not a full member, or the cluster id is out of bounds or equals the old id.
        InvalidRestore: the stored state is inconsistent.
        ProgramTooOld: the survivor does not support the stored feature level.
    """
    log = Log.restored(restored, configuration)
    old = log.configurations.newest
    if old.feature_level > supported_level:
        raise ProgramTooOld(old.feature_level, supported_level)
    if survivor not in old.members or survivor in old.witnesses:
        raise InvalidConfig("survivor", survivor, "a member that is not a witness")
    _check_cluster(cluster, old)
    # A storage restored from a copy has a different incarnation from the one in the old configuration (contract M6).
    bound = dict(old.incarnations)
    if restored.incarnation:
        bound[survivor] = restored.incarnation
    new = old.replaced(voters=(survivor,), outgoing=(), learners=(), incarnations=bound, cluster=cluster)
    term = restored.term + 1
    entry = Entry(log.last_index + 1, term, CONFIGURATION, new.encode(), log.last_stamp_ms)
    return Write(1, term, None, (entry,), restored.base, cluster=cluster)


def found_new_cluster_with_a_backup(
    backup: Snapshot,
    incarnations: "dict[str, int]",
    addresses: "dict[str, str]",
    cluster: int,
    supported_level: int = FEATURE_LEVEL,
    skipped: int = SKIPPED,
) -> Snapshot:
    """Return the initial snapshot for all members of a new cluster that is restored from a backup.

    The new cluster has the backup's feature level, because older releases may not understand the content.

    Args:
        backup: the backup's snapshot metadata.
        incarnations: a dict from the id of each member to its storage's incarnation; all members are voters.
        addresses: as for `Configuration`.
        cluster: the id of the new cluster, 1 to 2**64 - 1, drawn at random.
        supported_level: the highest feature level that the new members support.
        skipped: how many indexes and terms to skip.

    Raises:
        InvalidConfig: there are no members, or the cluster id is out of bounds or equals the old id.
        ProgramTooOld: the new members do not support the backup's feature level.
    """
    old = backup.configuration
    _check_cluster(cluster, old)
    if old.feature_level > supported_level:
        raise ProgramTooOld(old.feature_level, supported_level)
    new = Configuration(
        tuple(sorted(incarnations)),
        addresses=addresses,
        incarnations=incarnations,
        cluster=cluster,
        feature_level=old.feature_level,
    )
    return Snapshot(backup.index + skipped, backup.term + skipped, backup.stamp_ms, new)


def continue_stopped_cluster(
    backup: Snapshot, member: str, incarnation: int, address: str, cluster: int, skipped: int = CONTINUATION_SKIPPED
) -> Snapshot:
    """Return the initial snapshot of a cluster of one that continues from a complete backup (contract M28).

    The cluster begins stopped, and keeps the backup's root. The backup's content needs no change.

    Raises:
        InvalidConfig: the backup was not taken after a stop, or the cluster id is out of bounds or the old one.
        ProgramTooOld: this release does not support the backup's feature level.
    """
    old = backup.configuration
    _check_cluster(cluster, old)
    if old.feature_level > FEATURE_LEVEL:
        raise ProgramTooOld(old.feature_level, FEATURE_LEVEL)
    if not old.stop_index:
        raise InvalidConfig("backup", backup.index, "that of a stopped cluster")
    index = backup.index + skipped
    new = Configuration(
        (member,),
        addresses={member: address},
        incarnations={member: incarnation},
        cluster=cluster,
        feature_level=old.feature_level,
        root=old.root or old.cluster,
        stop_index=index,
    )
    return Snapshot(index, backup.term, backup.stamp_ms, new)


def _check_cluster(cluster: int, old: Configuration) -> None:
    if type(cluster) is not int or not 1 <= cluster <= MAX_INCARNATION or cluster == old.cluster:
        raise InvalidConfig("cluster", cluster, "a number from 1 to 2**64 - 1 that is not the old cluster's id")
