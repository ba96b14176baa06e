"""A worker thread that runs jobs in order, and reports their results on the event loop."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import Any

from gevent import get_hub
from gevent.event import Event

from quorate.actors.runtime.native_threads import new_queue, start_thread
from quorate.system import clocks

Work = Callable[[], Any]
Done = Callable[[Any, BaseException | None], object]


class Worker:
    """A thread with a job queue. It starts with the first job and exits on `stop`.

    The worker uses a native thread even if gevent has patched `threading`: a slow disk must not block the event loop.
    gevent's thread pool is unsuitable, because it blocks the caller when all its threads are busy.

    Call the methods only from the event loop's thread.
    """

    def __init__(self) -> None:
        self._queue = new_queue()
        self._finished: deque[tuple[Done, Any, BaseException | None]] = deque()
        self._in_flight = 0
        self._since_s = 0.0  # when the queue became busy, or a job last completed
        self._is_idle = Event()
        self._is_idle.set()
        self._bell: Any = None  # signaled by the thread when a job finishes

    @property
    def is_idle(self) -> bool:
        """Whether all jobs have finished and their callbacks have run."""
        return not self._in_flight

    @property
    def hangs_s(self) -> float:
        """Seconds for which jobs have been pending without any completing; 0 if idle."""
        return clocks.monotonic_s() - self._since_s if self._in_flight else 0.0

    def do(self, work: Work, done: Done) -> None:
        """Queue work for the thread; then call done(result, error) in the event loop."""
        if self._bell is None:
            bell = get_hub().loop.async_()
            start_thread(self._run, self._queue, bell)  # first, so that the next job tries again if this fails
            bell.start(self._report)
            self._bell = bell
        self._bell.ref = True  # keeps the event loop alive
        if not self._in_flight:
            self._since_s = clocks.monotonic_s()
        self._in_flight += 1
        self._is_idle.clear()
        self._queue.put((work, done))

    def wait_for(self, work: Work) -> Any:
        """Run a job in the thread, yielding to the event loop until it is done; return its result or raise."""
        outcome: list[tuple[Any, BaseException | None]] = []
        is_done = Event()

        def done(result: Any, error: BaseException | None) -> None:
            outcome.append((result, error))
            is_done.set()

        self.do(work, done)
        try:
            is_done.wait()
        except BaseException:
            self.join()  # after an interrupt, the job must not be left half done
            raise
        ((result, error),) = outcome
        if error is not None:
            raise error
        return result

    def join(self) -> None:
        """Wait until all jobs have finished and their callbacks have run. The event loop keeps running."""
        self._is_idle.wait()

    def stop(self) -> None:
        """Finish all jobs and stop the thread; the worker can be reused."""
        self.join()
        if self._bell is not None:
            self._queue.put(None)
            self._bell.close()
            self._bell = None
            self._queue = new_queue()

    def _run(self, queue: Any, bell: Any) -> None:
        while (given := queue.get()) is not None:
            work, done = given
            result, error = None, None
            try:
                result = work()
            except BaseException as raised:
                error = raised
            self._finished.append((done, result, error))
            bell.send()

    def _report(self) -> None:
        while self._finished:
            done, result, error = self._finished.popleft()
            self._in_flight -= 1
            self._since_s = clocks.monotonic_s()
            if not self._in_flight:
                self._is_idle.set()
                if self._bell is not None:
                    self._bell.ref = False
            done(result, error)
