"""`on_change`: calls a function whenever the answer to a local query changes.

The member's loop only signals that the state has changed. Each subscription has a thread or a task of its own, which
runs the query, calls the function if the answer differs, pauses, and waits for the next signal. So changes that happen
meanwhile are coalesced, and a slow query or function delays only its own subscription.
"""

from __future__ import annotations

import inspect
import threading
from collections.abc import Callable
from contextlib import suppress
from typing import TYPE_CHECKING, Any

from gevent.event import Event

from quorate.actors.log import logger
from quorate.actors.runtime import background
from quorate.actors.runtime.forks import this_process
from quorate.actors.runtime.gevent_actor import describe
from quorate.raft.errors import ReadFailed, UsageError
from quorate.system import clocks

from .errors import MemberClosed, MemberFailed
from .local import OwnersState

if TYPE_CHECKING:
    from .local import LocalQuery, Replica
    from .sharing.process import Process

MIN_PAUSE_S = 0.01
MAX_PAUSE_S = 5.0
PAUSE_RATIO = 4  # pause this many times as long as the query ran, which leaves the state to the node 80 % of the time
RETRY_S = 1.0  # after the state was unavailable
STOP_S = 5.0  # how long closing the member waits for running callbacks

UNCHANGED = object()

Version = tuple[int, int]  # of the state: the cluster's id, and the applied index


class Subscription:
    """A query with its arguments, and the function that receives its answers.

    Attributes:
        runner: the thread or task that last ran the subscription. After a restart, the next one waits for it.
    """

    def __init__(self, query: LocalQuery, request: Any, callback: Callable[[Any], object]) -> None:
        if not callable(callback):
            raise UsageError(f"on_change decorates a function that takes the query's answer, not {callback!r}")
        self.query = query
        self.request = request
        self.callback = callback
        self.runner: Any = None
        self.name: str = getattr(callback, "__qualname__", type(callback).__name__)

    def report(self, error: BaseException) -> None:
        """Log an exception from the callback."""
        logger.error("the on_change callback {} has failed: {}", self.name, describe(error))


class ChangeSignal:
    """Tells subscriptions that the state may have changed, during one run of a member. Lives on the member's loop."""

    def __init__(self, process: Process) -> None:
        self.is_over = False
        self._process = process
        # None until the member has caught up, which keeps callbacks from seeing old states during the log's replay.
        self._version: Version | None = None
        self._changed = Event()
        self._ended = Event()
        process.moved.add(self._follow_process)

    def wait(self, seen: Version | None, pause_s: float) -> Version | None:
        """Pause, then wait for a version of the state other than `seen`, or for the run to end; return the version."""
        self._ended.wait(pause_s)
        self._look()  # nothing has listened to the batches during the pause
        while not self.is_over and self._version in (None, seen):
            self._process.node.signals.batch.add(self._look)
            self._changed.wait()
        return self._version

    def end(self) -> None:
        self.is_over = True
        self._ended.set()
        self._notify()

    def _follow_process(self) -> None:
        if self._process.is_over:
            self.end()
        else:
            self._notify()  # the waiters must listen to the new node

    def _look(self) -> None:
        """Publish a new version, and stop listening to batches until a subscription waits again."""
        node = self._process.node
        has_caught_up = node.has_replayed and node.current_ms is not None
        version = (node.root, node.applied_index)
        if has_caught_up and node.applied_index and version != self._version:
            self._version = version
            node.signals.batch.discard(self._look)
            self._notify()

    def _notify(self) -> None:
        """Wake those that wait now. Later ones get a new event."""
        if self._changed.linkcount():
            changed = self._changed
            self._changed = Event()
            changed.set()


