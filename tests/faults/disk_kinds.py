"""Disk faults, with the same interface as the faults in `kinds.py`."""

import os
from contextlib import ExitStack, suppress

import gevent

from quorate.raft.errors import RaftError
from tests.faults.cluster import DISK
from tests.faults.conditions import ELECTION_TIMEOUT_S, Out, Slow
from tests.faults.victims import WITHIN_S, NotDone, leader_or_any, names, taken
from tests.support.timeouts import ScaledDeadline

FLOOD_BYTES = 1 << 20
FLOODS = 200
UNSYNCED_S = 0.5  # so long before power is lost no sync is completed any more
PENDING_MS = 60_000
# In election timeouts.
SHORTEST_SYNC, MAX_SYNC = 0.1, 5.0


def slow_disk(cluster, lasts_s, chance):
    """Each sync of a member takes a part of an election timeout, or several."""
    return _slow(cluster, lasts_s, chance, [leader_or_any(cluster, chance)])


def slow_disks(cluster, lasts_s, chance):
    """So do those of all members."""
    members = [cluster.members[id] for id in sorted(cluster.counted)]
    return _slow(cluster, lasts_s, chance, members)


def _slow(cluster, lasts_s, chance, members):
    sync_s = SHORTEST_SYNC * (MAX_SYNC / SHORTEST_SYNC) ** chance.random() * ELECTION_TIMEOUT_S
    with ExitStack() as slow:
        for member in members:
            slow.enter_context(cluster.conditions.during(Slow(member.id, sync_s)))
            slow.enter_context(member.disk.slow(round(sync_s * 1000)))
        _stay(cluster, lasts_s, members)
    return f"each sync of {names(members)} took {sync_s:.2f} s"


def hanging_disk(cluster, lasts_s, chance):
    """The disk of a member completes nothing for a while."""
    member = leader_or_any(cluster, chance)
    with cluster.held(member) as held:
        if not held or not member.shall_run:
            raise NotDone("others are at work on it")
        with cluster.conditions.during(Out(member.id)), member.disk.hanging():
            _stay(cluster, lasts_s, [member])
    return f"the disk of {member.id} hung"


def failing_disk(cluster, lasts_s, chance):
    """A sync or a write of a member fails; it ends, and is started again when its disk works."""
    member, what = leader_or_any(cluster, chance), chance.choice(("sync", "write"))
    with cluster.held(member) as held:
        if not held or not member.shall_run:
            raise NotDone("others are at work on it")
        met = member.fail(what, WITHIN_S)
        cluster.stay(lasts_s)
        member.start()
    if not met:
        raise NotDone(f"{member.id} wrote nothing")
    return f"a {what} of {member.id} failed"


def power_loss(cluster, lasts_s, chance):
    """The leader, or all at one moment, lose power, and with it what they had not synced."""
    one = leader_or_any(cluster, chance)
    with taken([one] if chance.random() < 0.5 else cluster.members.values()) as members:
        with ExitStack() as pending:
            waited = {member: member.disk.waited for member in members}
            for member in members:
                pending.enter_context(member.disk.slow(PENDING_MS))
            gevent.sleep(chance.uniform(0, UNSYNCED_S))
            _wait(waited, any)
            for member in members:
                member.kill()
        at_stake = sum(member.disk.lose_power(chance) for member in members)
        cluster.stay(lasts_s * chance.random())
        for member in members:
            member.start()
    if not at_stake:
        raise NotDone(f"{names(members)} had synced everything")
    return f"{names(members)} lost power, with {at_stake} pages that were not synced"


def _stay(cluster, lasts_s, members):
    """Leave everything as it is; all these disks must be asked for something meanwhile."""
    waited = {member: member.disk.waited for member in members}
    cluster.stay(lasts_s)
    _wait(waited, all)


def _wait(waited, enough):
    """Wait until all of these disks, or any, have held somebody up for longer than they had."""
    deadline = ScaledDeadline(WITHIN_S)
    while not enough(member.disk.waited != before for member, before in waited.items()):
        if deadline.expired:
            raise NotDone(f"not all of {names(waited)} wrote anything")
        gevent.sleep(0.01)


def full_disk(cluster, lasts_s, chance):
    """The disk of one member fills up, under large values; later there is space again."""
    member = cluster.small
    if member.id not in cluster.counted:
        raise NotDone("who has the small disk is no member")
    with cluster.held(member, WITHIN_S) as held:
        if not held:
            raise NotDone("others are at work on it")
        if chance.random() < 0.5:
            with suppress(RaftError):
                cluster.client.cluster.transfer_leadership(member.id, 5)
        with cluster.conditions.during(Out(member.id)):
            try:
                cluster.shrink()
                floods = _fill(cluster, member)
                cluster.stay(lasts_s)
            finally:
                cluster.resize(DISK)
    return f"the disk of {member.id} was full after {floods} MiB"


def _fill(cluster, member):
    """Write large values until the member says that its disk is full; returns how many it took."""
    deadline, floods = ScaledDeadline(WITHIN_S), 0
    while not cluster.statuses().get(member.id, {}).get("disk_full", False):
        if deadline.expired or floods == FLOODS:
            raise NotDone(f"it was not full after {floods} MiB")
        with suppress(RaftError):
            cluster.client.put("flood", os.urandom(FLOOD_BYTES), timeout=5)
            floods += 1
    return floods
