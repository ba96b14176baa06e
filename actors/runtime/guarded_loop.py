"""A gevent loop that keeps signal handlers away from half-updated state.

Python runs a signal handler between any two bytecodes of the main thread, in whichever greenlet is running. Code that
is written for cooperative scheduling expects neither of the things that a handler can do there:

- Call back into that code, or wait and so let other greenlets run. `is_interrupting` detects this.
- Raise an exception, which abandons an update halfway. `GuardedLoop.is_damaged` records this.
"""

from __future__ import annotations

from collections.abc import Callable, Coroutine
from functools import partial
from traceback import walk_tb
from typing import Any, TypeVar

from gevent import GreenletExit, Timeout, getcurrent
from gevent._hub_local import get_hub_if_exists

from quorate.raft.errors import QuorateError

from .gevent_loop import GeventLoop
from .loop import Stop

T = TypeVar("T")

_WAITS = {wait.__code__ for wait in (GeventLoop.sleep, GeventLoop.wait, GeventLoop.outcome)}
_guarded: set[object] = set()  # the greenlets that are inside guarded code


def is_interrupting() -> bool:
    """Whether the caller has interrupted guarded code, as a signal handler or a finalizer can."""
    return getcurrent() in _guarded


def may_switch() -> bool:
    """Whether the caller may let other greenlets run. The event loop itself cannot wait."""
    current = getcurrent()
    return current not in _guarded and current is not get_hub_if_exists()


class GuardedLoop(GeventLoop):
    """Guards all its callbacks and tasks, and whatever is passed to `call` or `guard`.

    Attributes:
        is_damaged: whether an unexpected exception has left guarded code, whose state can no longer be trusted.
    """

    is_damaged = False

    def call(self, function: Callable[[], object]) -> None:
        """Call a function that does not wait."""
        current = getcurrent()
        try:
            _guarded.add(current)
            function()
        except BaseException as error:
            self._inspect(error)
            raise
        finally:
            _guarded.discard(current)

    async def guard(self, coroutine: Coroutine[Any, Any, T]) -> T:
        """Await a coroutine."""
        current = getcurrent()
        try:
            _guarded.add(current)
            return await coroutine
        except BaseException as error:
            self._inspect(error)
            raise
        finally:
            _guarded.discard(current)

    def call_soon(self, call: Callable[[], None]) -> Stop:
        return super().call_soon(partial(self.call, call))

    def call_later(self, seconds: float, call: Callable[[], None]) -> Stop:
        return super().call_later(seconds, partial(self.call, call))

    def watch(self, descriptor: int, call: Callable[[], None]) -> Stop:
        return super().watch(descriptor, partial(self.call, call))

    def spawn(self, function: Callable[[], Coroutine[Any, Any, None]]) -> Stop:
        return super().spawn(lambda: self.guard(function()))

    def report(self, error: Exception) -> None:
        self._inspect(error)
        super().report(error)

    def _inspect(self, error: BaseException) -> None:
        """Record damage, unless the error is ours or was raised in a wait, where all code expects to be cancelled."""
        if isinstance(error, (QuorateError, GreenletExit, Timeout)):
            return
        passed = {frame.f_code for frame, _ in walk_tb(error.__traceback__)}
        # gevent throws a callback's `SystemExit` into the waiting caller, even if `call` had not reached its `try`.
        if passed.isdisjoint(_WAITS) or GuardedLoop.call.__code__ in passed:
            self.is_damaged = True