class Follower:
    """The progress of one subscription during one run of a member."""

    def __init__(self, subscription: Subscription, signal: ChangeSignal) -> None:
        self._subscription = subscription
        self._signal = signal
        self._seen: Version | None = None  # the version of the state that the query last ran on
        self._pause_s = 0.0
        self._answer: object = UNCHANGED  # the last one, still encoded, so the callback cannot have changed it
        self._problem = ""  # the query's last error, which is logged only once

    def wait(self) -> None:
        """Wait on the member's loop until the query should run again, or the run is over."""
        self._seen = self._signal.wait(self._seen, self._pause_s)

    def poll(self) -> Any:
        """Run the query, and return its result, or `UNCHANGED`."""
        if self._signal.is_over:
            return UNCHANGED
        query = self._subscription.query
        self._pause_s = MIN_PAUSE_S
        try:
            node = query.state.node()
            answer = node.state_lock.read(self._timed, node, self._subscription.request)
            result = UNCHANGED
            if answer != self._answer:
                result = query.decode(node, answer)
        except MemberClosed, MemberFailed:
            self._retry_later()  # a process that has failed with old code may yet attach to a newer one
            return UNCHANGED
        except Exception as error:
            if isinstance(error, ReadFailed):
                self._retry_later()
            problem = describe(error)
            if problem != self._problem:
                logger.error("the query of the on_change callback {} has failed: {}", self._subscription.name, problem)
            self._problem = problem
            return UNCHANGED
        self._answer = answer
        self._problem = ""
        return result

    def _retry_later(self) -> None:
        """The state was unavailable. Run the query again after a pause, even if nothing changes meanwhile."""
        self._seen = None
        self._pause_s = RETRY_S

    def _timed(self, node: Replica, request: Any) -> Any:
        began_s = clocks.monotonic_s()
        try:
            return self._subscription.query.answer(node, request)
        finally:
            took_s = clocks.monotonic_s() - began_s
            # A query that is sent to the owner may seem slow only because it waited for a takeover, so its pause is
            # capped sooner. If it really is slow, it gets more than its usual share of the time.
            longest_s = RETRY_S if isinstance(node, OwnersState) else MAX_PAUSE_S
            self._pause_s = min(max(PAUSE_RATIO * took_s, MIN_PAUSE_S), longest_s)


class Changes:
    """A member's subscriptions, which outlive its restarts. Subclasses run them."""

    def __init__(self) -> None:
        self._subscriptions: list[Subscription] = []
        self._signal: ChangeSignal | None = None
        self._running: dict[Subscription, Any] | None = None  # each one's thread or task; None unless started
        self._process = this_process()

    @property
    def has_subscriptions(self) -> bool:
        return bool(self._subscriptions)

    def add(self, subscription: Subscription) -> None:
        """Add a subscription, and start it if the member is running."""
        self._subscriptions.append(subscription)
        self._launch_new()

    def start(self) -> None:
        """Start all subscriptions, once the member has started."""
        self._running = {}
        self._launch_new()

    def open(self, process: Process) -> None:
        """Prepare for a new start. Runs on the background thread."""
        self._signal = ChangeSignal(process)
        self._running = None
        if self._process is not this_process():  # a forked child must not wait for its parent's threads or tasks
            self._process = this_process()
            for subscription in self._subscriptions:
                subscription.runner = None

    def _launch_new(self) -> None:
        raise NotImplementedError

    def _end(self) -> dict[Subscription, Any]:
        """End the run, and return the threads or tasks to wait for."""
        running = self._running or {}
        self._running = None
        if self._signal is not None:
            self._signal.is_over = True  # at once; waking the waiters takes the background thread
            background.spawn(self._signal.end)
        return running


class ThreadChanges(Changes):
    """Runs each subscription in a thread, which is a greenlet in a monkey-patched program."""

    def add(self, subscription: Subscription) -> None:
        if inspect.iscoroutinefunction(subscription.callback):
            raise UsageError(f"{subscription.name} is async, and Member has no event loop; use AsyncMember")
        super().add(subscription)

    def stop(self) -> None:
        """Stop all subscriptions, and wait for callbacks that are running."""
        until_s = clocks.monotonic_s() + STOP_S
        running = self._end()
        for subscription, thread in list(running.items()):  # a copy, since another thread may still be adding one
            with suppress(RuntimeError):  # the callback itself closes the member, or its thread is about to start
                thread.join(max(0.0, until_s - clocks.monotonic_s()))
                if thread.is_alive():
                    report_late(subscription)

    def _launch_new(self) -> None:
        running = self._running
        signal = self._signal
        if running is None or signal is None:
            return
        for each in self._subscriptions:
            thread = threading.Thread(target=self._run, args=(each, signal), name=f"quorate {each.name}", daemon=True)
            registered = running.setdefault(each, thread)  # atomic, since any thread may add a subscription
            if registered is thread:
                thread.start()

    def _run(self, subscription: Subscription, signal: ChangeSignal) -> None:
        follower = Follower(subscription, signal)
        previous = subscription.runner
        subscription.runner = threading.current_thread()
        if previous is not None:  # its callback may have outlasted `close`, and calls never overlap (contract H5)
            previous.join()
        with suppress(background.Late):  # late only while the interpreter shuts down
            while not signal.is_over:
                background.call(follower.wait)
                result = follower.poll()
                if result is not UNCHANGED:
                    try:
                        subscription.callback(result)
                    except BaseException as error:  # `SystemExit` or `gevent.Timeout` would end the subscription
                        subscription.report(error)


def report_late(subscription: Subscription) -> None:
    """Log a callback that has outlasted `close`."""
    logger.warning("the on_change callback {} is still running {:g} s after close", subscription.name, STOP_S)
