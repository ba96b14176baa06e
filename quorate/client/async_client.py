"""The asyncio client."""

from __future__ import annotations

import os
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, NoReturn, Self, cast

from quorate.actors.runtime import background
from quorate.actors.tracing.client import ClientTracing
from quorate.raft.machines.kv import KeyValue
from quorate.transport_zmq.errors import ClientClosed
from quorate.transport_zmq.sockets.address import look_up

from .admin import AsyncClusterAdmin
from .client import Client
from .connections.member_list import Discovery
from .connections.replicas import connect
from .core import Core, EndpointStatus
from .dispatch import Dispatcher
from .dispatch.asyncio_loop import AsyncioLoop
from .settings import Keys, settings_from
from .store.calls import AsyncKeyValueCalls


class AsyncClient(AsyncKeyValueCalls):
    """A client for asyncio. Its constructor and coroutines have the same arguments and errors as those of `Client`.

        async with AsyncClient("db1:7201,db2:7201,db3:7201") as client:
            await client.put("greeting", "hello")
            await client.get("greeting")  # b"hello"

    Create and use it on one running event loop; anywhere else it raises `WrongLoop`.

    Many calls can be in flight at once, for instance with `asyncio.gather`. Requests from the same loop iteration are
    batched. The cluster's `SessionLimits` allow 1024 writes in flight by default; further writes wait.

    Cancelling a task stops its call at once. A cancelled write may still take effect, as after `OutcomeUnknown`.
    """

    def __init__(
        self,
        endpoints: str | Sequence[str] | None = None,
        *,
        machine: Callable[[], Any] | None = KeyValue,
        keys: Keys | None = None,
        server_keys: str | Sequence[str] = (),
        tracing: ClientTracing | None = None,
        discover: bool = True,
        token: str | os.PathLike[str] | None = None,
    ) -> None:
        loop = AsyncioLoop()
        settings = self._settings = settings_from(endpoints, machine, keys, server_keys, tracing, token)
        discovery = Discovery.of(discover)
        self._core = Core(connect(settings, loop, look_up, discovery))
        super().__init__(Dispatcher(self._core, loop, loop.check_runs_here), loop)
        self._dispatcher.tracing = settings.tracing
        self._admin = AsyncClusterAdmin(self._dispatcher)
        self._connect_blocking = partial(
            Client,
            cast(str, settings.service or settings.endpoints),
            machine=machine,
            keys=settings.keys,
            server_keys=settings.server_keys,
            discover=cast(bool, discovery),
            token=cast(str, settings.token),
        )
        self._blocking: Client | None = None  # created and closed only in the background thread, so it needs no lock
        self._uses_background = False

    @property
    def cluster(self) -> AsyncClusterAdmin:
        """Administration: membership, leadership and backups."""
        return self._admin

    async def __aenter__(self) -> Self:
        self._dispatcher.here().core.check_open()
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    def __repr__(self) -> str:
        return f"AsyncClient({self._core})"

    def __getstate__(self) -> NoReturn:
        raise TypeError("cannot pickle an AsyncClient, which is bound to its event loop; create one in each process")

    async def close(self) -> None:
        """Drain the workers of its queues, and close all connections. See `Client.close`."""
        self._dispatcher.here()  # raises `WrongLoop` if called from another loop
        try:
            await self._dispatcher.drain_workers()
        finally:
            await self._disconnect()

    async def _disconnect(self) -> None:
        if not self._core.closed:
            self._core.leave()
            if self._uses_background:
                background.spawn(self._close_blocking)
            await self.loop.run_blocking(self._core.links.release)

    async def status(self, timeout: float = 5.0, *, cluster: bool = False) -> list[EndpointStatus]:
        """Return the status of each endpoint, or with `cluster=True` of every member."""
        return await self._dispatcher.call(lambda _, deadline: self._core.status(deadline, cluster), timeout)

    async def status_of(self, endpoint: str, timeout: float = 5.0, *, server_key: str | None = None) -> EndpointStatus:
        """Return the status of the daemon at any "host:port", such as one that is waiting to be added."""
        self._dispatcher.here().core.check_open()
        keys = () if server_key is None else server_key
        own, token = self._settings.keys, cast(str, self._settings.token)
        async with AsyncClient(
            endpoint, machine=None, keys=own, server_keys=keys, discover=False, token=token
        ) as other:
            return (await other.status(timeout))[0]

    def in_background(self) -> Callable[[], Client]:
        """Return a factory for the background thread's client, which renews leases while this loop is blocked."""
        self._uses_background = True
        return self._get_blocking

    def _get_blocking(self) -> Client:
        if self._core.closed:
            raise ClientClosed
        if self._blocking is None:
            self._blocking = self._connect_blocking()
        return self._blocking

    def _close_blocking(self) -> None:
        if self._blocking is not None:
            self._blocking.close()
