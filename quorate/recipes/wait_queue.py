"""A first-come, first-served queue of clients that wait for a lock, a permit or leadership.

Each client has a key attached to a lease that it renews, and the revision at which it wrote the key is its position.
The queue thus lives entirely in the store, and a crashed client leaves it when its lease expires. With a single permit,
each client watches only the key before its own, so a release wakes one client rather than all.

The key is named after its lease, which distinguishes it from users' keys under the same prefix.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass
from functools import partial
from operator import attrgetter
from typing import NamedTuple
from weakref import WeakValueDictionary

from quorate.actors.arguments import as_bytes
from quorate.actors.client.deadline import Deadline
from quorate.actors.errors import Compacted, LeaseExpired, Unavailable
from quorate.actors.log import logger
from quorate.actors.runtime import background
from quorate.actors.runtime.forks import this_process
from quorate.actors.runtime.loop import Event, Loop
from quorate.client.store.calls import AsyncKeyValueCalls
from quorate.client.store.held_keys import is_unchanged
from quorate.client.store.lease_keepalive import LeaseKeepalive, now_s
from quorate.client.store.results import in_doubt_without_result
from quorate.client.store.types import Item, Page
from quorate.raft.errors import OutcomeUnknown, Overloaded, TooManyReads

from .callers import Callers
from .errors import NotHeld, PlaceLost
from .prefix_cache import items_under, seconds_of
from .timeouts import deadlines

TTL_S = 10.0  # the default time to live of a lease
STEM = b"00"  # every entry's name begins so: lease ids stay below 2**56, since a restore's floor is below 2**52
NEAR = 16  # the entries of a short queue, and the preceding lease ids that `_read_nearby` covers
NEWCOMER_S = 5.0  # a client that has waited longer stays in the queue even if no member accepts its watch
FALLBACK_POLL_S = 1.0  # the polling interval of a client whose watch was refused

_OnLoss = Callable[[Callable[[], None]], AbstractContextManager[object]]


class _Hold(NamedTuple):
    """One acquisition."""

    keepalive: LeaseKeepalive
    token: int


class StoredQueue:
    """A queue as the store holds it. It keeps no state, so the gateway can use it for its callers' leases."""

    def __init__(self, calls: AsyncKeyValueCalls, prefix: bytes, permits: int = 1) -> None:
        self.prefix = prefix
        self._calls = calls
        self._permits = permits

    async def read(self, timeout: Callable[[], float]) -> tuple[list[Item], int]:
        """Return the entries in order, and the revision after which to watch. `timeout()` limits each page."""
        items, revision = await items_under(self._calls, self.prefix + STEM, timeout)
        entries = [item for item in items if is_place(self.prefix, item)]
        return sorted(entries, key=attrgetter("revision")), revision

    async def wait_for_changes(
        self, ahead: list[bytes], revision: int, deadline: Deadline | None, on_loss: _OnLoss = nullcontext
    ) -> set[bytes] | None:
        """Wait until enough of the keys ahead, read at `revision`, have changed that a permit may be free.

        Return the keys that were deleted; None on timeout, or once `on_loss` calls its argument.
        """
        key, prefix = (ahead[-1], None) if self._permits == 1 else (None, self.prefix + STEM)
        enough = 1 if self._permits == 1 else len(ahead) - self._permits + 1
        changed: dict[bytes, bool] = {}  # for each changed key, whether it was deleted
        async with await self._calls.watch(
            key, prefix=prefix, from_revision=revision + 1, timeout=seconds_of(deadline)
        ) as watch:
            with on_loss(watch.close):
                while len(changed) < enough:
                    event = await watch.next(None if deadline is None else deadline.left_s)
                    if event is None:
                        return None
                    if event.key in ahead:
                        changed[event.key] = event.value is None
        return {key for key, is_gone in changed.items() if is_gone}


