"""A queue of clients that wait for a lock, a permit or a leadership: first come, first served.

Each client in the queue has a key of its own, attached to a lease that it renews. The revision at which the key was
written is its place. So the queue lives in the store, in the order of the log, and nowhere else; a client that dies
leaves the queue when its lease expires. If only one client is served at a time, each waits for the deletion of the key
just before its own: the end of a turn wakes one client, not all.

The key is named after its lease. That tells it from keys that users store under the same prefix.
"""

from __future__ import annotations

from actors.arguments import as_bytes
from actors.client.deadline import Deadline
from actors.errors import Compacted, LeaseExpired, Unavailable
from quorate.client.kv_calls import AsyncKeyValueCalls
from quorate.client.kv_types import Item
from raft.errors import OutcomeUnknown, Overloaded, TooManyReads

from .errors import AlreadyHeld, NotHeld, PlaceLost
from .front_waiter import FrontWaiter, Seen
from .lease_keepalive import LeaseKeepalive, now_s
from .prefix_cache import items_under, seconds_of

TTL_S = 10.0  # the default time to live of a lease
NEAR = 16  # leases that were granted just before that of a place
NEWCOMER_S = 5.0  # who has waited for longer keeps its place when no member accepts another watch
CROWDED_S = 1.0  # how often it looks at the queue then


