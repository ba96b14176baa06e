"""Routes each call to a core, in the thread that owns the core's sockets and event loop.

This module must not import gevent, which would slow down the command line. `thread_dispatch` has the parts that need
gevent.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Coroutine, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, BinaryIO, Generic, Literal, Protocol, TypeVar

from actors.client.blocking_query import Waiter
from actors.client.deadline import Deadline
from actors.errors import Unavailable
from actors.runtime.default_loop import GEVENT
from actors.runtime.loop import Loop

if TYPE_CHECKING:
    from actors.client.stale_read import StaleRead
    from actors.storage.backup_file import BackupFile
    from raft.changes import Change
    from raft.machines.session_table import Reply

    from .client_core import EndpointAnswer


DaemonRequest = Literal["status", "log_level", "dump"]


class Core(Protocol):
    """The primitive requests that every call is built on. These coroutines must run in the core's own thread.

    With `store=True`, a request is for the key-value store, whether the cluster's state machine is the store or has one
    beside it.
    """

    closed: bool

    def check_open(self) -> None:
        """Raise an error if the core is closed."""

    def close(self) -> None:
        """Release all resources. Idempotent."""

    def propose(
        self, command: bytes, deadline: Deadline, session: bool, store: bool = False
    ) -> Coroutine[Any, Any, Any]:
        """Commit a command and return its result."""

    async def read(
        self, query: Any, deadline: Deadline, consistency: str, node: str | int | None, store: bool = False
    ) -> Any:
        """Serve a linearizable or lease read."""

    async def read_stale(
        self, query: Any, deadline: Deadline, node: str | int | None, store: bool = False
    ) -> StaleRead[Any]:
        """Serve a read from one member's local state."""

    async def waiter(self, deadline: Deadline, store: bool = False) -> Waiter:
        """Check that the cluster can answer blocking queries, and return a waiter."""

    def new_waiter(self) -> Waiter:
        """Return a waiter, which sends blocking queries."""

    def member_id(self, member: str) -> str:
        """Return the id of a member that the caller expects to exist."""

    async def change(self, changes: Sequence[Change], deadline: Deadline) -> None:
        """Commit a membership change."""

    async def administer(self, entry: bytes, deadline: Deadline) -> Reply:
        """Commit an idempotent log entry that is not for the state machine."""

    async def transfer(self, target: str | None, deadline: Deadline) -> str:
        """Transfer leadership and return the new leader's id."""

    async def backup(self, file: Path | BinaryIO, deadline: Deadline, force: bool) -> BackupFile:
        """Write a backup. The deadline covers only the search for an up-to-date member."""

    async def ask_each(
        self, kind: DaemonRequest, argument: str | None, deadline: Deadline, all_members: bool
    ) -> list[EndpointAnswer]:
        """Send a request to each daemon."""


C = TypeVar("C", bound=Core, covariant=True)
T = TypeVar("T")


class Runner(Generic[C]):
    """Runs a core's calls directly, in the calling thread."""

    is_direct = True

    def __init__(self, core: C) -> None:
        self.core = core

    def call(
        self, coroutine: Coroutine[Any, Any, T], deadline: Deadline | None = None, is_read: bool = False
    ) -> Coroutine[Any, Any, T]:
        """Return a coroutine that runs `coroutine` in the core's thread.

        Args:
            coroutine: a call to one of the core's methods.
            deadline: when the call times out by itself; None if it may take arbitrarily long.
            is_read: whether the call is free of side effects, so that its outcome is never unknown.
        """
        return coroutine

    def propose(
        self, command: bytes, deadline: Deadline, session: bool, store: bool = False
    ) -> Coroutine[Any, Any, Any]:
        """Call `Core.propose`. A runner may have a cheaper way to do that than `call`."""
        return self.call(self.core.propose(command, deadline, session, store), deadline)

    def read(
        self, query: Any, deadline: Deadline, consistency: str, node: str | int | None, store: bool = False
    ) -> Coroutine[Any, Any, Any]:
        """Call `Core.read`, like `propose`."""
        return self.call(self.core.read(query, deadline, consistency, node, store), deadline, True)

    def do(self, function: Callable[[], object]) -> None:
        """Call a non-blocking function in the core's thread."""
        function()

    def close(self) -> None:
        """Close the core."""
        self.core.close()


class Dispatcher(Generic[C]):
    """Chooses the runner for a call. This base class has a single runner.

    Attributes:
        caller_loop: the event loop on which coroutine callers wait.
    """

    caller_loop: Loop = GEVENT

    def __init__(self, runner: Runner[C]) -> None:
        self._runner = runner

    @property
    def core(self) -> C:
        """Any of the cores, for inspection only."""
        return self._runner.core

    @property
    def is_thread_safe(self) -> bool:
        """Whether any thread may make calls."""
        return not self._runner.is_direct

    def here(self) -> Runner[C]:
        """Return the runner for the calling thread."""
        return self._runner

    def call(
        self, start: Callable[[C, Deadline], Coroutine[Any, Any, T]], timeout: float, *, is_read: bool = False
    ) -> Coroutine[Any, Any, T]:
        """Return a coroutine that runs `start(core, deadline)` on the calling thread's runner."""
        runner = self.here()
        runner.core.check_open()
        deadline = Deadline(timeout)
        return runner.call(start(runner.core, deadline), deadline, is_read)

    def close(self) -> None:
        """Close every core. Idempotent."""
        self._runner.close()


class DispatchedWaiter(Waiter):
    """A waiter that may move between threads. When its runner changes, it sends the pending query again."""

    def __init__(self, dispatcher: Dispatcher[Core], first: Waiter) -> None:
        self._waiter = first
        self._dispatcher = dispatcher
        self._runner = dispatcher.here()
        self._closed = False

    async def answer(self, query: Any, timeout: float | None = None) -> Any:
        """Return the state machine's next answer to the query; None on timeout or after `close`."""
        runner = self._dispatcher.here()
        if runner is not self._runner:
            # A late answer to the old query must not be mistaken for the answer to the next one.
            self._runner.do(self._waiter.close)
            waiter = runner.core.new_waiter()
            waiter.take_over(self._waiter)
            self._runner, self._waiter = runner, waiter
            if self._closed:
                self._waiter.close()
        deadline = None if timeout is None else Deadline(timeout)
        try:
            return await runner.call(self._waiter.answer(query, timeout), deadline, True)
        except Unavailable:  # the background thread is blocked
            return None

    def close(self) -> None:
        """Stop waiting. Any thread may call this, more than once."""
        self._closed = True
        self._runner.do(self._waiter.close)

    def __del__(self, is_finalizing: Callable[[], bool] = sys.is_finalizing) -> None:
        # A pending query counts against the client's limit. At exit, globals and the event loop may be gone already.
        if not is_finalizing():
            self._waiter.close_soon()
