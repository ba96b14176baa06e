"""Detects that a blocking client's thread has stopped running its event loop, for example because it sleeps.

The core in that thread then cannot refresh the member list, and would not find a cluster whose members were replaced.
"""

from __future__ import annotations

import time
import weakref
from collections.abc import Callable
from contextlib import suppress
from typing import TYPE_CHECKING

import gevent

from actors.runtime import background
from transport_zmq.errors import ClientClosed

from . import cluster_connections

if TYPE_CHECKING:
    from .client_core import ClientCore

IDLE_REFRESHES = 1.5  # the loop counts as stopped after this many refresh intervals without a refresh


def when_idle(core: ClientCore, method: Callable[[], object]) -> None:
    """Call a method once, in the background thread, when an open core misses a refresh of the member list.

    Neither the core nor the method's object is kept alive.
    """
    if not core.links.refreshes:
        return
    core_ref, method_ref = weakref.ref(core), weakref.WeakMethod(method)

    def left_s() -> float | None:
        core = core_ref()
        if core is None or core.closed:
            return None
        return core.links.refreshed_s + IDLE_REFRESHES * cluster_connections.REFRESH_S - time.monotonic()

    def watch() -> None:
        while (wait_s := left_s()) is not None and wait_s > 0:
            gevent.sleep(wait_s)
        if wait_s is not None and (call := method_ref()) is not None:
            with suppress(ClientClosed):
                call()

    with suppress(RuntimeError):  # no thread can start while the interpreter exits
        background.spawn(watch)
