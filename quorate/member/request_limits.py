"""The number of requests after which a web server replaces this worker.

No server has a hook with which a worker could ask for more time, so this module changes the limit itself.
"""

from __future__ import annotations

import os
import signal
import sys
import threading
import time
import traceback
from collections.abc import Iterator
from typing import Any, Protocol

from quorate.system import signals, uwsgi_options

from . import uwsgi


class RequestLimit(Protocol):
    """One worker's limit, which may be infinite."""

    @property
    def is_set(self) -> bool: ...

    @property
    def is_reached(self) -> bool:
        """Whether the server would have replaced the worker by now, if the limit had not been lifted."""

    def lift(self) -> None:
        """Have the server ignore the limit."""

    def restore(self) -> None:
        """Undo `lift`."""

    def enforce(self) -> None:
        """After `restore`, have the worker exit as the limit does, without waiting for another request."""


def find() -> RequestLimit | None:
    """Return the limit of this process; None if it is not the worker of a known server, or not yet."""
    if uwsgi.is_running():
        return _Uwsgi()
    server = _instance("uvicorn.server", "Server")
    if server is not None:
        return _Uvicorn(server)
    worker = _instance("gunicorn.workers.base", "Worker")
    if worker is not None and not hasattr(worker, "callback_notify"):  # that one is about to start Uvicorn's server
        return _Gunicorn(worker)
    return None


def _instance(module: str, name: str) -> Any:
    """Return the instance of a class that runs this process, or None."""
    cls = getattr(sys.modules.get(module), name, None)
    return None if cls is None else next((each for each in _running_objects() if isinstance(each, cls)), None)


def _running_objects() -> Iterator[object]:
    """Yield the objects whose methods handle signals, or run in the main thread. Under gevent, only the former show."""
    for number in (signal.SIGINT, signal.SIGTERM):
        yield getattr(signal.getsignal(number), "__self__", None)
    innermost = sys._current_frames().get(threading.main_thread().ident or 0)
    if innermost is not None:
        for frame, _ in traceback.walk_stack(innermost):
            if frame.f_code.co_name == "init_process":
                yield frame.f_locals.get("self")


class _Gunicorn:
    """`--max-requests`, with its jitter."""

    def __init__(self, worker: Any) -> None:
        self._worker = worker
        self._limit: int = worker.max_requests

    @property
    def is_set(self) -> bool:
        return self._limit < sys.maxsize

    @property
    def is_reached(self) -> bool:
        return bool(self._worker.nr >= self._limit)

    def lift(self) -> None:
        self._worker.max_requests = sys.maxsize

    def restore(self) -> None:
        self._worker.max_requests = self._limit

    def enforce(self) -> None:
        self._worker.alive = False
        os.write(self._worker.PIPE[1], b"\0")  # wakes a synchronous worker


class _Uvicorn:
    """`--limit-max-requests`, with its jitter, or the `--max-requests` of gunicorn around it."""

    def __init__(self, server: Any) -> None:
        self._server = server
        self._holder = server if hasattr(server, "limit_max_requests") else server.config  # before it had jitter
        self._limit: int | None = self._holder.limit_max_requests

    @property
    def is_set(self) -> bool:
        return self._limit is not None and self._limit < sys.maxsize

    @property
    def is_reached(self) -> bool:
        return bool(self._server.server_state.total_requests >= self._limit)

    def lift(self) -> None:
        self._holder.limit_max_requests = None

    def restore(self) -> None:
        self._holder.limit_max_requests = self._limit

    def enforce(self) -> None:
        """Do nothing: Uvicorn checks its limit ten times a second."""


class _Uwsgi:
    """`--max-requests`, with `--max-requests-delta` and `--min-worker-lifetime`."""

    def __init__(self) -> None:
        self._uwsgi: Any = sys.modules["uwsgi"]
        self._index: int = self._uwsgi.worker_id() - 1  # negative in a mule
        self._variable = uwsgi_options.variable("max-requests")
        self._limit = _uwsgi_option("max-requests")
        self._extra_requests = self._index * _uwsgi_option("max-requests-delta")
        self._min_lifetime_s = _uwsgi_option("min-worker-lifetime")

    @property
    def is_set(self) -> bool:
        return self._limit > 0 and self._index >= 0

    @property
    def is_reached(self) -> bool:
        worker = self._uwsgi.workers()[self._index]
        is_old_enough = time.time() - worker["last_spawn"] >= self._min_lifetime_s
        return bool(is_old_enough and worker["delta_requests"] >= self._limit + self._extra_requests)

    def lift(self) -> None:
        self._set(0)

    def restore(self) -> None:
        self._set(self._limit)

    def enforce(self) -> None:
        os.kill(os.getpid(), *signals.HANGUP)

    def _set(self, limit: int) -> None:
        assert self._variable is not None
        self._variable.value = limit


def _uwsgi_option(name: str) -> int:
    variable = uwsgi_options.variable(name)
    return 0 if variable is None else variable.value
