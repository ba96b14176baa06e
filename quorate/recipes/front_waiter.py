"""One watch for each queue, shared by all of a client's waiters.

The queue is first come, first served, so only a client's earliest waiter watches the store; the other waiters wait for
that one, and inherit its snapshot of the queue.
"""

from __future__ import annotations

from dataclasses import dataclass
from weakref import WeakValueDictionary

from actors.client.deadline import Deadline
from actors.runtime import background
from actors.runtime.affinity import this_process
from actors.runtime.loop import Event, Loop
from quorate.client.kv_calls import AsyncKeyValueCalls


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
