"""The asyncio client of a cluster. Its coroutines find the leader, retry, and apply each command once."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any, Self

from actors.client.blocking_query import Waiter
from actors.client.deadline import Deadline
from actors.client.stale_read import StaleRead
from actors.tracing.client import ClientTracing
from quorate.client.async_kv_calls import AsyncKeyValueCalls
from raft.driver.requests import LINEARIZABLE
from raft.machines.kv import KeyValue
from transport_zmq.security.keys import KeyPair
from transport_zmq.sockets.address import look_up

from .async_admin_calls import AsyncAdminCalls
from .asyncio_loop import AsyncioLoop
from .background_client import BackgroundClient
from .client_core import ClientCore, EndpointStatus

if TYPE_CHECKING:
    from .client import Client


class AsyncClient(AsyncKeyValueCalls, AsyncAdminCalls):
    """A client for asyncio. It has the same calls as `Client`, as coroutines.

        async with AsyncClient("db1:7201,db2:7201,db3:7201") as client:
            await client.put("greeting", "hello")
            await client.get("greeting")  # b"hello"

    Use it in an `async with` statement, or await `close` when done. Use it only on the event loop on which it was
    created.

    Many calls may be pending at once, for instance by `asyncio.gather`. Requests from the same iteration of the loop
    travel together. A session allows as many pending commands as the nodes' `SessionLimits`, 1024 by default; further
    commands wait.

    Each coroutine takes the same arguments and raises the same errors as the method of `Client` with its name. Every
    timeout is in seconds. A command is sent again while its outcome is in doubt, and takes effect once. If a waiting
    task is canceled, it stops at once; a command may then still take effect, as after `OutcomeUnknown`.

    Args:
        endpoints: the client addresses of nodes, each "host:port", in a list or separated by commas.
        machine: the class of the nodes' state machine; None for any.
        keys: the client's own keys; None for a cluster without keys.
        server_keys: the public keys of the nodes: one for each endpoint in the same order, or one for all.
        tracing: traces commands by OpenTelemetry; None for no traces.

    Raises:
        InvalidConfig: an argument is out of its bounds.
        InvalidAddress: an endpoint is not a valid address.
        WrongLoop: no event loop runs here. Every coroutine raises it on another loop.
    """

    def __init__(
        self,
        endpoints: str | Sequence[str],
        *,
        machine: Callable[[], Any] | None = KeyValue,
        keys: KeyPair | None = None,
        server_keys: str | Sequence[str] = (),
        tracing: ClientTracing | None = None,
    ) -> None:
        self.loop = self._loop = AsyncioLoop()
        self._calls = ClientCore(endpoints, machine, keys, server_keys, self._loop, look_up, tracing)

        def make() -> Client:
            from .client import Client

            return Client(endpoints, machine=machine, keys=keys, server_keys=server_keys)

        self._background = BackgroundClient(make)

    async def __aenter__(self) -> Self:
        self._check_open()
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    def __repr__(self) -> str:
        return f"AsyncClient({', '.join(self._calls.links.members())}{', closed' if self._calls.closed else ''})"

    async def close(self) -> None:
        """Close all connections. Pending commands end with an unknown outcome. It may be called again."""
        self._loop.check_runs_here()
        if not self._calls.closed:
            self._background.close()
            self._calls.leave()
            await self._loop.run_blocking(self._calls.end)

    # Any state machine

    async def propose(self, command: bytes, timeout: float = 5.0, *, session: bool = True) -> Any:
        """Apply a command on every node, and return the state machine's result. See `Client.propose`."""
        return await self._calls.propose(command, self._deadline(timeout), session)

    async def read(
        self, query: Any, timeout: float = 5.0, *, consistency: str = LINEARIZABLE, node: str | int | None = None
    ) -> Any:
        """Return the answer of the state machine's `read(query)`. See `Client.read`."""
        return await self._calls.read(query, self._deadline(timeout), consistency, node)

    async def read_stale(self, query: Any, timeout: float = 5.0, *, node: str | int | None = None) -> StaleRead[Any]:
        """Return one node's answer to a query, and how old the answer may be. See `Client.read_stale`."""
        return await self._calls.read_stale(query, self._deadline(timeout), node)

    async def waiter(self, timeout: float = 5.0) -> Waiter:
        """Return an object that waits for changes of the state machine. See `Client.waiter`."""
        return await self._calls.waiter(self._deadline(timeout))

    def in_background(self) -> Callable[[], Client]:
        """See `KeyValueAccess.in_background`."""
        return self._background.want()

    # The cluster itself

    async def status(self, timeout: float = 5.0, *, cluster: bool = False) -> list[EndpointStatus]:
        """Return the status of the node at each endpoint. See `Client.status`."""
        return await self._calls.status(self._deadline(timeout), cluster)

    async def status_of(self, endpoint: str, timeout: float = 5.0, *, server_key: str | None = None) -> EndpointStatus:
        """Return the status of the node at another endpoint. See `Client.status_of`."""
        self._check_open()
        keys = () if server_key is None else server_key
        async with AsyncClient(endpoint, machine=None, keys=self._calls.keys, server_keys=keys) as one:
            return (await one.status(timeout))[0]

    # Internals

    def _deadline(self, timeout: float) -> Deadline:
        self._check_open()
        return Deadline(timeout)

    def _check_key_value(self) -> None:
        self._check_open()
        self._calls.check_key_value()

    def _check_open(self) -> None:
        self._loop.check_runs_here()
        self._calls.check_open()
