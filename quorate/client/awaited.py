"""The calls of a blocking client as coroutines, so that what is built on them is written once for both kinds."""

from __future__ import annotations

from collections.abc import Callable, Coroutine
from dataclasses import dataclass
from typing import Any, TypeVar

from actors.client.blocking_query import Waiter
from actors.client.stale_read import StaleRead
from actors.runtime.loop import GEVENT
from raft.driver.requests import LINEARIZABLE

from .async_kv_calls import AsyncKeyValueCalls
from .kv_calls import KeyValueCalls

T = TypeVar("T")


@dataclass(frozen=True)
class Awaited(AsyncKeyValueCalls):
    """Lets coroutines call a client that blocks. They never suspend; `run` runs them.

    Args:
        client: a `LocalCluster` or a `transport_zmq.Client`.
    """

    client: KeyValueCalls

    loop = GEVENT

    def run(self, coroutine: Coroutine[Any, Any, T]) -> T:
        """Run a coroutine that waits only by these calls and their loop, and return its result."""
        return self.client.run_here(coroutine)

    def in_background(self) -> Callable[[], KeyValueCalls] | None:
        """See `KeyValueAccess.in_background`."""
        return self.client.in_background()

    async def propose(self, command: bytes, timeout: float = 5.0) -> Any:
        """See `KeyValueAccess.propose`."""
        return self.client.propose(command, timeout)

    async def read(self, query: Any, timeout: float = 5.0, *, consistency: str = LINEARIZABLE) -> Any:
        """See `KeyValueAccess.read`."""
        return self.client.read(query, timeout, consistency=consistency)

    async def read_stale(self, query: Any, timeout: float = 5.0, *, node: str | int | None = None) -> StaleRead[Any]:
        """See `KeyValueAccess.read_stale`."""
        return self.client.read_stale(query, timeout, node=node)

    async def waiter(self, timeout: float = 5.0) -> Waiter:
        """See `KeyValueAccess.waiter`."""
        return self.client.waiter(timeout)

    def _check_key_value(self) -> None:
        self.client._check_key_value()
