"""What one member has last seen of the head, and what has gone wrong with its requests."""

from __future__ import annotations

import math
from collections.abc import Awaitable, Callable

from quorate.actors.log import logger
from quorate.actors.runtime.loop import Event
from quorate.raft.features import STOP_LEVEL
from quorate.runtime.membership.origin import Parts
from quorate.runtime.membership.renewal import Renewal
from quorate.transport_zmq.wire.reports import MAX_REPLACED

from .archive import Archive
from .head import Claimant, Head, Relation, relation
from .port import BucketError, BucketUnreachable

# In election timeouts:
MIN_PAUSE_TIMEOUTS = 1 / 8
MAX_PAUSE_TIMEOUTS = 10

RELOG_S = 600

UNCHECKED = BucketUnreachable("it has not answered yet")


class Tracker:
    """All of a member's requests for the head go through here. It retires the member if that has been superseded.

    Args:
        is_stopping: returns whether the member or its cluster is about to stop, so that retries must not wait.

    Attributes:
        fault: why `check` has not passed, or None. Until it has, the member writes nothing else.
        head: as last read or written; None if the prefix is unused, or unless `has_read`.
        relation: that of the member's cluster to that head; None if the member had no cluster then.
        is_displaced: whether a restore has taken the head while the member was cleared.
    """

    def __init__(self, parts: Parts, archive: Archive, renewal: Renewal, is_stopping: Callable[[], bool]) -> None:
        self.fault: BucketError | None = UNCHECKED
        self.head: Head | None = None
        self.relation: Relation | None = None
        self.is_displaced = False
        self._settings = parts.settings
        self._loop = parts.loop
        self._actor = parts.actor
        self._archive = archive
        self._renewal = renewal
        self._is_stopping = is_stopping
        self._timeout_s = parts.settings.election_timeout_ms / 1000
        self._read_s = -math.inf
        self._errors: dict[object, BucketError] = {}  # by the step that keeps failing
        self._logged_s: dict[str, float] = {}

    @property
    def has_read(self) -> bool:
        return self._read_s > -math.inf

    @property
    def error(self) -> BucketError | None:
        return next(iter(self._errors.values()), None)

    @property
    def claimant(self) -> Claimant | None:
        """The member's cluster; None until it knows a committed id."""
        actor = self._actor
        if not actor.cluster or actor.configuration.cluster != actor.cluster:
            return None
        return Claimant(actor.cluster, actor.root, self._renewal.lineage, actor.log.last_index)

    def is_stale(self, waiting_since_s: float) -> bool:
        """Whether to read the head again, for one who waits for it to change."""
        return self._read_s < waiting_since_s or self._loop.now_s() >= self._read_s + self.pause_s(waiting_since_s)

    def pause_s(self, since_s: float) -> float:
        """Return a pause between two requests that grows with the wait, which may last for days."""
        timeouts = (self._loop.now_s() - since_s) / 10 / self._timeout_s
        return self._timeout_s * min(max(MIN_PAUSE_TIMEOUTS, timeouts), MAX_PAUSE_TIMEOUTS)

    async def check(self, nonce: int) -> None:
        """Read the head, and try the member's own credentials and the store's conditional writes."""
        try:
            await self.read()
            await self._archive.check(nonce)
        except BucketError as error:
            self.fault = error
            raise
        self.fault = None

    async def read(self) -> Head | None:
        return await self.change(lambda head: None)

    async def change(self, change: Callable[[Head | None], Head | None]) -> Head | None:
        """Like `Archive.change_head`."""
        claimant = self.claimant  # before the request: an older head might not know its cluster yet
        began_s = self._loop.now_s()
        head = await self._archive.change_head(change)
        found = claimant and relation(head, claimant)
        if began_s >= self._read_s or _serial(head) > _serial(self.head):  # two tasks' requests may overlap
            self.head = head
            self.relation = found
        self._read_s = max(self._read_s, began_s)
        if head is not None and claimant is not None and found is Relation.SUPERSEDED:
            self._give_way(head, claimant)
        return head

    def _give_way(self, head: Head, claimant: Claimant) -> None:
        """A cluster that was serving keeps its data, since the restore that has displaced it may be a mistake."""
        actor = self._actor
        may_stop = actor.configuration.feature_level >= STOP_LEVEL
        self.is_displaced |= actor.is_cleared and may_stop and claimant.root != head.root
        actor.set_cleared(False)
        if head.is_complete or not self.is_displaced:
            lineage = head.lineage
            if claimant.root not in (head.root, *lineage.replaces):  # several restores ago; its programs must be told
                lineage = lineage._replace(replaces=(claimant.root, *lineage.replaces)[:MAX_REPLACED])
            self._renewal.retire(f"another cluster has taken the place of its own in {self._settings.bucket}", lineage)

    async def repeat(
        self, step: Callable[[], Awaitable[object]], woken: Event, is_hurried: Callable[[], bool] = bool
    ) -> None:
        """Take a step again and again until the node stops, and pause for longer and longer while it fails.

        Args:
            woken: ends the pause after a success. A change of the node's role sets it too.
            is_hurried: returns whether that pause must be short.
        """
        loop = self._loop
        short_s = MIN_PAUSE_TIMEOUTS * self._timeout_s
        failing_s = math.inf
        self._actor.signals.role.add(woken.set)
        while not self._actor.actor_stopped.is_set():
            woken.clear()
            try:
                await step()
            except BucketError as error:
                self._note(step, error)
                failing_s = min(failing_s, loop.now_s())
                retry_s = loop.now_s() + self.pause_s(failing_s)
                await loop.sleep(short_s)
                while loop.now_s() < retry_s and not self._is_stopping():
                    await loop.sleep(short_s)
            else:
                failing_s = math.inf
                self._errors.pop(step, None)
                await loop.wait(woken, short_s if is_hurried() else self._timeout_s)

    def _note(self, step: object, error: BucketError) -> None:
        self._errors[step] = error
        now_s = self._loop.now_s()
        self._logged_s = {text: at_s for text, at_s in self._logged_s.items() if now_s < at_s + RELOG_S}
        if str(error) not in self._logged_s and not self._actor.actor_stopped.is_set():
            self._logged_s[str(error)] = now_s
            logger.error("{} cannot use {}, and will retry: {}", self._settings.name, self._settings.bucket, error)


def _serial(head: Head | None) -> int:
    return 0 if head is None else head.serial
