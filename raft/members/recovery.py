"""Disaster recovery, after a majority of the voters is lost for good (contract M9).

Raft cannot continue then, and must not: entries that the lost members had acknowledged may be nowhere else. An operator
who accepts that loss makes one survivor the only member of a *new* cluster. Everything in its log counts as committed;
what it did not have is lost. The new cluster has a new id, so members of the old one that reappear are refused. They
can join only with an empty disk.

If no survivor is good enough, a new cluster can begin with a backup in the same way, with a new cluster id and new
incarnations of all members.
"""

from ..entries import CONFIGURATION, Entry
from ..errors import InvalidConfig, ProgramTooOld
from ..features import FEATURE_LEVEL
from ..log import Log
from ..membership import MAX_INCARNATION, Configuration
from ..ready import Restored, Write
from ..snapshot import Snapshot

SKIPPED = 100_000_000
"""How many indexes and terms a restored cluster skips, to leave room for what the lost one did after the backup.

Unlike the numbers of the state machine they do not follow the wall clock, because boards need them below 2**30.
"""


def found_new_cluster_and_lose_what_others_held(
    survivor: str, configuration: Configuration, restored: Restored, cluster: int, supported_level: int = FEATURE_LEVEL
) -> Write:
    """Return the write that makes a survivor the only member of a new cluster.

    The survivor must be down. Its storage carries out the write, which adds a configuration entry of a new term to the
    log, as a record of the recovery. When the node starts again it elects itself, and others can be added.

    Args:
        survivor: id of the member; ideally the one with the longest log of the highest term.
        configuration: as for `Node`.
        restored: the contents of its storage.
        cluster: the id of the new cluster, 1 to 2**64 - 1, drawn at random.
        supported_level: the highest feature level that the survivor supports.

    Raises:
        InvalidConfig: the survivor is not a full member, or the cluster id is out of bounds or the old one.
        InvalidRestore: the contents of storage contradict each other.
        ProgramTooOld: the storage is of a feature level that the survivor does not support.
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
    """Return the snapshot with which every member of a new cluster begins; its content is that of the backup.

    The new cluster has the backup's feature level, because older releases may not understand the content.

    Args:
        backup: the description of the backup.
        incarnations: a dict from the id of each member to its storage's incarnation; all members are voters.
        addresses: as for `Configuration`.
        cluster: the id of the new cluster, 1 to 2**64 - 1, drawn at random.
        supported_level: the highest feature level that the new members support.
        skipped: how many indexes and terms to skip.

    Raises:
        InvalidConfig: there are no members, or the cluster id is out of bounds or the old one.
        ProgramTooOld: the backup is of a feature level that the new members do not support.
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


def _check_cluster(cluster: int, old: Configuration) -> None:
    if type(cluster) is not int or not 1 <= cluster <= MAX_INCARNATION or cluster == old.cluster:
        raise InvalidConfig("cluster", cluster, "a number from 1 to 2**64 - 1 that is not the old cluster's")
