"""Makes the threads, greenlets or tasks that share one lock object wait for each other."""

from __future__ import annotations

import weakref
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial

from gevent import getcurrent

from quorate.actors.client.deadline import Deadline
from quorate.actors.runtime.forks import this_process
from quorate.actors.runtime.loop import Loop
from quorate.actors.runtime.native_threads import MAX_WAIT_S

from .errors import AlreadyHeld


class _Identity:
    """Stands for a greenlet. Unlike a plain `object`, it can be weakly referenced."""


def this_thread() -> object:
    """Return an object that identifies the calling thread or greenlet. Unlike a thread id, it is never reused.

    It is not the greenlet itself, which a traceback would keep. When a thread ends, greenlet frees its main greenlet if
    it cannot find the last referrer, and it overlooks one that is being collected. That crashes the interpreter.
    """
    return vars(getcurrent()).setdefault("_quorate_identity", _Identity())


def this_task() -> object:
    """Return an object that identifies the calling asyncio task, or the thread if it runs no asyncio loop."""
    import asyncio  # imported lazily: blocking programs do not need it

    try:
        return asyncio.current_task() or this_thread()
    except RuntimeError:
        return this_thread()


@dataclass(eq=False)
class _Caller:
    identity: weakref.ref[object]  # weak, because a task's frames may refer to the lock
    process: object
    wake: Callable[[], object]


class Callers:
    """A queue of callers, of which the first may use the object. Thread-safe, because list operations are atomic."""

    def __init__(self, name: bytes, loop: Loop) -> None:
        self._name = name
        self._loop = loop
        self._queue: list[_Caller] = []

    async def enter(self, identity: object, deadline: Deadline | None) -> bool:
        """Wait until all earlier callers have left; return False on timeout.

        Raises:
            AlreadyHeld: the caller would wait for itself, or for a thread of the parent process.
        """
        if any(each.identity() is identity or each.process is not this_process() for each in self._queue.copy()):
            raise AlreadyHeld(self._name)
        is_first = self._loop.event()
        caller = _Caller(weakref.ref(identity), this_process(), partial(self._loop.from_threads(), is_first.set))
        self._queue.append(caller)
        try:
            while self._queue[0] is not caller:
                if deadline is not None and not deadline.left_s:
                    self._remove(caller)
                    return False
                # With no timeout, gevent would report a deadlock.
                await self._loop.wait(is_first, MAX_WAIT_S if deadline is None else deadline.left_s)
        except BaseException:
            self._remove(caller)
            raise
        return True

    def leave(self) -> None:
        """Remove the first caller. Any thread may do this on its behalf."""
        self._remove(self._queue[0])

    def _remove(self, caller: _Caller) -> None:
        self._queue.remove(caller)
        for first in self._queue[:1]:
            if first.process is this_process():
                first.wake()