class WaitQueue(StoredQueue):
    """One client's reusable entry in a queue, whose first `permits` entries are the holders."""

    def __init__(self, calls: AsyncKeyValueCalls, name: bytes | str, ttl: float, permits: int) -> None:
        self.name = as_bytes("name", name)
        super().__init__(calls, self.name + b"/", permits)
        self._ttl = ttl
        self._keepalive: LeaseKeepalive | None = None
        self._hold: _Hold | None = None  # copy it before use: another thread may release at any moment
        self._token = 0
        self._callers = Callers(self.name, calls.loop)
        self._begun_s = 0.0  # when this client began waiting
        self._may_be_short = True  # until this wait finds more than `NEAR` entries

    @property
    def is_held(self) -> bool:
        """Whether this client is certain to be a holder."""
        hold = self._hold
        return hold is not None and not hold.keepalive.lost

    @property
    def is_lost(self) -> bool:
        """Whether this client became a holder, but its key is gone or its lease may have expired."""
        hold = self._hold
        return hold is not None and hold.keepalive.lost and self._hold is hold  # a release also ends the lease

    @property
    def keepalive(self) -> LeaseKeepalive:
        """The keepalive of the entry's lease. Raises `NotHeld` if this client is not in the queue."""
        keepalive = self._keepalive
        if keepalive is None:
            raise NotHeld(self.name)
        return keepalive

    @property
    def key(self) -> bytes:
        """The entry's key. Raises `NotHeld` if this client is not in the queue."""
        return place_of(self.prefix, self.keepalive.lease.id)

    @property
    def token(self) -> int:
        """The fencing token, which is the entry's position. Raises `NotHeld` unless this client is a holder."""
        hold = self._hold
        if hold is None:
            raise NotHeld(self.name)
        return hold.token

    async def wait(self, value: bytes, timeout: float | None, caller: object, min_requests_s: float = 0.0) -> bool:
        """Join the queue with `value` as the key's value, and wait to become a holder. Implements `Lock.acquire`.

        `caller` identifies the calling thread or task, see `Callers`. The cluster gets at least `min_requests_s` to
        respond, however short `timeout` is.
        """
        waiting, requests = deadlines(timeout, min_requests_s)
        if not await self._callers.enter(caller, waiting):
            return False
        self._begun_s = now_s()
        self._may_be_short = True
        has_warned = False
        try:
            while self._hold is None:
                try:
                    if self._keepalive is None:
                        with in_doubt_without_result():
                            await self._enter(value, requests)
                    if await self._become_holder(waiting, requests):
                        self._hold = _Hold(self.keepalive, self._token)
                except LeaseExpired, PlaceLost:
                    await self._give_up(0.0)  # and rejoin at the back of the queue
                except (Unavailable, OutcomeUnknown) as error:
                    if waiting is not None and self._keepalive is None:
                        raise  # this client never joined the queue
                    if waiting is None and not has_warned:
                        has_warned = True
                        logger.warning("still waiting for {!r}, and retrying without a timeout: {}", self.name, error)
                if waiting is not None and self._hold is None and not waiting.left_s:
                    await self._give_up(seconds_of(requests))  # an entry left behind would fail the next try-lock
                    return False
        finally:
            if self._hold is None:
                keepalive, self._keepalive = self._keepalive, None
                self._callers.leave()
                if keepalive is not None:
                    await keepalive.stop(0.0)
        self.keepalive.watch_key()
        self.keepalive.warn_if_dropped(
            self, f"{self.name!r} was garbage-collected while held; it stays held until its client is closed"
        )
        return True

    async def leave(self, timeout: float) -> None:
        """Give up the entry, or raise `NotHeld`. If the cluster does not respond in time, the lease expires instead."""
        if self._hold is None:
            raise NotHeld(self.name)
        self._hold = None
        keepalive, self._keepalive = self.keepalive, None
        try:
            await keepalive.stop(timeout)
        finally:
            self._callers.leave()

    def check(self) -> None:
        """Raise `NotHeld` unless this client became a holder, and `PlaceLost` if it `is_lost`."""
        if not self.is_held:
            raise PlaceLost(self.name) if self.is_lost else NotHeld(self.name)

    async def _enter(self, value: bytes, deadline: Deadline | None) -> None:
        keepalive = await LeaseKeepalive.begin(self._calls, self._ttl, seconds_of(deadline))
        try:
            key = place_of(self.prefix, keepalive.lease.id)
            entering = self._calls.txn().put(key, value, lease=keepalive.lease)
            entered = await entering.commit(seconds_of(deadline))
        except BaseException:
            await keepalive.stop(0.0)
            raise
        self._keepalive = keepalive
        self._token = entered.revision
        keepalive.require_key(key, entered.revision)

    async def _give_up(self, timeout: float) -> None:
        if self._keepalive is not None:
            keepalive, self._keepalive = self._keepalive, None
            await keepalive.stop(timeout)

    async def _become_holder(self, waiting: Deadline | None, requests: Deadline | None) -> bool:
        """Wait to become a holder; return False on timeout. Raises `PlaceLost` if the entry is gone."""
        front = FrontWaiter.of(self._calls, self.prefix)
        try:
            with self.keepalive.on_loss(partial(front.wake, self._token)):
                is_front = await front.become(self._token, waiting)
            # Even behind another waiter of this client, a try-lock must look: a semaphore may have permits for both.
            may_look = is_front or seconds_of(requests) > 0
            came = may_look and not self.keepalive.lost and await self._watch_until_holder(front, waiting, requests)
        finally:
            front.leave(self._token)
        if self.keepalive.lost:
            raise PlaceLost(self.name)
        return came

    async def _watch_until_holder(
        self, front: FrontWaiter, waiting: Deadline | None, requests: Deadline | None
    ) -> bool:
        seen = front.seen if self._permits == 1 else None
        while not self.keepalive.lost:
            is_new = seen is None or seen.places.get(self.key) != self._token
            is_whole = True
            if seen is None or is_new:
                seen, is_whole = await self._look(requests)
                if is_whole and seen.places.get(self.key) != self._token:
                    raise PlaceLost(self.name)
            ahead = seen.ahead_of(self._token)
            if len(ahead) < self._permits:
                if not is_new and not await is_unchanged(self._calls, self.key, self._token, seconds_of(requests)):
                    raise PlaceLost(self.name)
                if self._permits == 1:
                    front.seen = seen
                return True
            if waiting is not None and not waiting.left_s:
                return False
            try:
                gone = await self.wait_for_changes(ahead, seen.revision, waiting, self.keepalive.on_loss)
            except Compacted:
                seen = None  # the history was compacted during a long wait: reread the queue
            except Overloaded, TooManyReads:
                if now_s() - self._begun_s < NEWCOMER_S:
                    raise
                await self._calls.loop.sleep(
                    FALLBACK_POLL_S if waiting is None else min(FALLBACK_POLL_S, waiting.left_s)
                )
                seen = None
            else:
                if gone is None:
                    return False
                seen = seen.without(gone) if is_whole and len(ahead) - len(gone) < self._permits else None
        return False

    async def _look(self, deadline: Deadline | None) -> tuple[Seen, bool]:
        """Read as little of the queue as this client needs, and return whether that is all of it."""
        if self._permits == 1:
            if self._may_be_short:
                page = await self._calls.prefix(self.prefix + STEM, limit=NEAR, timeout=seconds_of(deadline))
                if page.next_key is None:
                    return self._seen_in(page), True
                self._may_be_short = False
            if nearby := await self._read_nearby(deadline):
                return nearby, False
        return await self._read_all(deadline), True

    async def _read_nearby(self, deadline: Deadline | None) -> Seen | None:
        """Read only the entries just before this one; None if there are none.

        If hundreds of clients arrived at once and each read the whole queue, the cluster could not serve them in time.
        """
        first = place_of(self.prefix, max(0, self.keepalive.lease.id - NEAR))
        page = await self._calls.range(first, self.key, timeout=seconds_of(deadline))
        seen = self._seen_in(page)
        return seen if seen.ahead_of(self._token) else None

    def _seen_in(self, page: Page) -> Seen:
        return Seen({item.key: item.revision for item in page.items if is_place(self.prefix, item)}, page.revision)

    async def _read_all(self, deadline: Deadline | None) -> Seen:
        items, revision = await self.read(partial(seconds_of, deadline))
        return Seen({item.key: item.revision for item in items}, revision)


