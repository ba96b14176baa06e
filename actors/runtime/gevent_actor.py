"""pykka actors on gevent: each actor's loop is a greenlet.

A pykka runtime provides three things: the future, the inbox and a way to start the loop. This runtime builds them on
gevent's own primitives, so programs need no monkey-patching. All actors live in the thread of their gevent hub.

An actor handles all queued messages as one batch (a *turn*), and then calls `on_drained` once. Work that many messages
can share, such as a disk write, belongs in that hook.
"""

from __future__ import annotations

import math
import queue
import sys
import time
from collections import Counter, deque
from collections.abc import Callable, Iterable
from types import TracebackType
from typing import Any, Self, TypeVar

import gevent
from gevent import get_hub, getcurrent
from gevent._hub_local import get_hub_if_exists
from gevent.hub import Waiter
from pykka import Actor, ActorDeadError, ActorRegistry, Future, Timeout
from pykka._envelope import Envelope
from pykka.messages import _ActorStop

from quorate.actors.log import logger
from quorate.actors.logging.stack import MAX_CALLS, innermost, users_calls
from quorate.actors.text import text_of
from quorate.system.loops import prefer_libev

from .forks import on_fork
from .loop import TimedOut
from .native_threads import original
from .references import BareRef

T = TypeVar("T")
ExcInfo = tuple[type[BaseException] | None, BaseException | None, TracebackType | None]

MAX_TURN_MESSAGES = 4096  # per batch, so that a flooded actor lets others run
MAX_TURN_S = 0.01  # after this long a batch takes no more messages, and defers non-urgent work


class _NoValue(Timeout, TimedOut):
    pass


class GeventFuture(Future[T]):
    """A pykka future for gevent: waiting for the result yields to other greenlets."""

    # Class-level defaults: futures are numerous, and initializing each one would be slow.
    _is_set = False
    _value: Any = None
    _error: BaseException | None = None
    _waiting: list[Waiter[Any]] | None = None  # created by the first waiter
    _when_done: Callable[[BaseException | None], object] | None = None
    _get_hook: Any = None  # pykka's attribute; only a future with a hook needs `Future.__init__`

    def __init__(self) -> None:
        """Initialize the future without calling `Future.__init__`; see `_get_hook`."""

    def get(self, *, timeout: float | None = None) -> Any:
        """Wait for the value.

        Raises:
            pykka.Timeout, TimedOut: there was no value after `timeout` seconds. The error is an instance of both.
            Exception: an exception was set instead of a value.
        """
        if self._get_hook is not None:
            return super().get(timeout=timeout)
        if not self._is_set and not self.wait(timeout):
            raise _NoValue(f"{timeout} seconds")
        if self._error is not None:
            raise self._error
        return self._value

    def set(self, value: Any = None) -> None:
        """Set the value and wake all waiters; raise `queue.Full` if the future is already set."""
        self._settle(value, None)

    def set_exception(self, exc_info: ExcInfo | None = None) -> None:
        """Set the exception that `get` raises, by default the one being handled; raise `queue.Full` if already set."""
        error_type, error, traceback = sys.exc_info() if exc_info is None else exc_info
        if error is None:
            assert error_type is not None, "there is no exception to set"
            error = error_type()
        self._settle(None, error.with_traceback(traceback))

    def answer(self, error: Exception | None, value: Any) -> None:
        """Complete the future with the error, if any, or else the value; raise `queue.Full` if already set."""
        self._settle(value, None if error is None else error.with_traceback(None))

    def set_get_hook(self, func: Any) -> None:
        """Register `func(timeout)` to compute the value on the first `get`; raise `queue.Full` if already set."""
        if self._is_set or self._get_hook is not None:
            raise queue.Full
        super().__init__()
        super().set_get_hook(func)

    def when_done(self, action: Callable[[BaseException | None], object]) -> None:
        """Register a callback for when the future completes; it receives the exception, or None.

        If the future is already complete, the callback runs immediately.

        The code that sets the future makes the call, so `action` must neither block nor raise. A future supports only
        one action.
        """
        if self._is_set:
            action(self._error)
        else:
            self._when_done = action

    @property
    def is_done(self) -> bool:
        """Whether the future has a value or an exception."""
        return self._is_set

    def wait(self, timeout: float | None) -> bool:
        """Wait for a value; return False on timeout."""
        # Equivalent to a gevent event with a timeout, but twice as fast; every blocking call waits here.
        hub = get_hub()
        waiter: Waiter[Any] = Waiter(hub)
        if self._waiting is None:
            self._waiting = []
        waiting = self._waiting
        waiting.append(waiter)
        timer: Any = None
        if timeout is not None:
            timer = hub.loop.timer(timeout, priority=-1)  # after a stall, deliver replies before the timeout fires
            timer.start(waiter.switch, None, update=True)
        try:
            if not self._is_set:  # another thread may have just set the future
                waiter.get()
        finally:
            waiting.remove(waiter)
            if timer is not None:
                timer.stop()
                timer.close()
        return self._is_set

    def _settle(self, value: Any, error: BaseException | None) -> None:
        if self._is_set or self._get_hook is not None:
            raise queue.Full
        self._value = value
        self._error = error
        self._is_set = True
        if self._waiting is not None:
            here = get_hub_if_exists()
            for waiter in tuple(self._waiting):
                loop = waiter.hub.loop
                (loop.run_callback if waiter.hub is here else loop.run_callback_threadsafe)(waiter.switch, None)
        if self._when_done is not None:
            self._when_done(error)


