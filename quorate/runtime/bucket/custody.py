"""The leader claims the head, marks the cluster's last stop in it, and resumes (contract M27, M28)."""

from __future__ import annotations

import math

from quorate.actors.log import logger
from quorate.raft.features import STOP_LEVEL
from quorate.raft.quorum import majority
from quorate.runtime.membership.origin import Parts
from quorate.runtime.membership.seats import SHRINK_TIMEOUTS, Seats
from quorate.runtime.ports import Ports

from .backups import Backups
from .head import Claimant, Copy, Head, Relation, claimed
from .port import BucketUnreachable
from .tracker import Tracker

POLL_S = 0.005
OUTAGE_S = 20.0  # for which a last stop waits for a bucket that fails, so that members exit within their grace period


class Custody:
    """One step at a time, so a leader never has a mark and a resumption in progress together."""

    def __init__(self, parts: Parts, ports: Ports, tracker: Tracker, backups: Backups, seats: Seats) -> None:
        self._settings = parts.settings
        self._loop = parts.loop
        self._actor = parts.actor
        self._random_bits = ports.random_bits
        self._tracker = tracker
        self._backups = backups
        self._seats = seats
        self._timeout_s = parts.settings.election_timeout_ms / 1000
        self._led = (0, 0.0)  # the last term in which this member has led, and since when
        self._claimed_term = 0  # in which it has last compared its cluster with the head
        self._stop = (0, 0)  # the term and the index of its own stop, unless it has begun to resume since
        self._marked = (0, 0)  # the same, once the head has the mark
        self._ending_s = math.inf  # since when graceful stops end the majority
        self._drained_s = math.inf  # since when, in addition, no member is draining

    @property
    def is_ending(self) -> bool:
        """Whether this member leads, and the voters that are stopping must wait for the last stop."""
        return self._lacks_mark and not self.why_no_last_stop()

    @property
    def _lacks_mark(self) -> bool:
        actor = self._actor
        is_marked = self._marked == self._stop == (actor.term, actor.configuration.stop_index)
        is_heir = self._relation is Relation.HEIR  # the mark that it has found is still there
        return self._seats.is_ending and not (is_marked or is_heir)

    @property
    def is_behind(self) -> bool:
        """Whether the head is ahead of this leader's log: it has been deposed, or the disks have been rolled back."""
        head = self._tracker.head
        is_holder = self._tracker.relation is Relation.HOLDER and self._actor.leader == self._settings.name
        return is_holder and head is not None and head.index > self._actor.log.last_index

    @property
    def _relation(self) -> Relation | None:
        """The cluster's relation to the head; None unless it was found in this term. A follower's may be long past."""
        return self._tracker.relation if self._claimed_term == self._actor.term else None

    @property
    def _holds(self) -> bool:
        return self._tracker.relation is Relation.HOLDER and not self.is_behind

    def why_no_last_stop(self) -> str:
        """Return why the stop of this leader's cluster would leave no complete backup, as far as it knows; or ""."""
        actor = self._actor
        if actor.configuration.feature_level < STOP_LEVEL:
            return f"that needs feature level {STOP_LEVEL}, and so this release on all members"
        if not isinstance(self._tracker.fault, BucketUnreachable | None):
            return str(self._tracker.fault)
        if self._relation not in (None, Relation.HEIR) and not (self._holds or self._may_claim):
            return "the cluster does not hold the bucket"
        if self._tracker.error is not None and self._loop.now_s() > self._stop_due_s + OUTAGE_S:
            return str(self._tracker.error)
        return ""

    def why_waiting(self) -> str:
        """Return what this leader waits for before its cluster may serve, other than the bucket; or ""."""
        actor = self._actor
        if actor.configuration.stop_index and not actor.has_code_in_force:
            return "a leader whose release has taken the state over"
        if self._is_new and len(actor.configuration.voters) < majority(self._settings.seats):
            return f"{majority(self._settings.seats)} voters; start more members, without QUORATE_JOIN"
        if actor.configuration.stop_index and not self._seats.has_staying_majority:
            return "a majority of the voters that is not stopping"
        return ""

    async def step(self) -> None:
        actor = self._actor
        claimant = self._tracker.claimant
        self.look()
        if actor.leader != self._settings.name or not actor.is_current or claimant is None or self._tracker.fault:
            return
        term = actor.term
        if self._led[0] != term:
            self._led = term, self._loop.now_s()
        if self._claimed_term != term:
            await self._claim(claimant)
            self._claimed_term = term
        if self._must_claim_again():
            await self._claim(claimant)
        stop_index = actor.configuration.stop_index
        if self._tracker.is_displaced and not stop_index and actor.may_reconfigure:
            actor.set_stopped(True)  # which holds the followers too
        if self._tracker.relation is Relation.HEIR and stop_index and actor.has_code_in_force:
            await self._tracker.change(lambda head: head and head.inherited(claimant, stop_index))
        if not self._holds:
            return
        self.look()
        if self.is_ending and self._loop.now_s() >= self._stop_due_s:
            await self._make_last_stop(claimant)
        elif actor.configuration.stop_index and actor.may_reconfigure and not self.why_waiting():
            await self._resume(claimant)

    # Claiming

    @property
    def _is_new(self) -> bool:
        """Whether the cluster has begun on one member, and may not have served yet."""
        claimant = self._tracker.claimant
        configuration = self._actor.configuration
        if configuration.stop_index:
            return bool(configuration.root)
        is_chartered = claimant is not None and bool(claimant.lineage.charter)
        return is_chartered and self._tracker.relation is Relation.SUCCESSOR and not self._actor.is_cleared

    @property
    def _may_claim(self) -> bool:
        """A stopped cluster claims nothing: that would leave its mark behind in the bucket with which it stopped."""
        is_successor = self._relation is Relation.SUCCESSOR
        return is_successor and not self._actor.configuration.stop_index and not self.why_waiting()

    def _must_claim_again(self) -> bool:
        if self._holds and not self._actor.is_held:
            return False
        _, led_s = self._led
        return self._may_claim or self._tracker.is_stale(led_s)

    async def _claim(self, claimant: Claimant) -> None:
        """Read the head, take it if the cluster may, and clear this member if the cluster has it."""
        may_claim = self._may_claim
        # A kill right after the claim must not leave less than there was.
        first = await self._backups.take(is_last=False) if may_claim and self._tracker.head is not None else None
        commit_index, committed = self._actor.committed

        def claim(head: Head | None) -> Head | None:
            is_marked = head is not None and head.is_complete and head.cluster == claimant.cluster
            if head is not None and is_marked and not committed.stop_index and head.index < commit_index:
                return head.resumed(claimant, head.index)  # it has resumed with bucket=off
            return claimed(head, claimant, 1 + self._random_bits(63), first) if may_claim else None

        await self._tracker.change(claim)
        if may_claim and self._holds:
            logger.warning("the cluster keeps its backups in {} from now on", self._settings.bucket)
        if self._holds and self._actor.leader == self._settings.name and not self._actor.is_cleared:
            self._actor.set_cleared(True)

    # The last stop

    def look(self) -> None:
        """Note when the last stop becomes necessary, and when all members have drained."""
        now_s = self._loop.now_s()
        is_needed = self._lacks_mark
        self._ending_s = min(self._ending_s, now_s) if is_needed else math.inf
        self._drained_s = min(self._drained_s, now_s) if is_needed and not self._seats.is_draining else math.inf

    @property
    def _stop_due_s(self) -> float:
        """When to stop. Members that drain, and replicas that could take a seat, get a limited time."""
        if self._seats.has_successor:
            wait_s = self._settings.handover_timeout_s
        else:
            wait_s = 0.0 if self._seats.are_all_stopping else SHRINK_TIMEOUTS * self._timeout_s
        return min(self._drained_s + wait_s, self._ending_s + max(wait_s, self._settings.drain_timeout_s))

    async def _make_last_stop(self, claimant: Claimant) -> None:
        actor = self._actor
        term = actor.term
        if self._stop != (term, actor.configuration.stop_index):
            if not actor.may_reconfigure:
                return
            await self._claim(claimant)  # during an outage of the bucket, a stop would only keep the cluster down
            if not (self._holds and self._actor.may_reconfigure and self.is_ending):
                return
            actor.set_stopped(True)
            term = actor.term
            self._stop = term, actor.configuration.stop_index
        stop = _, stop_index = self._stop
        while actor.committed[0] < stop_index and actor.term == term and actor.leader == self._settings.name:
            await self._loop.sleep(POLL_S)
        if actor.term != term or actor.committed[0] < stop_index:
            return
        head = await self._mark(claimant, stop_index, None) if self._has_complete_backup else None
        if not _is_marked(head, claimant, stop_index) and (backup := await self._backups.take(is_last=True)):
            head = await self._mark(claimant, stop_index, backup)
        if _is_marked(head, claimant, stop_index):
            self._marked = stop
            logger.info("the cluster has stopped, and its complete backup is in {}", self._settings.bucket)

    @property
    def _has_complete_backup(self) -> bool:
        return self._tracker.head is not None and self._tracker.head.is_complete

    async def _mark(self, claimant: Claimant, stop_index: int, backup: Copy | None) -> Head | None:
        """Mark a backup, or with None the one that is complete already: nothing has been written since."""

        def mark(head: Head | None) -> Head | None:
            if head is None:
                return None
            complete = backup or (head.backup if head.is_complete else None)
            return complete and head.marked(claimant, stop_index, complete)

        return await self._tracker.change(mark)

    async def _resume(self, claimant: Claimant) -> None:
        actor = self._actor
        stop_index = actor.configuration.stop_index
        self._stop = (0, 0)  # even a request that fails may withdraw the mark
        head = await self._tracker.change(lambda head: head and head.resumed(claimant, stop_index))
        if head is None or (head.cluster, head.index, head.is_complete) != (claimant.cluster, stop_index, False):
            return
        actor.set_cleared(True)
        if actor.may_reconfigure and actor.configuration.stop_index == stop_index and not self.why_waiting():
            actor.set_stopped(False)
            logger.info("the cluster resumes, with {}", self._settings.bucket)


def _is_marked(head: Head | None, claimant: Claimant, stop_index: int) -> bool:
    return head is not None and (head.cluster, head.index, head.is_complete) == (claimant.cluster, stop_index, True)
