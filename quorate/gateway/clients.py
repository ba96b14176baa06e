"""The gateway's clients of the cluster: its own, and one for each caller's token.

The gateway cannot verify a token, because it has no secret. It connects with the token instead, so the members decide
whether it is valid, what it may do, and when it is revoked.
"""

from __future__ import annotations

import asyncio
import time
from collections import Counter
from collections.abc import Callable
from itertools import count

from quorate.actors.client.deadline import Deadline
from quorate.actors.errors import Unavailable
from quorate.client.async_client import AsyncClient
from quorate.transport_zmq.errors import AnotherCluster, NotAdmitted
from quorate.transport_zmq.security.tokens import ANONYMOUS, Token

from .limits import Limits
from .problems import overloaded

STREAMS_PER_CLIENT = 100  # a member allows each client 128 watches
# How long to wait for any member to accept a token. After that, one member's rejection is final: the rest may be down.
VERDICT_S = 1.0
LANE_POLL_S = 0.1

Connect = Callable[[Token | None], AsyncClient]
"""Creates a client with a caller's token or, given None, with the gateway's own credentials."""

OTHER_ACCOUNT = b"\n"  # which no header can hold
"""Stands for the token of a caller who has none and may not use the gateway's. Only an open cluster accepts it."""

_BUSY = "the gateway is checking too many new tokens; try again"

_Key = tuple[bytes | None, int]  # the token, and 0 for the client that serves requests or 1, 2, ... for streams


class PooledClient:
    """A client of the cluster, and the number of requests that are using it.

    Attributes:
        lane: the lane of `ClientPool` in which its token is being checked: True if the token names a known public key
            of the members, False if not. None once the cluster has accepted the token.
    """

    def __init__(self, key: _Key, client: AsyncClient, lane: bool | None) -> None:
        self.key = key
        self.client = client
        self.lane = lane
        self.users = 0
        self.used_s = time.monotonic()


