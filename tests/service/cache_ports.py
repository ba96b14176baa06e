"""What the shipped copies of the cache need in a simulated service."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from types import SimpleNamespace
from typing import Any
from unittest.mock import patch

from quorate.member.sharing import cache_copy, cache_feed, owner
from quorate.raft.machines.kv_cache import CacheView

from .releases import Releases


@contextmanager
def cache_ports(releases: Releases) -> Iterator[None]:
    """Have owners take the checker's store for the built-in one, and readers call their own process's loop."""
    with (
        patch.object(owner, "KeyValue", releases.store_type),
        patch.object(cache_feed, "CacheView", _view),
        patch.object(cache_copy, "background", SimpleNamespace(call_soon=_call_soon)),
    ):
        yield


def _view(store: Any, on_change: Callable[[bytes], None]) -> CacheView:
    return CacheView(getattr(store, "inner", store), on_change)


def _call_soon(method: Any) -> None:
    method.__self__._process.launcher.loop.call_soon(method)
