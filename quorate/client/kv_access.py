"""The base of all calls of the key-value store."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Coroutine
from typing import TYPE_CHECKING, Any, TypeVar

from actors.client.blocking_query import Waiter
from actors.client.stale_read import StaleRead
from actors.errors import CommandRefused
from actors.runtime.loop import run
from raft.driver.requests import LINEARIZABLE
from raft.machines.kv import INVALID, Result

if TYPE_CHECKING:
    from .kv_calls import KeyValueCalls

T = TypeVar("T")


class KeyValueAccess(ABC):
    """Proposes commands to a replicated key-value store, reads from it, and waits for its changes."""

    @abstractmethod
    def propose(self, command: bytes, timeout: float = 5.0) -> Any:
        """Apply a command exactly once, and return the store's result."""

    @abstractmethod
    def read(self, query: Any, timeout: float = 5.0, *, consistency: str = LINEARIZABLE) -> Any:
        """Return the store's answer to a query."""

    @abstractmethod
    def read_stale(self, query: Any, timeout: float = 5.0, *, node: str | int | None = None) -> StaleRead[Any]:
        """Return the answer of one node's store to a query, and how old it may be."""

    @abstractmethod
    def waiter(self, timeout: float = 5.0) -> Waiter:
        """Return an object that waits for changes of the store."""

    def in_background(self) -> Callable[[], KeyValueCalls] | None:
        """Return a function that returns these calls for the background thread, where it must be called.

        None if the cluster can only be used in the thread that made it.
        """
        return None

    def run_here(self, coroutine: Coroutine[Any, Any, T]) -> T:
        """Run a coroutine that waits by these calls and by gevent, in the thread that makes the calls of this one."""
        return run(coroutine)

    @abstractmethod
    def _check_key_value(self) -> None: ...

    def _apply(self, command: bytes, timeout: float) -> Any:
        self._check_key_value()
        return self.propose(command, timeout)

    def _ask(self, query: bytes, timeout: float, consistency: str) -> Any:
        self._check_key_value()
        return self.read(query, timeout, consistency=consistency)

    def _command(self, command: bytes, timeout: float) -> Result:
        """Apply a command, and return its result.

        Raises:
            CommandRefused: the store does not understand the command.
        """
        return checked(self._apply(command, timeout))

    def _query(self, query: bytes, timeout: float, consistency: str = LINEARIZABLE) -> Result:
        """Return the store's answer to a query; raises the same errors as `_command`."""
        return checked(self._ask(query, timeout, consistency))


def checked(result: Result) -> Result:
    """Return a result of the store; raise `CommandRefused` if the store did not understand the request."""
    if result.outcome == INVALID:
        raise CommandRefused(str(result.problem))
    return result