def place_of(prefix: bytes, lease: int) -> bytes:
    """Return the key of the queue entry with this lease."""
    return prefix + b"%016x" % lease


def is_place(prefix: bytes, item: Item) -> bool:
    """Whether an item is a queue entry rather than a user's key."""
    return item.lease != 0 and item.key == place_of(prefix, item.lease)


# One watch for each queue, shared by all of a client's waiters.
#
# The queue is first come, first served, so only a client's earliest waiter watches the store; the other waiters wait
# for that one, and inherit its snapshot of the queue.


@dataclass(frozen=True)
class Seen:
    """A snapshot of a queue at `revision`: the position of each key, without those known to be deleted."""

    places: dict[bytes, int]
    revision: int

    def ahead_of(self, place: int) -> list[bytes]:
        """Return the keys ahead of a queue position, in order."""
        return [key for _, key in sorted((other, key) for key, other in self.places.items() if other < place)]

    def without(self, gone: set[bytes]) -> Seen:
        return Seen({key: place for key, place in self.places.items() if key not in gone}, self.revision)


class FrontWaiter:
    """Coordinates one client's waiters in one queue.

    Attributes:
        seen: the previous holder's snapshot of the queue; used only if there is a single permit.
    """

    def __init__(self, loop: Loop) -> None:
        self.seen: Seen | None = None
        self._loop = loop
        self._waiting: dict[int, Event] = {}  # by queue position

    @staticmethod
    def of(calls: AsyncKeyValueCalls, prefix: bytes) -> FrontWaiter:
        """Return the instance for this client, queue, thread and process.

        A forked child needs its own, because its parent's waiters would never leave the inherited copy.
        """
        return _shared.setdefault((calls, prefix, background.is_here(), this_process()), FrontWaiter(calls.loop))

    async def become(self, place: int, deadline: Deadline | None) -> bool:
        """Wait until all earlier waiters have left; return False on timeout. Always call `leave` afterwards."""
        event = self._waiting[place] = self._loop.event()
        return min(self._waiting) == place or await self._loop.wait(
            event, None if deadline is None else deadline.left_s
        )

    def wake(self, place: int) -> None:
        """End a waiter's `become` early, because it has lost its entry."""
        if place in self._waiting:
            self._waiting[place].set()

    def leave(self, place: int) -> None:
        """Stop waiting, and let the next waiter take over the watch."""
        self._waiting.pop(place, None)
        if self._waiting:
            self._waiting[min(self._waiting)].set()


_shared: WeakValueDictionary[tuple[AsyncKeyValueCalls, bytes, bool, object], FrontWaiter] = WeakValueDictionary()
