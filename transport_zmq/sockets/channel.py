"""A channel: the connection to one peer for one kind of traffic, over any route that works."""

from __future__ import annotations

import time
from collections.abc import Callable
from functools import partial
from random import uniform

from quorate.actors.runtime.default_loop import GEVENT
from quorate.actors.runtime.loop import Loop

from .address import Address, Resolve
from .connection import Connection, Route

FIRST_TIMEOUT_S = 1.0  # connect timeout before the next route is tried; doubles each time
MAX_TIMEOUT_S = 8.0
RECENT_S = 5.0  # longer than the pause between two handshakes with a peer that keeps hanging up
RESOLVE_INTERVAL_S = 30.0  # interval between DNS lookups while connected, since the address may be reassigned


class Channel:
    """Maintains one connection to a peer. A coroutine resolves names and picks the route, so senders never wait.

    The name is resolved again whenever the connection is lost or fails, and periodically while it is up, because a
    restarted pod has a new address.

    Several IP addresses or keys give several routes, which are tried round robin. After a failed handshake the
    other keys are tried without delay, so that a peer that changes its key is back well within an election timeout.

    Args:
        server_keys: returns the keys that the peer may have; `[None]` without CURVE.
        connect: opens a connection over a route. The connection calls the given function when it goes up or down.
        on_connected: called on every connect and reconnect.

    Attributes:
        unresolved: the host name, if the last lookup for a new connection failed.
    """

    def __init__(
        self,
        address: Address,
        resolve: Resolve,
        server_keys: Callable[[], list[str | None]],
        connect: Callable[[Route, Callable[[], None]], Connection],
        loop: Loop = GEVENT,
        on_connected: Callable[[], None] = lambda: None,
    ) -> None:
        self._loop = loop
        self._resolve = resolve
        self._server_keys = server_keys
        self._connect = connect
        self._on_connected = on_connected
        self._address = address
        self.unresolved: list[str] = []
        self._changed = loop.event()
        self._connection: Connection | None = None
        self._closed = False
        self._failed_handshakes = 0  # since the last connect or timeout
        self._failed_keys: set[str | None] = set()  # since the last connect
        self._failed_s = 0.0  # when a handshake last failed
        self._stop = loop.spawn(self._keep_connected)

    @property
    def connected(self) -> bool:
        """Whether the peer is connected, so that frames can be sent."""
        return self._connection is not None and self._connection.connected

    @property
    def has_other_key(self) -> bool:
        """Whether the peer is listening, but has hung up on the handshake with each of its expected keys."""
        return time.monotonic() - self._failed_s < RECENT_S and set(self._server_keys()) <= self._failed_keys

    @property
    def carries_bulk(self) -> bool:
        """Whether large frames are in flight, which may delay small ones."""
        return self._connection is not None and self._connection.carries_bulk

    @property
    def has_backlog(self) -> bool:
        """Whether frames are waiting for the peer to read earlier ones."""
        return self._connection is not None and self._connection.has_backlog

    @property
    def sends_bulk(self) -> bool:
        """Whether a large frame is still in flight to the peer."""
        return self._connection is not None and self._connection.sends_bulk

    def reconsider(self) -> None:
        """Recheck the route after the keys have changed."""
        self._changed.set()

    def send(self, frame: bytes) -> bool:
        """Send a frame, or drop it; return whether there is a route."""
        if self._connection is None:
            return False
        self._connection.send(frame)
        return True

    def close(self, linger_ms: int = 0) -> None:
        """Close the channel permanently; see `Connection.close`."""
        self._closed = True  # the coroutine may already be scheduled, and would run before it is stopped
        self._stop()
        self._hang_up(linger_ms)

    async def _keep_connected(self) -> None:
        attempt_timeout_s = 0.0
        while not self._closed:
            self._changed.clear()
            if self._connection is not None and self._connection.route.server_key not in self._server_keys():
                self._hang_up()
                attempt_timeout_s = 0.0
            if self.connected:
                attempt_timeout_s = 0.0
                if not await self._loop.wait(self._changed, RESOLVE_INTERVAL_S) and await self._has_moved():
                    self._hang_up()
                continue
            if self._connection is None or attempt_timeout_s:
                await self._try_next()
            attempt_timeout_s = min((2 * attempt_timeout_s) or FIRST_TIMEOUT_S, MAX_TIMEOUT_S)
            # Add jitter, so that all nodes that lost the same peer do not retry at the same time.
            if not await self._loop.wait(self._changed, attempt_timeout_s * uniform(1.0, 1.5)):
                self._failed_handshakes = 0
                await self._loop.sleep(0)  # in a busy process the connect event may still be unread

    def _on_change(self) -> None:
        self._changed.set()
        if self.connected:
            self._failed_handshakes = 0
            self._failed_keys.clear()
            self._on_connected()

    def _has_untried_keys(self, besides: str | None) -> bool:
        return not set(self._server_keys()) <= {besides, *self._failed_keys}

    def _on_failed_handshake(self, key: str | None) -> None:
        self._failed_keys.add(key)
        self._failed_s = time.monotonic()
        self._failed_handshakes += 1
        keys = len(self._server_keys())
        if keys > 1 and self._failed_handshakes < 2 * keys:  # twice, since a closing port also aborts handshakes
            self._changed.set()

    async def _has_moved(self) -> bool:
        """Return whether the peer's name has another address now; a failed lookup does not count."""
        connection = self._connection
        if connection is None or self._address.is_literal:
            return False
        endpoints = await self._endpoints()
        return bool(endpoints) and connection is self._connection and connection.route.endpoint not in endpoints

    async def _endpoints(self) -> list[str]:
        address = self._address
        if address.is_literal:
            return [address.endpoint]
        try:
            hosts = await self._loop.run_blocking(self._resolve, address.host)
        except Exception as error:  # the coroutine must survive and retry
            self._loop.report(error)
            return []
        return [Address(host, address.port).endpoint for host in hosts]

    async def _routes(self) -> list[Route]:
        endpoints = await self._endpoints()
        self.unresolved = [] if endpoints else [self._address.host]
        return [Route(self._address, endpoint, key) for endpoint in endpoints for key in self._server_keys()]

    async def _try_next(self) -> None:
        """Open the next route, or reopen the same one: after some errors ZeroMQ does not retry by itself.

        Do nothing if there is only one route and its handshake has begun. A new connection would go to the back of a
        busy peer's queue and cost that peer another handshake. ZeroMQ times out a handshake that never completes.
        """
        routes = await self._routes()
        if self._closed or self.connected or not routes:
            return
        route = routes[0]
        if self._connection is not None and self._connection.is_opening and routes == [self._connection.route]:
            return
        if self._connection is not None and self._connection.route in routes:
            route = routes[(routes.index(self._connection.route) + 1) % len(routes)]
        self._hang_up()
        self._connection = self._connect(route, self._on_change)
        self._connection.on_failed_handshake = partial(self._on_failed_handshake, route.server_key)
        self._connection.has_untried_keys = partial(self._has_untried_keys, route.server_key)

    def _hang_up(self, linger_ms: int = 0) -> None:
        if self._connection is not None:
            self._connection.close(linger_ms)
            self._connection = None