class GeventInbox:
    """An actor's FIFO queue. It holds pykka envelopes, and bare (unwrapped) messages that need no reply.

    Attributes:
        items: the queued messages, oldest first.
        may_wait: returns whether a message can be queued without waking the actor.
    """

    def __init__(self) -> None:
        self.may_wait: Callable[[Any], bool] = _never
        self.items: deque[Any] = deque()
        self._waiting: Any = None  # the greenlet waiting for a message

    def put(self, item: Any, /) -> None:
        """Add an envelope or a bare message at the end; never blocks."""
        self.items.append(item)
        if self._waiting is not None and not self.may_wait(item):
            self._wake()

    def put_all(self, messages: Iterable[Any]) -> None:
        """Add bare messages, which need no reply, at the end; never blocks."""
        self.items.extend(messages)
        self._wake()

    def get(self) -> Any:
        """Remove and return the oldest item; wait if there is none."""
        while not self.items:
            self.wait()
        return self.items.popleft()

    def empty(self) -> bool:
        return not self.items

    def wait(self) -> None:
        """Yield to other greenlets at least once, then wait until there is a message."""
        if self.items:
            gevent.sleep(0)
            return
        # Like a gevent event, but faster because it has a single waiter; this runs for every batch.
        self._waiting = getcurrent()
        try:
            get_hub().switch()
        finally:
            self._waiting = None

    def kinds(self) -> dict[str, int]:
        """Count the queued messages by type."""
        messages = [item.message if type(item) is Envelope else item for item in self.items]
        return dict(Counter(type(message).__name__ for message in messages))

    def __len__(self) -> int:
        return len(self.items)

    def _wake(self) -> None:
        waiting, self._waiting = self._waiting, None
        if waiting is not None:
            get_hub().loop.run_callback(waiting.switch)


def _never(item: Any) -> bool:
    return False


