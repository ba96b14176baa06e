"""Replicas that find no leader start from the bucket's newest backup, or say why they do not (contract M28)."""

from __future__ import annotations

import math

from quorate.actors.log import logger
from quorate.raft.membership import Configuration
from quorate.raft.quorum import majority
from quorate.runtime.advice import AWAITS_BUCKET, INCOMPLETE, MAY_NOT_CONTINUE, NO_BACKUP, UNUSABLE_BACKUP
from quorate.runtime.membership.census import Census, Heard
from quorate.runtime.membership.charter import Lineage
from quorate.runtime.membership.discovery import Discovery
from quorate.runtime.membership.origin import Parts
from quorate.runtime.membership.renewal import Renewal
from quorate.runtime.options import AUTO
from quorate.runtime.ports import Ports, Source
from quorate.transport_zmq.wire.reports import MAX_REPLACED, Standing

from .archive import Archive
from .head import Head
from .port import BucketError
from .tracker import Tracker

# In election timeouts, for which there must have been no leader, and no change of the head:
SILENT_TIMEOUTS = 1  # if an address does not answer
SURVIVOR_TIMEOUTS = 2  # if a replica has data, so that the other voters may be about to return
ELECTION_TIMEOUTS = 30  # if those that have returned seem to be a majority
HEIR_TIMEOUTS = 5  # if another replica is starting; this doubles with each one that has not appeared
LOSS_TIMEOUTS = 10  # before writes are given up
RANK_TIMEOUTS = 1 / 8  # more, for each replica whose name sorts earlier: stores are slow to decide a race

ASK_TIMEOUTS = 1 / 8
MAX_DOUBLINGS = 6  # of the wait for an heir; all apply once this replica has itself failed to start
HEIR_BYTES_PER_S = 5_000_000  # an heir gets more time for a large backup


