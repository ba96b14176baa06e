"""The connections of a client. Each set belongs to one thread; see `thread_sides` for clients that several threads use.

This file needs no gevent, because commands are quicker without it.
"""

from __future__ import annotations

from collections.abc import Callable, Coroutine
from typing import Any, Protocol, TypeVar

from actors.client.deadline import Deadline
from actors.runtime.loop import Loop, run
from transport_zmq.sockets.address import Resolve

from .client_core import ClientCore

T = TypeVar("T")

Make = Callable[[Loop, Resolve], ClientCore]


class Side(Protocol):
    """One set of connections, and the way into its thread.

    Attributes:
        is_direct: whether `Sides.here` gives it only to the thread in which it lives.
    """

    is_direct: bool

    @property
    def core(self) -> ClientCore:
        """The calls on these connections; make them by `run`."""

    def run(self, coroutine: Coroutine[Any, Any, T], deadline: Deadline | None = None, is_read: bool = False) -> T:
        """Run a call of `core`, and return its result. Only for threads that get this side from `Sides.here`.

        Args:
            coroutine: the call.
            deadline: when the call ends by itself; None if it may last for ever.
            is_read: whether it has no effect, whatever happens.
        """

    def do(self, call: Callable[[], object]) -> None:
        """Call a function, which must not wait, in the thread of these connections. Any thread may ask for that."""


class Sides(Protocol):
    """All connections of a client."""

    @property
    def core(self) -> ClientCore:
        """The calls on any of the connections, to look at."""

    def here(self) -> Side:
        """Return the side for the calling thread."""

    def close(self) -> None:
        """Close all connections; may be called again."""


class OneSide:
    """The connections of a client that only one thread uses.

    Args:
        core: the calls on these connections.
    """

    is_direct = True

    def __init__(self, core: ClientCore) -> None:
        self.core = core

    def run(self, coroutine: Coroutine[Any, Any, T], deadline: Deadline | None = None, is_read: bool = False) -> T:
        """See `Side`."""
        return run(coroutine)

    def here(self) -> OneSide:
        """See `Sides`."""
        return self

    def do(self, call: Callable[[], object]) -> None:
        """See `Side`."""
        call()

    def close(self) -> None:
        """See `Sides`."""
        if not self.core.closed:
            self.core.leave()
            self.core.end()
