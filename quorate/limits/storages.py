"""The interfaces that `limits` expects, blocking and for asyncio. `windows` implements both."""

from __future__ import annotations

from limits import storage as blocking
from limits.aio import storage as aio
from limits.errors import ConfigurationError

from quorate.actors.runtime.loop import run
from quorate.client.client import Client
from quorate.client.store.calls import AsyncKeyValueCalls, KeyValueCalls
from quorate.member.async_member import AsyncMember
from quorate.member.member import Member
from quorate.raft.errors import QuorateError
from quorate.raft.machines.kv_commands import LIMITS_ROOT

from .clients import AnyClient, Token, asyncio_calls, blocking_calls, client_for
from .windows import MAX_TIMEOUT_S, FixedWindow, MovingWindow, SlidingWindow, Window


class _BaseStorage:
    _CLIENT_TYPES: tuple[type, ...]

    def __init__(
        self,
        uri: str | None = None,
        wrap_exceptions: bool = False,
        *,
        client: AnyClient | None = None,
        token: Token | None = None,
        timeout: float = 5.0,
        **unknown: object,
    ) -> None:
        if unknown:
            raise ConfigurationError(f"unknown option `{min(unknown)}`; use client, token, timeout or wrap_exceptions")
        if type(timeout) not in (int, float) or not 0 < timeout <= MAX_TIMEOUT_S:
            raise ConfigurationError(f"`timeout` must be a positive number of seconds, at most {MAX_TIMEOUT_S}")
        if uri is not None and type(uri) is not str:
            raise ConfigurationError("the first argument must be a URI; pass a member as `client=member`")
        if client is not None and not isinstance(client, self._CLIENT_TYPES):
            raise ConfigurationError(f"`client` must be a Member, AsyncMember or Client, not {type(client).__name__}")
        super().__init__()
        self.wrap_exceptions = wrap_exceptions
        self.storage = client_for(uri, client, token)  # `flask limiter config` expects this name
        self._timeout = timeout

    @property
    def base_exceptions(self) -> type[Exception]:
        return QuorateError


class Storage(_BaseStorage, blocking.Storage, blocking.MovingWindowSupport, blocking.SlidingWindowCounterSupport):
    """Keeps rate limits in a cluster, for `limits.strategies`, Flask-Limiter and SlowAPI.

        limiter = MovingWindowRateLimiter(Storage(client=member))

    Args:
        uri: "quorate://", followed by the members' client addresses unless `client` or `QUORATE_ENDPOINTS` is set.
        wrap_exceptions: raise `limits.errors.StorageError` in place of a `QuorateError`.
        client: a `Member`, `AsyncMember` or `Client`. The storage neither starts nor closes it.
        token: for the endpoints in the URI, as in `Client`.
        timeout: for each call, in seconds, at most 60. Once a member has been without a leader for that long, its calls
            fail at once.

    Raises:
        limits.errors.ConfigurationError: an option is unknown or invalid, or no cluster was given.
    """

    STORAGE_SCHEME = ["quorate"]
    _CLIENT_TYPES = (KeyValueCalls, AsyncMember)

    def incr(self, key: str, expiry: int, amount: int = 1) -> int:
        return run(FixedWindow(self._calls(), key, self._timeout).add(expiry, amount))

    def get(self, key: str) -> int:
        return run(FixedWindow(self._calls(), key, self._timeout).count())

    def get_expiry(self, key: str) -> float:
        return run(FixedWindow(self._calls(), key, self._timeout).end())

    def acquire_entry(self, key: str, limit: int, expiry: int, amount: int = 1) -> bool:
        return run(MovingWindow(self._calls(), key, self._timeout, expiry).acquire(limit, amount))

    def get_moving_window(self, key: str, limit: int, expiry: int) -> tuple[float, int]:
        return run(MovingWindow(self._calls(), key, self._timeout, expiry).stats(limit))

    def acquire_sliding_window_entry(self, key: str, limit: int, expiry: int, amount: int = 1) -> bool:
        return run(SlidingWindow(self._calls(), key, self._timeout, expiry).acquire(limit, amount))

    def get_sliding_window(self, key: str, expiry: int) -> tuple[int, float, int, float]:
        return run(SlidingWindow(self._calls(), key, self._timeout, expiry).stats())

    def clear_sliding_window(self, key: str, expiry: int) -> None:
        run(Window(self._calls(), key, self._timeout).clear())

    def clear(self, key: str) -> None:
        run(Window(self._calls(), key, self._timeout).clear())

    def reset(self) -> int:
        return run(self._calls().delete_prefix(LIMITS_ROOT, self._timeout))

    def check(self) -> bool:
        try:
            run(self._calls().get(LIMITS_ROOT, self._timeout))
        except QuorateError:
            return False
        return True

    def _calls(self) -> AsyncKeyValueCalls:
        return blocking_calls(self.storage)


class AsyncStorage(_BaseStorage, aio.Storage, aio.MovingWindowSupport, aio.SlidingWindowCounterSupport):
    """A `Storage` for `limits.aio.strategies`, with the scheme "async+quorate://". It also takes an `AsyncClient`."""

    STORAGE_SCHEME = ["async+quorate"]
    _CLIENT_TYPES = (AsyncKeyValueCalls, Member, Client)

    async def incr(self, key: str, expiry: int, amount: int = 1) -> int:
        return await FixedWindow(await self._calls(), key, self._timeout).add(expiry, amount)

    async def get(self, key: str) -> int:
        return await FixedWindow(await self._calls(), key, self._timeout).count()

    async def get_expiry(self, key: str) -> float:
        return await FixedWindow(await self._calls(), key, self._timeout).end()

    async def acquire_entry(self, key: str, limit: int, expiry: int, amount: int = 1) -> bool:
        return await MovingWindow(await self._calls(), key, self._timeout, expiry).acquire(limit, amount)

    async def get_moving_window(self, key: str, limit: int, expiry: int) -> tuple[float, int]:
        return await MovingWindow(await self._calls(), key, self._timeout, expiry).stats(limit)

    async def acquire_sliding_window_entry(self, key: str, limit: int, expiry: int, amount: int = 1) -> bool:
        return await SlidingWindow(await self._calls(), key, self._timeout, expiry).acquire(limit, amount)

    async def get_sliding_window(self, key: str, expiry: int) -> tuple[int, float, int, float]:
        return await SlidingWindow(await self._calls(), key, self._timeout, expiry).stats()

    async def clear_sliding_window(self, key: str, expiry: int) -> None:
        await Window(await self._calls(), key, self._timeout).clear()

    async def clear(self, key: str) -> None:
        await Window(await self._calls(), key, self._timeout).clear()

    async def reset(self) -> int:
        return await (await self._calls()).delete_prefix(LIMITS_ROOT, self._timeout)

    async def check(self) -> bool:
        try:
            await (await self._calls()).get(LIMITS_ROOT, self._timeout)
        except QuorateError:
            return False
        return True

    async def _calls(self) -> AsyncKeyValueCalls:
        return await asyncio_calls(self.storage)
