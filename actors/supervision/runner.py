"""The port that decides when a node runs: gevent does so in real time, and the simulator in virtual time."""

from __future__ import annotations

from collections.abc import Callable, Coroutine, Generator, Iterable
from functools import partial
from typing import Any, Protocol

import gevent
from pykka import ActorRef

from quorate.actors.ports import Clock
from quorate.actors.runtime.gevent_actor import GeventActor, GeventInbox
from quorate.actors.runtime.loop import Stop, run
from quorate.actors.runtime.slices import TimedSlicer
from quorate.actors.runtime.timers import GeventTimer

from .restorer import GeventRestorer
from .state_lock import StateLock

Task = Callable[[], Coroutine[Any, Any, None]]


class Timer(Protocol):
    """A node's only timer; see `raft.driver.ports.Timer`."""

    @property
    def deadline_ms(self) -> int | None: ...

    def set(self, deadline_ms: int) -> None: ...

    def cancel(self) -> None: ...


class Restorer(Protocol):
    """Restores a node's state machine while the node runs; see `raft.driver.ports.Restorer`."""

    def restore(self, machine: Any, chunks: Iterable[bytes], size_bytes: int | None) -> bool: ...

    def close(self) -> None: ...


class Slicer(Protocol):
    """Divides long work on a node's state into slices; see `raft.driver.ports.Slicer`."""

    def steps(self, work: Callable[[], object]) -> Generator[None]: ...

    def rest_ms(self) -> int: ...


class Runner(Protocol):
    """Gives a node what depends on how its batches are run."""

    def inbox(self) -> GeventInbox:
        """Return a new mailbox."""

    def timer(self, mailbox: ActorRef[Any], clock: Clock, postpone: Callable[[], bool]) -> Timer:
        """Return a timer that sends a `Tick` when it fires, unless `postpone` returns True."""

    def restorer(self, mailbox: ActorRef[Any], lock: StateLock) -> Restorer: ...

    def slicer(self) -> Slicer: ...

    def lateness(self, node: GeventActor) -> Callable[[], bool]:
        """Return a function that says whether the current batch has used up its time."""


class GeventRunner:
    """Runs a node in a greenlet of the current thread."""

    def inbox(self) -> GeventInbox:
        return GeventInbox()

    def timer(self, mailbox: ActorRef[Any], clock: Clock, postpone: Callable[[], bool]) -> Timer:
        return GeventTimer(mailbox, clock, postpone)

    def restorer(self, mailbox: ActorRef[Any], lock: StateLock) -> Restorer:
        return GeventRestorer(mailbox.tell, lock)

    def slicer(self) -> Slicer:
        return TimedSlicer()

    def lateness(self, node: GeventActor) -> Callable[[], bool]:
        return node.is_late

    def start(self, node: GeventActor, tasks: Iterable[Task]) -> Stop:
        node.launch()
        greenlets = [gevent.spawn(_complete, task) for task in tasks]
        return partial(gevent.killall, greenlets)


def _complete(task: Task) -> None:
    run(task())
