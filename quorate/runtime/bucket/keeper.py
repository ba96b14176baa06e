"""One member's part in its cluster's bucket: whether it may serve, when it may stop, and what it tells the others."""

from __future__ import annotations

import hashlib
import math
from functools import partial
from typing import Any

from quorate.actors.log import logger
from quorate.raft.quorum import majority
from quorate.runtime.advice import AWAITS_BUCKET, BEHIND, DAMAGED_HEAD, DISPLACED, NOT_IN_BUCKET, STRANGER
from quorate.runtime.membership.attendance import POLL_S, RECONNECT_S
from quorate.runtime.membership.census import Census, Heard
from quorate.runtime.membership.discovery import Discovery
from quorate.runtime.membership.origin import Parts
from quorate.runtime.membership.renewal import Holding, Renewal
from quorate.runtime.membership.seats import Intent, Seats
from quorate.runtime.ports import Ports
from quorate.transport_zmq.wire.reports import BucketNews, Standing

from .archive import Archive, MissingBackup
from .backups import Backups
from .continuation import Continuation
from .custody import Custody
from .head import DamagedHead, Relation
from .port import BucketUnreachable
from .tracker import RELOG_S, UNCHECKED, Tracker

NOTICE_TIMEOUTS = 1  # for which a problem must last before it is logged
ASK_TIMEOUTS = 1 / 8  # between a leader's questions
LAPSE_TIMEOUTS = 10  # without a leader, after which a member is no longer cleared


