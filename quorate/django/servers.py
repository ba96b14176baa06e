"""When a server starts and closes its member.

Neither Django nor the servers offer an app a hook for these moments, so this module wraps three of their methods.
"""

from __future__ import annotations

import sys
from collections.abc import Callable
from functools import wraps
from typing import Any

from django.apps import apps

from .roles import is_called_by


def before_serving(start: Callable[[], None]) -> None:
    """Call a function once the project is loaded, in each process that will serve it. An error stops the server."""
    if is_called_by("gunicorn") and not is_called_by("gunicorn.workers"):
        # This is a preloading master. It must run no tasks, and its workers may yet change user or patch for gevent.
        from gunicorn.workers.base import Worker

        _call_after(Worker, "load_wsgi", start)
    else:
        # A task must not run before the apps that follow ours have connected their signals.
        *_, last = apps.get_app_configs()
        if last.name == "quorate.django":
            start()
        else:
            _call_after(last, "ready", start)


def after_serving(close: Callable[[], None]) -> None:
    """Call a function as the server stops, if it would skip the exit handlers that let running tasks finish."""
    if is_called_by("granian"):
        from multiprocessing.util import Finalize

        Finalize(None, close, exitpriority=0)  # version 2 forks its workers, which end with `os._exit`
    elif "uvicorn.server" in sys.modules:
        _close_with_uvicorn(close)


def _close_with_uvicorn(close: Callable[[], None]) -> None:
    """Uvicorn ends by raising SIGTERM again, and Django does not support its lifespan protocol."""
    import asyncio

    server: Any = sys.modules["uvicorn.server"].Server
    shutdown = server.shutdown

    @wraps(shutdown)
    async def shutdown_and_close(*args: Any, **kwargs: Any) -> None:
        await shutdown(*args, **kwargs)
        await asyncio.to_thread(close)

    server.shutdown = shutdown_and_close


def _call_after(owner: object, name: str, function: Callable[[], None]) -> None:
    """Call a function after this process's next call of a method."""
    method = getattr(owner, name)

    @wraps(method)
    def wrapper(*args: Any, **kwargs: Any) -> None:
        setattr(owner, name, method)
        method(*args, **kwargs)
        function()

    setattr(owner, name, wrapper)
