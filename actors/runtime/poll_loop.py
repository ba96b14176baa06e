"""A minimal event loop with no dependencies, which runs only while its owner waits.

CLI commands use it, because importing gevent takes longer than running a command.
"""

from __future__ import annotations

import heapq
import selectors
import weakref
from collections import deque
from collections.abc import Callable
from functools import partial
from itertools import count

from quorate.system import clocks
from quorate.system.loops import MAX_BLOCK_S, Bell, new_selector

from .loop import Loop, Stop
from .tasks import CoroutineTasks, Wait

MAX_WAIT_S = min(MAX_BLOCK_S, 86_400.0)  # `poll` overflows after 24 days

_Call = Callable[[], None]


class PollLoop(CoroutineTasks, Loop):
    """An event loop without a thread of its own: it runs callbacks only while its owner waits.

    When the owner calls a coroutine that waits, the loop runs until the wait is over. Spawned coroutines wait
    concurrently.
    """

    def __init__(self) -> None:
        self._ready: deque[list[_Call]] = deque()
        self._timers: list[tuple[float, int, list[_Call]]] = []
        self._numbers = count()
        self._selector = new_selector()
        self._watched: dict[int, _Call] = {}
        self._runs_call = False
        self._from_threads: deque[Callable[[], object]] = deque()
        self._bell = Bell()
        weakref.finalize(self, self._bell.close)
        self.watch(self._bell.fileno(), self._take_from_threads)

    def call_soon(self, call: _Call) -> Stop:
        entry = [call]
        self._ready.append(entry)
        return entry.clear

    def call_later(self, seconds: float, call: _Call) -> Stop:
        entry = [call]
        heapq.heappush(self._timers, (clocks.monotonic_s() + seconds, next(self._numbers), entry))
        return entry.clear

    def watch(self, descriptor: int, call: _Call) -> Stop:
        self._watched[descriptor] = call
        self._selector.register(descriptor, selectors.EVENT_READ)
        return partial(self._unwatch, descriptor)

    def from_threads(self) -> Callable[[Callable[[], object]], object]:
        def call(function: Callable[[], object]) -> None:
            self._from_threads.append(function)
            self._bell.ring()

        return call

    def report(self, error: Exception) -> None:
        import traceback

        traceback.print_exception(error)

    def call_next(self, call: _Call) -> None:
        self.call_soon(call)

    def call_after(self, seconds: float, call: _Call) -> Stop:
        return self.call_later(seconds, call)

    def block_on(self, wait: Wait) -> bool:
        """Run the loop until the given `Wait` ends and return True; return False if called from inside the loop."""
        if self._runs_call:
            return False
        while not wait.is_over:
            self._turn()
        return True

    def _turn(self) -> None:
        """Wait for the next event or timer, and run the callbacks that are due."""
        for key, _ in self._selector.select(min(self._left_s(), MAX_WAIT_S)):
            if key.fd in self._watched:
                self._call([self._watched[key.fd]])
        now_s = clocks.monotonic_s()
        while self._timers and self._timers[0][0] <= now_s:
            self._call(heapq.heappop(self._timers)[2])
        for _ in range(len(self._ready)):
            self._call(self._ready.popleft())

    def _left_s(self) -> float:
        if self._ready:
            return 0
        while self._timers and not self._timers[0][2]:
            heapq.heappop(self._timers)  # the call was canceled
        return self._timers[0][0] - clocks.monotonic_s() if self._timers else MAX_WAIT_S

    def _call(self, entry: list[_Call]) -> None:
        self._runs_call = True
        try:
            for call in entry:
                call()
        except Exception as error:
            self.report(error)
        finally:
            self._runs_call = False

    def _take_from_threads(self) -> None:
        self._bell.clear()
        while self._from_threads:
            self._from_threads.popleft()()

    def _unwatch(self, descriptor: int) -> None:
        if self._watched.pop(descriptor, None) is not None:
            self._selector.unregister(descriptor)
