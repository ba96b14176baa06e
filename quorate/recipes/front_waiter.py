"""Who watches a queue for a client of which many wait in it.

Nobody has its turn before those who came first. So of all that wait through the same client only the first watches the
store, and the others wait for it. A client needs one watch for each queue, however many wait. What the first one knows
of the queue, the next one need not read again.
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
    """A queue as it was read.

    Attributes:
        places: the place of each key, without those that are known to be gone.
        revision: of the store when they were read.
    """

    places: dict[bytes, int]
    revision: int

    def ahead_of(self, place: int) -> list[bytes]:
        """Return the keys of the places before this one, in order."""
        return [key for _, key in sorted((other, key) for key, other in self.places.items() if other < place)]

    def without(self, gone: set[bytes]) -> Seen:
        """Return the same queue without some keys."""
        return Seen({key: place for key, place in self.places.items() if key not in gone}, self.revision)


class FrontWaiter:
    """Those that wait in one queue through one client.

    Args:
        loop: on which they wait.

    Attributes:
        seen: what the last one that had its turn knew of the queue; only for one holder at a time.
    """

    def __init__(self, loop: Loop) -> None:
        self.seen: Seen | None = None
        self._loop = loop
        self._waiting: dict[int, Event] = {}  # by place

    @staticmethod
    def of(calls: AsyncKeyValueCalls, prefix: bytes) -> FrontWaiter:
        """Return the one that all share who wait through this client, and in this thread, in the queue of a prefix.

        A fork has others: those that wait in its parent never leave its copy.
        """
        return _shared.setdefault((calls, prefix, background.is_here(), this_process()), FrontWaiter(calls.loop))

    async def become(self, place: int, deadline: Deadline | None) -> bool:
        """Wait until all with an earlier place have left; return whether they have in time. `leave` must follow."""
        event = self._waiting[place] = self._loop.event()
        return min(self._waiting) == place or await self._loop.wait(
            event, None if deadline is None else deadline.left_s
        )

    def leave(self, place: int) -> None:
        """Wait no longer, and let the next one watch."""
        self._waiting.pop(place, None)
        if self._waiting:
            self._waiting[min(self._waiting)].set()


_shared: WeakValueDictionary[tuple[AsyncKeyValueCalls, bytes, bool, object], FrontWaiter] = WeakValueDictionary()
