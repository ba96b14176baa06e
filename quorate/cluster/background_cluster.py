"""A `LocalCluster` that lives in the background thread, and so runs whatever the program does."""

from __future__ import annotations

from collections.abc import Callable, Coroutine
from functools import cache, partial, wraps
from inspect import signature
from typing import Any, TypeVar

from actors.arguments import checked_timeout
from actors.client.blocking_query import Waiter
from actors.client.in_time import in_time
from actors.errors import Unavailable, WrongThread
from actors.runtime import background
from actors.runtime.loop import run

from .local_cluster import LocalCluster

T = TypeVar("T")


class BackgroundCluster(LocalCluster):
    """Takes calls from any thread, and makes them in the background thread.

    This holds for all that `LocalCluster` itself defines; the calls of the key-value store are built on that.
    """

    def __init__(self, *arguments: Any, **settings: Any) -> None:
        background.call(partial(super().__init__, *arguments, **settings))

    def __repr__(self) -> str:
        return background.call(super().__repr__)

    def waiter(self, timeout: float = 5.0) -> Waiter:
        """See `LocalCluster`."""
        return _BackgroundWaiter(background.call(partial(super().waiter, timeout)))

    def in_background(self) -> Callable[[], LocalCluster]:
        """See `KeyValueAccess.in_background`."""
        return lambda: self

    def run_here(self, coroutine: Coroutine[Any, Any, T]) -> T:
        """See `KeyValueAccess.run_here`."""
        return background.call(partial(run, coroutine))

    def _check_thread(self) -> None:
        if self._home.is_forked:
            raise WrongThread(None, "cluster")


@cache
def in_background(kind: type[LocalCluster]) -> Any:
    """Return the class for a cluster in the background, given that for one in the thread that makes it."""
    return type(kind.__name__, (BackgroundCluster, kind), {"__module__": kind.__module__, "__doc__": kind.__doc__})


class _BackgroundWaiter(Waiter):
    """Lets any thread use a waiter that lives in the background thread."""

    def __init__(self, waiter: Waiter) -> None:
        self._waiter = waiter

    @property
    def closed(self) -> bool:
        """See `Waiter`."""
        return self._waiter.closed

    async def answer(self, query: Any, timeout: float | None = None) -> Any:
        """See `Waiter`."""

        def answer() -> Any:
            return run(self._waiter.answer(query, timeout))

        if timeout is None:
            return background.call(answer)
        try:
            return in_time(answer, checked_timeout(timeout), is_read=True)
        except Unavailable:  # something blocks the thread
            return None

    def close(self) -> None:
        """See `Waiter`."""
        background.call(self._waiter.close)


def _made_there(method: Callable[..., Any]) -> Callable[..., Any]:
    parameters = signature(method)
    has_timeout = "timeout" in parameters.parameters and method.__name__ != "backup"  # which may take longer
    is_read = method.__name__ in _READS

    @wraps(method)
    def call(self: LocalCluster, *arguments: Any, **settings: Any) -> Any:
        there = partial(method, self, *arguments, **settings)
        if not has_timeout:
            return background.call(there)
        given = parameters.bind(self, *arguments, **settings)
        given.apply_defaults()
        return in_time(there, checked_timeout(given.arguments["timeout"]), is_read=is_read)

    return call


_READS = ("read", "read_stale", "wait_for_leader")


for _name, _method in vars(LocalCluster).items():
    if callable(_method) and not _name.startswith("_") and _name not in vars(BackgroundCluster):
        setattr(BackgroundCluster, _name, _made_there(_method))