class WaitQueue:
    """One client's place in a queue. It can be used again after the turn has ended.

    Args:
        calls: the client of the cluster.
        name: the name of the queue; its keys begin with the name and a slash.
        ttl: the time to live of the lease, in seconds: how long the others wait for a client that has died.
        room: how many clients have their turn at once.

    Attributes:
        name: see above.
        prefix: the beginning of the queue's keys.
    """

    def __init__(self, calls: AsyncKeyValueCalls, name: bytes | str, ttl: float, room: int) -> None:
        self.name = as_bytes("name", name)
        self.prefix = self.name + b"/"
        self._calls = calls
        self._ttl = ttl
        self._room = room
        self._keepalive: LeaseKeepalive | None = None
        self._is_turn = False
        self._token = 0
        self._taken = False  # whether this object waits or has its turn
        self._begun_s = 0.0  # when it began to wait

    @property
    def is_held(self) -> bool:
        """Whether it is certainly this client's turn."""
        return self._is_turn and not self.keepalive.lost

    @property
    def is_lost(self) -> bool:
        """Whether this client had its turn, but its lease may have expired."""
        return self._is_turn and self.keepalive.lost

    @property
    def keepalive(self) -> LeaseKeepalive:
        """Renews the lease of the place. Raises `NotHeld` outside the queue."""
        if self._keepalive is None:
            raise NotHeld(self.name)
        return self._keepalive

    @property
    def key(self) -> bytes:
        """The key of the place. Raises `NotHeld` outside the queue."""
        return place_of(self.prefix, self.keepalive.lease.id)

    @property
    def token(self) -> int:
        """The place as a number, which grows from turn to turn. Raises `NotHeld` before the turn."""
        if not self._is_turn:
            raise NotHeld(self.name)
        return self._token

    async def wait(self, value: bytes, timeout: float | None) -> bool:
        """Join the queue and wait for the turn.

        Args:
            value: the value of this client's key, for others to read.
            timeout: seconds to wait, 0 or more. None waits without a limit, even while the cluster is unavailable.

        Returns:
            True when the turn has come; False if the time was up first. Then this client has left the queue.

        Raises:
            AlreadyHeld: this object is in the queue already.
            Unavailable, OutcomeUnknown: the cluster did not answer in time. This client is not in the queue, or leaves
                it when its lease expires.
            Overloaded, TooManyReads: so many wait already that no member watches the queue for this client. It is not
                in the queue.
            OutOfBounds, InvalidConfig, TooManyLeases, NotKeyValue: nothing was done.
        """
        deadline = None if timeout is None else Deadline(timeout)
        if self._taken:
            raise AlreadyHeld(self.name)
        self._taken = True
        self._begun_s = now_s()
        try:
            while not self._is_turn:
                try:
                    if self._keepalive is None:
                        await self._enter(value, deadline)
                    self._is_turn = await self._comes(deadline)
                except (LeaseExpired, PlaceLost):
                    await self._give_up()  # and join the queue again, at its end
                except (Unavailable, OutcomeUnknown):
                    if deadline is not None and self._keepalive is None:
                        raise  # it is not even in the queue
                if deadline is not None and not self._is_turn and not deadline.left_s:
                    return False
        finally:
            if not self._is_turn:
                self._taken = False
                await self._give_up()
        return True

    async def leave(self, timeout: float) -> None:
        """End the turn. If the cluster does not answer in time, the turn ends when the lease expires.

        Raises:
            NotHeld: it is not this client's turn.
        """
        if not self._is_turn:
            raise NotHeld(self.name)
        keepalive, self._keepalive = self.keepalive, None
        self._is_turn = self._taken = False
        await keepalive.stop(timeout)

    def check(self) -> None:
        """Raise `PlaceLost` if the lease may have expired during the turn, and `NotHeld` before the turn."""
        if not self._is_turn:
            raise NotHeld(self.name)
        if self.keepalive.lost:
            raise PlaceLost(self.name)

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

    async def _give_up(self) -> None:
        if self._keepalive is not None:
            keepalive, self._keepalive = self._keepalive, None
            await keepalive.stop(0.0)

    async def _comes(self, deadline: Deadline | None) -> bool:
        """Wait for the turn; return whether it came in time. Raises `PlaceLost` if the place is gone."""
        front = FrontWaiter.of(self._calls, self.prefix)
        try:
            came = await front.become(self._token, deadline) and await self._comes_to_front(front, deadline)
        finally:
            front.leave(self._token)
        if came and self.keepalive.lost:
            raise PlaceLost(self.name)
        return came

    async def _comes_to_front(self, front: FrontWaiter, deadline: Deadline | None) -> bool:
        seen = front.seen if self._room == 1 else None
        while True:
            is_new = seen is None or seen.places.get(self.key) != self._token
            is_whole = True
            if seen is None or is_new:
                seen = await self._look_near(deadline) if self._room == 1 else None
                is_whole = seen is None
            if seen is None:
                seen = await self._look(deadline)
                if seen.places.get(self.key) != self._token:
                    raise PlaceLost(self.name)
            ahead = seen.ahead_of(self._token)
            if len(ahead) < self._room:
                if not is_new:
                    await self._check_place(deadline)
                if self._room == 1:
                    front.seen = seen
                return True
            try:
                gone = await self._gets_nearer(ahead, seen.revision, deadline)
            except Compacted:
                seen = None  # after a long wait the history is gone: read the queue again
            except (Overloaded, TooManyReads):
                if now_s() - self._begun_s < NEWCOMER_S:
                    raise
                await self._calls.loop.sleep(CROWDED_S if deadline is None else min(CROWDED_S, deadline.left_s))
                seen = None
            else:
                if gone is None:
                    return False
                seen = seen.without(gone) if is_whole and len(ahead) - len(gone) < self._room else None

    async def _look_near(self, deadline: Deadline | None) -> Seen | None:
        """Read the places just before this one; None if there are none.

        While one of them is there, it is not this client's turn. Hundreds may come at once: if each of them read the
        whole queue, the cluster could not answer all in time.
        """
        first = place_of(self.prefix, max(0, self.keepalive.lease.id - NEAR))
        page = await self._calls.range(first, self.key, timeout=seconds_of(deadline))
        seen = Seen({item.key: item.revision for item in page.items if is_place(self.prefix, item)}, page.revision)
        return seen if seen.ahead_of(self._token) else None

    async def _look(self, deadline: Deadline | None) -> Seen:
        """Read the whole queue."""
        items, revision = await items_under(self._calls, self.prefix, deadline)
        return Seen({item.key: item.revision for item in items if is_place(self.prefix, item)}, revision)

    async def _check_place(self, deadline: Deadline | None) -> None:
        """Raise `PlaceLost` if the place is gone."""
        found = (await self._calls.range(self.key, limit=1, timeout=seconds_of(deadline))).items
        if [(item.key, item.revision) for item in found] != [(self.key, self._token)]:
            raise PlaceLost(self.name)

    async def _gets_nearer(self, ahead: list[bytes], revision: int, deadline: Deadline | None) -> set[bytes] | None:
        """Wait until so many of the places ahead have changed that it may be this client's turn.

        Args:
            ahead: the keys of these places, in order.
            revision: at which they were read.
            deadline: when to give up.

        Returns:
            Those that are known to be gone; None if the time was up.
        """
        wanted = {"key": ahead[-1]} if self._room == 1 else {"prefix": self.prefix}
        enough = 1 if self._room == 1 else len(ahead) - self._room + 1
        changed: dict[bytes, bool] = {}  # whether each is gone
        async with await self._calls.watch(**wanted, from_revision=revision + 1, timeout=seconds_of(deadline)) as watch:
            while len(changed) < enough:
                event = await watch.next(None if deadline is None else deadline.left_s)
                if event is None:
                    return None
                if event.key in ahead:
                    changed[event.key] = event.value is None
        return {key for key, is_gone in changed.items() if is_gone}


def place_of(prefix: bytes, lease: int) -> bytes:
    """Return the key of the place with this lease, in the queue with this prefix."""
    return prefix + b"%016x" % lease


def is_place(prefix: bytes, item: Item) -> bool:
    """Whether an item is a place in the queue with this prefix. Others are keys of users."""
    return item.lease != 0 and item.key == place_of(prefix, item.lease)
