"""The basic calls, from which scans, mirrors, leases and the like are built. `calls` implements and documents them."""

from __future__ import annotations

from collections.abc import Callable, Coroutine
from typing import Any, Protocol, TypeVar

from quorate.actors.runtime.loop import Loop
from quorate.client.dispatch import Dispatcher
from quorate.raft.machines.kv import Result

from .transactions import AsyncTransaction
from .types import BaseLease, Page
from .watches import AsyncWatch

T = TypeVar("T")


class Store(Protocol):
    """A part of `AsyncKeyValueCalls`."""

    loop: Loop
    _dispatcher: Dispatcher[Any]

    def txn(self) -> AsyncTransaction: ...

    async def range(
        self, start: bytes | str, end: bytes | str | None = ..., *, limit: int, timeout: float, consistency: str = ...
    ) -> Page: ...

    async def watch(self, *, prefix: bytes, from_revision: int | None = ..., timeout: float = ...) -> AsyncWatch: ...

    async def grant(self, ttl: float, timeout: float) -> BaseLease: ...

    async def keep_alive(self, lease: int, timeout: float) -> None: ...

    async def revoke(self, lease: int | BaseLease, timeout: float = ...) -> bool: ...

    def in_background(self) -> Callable[[], BlockingStore] | None: ...

    def _check_open(self) -> None: ...

    async def _page(
        self, start: bytes | str, end: bytes | str | None, limit: int, timeout: float, consistency: str
    ) -> Page: ...

    async def _revision(self, timeout: float) -> int: ...

    async def _command(self, command: bytes, timeout: float) -> Result: ...

    async def _query(self, query: bytes, timeout: float, consistency: str = ...) -> Result: ...


class BlockingStore(Protocol):
    """A part of `KeyValueCalls`."""

    @property
    def _async(self) -> Store: ...

    def keep_alive(self, lease: int, timeout: float) -> None: ...

    def revoke(self, lease: Any, timeout: float) -> bool: ...

    def run_here(self, coroutine: Coroutine[Any, Any, T]) -> T: ...
