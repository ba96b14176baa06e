"""Django's cache interface."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from functools import cached_property
from itertools import batched
from typing import TYPE_CHECKING, Any

from asgiref.sync import sync_to_async
from django.core.cache.backends.base import DEFAULT_TIMEOUT, MEMCACHE_MAX_KEY_LENGTH, BaseCache
from django.core.exceptions import SynchronousOnlyOperation

from quorate.actors.client.deadline import Deadline
from quorate.actors.errors import CommandRefused, NotANumber, Unavailable
from quorate.actors.runtime.loop import run
from quorate.client.store.updates import is_expiring, read_cached, report_use
from quorate.django.process import call_timeout_s, get_member
from quorate.raft.errors import QuorateError, ReadFailed
from quorate.raft.machines.kv_commands import GET_USED
from quorate.raft.members.read_leases import LEASE_MS
from quorate.system.clocks import wall_ms

from . import entries, outages, sessions, writes
from .options import Options, Reads, parse_options

if TYPE_CHECKING:
    from quorate.client.store.calls import AsyncKeyValueCalls
    from quorate.member.fail_fast import FailFastCalls
    from quorate.member.sharing.cache_copy import LocalCache

# Keys expire only through the log, so without a bound, a member that is cut off would serve them for ever.
MAX_STALENESS_S = 5.0  # longer than an election, during which nothing changes anyway
LEASE_S = LEASE_MS / 1000
MAX_READS = 128  # in flight for one `get_many`, so that it cannot crowd out other requests

Timeout = float | None
Values = Mapping[Any, Any]
_Encoded = list[tuple[Any, bytes | None]]


class Cache(BaseCache):
    """A cache in the cluster's store: `CACHES = {"default": {"BACKEND": "quorate.django.Cache"}}`.

    A read sees every write that has returned, on any host. It usually comes from this process's own copy of the cache,
    under a read lease. With the option `LOCAL_READS` set to False, there is no copy, and every read asks the cluster.
    With True, the copy also serves without a lease, and may then lag by up to 5 seconds; but not for sessions.

    A call that gets no answer within the option `CALL_TIMEOUT`, 10 seconds by default, raises `Unavailable`. If it may
    still take effect, it raises `OutcomeUnknown` instead. Once the member has been without a leader for that long,
    calls fail at once.

    With the option `IGNORE_EXCEPTIONS`, such a read is a miss, and such a write is dropped. A call still raises if that
    would end a session or undo a logout.
    """

    def __init__(self, location: str, params: dict[str, Any]) -> None:
        super().__init__(params)
        self._location = location
        self._params = params

    @cached_property
    def options(self) -> Options:
        """Validated at the first use, since Django creates every cache before our system check can explain it."""
        return parse_options(self._location, self._params)

    # Reads

    def get(self, key: Any, default: Any = None, version: int | None = None) -> Any:
        sessions.begin_read(key)
        try:
            data = self._read(key, version)
        except Exception as error:
            return self._fail_get(key, default, error)
        return default if data is None else entries.decode(data)

    async def aget(self, key: Any, default: Any = None, version: int | None = None) -> Any:
        sessions.begin_read(key)
        try:
            data = await self._aread(key, version)
        except Exception as error:
            return self._fail_get(key, default, error)
        return default if data is None else entries.decode(data)

    def has_key(self, key: Any, version: int | None = None) -> bool:
        with self._ignoring_outage(outages.misses, [key]):
            return self._read(key, version) is not None
        return False

    async def ahas_key(self, key: Any, version: int | None = None) -> bool:
        with self._ignoring_outage(outages.misses, [key]):
            return await self._aread(key, version) is not None
        return False

    def get_many(self, keys: Iterable[Any], version: int | None = None) -> dict[Any, Any]:
        found, remote = self._read_many_here(keys, version)
        for batch in batched(remote, MAX_READS, strict=False):
            with self._ignoring_outage(outages.misses, batch):
                found.update(self._ask_many(batch, version))
        return _decoded(found)

    async def aget_many(self, keys: Iterable[Any], version: int | None = None) -> dict[Any, Any]:
        found, remote = self._read_many_here(keys, version)
        for batch in batched(remote, MAX_READS, strict=False):
            with self._ignoring_outage(outages.misses, batch):
                values = await asyncio.gather(*(self._aread(key, version) for key in batch))
                found.update(zip(batch, values, strict=True))
        return _decoded(found)

    def _fail_get(self, key: Any, default: Any, error: Exception) -> Any:
        if sessions.is_only_copy(key):
            return sessions.fail_read(key, error)
        with self._ignoring_outage(outages.misses):
            raise error
        return default

    def _read(self, key: Any, version: int | None) -> bytes | None:
        try:
            return self._read_here(self._copy(), key, version)
        except QuorateError:
            pass  # outside the handler, so that this is not shown as the cause of an outage
        return run(self._ask(_blocking(), key, version))

    async def _aread(self, key: Any, version: int | None) -> bytes | None:
        with suppress(QuorateError):
            return self._read_here(self._copy(), key, version)
        return await self._ask(await _awaitable(), key, version)

    async def _ask(self, calls: AsyncKeyValueCalls, key: Any, version: int | None) -> bytes | None:
        """Read a key at the cluster. If the read may lag, it goes back to the copy once the lease must have ended.

        Otherwise a write that cannot commit would block the readers of its key for the whole timeout.
        """
        name = self._key(key, version)
        if self.options.reads is Reads.STALE and not sessions.is_session(key):
            with suppress(Unavailable):
                return await read_cached(calls, name, LEASE_S, wall_ms, reports_use=False)
            with suppress(QuorateError):
                return self._read_here(self._copy(), key, version)
        return await read_cached(calls, name, self._timeout_s, wall_ms, sessions.is_only_copy(key))

    def _ask_many(self, keys: Sequence[Any], version: int | None) -> dict[Any, bytes | None]:
        """Like `_ask`, but all keys share each round trip."""
        found: dict[Any, bytes | None] = {}
        if self.options.reads is Reads.STALE:
            with suppress(Unavailable):
                return self._read_at_cluster(keys, version, LEASE_S)
            found, keys = self._read_many_here(keys, version)
        if keys:
            found |= self._read_at_cluster(keys, version, self._timeout_s)
        return found

    def _read_at_cluster(self, keys: Iterable[Any], version: int | None, timeout_s: float) -> dict[Any, bytes | None]:
        calls = _blocking()
        deadline = Deadline(timeout_s)
        run(calls.until_leader(deadline.left_s))
        names = {key: self._key(key, version) for key in keys}
        found = dict.fromkeys(names)
        with get_member().pipeline() as pipeline:
            try:
                futures = {key: pipeline._query(GET_USED + name, deadline.left_s) for key, name in names.items()}
                answers = {key: future.get() for key, future in futures.items()}
            except CommandRefused:  # see `read_cached`, also for the expiry
                again = list(names)
            else:
                found = {key: value for key, (value, _, _) in answers.items()}
                again = [key for key, (_, _, expiry_ms) in answers.items() if is_expiring(expiry_ms, wall_ms())]
                if again and not run(report_use(calls, names[again[0]], deadline)):
                    return found | {key: None for key in again if wall_ms() > answers[key][2]}
            futures = {key: pipeline.get(names[key], deadline.left_s) for key in again}
        return found | {key: future.get() for key, future in futures.items()}

    def _read_many_here(self, keys: Iterable[Any], version: int | None) -> tuple[dict[Any, bytes | None], list[Any]]:
        """Return the values in the order of the keys, with None so far for those that follow, to be asked for."""
        found: dict[Any, bytes | None] = dict.fromkeys(keys)
        try:
            copy = self._copy()
        except QuorateError:
            return found, list(found)
        remote = []
        for key in found:
            try:
                found[key] = self._read_here(copy, key, version)
            except ReadFailed:
                remote.append(key)
        return found, remote

    def _copy(self) -> LocalCache:
        """Return this process's copy of the cache, or raise if it has none. This never waits."""
        member = get_member()
        if self.options.reads is Reads.CLUSTER or not member._lifecycle.is_open:  # a first use blocks an event loop
            raise ReadFailed("this process keeps no copy of the cache")
        return member._state.cache()

    def _read_here(self, copy: LocalCache, key: Any, version: int | None) -> bytes | None:
        """Read a key from the copy, or raise `ReadFailed` if the cluster must be asked."""
        name = self._key(key, version)
        if name.startswith(self._session_root):  # a login or a logout must take effect on all hosts at once
            return copy.read(name, sessions.is_only_copy(key))
        return copy.read(name, False, MAX_STALENESS_S if self.options.reads is Reads.STALE else 0.0)

    # Writes

    def set(self, key: Any, value: Any, timeout: Timeout = DEFAULT_TIMEOUT, version: int | None = None) -> None:
        run(self._set_many(_blocking(), [(key, _storable(key, value))], timeout, version))

    async def aset(self, key: Any, value: Any, timeout: Timeout = DEFAULT_TIMEOUT, version: int | None = None) -> None:
        await self._set_many(await _awaitable(), [(key, await _astorable(key, value))], timeout, version)

    def set_many(self, data: Values, timeout: Timeout = DEFAULT_TIMEOUT, version: int | None = None) -> list[Any]:
        encoded = [(key, _storable(key, value)) for key, value in data.items()]
        return run(self._set_many(_blocking(), encoded, timeout, version))

    async def aset_many(
        self, data: Values, timeout: Timeout = DEFAULT_TIMEOUT, version: int | None = None
    ) -> list[Any]:
        encoded = [(key, await _astorable(key, value)) for key, value in data.items()]
        return await self._set_many(await _awaitable(), encoded, timeout, version)

    def add(self, key: Any, value: Any, timeout: Timeout = DEFAULT_TIMEOUT, version: int | None = None) -> bool:
        return run(self._add(_blocking(), key, _storable(key, value), timeout, version))

    async def aadd(self, key: Any, value: Any, timeout: Timeout = DEFAULT_TIMEOUT, version: int | None = None) -> bool:
        return await self._add(await _awaitable(), key, await _astorable(key, value), timeout, version)

    def touch(self, key: Any, timeout: Timeout = DEFAULT_TIMEOUT, version: int | None = None) -> bool:
        return run(self._touch(_blocking(), key, timeout, version))

    async def atouch(self, key: Any, timeout: Timeout = DEFAULT_TIMEOUT, version: int | None = None) -> bool:
        return await self._touch(await _awaitable(), key, timeout, version)

    def incr(self, key: Any, delta: int = 1, version: int | None = None) -> Any:
        return run(self._incr(_blocking(), key, delta, version))

    async def aincr(self, key: Any, delta: int = 1, version: int | None = None) -> Any:
        return await self._incr(await _awaitable(), key, delta, version)

    def delete(self, key: Any, version: int | None = None) -> bool:
        return run(self._delete(_blocking(), key, version))

    async def adelete(self, key: Any, version: int | None = None) -> bool:
        return await self._delete(await _awaitable(), key, version)

    def delete_many(self, keys: Iterable[Any], version: int | None = None) -> None:
        run(self._delete_many(_blocking(), keys, version))

    async def adelete_many(self, keys: Iterable[Any], version: int | None = None) -> None:
        await self._delete_many(await _awaitable(), keys, version)

    def clear(self) -> None:
        run(self._clear(_blocking()))

    async def aclear(self) -> None:
        await self._clear(await _awaitable())

    async def aclose(self, **kwargs: Any) -> None:
        """Do nothing, like `close`: the member outlives the request."""

    async def _set_many(
        self, calls: AsyncKeyValueCalls, encoded: _Encoded, timeout: Timeout, version: int | None
    ) -> list[Any]:
        """Store the values, and return the keys of those that may not have been stored.

        The key of a value that is too large is deleted, or the cache would keep serving its previous value.
        """
        keys = [key for key, _ in encoded]
        changes = {self._key(key, version): data for key, data in encoded}
        with self._ignoring_outage(outages.lost_writes, keys):
            await writes.apply(calls, changes, self._ttl(timeout), self._timeout_s)
            return [key for key, data in encoded if data is None]
        return keys

    async def _add(
        self, calls: AsyncKeyValueCalls, key: Any, data: bytes | None, timeout: Timeout, version: int | None
    ) -> bool:
        with self._ignoring_outage(outages.lost_writes, [key]):
            return await writes.add(calls, self._key(key, version), data, self._ttl(timeout), self._timeout_s)
        return False  # so that nobody holds a lock that is built on `add`

    async def _touch(self, calls: AsyncKeyValueCalls, key: Any, timeout: Timeout, version: int | None) -> bool:
        with self._ignoring_outage(outages.lost_writes, [key]):
            return await writes.touch(calls, self._key(key, version), self._ttl(timeout), self._timeout_s)
        return False

    async def _incr(self, calls: AsyncKeyValueCalls, key: Any, delta: int, version: int | None) -> int | None:
        with self._ignoring_outage(outages.lost_writes, [key]):
            try:
                total = await calls.incr(self._key(key, version), delta, create=False, timeout=self._timeout_s)
            except NotANumber:
                raise TypeError(f"the cached value of {key!r} is not a 64-bit integer") from None
            if total is None:
                raise ValueError(f"the key {key!r} is not in the cache; create it with add({key!r}, 0)")
            return total
        return None  # as with django-redis; any number would let a rate limit admit everyone

    async def _delete(self, calls: AsyncKeyValueCalls, key: Any, version: int | None) -> bool:
        with self._ignoring_outage(outages.lost_writes, [key], must_raise=sessions.is_session):
            return await writes.delete(calls, self._key(key, version), self._timeout_s)
        return False

    async def _delete_many(self, calls: AsyncKeyValueCalls, keys: Iterable[Any], version: int | None) -> None:
        keys = list(keys)
        changes = {self._key(key, version): None for key in keys}
        with self._ignoring_outage(outages.lost_writes, keys, must_raise=sessions.is_session):
            await writes.apply(calls, changes, None, self._timeout_s)

    async def _clear(self, calls: AsyncKeyValueCalls) -> None:
        with self._ignoring_outage(outages.lost_writes):
            await calls.delete_prefix(self._root, self._timeout_s)
            await calls.delete_prefix(self._session_root, self._timeout_s)

    # Outages

    def _ignoring_outage(
        self,
        ignored: outages.Ignored,
        keys: Iterable[Any] = (),
        must_raise: Callable[[Any], bool] = sessions.is_only_copy,
    ) -> outages.Ignoring:
        """With `IGNORE_EXCEPTIONS`, suppress an outage's error in a block, unless one of its keys must raise it.

        A miss would log out the user of a session that is only here. A session of either engine whose deletion was
        dropped would be back after the outage.
        """
        may_ignore = self.options.ignores_outages and not any(map(must_raise, keys))
        return outages.Ignoring(ignored if may_ignore else None)

    # Keys and timeouts

    @cached_property
    def _root(self) -> bytes:
        return entries.root_of("cache", self.options.location, self.key_prefix)

    @cached_property
    def _session_root(self) -> bytes:
        return entries.root_of("sessions", self.options.location, self.key_prefix)

    def validate_key(self, key: str) -> None:
        """Skip Django's check for a plain key, since it would take a fifth of a local read's time."""
        if len(key) > MEMCACHE_MAX_KEY_LENGTH or " " in key or not key.isprintable():
            super().validate_key(key)

    def _key(self, key: Any, version: int | None) -> bytes:
        root = self._session_root if sessions.is_session(key) else self._root
        return root + entries.segment(self.make_and_validate_key(key, version))

    def _ttl(self, timeout: Timeout) -> float | None:
        return entries.ttl_of(self.default_timeout if timeout is DEFAULT_TIMEOUT else timeout)

    @property
    def _timeout_s(self) -> float:
        return call_timeout_s(self.options.call_timeout_s)


def _blocking() -> FailFastCalls:
    from quorate.member.fail_fast import FailFastCalls  # imports gevent, which a system check should not pay for

    return FailFastCalls(get_member()._async)


async def _awaitable() -> FailFastCalls:
    from quorate.member.any_loop import awaitable_calls
    from quorate.member.fail_fast import FailFastCalls

    return FailFastCalls(await awaitable_calls(get_member()))


def _storable(key: Any, value: Any) -> bytes | None:
    """Encode a value, or return None if it is too large to cache."""
    data = entries.encode(value)
    if sessions.is_only_copy(key):
        sessions.check_was_read(key)
        return data  # if it is too large, the write raises: dropping it would log the user out
    return data if writes.fits(data) else None


async def _astorable(key: Any, value: Any) -> bytes | None:
    try:
        return _storable(key, value)
    except SynchronousOnlyOperation:  # pickling a QuerySet runs its query
        return await sync_to_async(_storable)(key, value)


def _decoded(found: Mapping[Any, bytes | None]) -> dict[Any, Any]:
    return {key: entries.decode(data) for key, data in found.items() if data is not None}
