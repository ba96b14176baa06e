"""Runs pykka actors in virtual time: when a message arrives, the scheduler runs the actor."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import Any

from pykka import Actor, ActorRegistry, Future
from pykka._envelope import Envelope

from actors.runtime.references import BareRef
from raft.driver.actor import RaftActor

from .scheduler import Scheduler


class SimFuture(Future[Any]):
    """The future returned by `ask`. It never blocks, so run the scheduler until it is set before calling `get`."""

    def __init__(self) -> None:
        super().__init__()
        self._outcome: tuple[bool, Any] | None = None

    def set(self, value: Any = None) -> None:
        self._outcome = (True, value)

    def set_exception(self, exc_info: Any = None) -> None:
        """Set the error, as (type, value, traceback)."""
        self._outcome = (False, exc_info[1])

    def get(self, *, timeout: float | None = None) -> Any:
        """Return the result or raise the error; raise RuntimeError if there is none yet."""
        if self._outcome is None:
            raise RuntimeError("the result is not ready yet: keep running the scheduler")
        succeeded, value = self._outcome
        if not succeeded:
            raise value
        return value


class SimInbox:
    """An inbox that wakes its actor for each message, unless the message can wait for the next batch."""

    def __init__(self) -> None:
        self.waiting: deque[Any] = deque()
        self.wake: Callable[[], None] = lambda: None
        self.may_wait: Callable[[Any], bool] = lambda item: False

    def put(self, item: Any, /) -> None:
        """Add an envelope or a bare message."""
        self.waiting.append(item)
        if not self.may_wait(item):
            self.wake()

    def get(self) -> Any:
        return self.waiting.popleft()

    def empty(self) -> bool:
        return not self.waiting


class SimActor(Actor):
    """An actor run by the scheduler, which handles its whole inbox as one batch.

    Args:
        receive: passes a message to the behaviour.
        may_wait: returns whether a message can wait for the next batch instead of triggering one.
        turn_delay_us: returns the delay before each batch, usually 0. Messages that arrive meanwhile join the batch.
        ended: called after each batch.
        failed: called with the exception that stopped the actor.
    """

    def __init__(
        self,
        behaviour: RaftActor,
        scheduler: Scheduler,
        receive: Callable[[object], None],
        may_wait: Callable[[object], bool],
        turn_delay_us: Callable[[], int],
        ended: Callable[[], None],
        failed: Callable[[Exception], None],
    ) -> None:
        super().__init__()
        self._actor_ref = BareRef(self)
        self.behaviour = behaviour
        self._scheduler = scheduler
        self._turn_delay_us = turn_delay_us
        self._receive = receive
        self._ended = ended
        self._failed = failed
        self._turn_is_due = False
        self.actor_inbox.wake = self._schedule_turn  # type: ignore[attr-defined]
        self.actor_inbox.may_wait = may_wait  # type: ignore[attr-defined]

    @staticmethod
    def _create_actor_inbox() -> SimInbox:
        return SimInbox()

    @staticmethod
    def _create_future() -> SimFuture:
        return SimFuture()

    def launch(self) -> None:
        """Like `start`, but for an existing actor instance."""
        ActorRegistry.register(self.actor_ref)
        self._start_actor_loop()

    def _start_actor_loop(self) -> None:
        try:
            self.behaviour.on_start()
        except Exception as error:  # for example, a snapshot that needs a newer release
            self._stop_with(error)
            return
        self._ended()

    @property
    def last_message(self) -> Any:
        """The newest message in the inbox, or None if the inbox is empty."""
        waiting = self.actor_inbox.waiting  # type: ignore[attr-defined]
        return waiting[-1] if waiting else None

    def on_receive(self, message: Any) -> Any:
        return self._receive(message)

    def kill(self) -> None:
        """Stop at once, like a crash: messages in the inbox are lost."""
        ActorRegistry.unregister(self.actor_ref)
        self.actor_stopped.set()
        self.actor_inbox.waiting.clear()  # type: ignore[attr-defined]

    def _schedule_turn(self) -> None:
        if self._turn_is_due:
            return
        self._turn_is_due = True
        delay_us = self._turn_delay_us()
        if delay_us:
            self._scheduler.after(delay_us, self._turn)
        else:
            self._scheduler.next(self._turn)

    def _turn(self) -> None:
        self._turn_is_due = False
        if self.actor_stopped.is_set():
            return
        try:
            waiting = self.actor_inbox.waiting  # type: ignore[attr-defined]
            while waiting:
                item = waiting.popleft()
                if type(item) is not Envelope:
                    self._receive(item)
                    continue
                answer = self._handle_receive(item.message)
                if item.reply_to is not None:
                    item.reply_to.set(answer)
            self.behaviour.on_drained()
        except Exception as error:
            self._stop_with(error)
            return
        self._ended()

    def _stop_with(self, error: Exception) -> None:
        self.kill()
        self.behaviour.abandon(f"the node stopped: {error}")
        self._failed(error)