class Continuation:
    """Watches the head while this member has no leader."""

    def __init__(
        self,
        parts: Parts,
        ports: Ports,
        archive: Archive,
        tracker: Tracker,
        census: Census,
        discovery: Discovery | None,
        renewal: Renewal,
    ) -> None:
        settings = parts.settings
        self._settings = settings
        self._loop = parts.loop
        self._actor = parts.actor
        self._transport = parts.forwarding.transport
        self._wall = ports.wall
        self._archive = archive
        self._tracker = tracker
        self._census = census
        self._discovery = discovery
        self._renewal = renewal
        self._timeout_s = settings.election_timeout_ms / 1000
        self._peers = {id: at for id, at in settings.peers.items() if id != settings.name}
        self._random_bits = ports.random_bits
        self._id = 1 + ports.random_bits(63)  # under which it would be the heir
        self._calm_s = self._loop.now_s()  # when it last knew of a leader
        self._led_s = self._calm_s  # when it last had one itself
        self._asked_s = -math.inf
        self._due_s = math.inf  # since when it could start from the backup
        self._seen = (0, 0.0)  # the head's serial number, and since when it has had that
        self._heirs: set[int] = set()  # those that it has waited for

    @property
    def problem(self) -> str:
        """What the bucket keeps this member waiting for, or "" if it has no part in that."""
        head = self._tracker.head
        url = self._settings.bucket
        if head is None or self._has_leader:
            return ""
        if not self._may_start(head):
            is_added_by_hand = self._settings.join is True and not self._clusters
            return MAY_NOT_CONTINUE.format(url=url) if head.is_complete and is_added_by_hand else ""
        if not head.is_complete and not self._settings.bucket_accept_loss and head.backup is not None:
            age = _in_words(max(0, self._wall.wall_ms() - head.backup.taken_ms) // 1000)
            return INCOMPLETE.format(url=url, age=age) + self._silence
        if head.backup is None:
            return NO_BACKUP.format(url=url) + self._silence
        if failure := self._renewal.record.failure:
            return UNUSABLE_BACKUP.format(url=url, name=head.backup.name, failure=failure)
        if not self._are_enough:
            return (
                f"{AWAITS_BUCKET}{majority(self._settings.seats)} replicas must run to continue from {url}; start more"
            )
        return f"{AWAITS_BUCKET}the cluster is about to continue from {url}"

    async def step(self) -> None:
        now_s = self._loop.now_s()
        if not self._actor.hears_leader and self._peers and now_s >= self._asked_s + ASK_TIMEOUTS * self._timeout_s:
            self._asked_s = now_s
            self._transport.introduce(self._peers)
            for peer in self._peers:
                self._census.ask(peer)
        if self._actor.hears_leader:
            self._led_s = now_s
        if self._has_leader:
            self._calm_s = now_s
            self._due_s = math.inf
            self._heirs.clear()
            if self._may_be_superseded and self._tracker.is_stale(self._led_s):
                await self._tracker.read()
            return
        is_election = now_s < self._calm_s + self._timeout_s and self._actor.cluster
        if not (is_election or self._tracker.fault) and self._tracker.is_stale(self._calm_s):
            await self._tracker.read()
        head = self._tracker.head
        now_s = self._loop.now_s()
        self._due_s = min(self._due_s, now_s) if head is not None and self._is_due(head) else math.inf
        rank = sum(each.header.sender < self._settings.name for each in self._others)
        if head is not None and now_s >= self._due_s + rank * RANK_TIMEOUTS * self._timeout_s:
            await self._start_from(head)

    # Who is there

    @property
    def _others(self) -> list[Heard]:
        """The recent answers of the service's other members."""
        if self._discovery is not None:
            return [each for each in self._discovery.replicas if each.header.sender != self._settings.name]
        since_s = self._loop.now_s() - self._timeout_s
        return [each for id, each in self._census.answers.items() if id in self._peers and each.at_s >= since_s]

    @property
    def _silent(self) -> list[str]:
        if self._discovery is not None:
            return self._discovery.silent
        return sorted(self._peers.keys() - {each.header.sender for each in self._others})

    @property
    def _silence(self) -> str:
        silent = self._silent
        return f". But first see to {', '.join(silent)}, from which it gets no answer" if silent else ""

    @property
    def _has_leader(self) -> bool:
        return self._actor.hears_leader or any(each.report.is_live for each in self._others)

    @property
    def _may_be_superseded(self) -> bool:
        """Whether this member's cluster has no leader, while another one has."""
        own = self._actor.cluster
        if not own or self._actor.hears_leader:
            return False
        return any(each.report.is_live and each.header.cluster != own for each in self._others)

    @property
    def _clusters(self) -> list[Configuration]:
        """The configurations of the members that have data."""
        known = [self._actor.configuration, *(each.configuration for each in self._others)]
        return [each for each in known if each.cluster]

    @property
    def _are_enough(self) -> bool:
        unfit = Standing.STOPPING | Standing.UNLISTED
        names = {each.header.sender for each in self._others if not each.report.standing & unfit}
        return 1 + len(names) >= majority(self._settings.seats)

    def _has_majority(self, configuration: Configuration) -> bool:
        present = {each.header.sender: each.header.incarnation for each in self._others}
        present[self._settings.name] = self._actor.incarnation
        voters = {id for id, incarnation in present.items() if configuration.has(id, incarnation)}
        return all(len(voters.intersection(each)) >= majority(len(each)) for each in configuration.voter_sets)

    # Deciding

    def _may_start(self, head: Head) -> bool:
        """Whether this replica could start from the head's backup, and no member has data that the backup lacks."""
        settings = self._settings
        is_listed = settings.name in settings.peers if self._discovery is None else self._discovery.is_listed
        if not (is_listed and settings.join == AUTO and self._actor.has_state) or self._renewal.must_bootstrap:
            return False
        return all(head.is_complete and (each.root or each.cluster) == head.root for each in self._clusters)

    def _is_due(self, head: Head) -> bool:
        now_s = self._loop.now_s()
        if self._seen[0] != head.serial:
            self._seen = head.serial, now_s
        if head.backup is None or not (head.is_complete or self._settings.bucket_accept_loss):
            return False
        if self._has_leader or self._renewal.is_busy or self._tracker.fault:
            return False
        if not (self._may_start(head) and self._are_enough):
            return False
        if head.heir == self._id:
            return True
        if self._id in head.overruled:
            self._id = 1 + self._random_bits(63)
        _, changed_s = self._seen
        return now_s >= max(self._calm_s, changed_s) + self._wait_s(head)

    def _wait_s(self, head: Head) -> float:
        assert head.backup is not None
        clusters = self._clusters
        timeouts = max(
            SILENT_TIMEOUTS if self._silent else 0,
            SURVIVOR_TIMEOUTS if clusters else 0,
            ELECTION_TIMEOUTS if any(map(self._has_majority, clusters)) else 0,
            0 if head.is_complete else LOSS_TIMEOUTS,
        )
        if not head.heir:
            return timeouts * self._timeout_s
        self._heirs.add(head.heir)
        # A short election timeout does not make a start any faster.
        heir_s = max(HEIR_TIMEOUTS * self._timeout_s, self._settings.stop_timeout_ms / 1000)
        heir_s += head.backup.size_bytes / HEIR_BYTES_PER_S
        doublings = MAX_DOUBLINGS if self._renewal.record.failure else min(len(self._heirs) - 1, MAX_DOUBLINGS)
        return max(timeouts * self._timeout_s, heir_s * (1 << doublings))

    async def _start_from(self, seen: Head) -> None:
        """Become the heir, unless the head has changed, and have the member restarted from the backup."""
        assert seen.backup is not None

        def inherit(head: Head | None) -> Head | None:
            return seen.bequeathed(self._id) if head == seen and seen.heir != self._id else None

        head = await self._tracker.change(inherit)
        if head is None or head.heir != self._id or head.backup is None:
            return
        file = await self._archive.download(head.backup)
        if await self._tracker.read() != head or not self._is_due(head):
            return
        url = f"{self._settings.bucket}/{head.backup.name}"
        if head.is_complete:
            logger.info("{} continues the cluster from {}, which is complete", self._settings.name, url)
            source = Source.COMPLETE_BACKUP
            lineage = head.lineage._replace(cluster=self._id)
        else:
            logger.warning("{} restores {}. Any writes after that backup are lost", self._settings.name, url)
            source = Source.BACKUP
            ids = dict.fromkeys([head.cluster, head.root, *head.replaces])
            lineage = Lineage(0, self._id, tuple(ids)[:MAX_REPLACED])
        try:
            await self._renewal.start_from(file, source, lineage)
        except OSError as error:
            raise BucketError(f"its backup cannot be stored in the data directory: {error}") from error


def _in_words(seconds: int) -> str:
    for unit, unit_s in (("days", 86_400), ("hours", 3600), ("minutes", 60)):
        if seconds >= 2 * unit_s:
            return f"{seconds // unit_s} {unit}"
    return f"{seconds} s"
