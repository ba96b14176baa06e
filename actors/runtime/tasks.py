"""Runs coroutines on a simple loop with a clock and two queues: the simulator's virtual time, or `poll_loop.py`."""

from __future__ import annotations

from abc import abstractmethod
from collections import deque
from collections.abc import Callable, Coroutine, Generator
from typing import Any

from .loop import Stop, Tasks, TimedOut


class Wait:
    """One suspension of a coroutine. The first call to `end` resumes it and determines the result."""

    def __init__(self, tasks: CoroutineTasks, timeout_s: float | None) -> None:
        self.resume: Callable[[], None] = lambda: None  # resumes the waiting task
        self.is_over = False
        self.result = False
        self._tasks = tasks
        self._stop_timer: Stop | None = None if timeout_s is None else tasks.call_after(timeout_s, self._on_timeout)

    def end(self, result: bool = False) -> bool:
        """Resume the coroutine; return False if it was already resumed."""
        if self.is_over:
            return False
        self.is_over = True
        self.result = result
        if self._stop_timer is not None:
            self._stop_timer()
        self._tasks.call_next(lambda: self.resume())
        return True

    def _on_timeout(self) -> None:
        self.end()

    def __await__(self) -> Generator[Wait, None, bool]:
        if not self._tasks.block_on(self):
            yield self
        return self.result


class _Event:
    def __init__(self) -> None:
        self.waits: list[Wait] = []
        self._is_set = False

    def set(self) -> None:
        self._is_set = True
        waits, self.waits = self.waits, []
        for wait in waits:
            wait.end(True)

    def clear(self) -> None:
        self._is_set = False

    def is_set(self) -> bool:
        return self._is_set


class _Lock:
    def __init__(self) -> None:
        self.is_held = False
        self.waits: deque[Wait] = deque()

    def release(self) -> None:
        while self.waits:
            if self.waits.popleft().end(True):
                return  # the lock passes to the next waiting task
        self.is_held = False


class _Outcome:
    def __init__(self) -> None:
        self.answered: tuple[Exception | None, Any] | None = None
        self.wait: Wait | None = None

    def answer(self, error: Exception | None, value: Any) -> None:
        assert self.answered is None, "an outcome must be answered only once"
        self.answered = (error, value)
        if self.wait is not None:
            self.wait.end(True)


class CoroutineTasks(Tasks):
    """A base class for `Tasks` that steps coroutines itself. Subclasses decide how calls are scheduled."""

    @abstractmethod
    def call_next(self, call: Callable[[], None]) -> None:
        """Call a function soon, after the calls that are already queued."""

    @abstractmethod
    def call_after(self, seconds: float, call: Callable[[], None]) -> Stop | None:
        """Call a function after a delay in seconds. The returned function, if any, cancels the call."""

    def block_on(self, wait: Wait) -> bool:
        """Block until the given `Wait` ends and return True; return False at once if called from a task."""
        return False

    async def sleep(self, seconds: float) -> None:
        await Wait(self, seconds)

    def event(self) -> _Event:
        return _Event()

    async def wait(self, event: _Event, timeout: float | None) -> bool:
        if event.is_set():
            return True
        wait = Wait(self, timeout)
        event.waits.append(wait)
        return await wait

    def lock(self) -> _Lock:
        return _Lock()

    async def acquire(self, lock: _Lock, timeout: float) -> bool:
        if not lock.is_held:
            lock.is_held = True
            return True
        wait = Wait(self, timeout)
        lock.waits.append(wait)
        try:
            return await wait
        except BaseException:  # the task is stopped, and would never release the lock
            wait.end()
            if wait.result:
                lock.release()
            raise

    def future(self) -> _Outcome:
        return _Outcome()

    async def outcome(self, future: _Outcome, timeout: float | None) -> Any:
        if future.answered is None:
            future.wait = Wait(self, timeout)
            if not await future.wait:
                future.wait = None
                raise TimedOut(f"{timeout} seconds")
        assert future.answered is not None
        error, value = future.answered
        if error is not None:
            raise error
        return value

    def spawn(self, function: Callable[[], Coroutine[Any, Any, None]]) -> Stop:
        """Start a task. Its exceptions propagate into the loop's callback."""
        task = Task(function)
        self.call_next(task.resume)
        return task.stop


class Task:
    """A coroutine that runs concurrently with others.

    Args:
        function: creates the coroutine when the task starts, so that a task that never starts causes no warning.
    """

    def __init__(self, function: Callable[[], Coroutine[Any, Any, None]]) -> None:
        self._function = function
        self._coroutine: Coroutine[Any, Any, None] | None = None
        self._is_over = False

    def resume(self) -> None:
        """Run the coroutine until it suspends or returns."""
        if self._is_over:
            return
        if self._coroutine is None:
            self._coroutine = self._function()
        try:
            wait: Wait = self._coroutine.send(None)
        except StopIteration:
            self._is_over = True
        else:
            wait.resume = self.resume

    def stop(self) -> None:
        """Close the coroutine where it is suspended."""
        self._is_over = True
        if self._coroutine is not None:
            self._coroutine.close()