class ClientPool:
    """A bounded pool of clients, by token.

    Checking a new token takes a client too, and anyone can make up tokens. So a client counts against the pool only
    once the cluster has accepted its token. Until then it counts against one of two small quotas, called lanes.

    A token names the public keys of the members that it is meant for. One lane is for tokens that name a key which the
    members are known to have, and the other is for all the rest. The members never reveal their keys to unauthenticated
    peers, so made-up tokens cannot fill the lane of real ones.

    Args:
        timeout_s: how long to wait for the cluster to accept or reject a token.
    """

    def __init__(self, connect: Connect, limits: Limits, timeout_s: float) -> None:
        self._connect = connect
        self._limits = limits
        self._timeout_s = timeout_s
        self._clients: dict[_Key, PooledClient] = {}
        self._lanes: Counter[bool | None] = Counter()  # the number of clients by their `lane`
        self._waiting: Counter[bool] = Counter()  # the number of requests in each lane
        self._member_keys: set[str] = set()
        self._closing: set[asyncio.Task[None]] = set()

    async def acquire(self, token: bytes | None, *, for_stream: bool = False) -> PooledClient:
        """Return a client that the cluster accepts with this token; the caller must `release` it.

        Without a token this returns the gateway's own client at once, even if the cluster is down.

        Raises:
            InvalidToken, NotAdmitted: the token is malformed, or the cluster refuses it.
            Unavailable: no member could be asked in time.
            Problem: the pool or the token's lane is full.
        """
        key = self._key(token, for_stream)
        pooled = self._clients.get(key)
        if pooled is not None and pooled.lane is None:
            return await self._use(pooled)
        if token is None:
            return await self._use(self._open(key, None, None))
        parsed = ANONYMOUS if token == OTHER_ACCOUNT else Token.parse(token.decode("latin-1"), "Authorization")
        lane = self._lane_of(parsed)
        # The limit on connections does not bound these requests: one keeps waiting, and holds the start of its body in
        # memory, even after its connection is closed.
        if self._waiting[lane] >= self._limits.new_connections:
            raise overloaded(_BUSY)
        self._waiting[lane] += 1
        try:
            return await self._use(await self._enter_lane(token, parsed, for_stream))
        finally:
            self._waiting[lane] -= 1

    def release(self, pooled: PooledClient) -> None:
        """End one use of a client."""
        pooled.users -= 1
        pooled.used_s = time.monotonic()
        if not pooled.users and (pooled.lane is not None or not self._has(pooled)):
            self._close(pooled)

    def expire(self) -> None:
        """Close the clients that have not been used for a while."""
        since_s = time.monotonic() - self._limits.unused_client_s
        for pooled in self._unused():
            if pooled.used_s < since_s:
                self._close(pooled)

    async def close(self) -> None:
        """Close all clients. Their writes in flight end with an unknown outcome."""
        for pooled in list(self._clients.values()):
            self._close(pooled)
        await asyncio.gather(*self._closing)

    def _key(self, token: bytes | None, for_stream: bool) -> _Key:
        if not for_stream:
            return token, 0
        keys = ((token, number) for number in count(1))
        return next(key for key in keys if key not in self._clients or self._clients[key].users < STREAMS_PER_CLIENT)

    def _lane_of(self, token: Token) -> bool:
        return not self._member_keys.isdisjoint(token.server_keys)

    async def _enter_lane(self, text: bytes, token: Token, for_stream: bool) -> PooledClient:
        """Wait until the token's lane has a free slot, and create a client. Reuse one that is created meanwhile."""
        deadline = Deadline(self._timeout_s)
        while (key := self._key(text, for_stream)) not in self._clients:
            lane = self._lane_of(token)
            if self._lanes[lane] < self._limits.new_tokens:
                return self._open(key, token, lane)
            if not deadline.left_s:
                raise overloaded(_BUSY)
            await asyncio.sleep(LANE_POLL_S)
        return self._clients[key]

    def _open(self, key: _Key, token: Token | None, lane: bool | None) -> PooledClient:
        pooled = self._clients[key] = PooledClient(key, self._connect(token), lane)
        self._lanes[lane] += 1
        return pooled

    async def _use(self, pooled: PooledClient) -> PooledClient:
        pooled.users += 1
        try:
            await self._check(pooled)
        except BaseException as error:
            # Give the next request a new client: the token may be reinstated, and a cluster that was restored from a
            # backup counts as another cluster.
            if isinstance(error, NotAdmitted | AnotherCluster):
                self._remove(pooled)
            self.release(pooled)
            raise
        return pooled

    async def _check(self, pooled: PooledClient) -> None:
        """Wait until a member accepts the client's token, and move a new client from its lane into the pool.

        This runs for every request. Members disconnect a client whose token is revoked, so it detects that too.
        """
        links = pooled.client._core.links
        if pooled.key[0] is None:
            if links.is_replaced:
                raise AnotherCluster
            return
        deadline = Deadline(self._timeout_s)
        while True:
            try:
                about = await links.about(Deadline(min(VERDICT_S, deadline.left_s)))
                break
            except Unavailable:
                if not deadline.left_s:
                    raise
        self._member_keys.update(about.shared_keys)
        if pooled.lane is not None and self._has(pooled):
            self._make_room()
            self._lanes[pooled.lane] -= 1
            self._lanes[None] += 1
            pooled.lane = None

    def _make_room(self) -> None:
        if self._lanes[None] >= self._limits.clients:
            oldest = min(self._unused(), key=lambda pooled: pooled.used_s, default=None)
            if oldest is None:
                raise overloaded(
                    f"too many tokens are active: all {self._limits.clients} clients of the gateway are in use; "
                    "try again later"
                )
            self._close(oldest)

    def _has(self, pooled: PooledClient) -> bool:
        return self._clients.get(pooled.key) is pooled

    def _unused(self) -> list[PooledClient]:
        return [pooled for pooled in self._clients.values() if not pooled.users and pooled.key != (None, 0)]

    def _remove(self, pooled: PooledClient) -> None:
        if self._has(pooled):
            del self._clients[pooled.key]
            self._lanes[pooled.lane] -= 1

    def _close(self, pooled: PooledClient) -> None:
        self._remove(pooled)
        task = asyncio.create_task(pooled.client.close())
        self._closing.add(task)
        task.add_done_callback(self._closing.discard)