class Keeper:
    """Creates and connects this package's parts for one member. Create it before the node's first batch.

    Attributes:
        tasks: the coroutine functions to run on the member's loop until the member stops.
        is_stop_incomplete: whether the member's stop has ended the majority, and may have left no complete backup.
    """

    def __init__(
        self, parts: Parts, ports: Ports, census: Census, discovery: Discovery | None, renewal: Renewal, seats: Seats
    ) -> None:
        bucket = parts.bucket
        assert bucket is not None
        self.is_stop_incomplete = False
        self._settings = parts.settings
        self._name = parts.settings.name
        self._loop = parts.loop
        self._actor = parts.actor
        self._forwarding = parts.forwarding
        self._ports = ports
        self._census = census
        self._seats = seats
        self._timeout_s = parts.settings.election_timeout_ms / 1000
        self._fingerprint = int.from_bytes(hashlib.sha256(f"{bucket.endpoint} {bucket.url}".encode()).digest()[:8])
        archive = Archive(bucket)
        self._tracker = tracker = Tracker(parts, archive, renewal, lambda: seats.is_stopping or seats.is_ending)
        self._backups = Backups(parts, ports, archive, tracker)
        self._custody = Custody(parts, ports, tracker, self._backups, seats)
        self._continuation = Continuation(parts, ports, archive, tracker, census, discovery, renewal)
        self._is_in_use = False  # whether its cluster is known to hold this very bucket
        self._is_takeover = False
        self._backup_ms = 0  # the time of the newest backup, according to a leader
        self._led_s = self._loop.now_s()  # when it last had a leader
        self._asked_s = -math.inf
        self._logged = ("", 0.0)  # the kind of the last problem, and when to log it
        self._wake_custody = self._loop.event()
        self._wake_continuation = self._loop.event()
        actor = self._actor
        actor.set_cleared(False)
        actor.signals.role.add(self._follow_role)
        if actor.configuration.stop_index and actor.configuration.voter_sets == ((self._name,),):
            actor.skip_election_timeout()  # it is probably the heir, for which the others are waiting
        self.tasks = [
            partial(tracker.repeat, self._check, self._loop.event()),
            partial(tracker.repeat, self._attend, self._loop.event(), lambda: actor.is_held and actor.hears_leader),
            partial(tracker.repeat, self._backups.step, self._loop.event()),
            partial(tracker.repeat, self._custody.step, self._wake_custody, lambda: self._is_custody_busy),
            partial(tracker.repeat, self._continuation.step, self._wake_continuation, lambda: not actor.hears_leader),
        ]

    @property
    def _is_custody_busy(self) -> bool:
        actor = self._actor
        is_settled = not actor.is_held and actor.is_current and not self._seats.is_ending
        return actor.leader == self._name and not is_settled

    def look(self) -> None:
        """Call this after each report, which may be what a start or a stop is waiting for."""
        if self._is_custody_busy:
            self._custody.look()
            self._wake_custody.set()
            self._ask_again()
        elif self._is_complete and not self._actor.hears_leader:
            self._wake_continuation.set()

    def _follow_role(self) -> None:
        actor = self._actor
        actor.follow_hold()
        if actor.leader == self._name and actor.is_held:
            actor.signals.batch.add(self.look)  # it also waits for entries to be committed or applied
        else:
            actor.signals.batch.discard(self.look)

    @property
    def _is_complete(self) -> bool:
        return self._tracker.head is not None and self._tracker.head.is_complete

    # What the member shows

    @property
    def problem(self) -> str:
        """Why the member is not ready, as far as the bucket goes; or ""."""
        actor = self._actor
        tracker = self._tracker
        url = self._settings.bucket
        if tracker.is_displaced:
            return DISPLACED.format(url=url)
        if actor.is_held and self._custody.is_behind:
            return BEHIND.format(url=url)
        if problem := self._why_unusable():
            return problem
        if actor.configuration.stop_index and tracker.relation is Relation.SUCCESSOR and not self._is_in_use:
            return NOT_IN_BUCKET.format(url=url)
        if not (actor.is_held and actor.hears_leader):
            return self._continuation.problem
        cause = self._custody.why_waiting() if actor.leader == self._name else "the word of its leader"
        return f"{AWAITS_BUCKET}the cluster serves from {url} once it has {cause or 'an answer from there'}"

    def _why_unusable(self) -> str:
        """Return what may be wrong with this member's setting or credentials. An outage matters only to a start."""
        actor = self._actor
        tracker = self._tracker
        url = self._settings.bucket
        is_needed = actor.is_held and (actor.leader == self._name or not actor.hears_leader)
        error = tracker.fault or (tracker.error if is_needed else None)
        if isinstance(error, DamagedHead | MissingBackup):
            return DAMAGED_HEAD.format(url=url, error=error)
        if error is not None and not isinstance(error, BucketUnreachable):
            return f"it cannot use {url}: {error}"
        if tracker.relation is Relation.STRANGER and (actor.is_held or not self._is_in_use):
            return STRANGER.format(url=url)
        if self._is_takeover and not actor.is_held:
            return ""  # the host has been ready so far
        is_uncompared = tracker.head is not None and tracker.relation is None and tracker.claimant is not None
        if error is UNCHECKED or (is_uncompared and not self._is_in_use):
            return f"it is checking {url}"
        if error is not None and (actor.is_held or not self._is_in_use):
            return f"{AWAITS_BUCKET}{url}: {error}"
        return ""

    @property
    def is_continuing(self) -> bool:
        """Whether the cluster needs no majority of its voters, since its complete backup will do."""
        return self._is_complete and bool(self._continuation.problem)

    def holding(self) -> Holding:
        """Return what a command has to know of the bucket."""
        tracker = self._tracker
        head = tracker.head
        error = tracker.fault or tracker.error
        problem = "" if error is None and tracker.has_read else str(error or UNCHECKED)
        ids = () if head is None else tuple(filter(None, (head.charter, head.cluster, head.root, head.heir)))
        backup_index = 0 if head is None or head.backup is None else head.backup.index
        return Holding(str(self._settings.bucket), ids, problem, backup_index)

    def facts(self) -> dict[str, Any]:
        """Return the bucket's part of the member's status."""
        news = self.news()
        error = self._tracker.error
        leader = self._leaders_answer()
        problem = self.problem or str(error or "")
        if self._tracker.relation is Relation.STRANGER:
            problem = STRANGER.format(url=self._settings.bucket)
        if leader is not None and Standing.KEEPS_BUCKET not in leader.report.standing:
            problem = problem or f"no backups are taken while {leader.header.sender} leads, which has no bucket"
        age_s = max(0, self._ports.wall.wall_ms() - news.backup_ms) / 1000 if news.backup_ms else None
        return {
            "url": self._settings.bucket,
            "backup_age_s": age_s,
            "unsaved_s": news.unsaved_ms / 1000,
            "problem": problem or None,
        }

    # Reports

    def news(self) -> BucketNews:
        head = None if self._tracker.relation is Relation.STRANGER else self._tracker.head
        seen_ms = 0 if head is None or head.backup is None else head.backup.taken_ms
        unsaved_s = max(0.0, self._loop.now_s() - self._backups.unsaved_since_s)
        fingerprint = self._fingerprint if self._is_in_use else 0
        return BucketNews(fingerprint, max(seen_ms, self._backup_ms), int(1000 * unsaved_s))

    def standing(self) -> Standing:
        standing = Standing.KEEPS_BUCKET if self._actor.is_cleared else Standing.KEEPS_BUCKET | Standing.UNCLEARED
        return standing | Standing.MAY_LEAVE if self._lets_leave else standing

    def hear(self, answer: Heard) -> None:
        """Learn from the answer of a member of this one's cluster."""
        actor = self._actor
        report = answer.report
        if report.details is None and Standing.READS_DETAILS in report.standing:
            return  # the flags that matter here have been left out
        is_leader = answer.header.sender == actor.leader
        has_bucket = Standing.KEEPS_BUCKET in report.standing
        # A leader without a bucket serves in any case.
        vouches = Standing.UNCLEARED not in report.standing if has_bucket else is_leader
        is_superseded = self._tracker.relation is Relation.SUPERSEDED
        if vouches and actor.hears_leader and not (actor.is_cleared or is_superseded):
            actor.set_cleared(True)
        news = BucketNews() if report.details is None else report.details.bucket
        self._is_in_use |= news.fingerprint == self._fingerprint
        if is_leader and news.fingerprint in (0, self._fingerprint):
            self._backup_ms = news.backup_ms or self._backup_ms
            unsaved_s = self._loop.now_s() - news.unsaved_ms / 1000 if news.unsaved_ms else math.inf
            self._backups.unsaved_since_s = unsaved_s if has_bucket else min(self._backups.unsaved_since_s, answer.at_s)

    def note_takeover(self, cleared: int) -> None:
        """Carry on from another process of this host, in which this cluster was cleared."""
        if cleared and cleared == self._actor.cluster:
            self._actor.set_cleared(True)
            self._is_takeover = True

    def _leaders_answer(self) -> Heard | None:
        answer = self._census.answers.get(self._actor.leader or "")
        return answer if answer is not None and answer.header.cluster == self._actor.cluster else None

    # Tasks

    async def _check(self) -> None:
        """Try this member's own credentials, and read the head once it has a cluster to compare that with."""
        tracker = self._tracker
        if tracker.fault is not None:
            await tracker.check(self._ports.random_bits(64))
            self.look()
        is_unsure = tracker.relation not in (Relation.HOLDER, Relation.HEIR) and not self._is_in_use
        is_due = tracker.relation is None or (tracker.relation is Relation.STRANGER and tracker.is_stale(-math.inf))
        if is_unsure and is_due and tracker.claimant is not None and self._actor.leader not in (None, self._name):
            await tracker.read()

    async def _attend(self) -> None:
        actor = self._actor
        self._is_in_use |= self._tracker.relation in (Relation.HOLDER, Relation.HEIR)
        now_s = self._loop.now_s()
        if actor.is_cleared and now_s > self._led_s + LAPSE_TIMEOUTS * self._timeout_s:
            actor.set_cleared(False)  # an operator may have given the cluster up meanwhile
        if actor.hears_leader:
            self._led_s = now_s
        self._ask_again()
        self._log(self._continuation.problem if self._tracker.fault is UNCHECKED else self.problem)

    def _ask_again(self) -> None:
        """Ask those who could clear this member, or who may have withdrawn a notice of their stop.

        A member that has restarted without `bucket` and `replicas` sends no reports by itself.
        """
        actor = self._actor
        now_s = self._loop.now_s()
        if actor.leader != self._name:
            members = [actor.leader] if actor.leader and actor.hears_leader and not actor.is_cleared else []
        elif actor.is_held or self._seats.is_ending:
            members = [id for id in actor.configuration.members if id != self._name]
        else:
            members = []
        if members and (actor.leader != self._name or now_s >= self._asked_s + ASK_TIMEOUTS * self._timeout_s):
            self._asked_s = now_s
            for member in members:
                self._census.ask(member)

    def _log(self, problem: str) -> None:
        """Log a problem that lasts. Its text may change with the age of the backup."""
        kind = "".join(letter for letter in problem if not letter.isdigit())
        now_s = self._loop.now_s()
        if kind != self._logged[0]:
            self._logged = kind, now_s + NOTICE_TIMEOUTS * self._timeout_s
        elif problem and now_s >= self._logged[1] and not self._seats.is_stopping:
            self._logged = kind, now_s + RELOG_S
            logger.warning("{} is not ready: {}", self._name, problem)

    # Stopping

    @property
    def _lets_leave(self) -> bool:
        """Whether this member leads, and no voter that has announced its stop has to wait for the cluster's."""
        actor = self._actor
        _, committed = actor.committed
        are_voters_final = committed.voter_sets == actor.configuration.voter_sets and not committed.joint
        return actor.leader == self._name and actor.is_current and are_voters_final and not self._custody.is_ending

    async def await_last_stop(self) -> None:
        """If this voter's stop ends the majority, wait until the complete backup is in the bucket."""
        actor = self._actor
        settings = self._settings
        began_s = reached_s = led_s = self._loop.now_s()
        while self._seats.intent is Intent.LEAVING and self._has_vote and not self._may_leave(began_s):
            now_s = self._loop.now_s()
            voters = actor.configuration.voters
            if sum(map(self._forwarding.is_connected, voters)) >= majority(len(voters)):
                reached_s = now_s
            if actor.hears_leader:
                led_s = now_s
            if now_s > min(reached_s + RECONNECT_S, led_s + settings.handover_timeout_s):
                if not actor.is_held or self._custody.is_ending:  # a follower cannot tell whether the mark is set
                    self._warn_of_incomplete("it finds no leader and majority that could commit the stop")
                return
            if now_s > began_s + settings.departure_timeout_s - settings.handover_timeout_s:
                self._warn_of_incomplete(str(self._tracker.error or "time has run out; see the log of the leader"))
                return
            if actor.leader not in (None, self._name):
                self._census.ask(actor.leader)
            self.look()
            await self._loop.sleep(POLL_S)
        if actor.leader == self._name and self._seats.is_ending:
            if cause := self._custody.why_no_last_stop():
                self._warn_of_incomplete(cause)
            await self._loop.sleep(2 * POLL_S)  # for the other voters to ask once more

    @property
    def _has_vote(self) -> bool:
        actor = self._actor
        _, committed = actor.committed
        is_voter = actor.configuration.votes(self._name) or committed.votes(self._name)
        return is_voter and not actor.is_removed and not actor.actor_stopped.is_set()

    def _may_leave(self, since_s: float) -> bool:
        answer = self._leaders_answer()
        if answer is None or answer.at_s <= since_s:
            return self._lets_leave
        standing = answer.report.standing
        if answer.report.details is None:
            return Standing.READS_DETAILS not in standing
        return Standing.MAY_LEAVE in standing or Standing.KEEPS_BUCKET not in standing

    def _warn_of_incomplete(self, cause: str) -> None:
        self.is_stop_incomplete = True
        url = self._settings.bucket
        logger.error("{} stops without a complete backup in {}, so keep the members' disks: {}", self._name, url, cause)