class GeventActor(Actor):
    """A pykka actor whose loop is a greenlet.

    An exception in a hook, or in the handling of a message from `tell`, is fatal: the actor stops and calls
    `on_failure` with the exception, and requests that are still in the inbox fail with `pykka.ActorDeadError`. An
    exception in the handling of a request from `ask` goes to the caller, and the actor continues.
    """

    actor_inbox: GeventInbox
    _greenlet: gevent.Greenlet[[], None] | None = None
    _until_s = math.inf  # deadline of the current batch
    _has_crashed = False

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        """Create the actor; `start` or `spawn` starts it."""
        super().__init__(*args, **kwargs)
        self._actor_ref = BareRef(self)

    @classmethod
    def spawn(cls, *args: Any, **kwargs: Any) -> Self:
        """Start an actor like `start`, but return the actor itself, for its supervisor."""
        actor = cls(*args, **kwargs)
        actor.launch()
        return actor

    def launch(self) -> None:
        """Start an actor that has been created already."""
        ActorRegistry.register(self.actor_ref)
        self._start_actor_loop()

    def tell_all(self, messages: Iterable[Any]) -> None:
        """Send several messages without waiting for replies, like `tell`; pykka's internal messages are not allowed.

        Raises:
            pykka.ActorDeadError: the actor has stopped; no message was sent.
        """
        if self.actor_stopped.is_set():
            raise ActorDeadError(f"{self.actor_ref} not found")
        self.actor_inbox.put_all(messages)

    def on_drained(self) -> None:
        """Hook called once after the last message of each batch, for work that the messages share."""

    def is_late(self) -> bool:
        """Whether the batch has run long enough that non-urgent work should be deferred."""
        return time.monotonic() > self._until_s

    def on_undelivered(self, message: Any) -> None:
        """Hook called for each message from `tell` that was still queued when the actor stopped."""

    def on_failure(
        self,
        exception_type: type[BaseException] | None,
        exception_value: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        """Hook called with the exception that stopped the actor. By default, logs the exception in one line."""
        logger.error("{} has failed: {}", self, describe(exception_value))

    def crash(self) -> None:
        """Stop at once, as in a power failure: handle no more messages, and call neither `on_stop` nor `on_failure`.

        May be called from any greenlet, more than once. A handler that calls it runs on until it returns or waits.
        """
        self._has_crashed = True
        self._actor_loop_teardown()
        if self._greenlet is not None:
            self._greenlet.kill(block=False)

    def join(self, timeout: float) -> None:
        """Wait up to `timeout` seconds for a stopped actor's loop to exit."""
        if self._greenlet is not None:
            self._greenlet.join(timeout)

    @staticmethod
    def _create_actor_inbox() -> GeventInbox:
        return GeventInbox()

    @staticmethod
    def _create_future() -> Future[Any]:
        return GeventFuture()

    def _start_actor_loop(self) -> None:
        self._greenlet = gevent.spawn(self._actor_loop)

    def _actor_loop(self) -> None:
        try:
            self._actor_loop_setup()
            while not self.actor_stopped.is_set():
                self.actor_inbox.wait()
                self._turn()
        except BaseException:
            # Ctrl-C may hit any greenlet. If it hits this one, the actor dies, and gevent passes the exception to the
            # main greenlet.
            if not self.actor_stopped.is_set():
                self._handle_failure(*sys.exc_info())
            raise
        finally:
            self._actor_loop_teardown()

    def _turn(self) -> None:
        stop = None
        items = self.actor_inbox.items
        try:
            until_s = self._until_s = time.monotonic() + MAX_TURN_S
            for taken in range(min(len(items), MAX_TURN_MESSAGES)):
                if taken and time.monotonic() > until_s:
                    break  # the next batch handles the remaining messages
                item = items.popleft() if items else self.actor_inbox.get()  # after `crash`, waits to be killed
                if type(item) is not Envelope:
                    self.on_receive(item)
                elif isinstance(item.message, _ActorStop):
                    stop = item
                    break
                else:
                    self._take(item)
            if not self._has_crashed:
                self.on_drained()  # also runs before stopping, for the messages already handled
        except Exception:
            self._handle_failure(*sys.exc_info())
        if stop is not None:
            if not self.actor_stopped.is_set():
                self._stop()
            if stop.reply_to is not None:
                stop.reply_to.set(None)

    def _take(self, envelope: Envelope[Any]) -> None:
        try:
            response = self._handle_receive(envelope.message)
        except Exception:
            if envelope.reply_to is None:
                raise
            envelope.reply_to.set_exception()
        else:
            if envelope.reply_to is not None:
                envelope.reply_to.set(response)

    def _handle_failure(
        self,
        exception_type: type[BaseException] | None,
        exception_value: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        # pykka's own method prints a traceback, and for some hooks it does not call `on_failure`.
        ActorRegistry.unregister(self.actor_ref)
        self.actor_stopped.set()
        try:
            self.on_failure(exception_type, exception_value, traceback)
        except Exception as error:
            logger.error("{} has failed while handling a failure: {}", self, describe(error))

    def _actor_loop_teardown(self) -> None:
        ActorRegistry.unregister(self.actor_ref)
        self.actor_stopped.set()
        while not self.actor_inbox.empty():
            item = self.actor_inbox.get()
            if type(item) is not Envelope:
                self.on_undelivered(item)
            elif item.reply_to is None:
                self.on_undelivered(item.message)
            elif isinstance(item.message, _ActorStop):
                item.reply_to.set(None)
            else:
                error = ActorDeadError(f"{self.actor_ref} stopped before handling the message")
                item.reply_to.set_exception((ActorDeadError, error, None))


def _is_internal(cls: type) -> bool:
    """Whether a class is one of our private errors, which the manual knows by the name of its base."""
    return cls.__name__.startswith("_") and cls.__module__.startswith("quorate.")


def describe(error: BaseException | None, *, with_text: bool = True) -> str:
    """Describe an exception in one line: type, message, notes and source location.

    If the exception passed through user code, those frames are listed, innermost first, and library frames are omitted.
    The message and notes may quote user data; `with_text=False` leaves them out.
    """
    name = next(cls.__name__ for cls in type(error).__mro__ if not _is_internal(cls))
    text = f"{name}: {text_of(error)}" if with_text else name
    traceback = None if error is None else error.__traceback__
    if traceback is None:
        return text
    calls = users_calls(traceback)[: -MAX_CALLS - 1 : -1] or [innermost(traceback)]
    way = " < ".join(
        f"{call.tb_frame.f_code.co_filename}:{call.tb_lineno} in {call.tb_frame.f_code.co_name}" for call in calls
    )
    notes = getattr(error, "__notes__", None) if with_text else None
    noted = ", ".join(map(text_of, notes)) + ": " if isinstance(notes, list) and notes else ""
    return f"{text} ({noted}{way})"


def _begin_in_child() -> None:
    ActorRegistry._actor_refs_lock = original("_thread", "RLock")()  # another thread may have held it at the fork


on_fork(_begin_in_child)
prefer_libev()  # on import, because a client may start the loop on which a `LocalCluster` runs later
