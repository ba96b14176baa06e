"""When a server starts its member.

Neither Django nor gunicorn offers an app a hook for that moment, so this module wraps a method of each.
"""

from __future__ import annotations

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

        init_process = Worker.init_process

        @wraps(init_process)
        def init_worker(worker: Worker) -> None:
            # Every worker class must call this method of its base, but may replace `load_wsgi`.
            _call_after(worker, "load_wsgi", start)
            init_process(worker)

        Worker.init_process = init_worker
    else:
        # A task must not run before the apps that follow ours have connected their signals.
        *_, last = apps.get_app_configs()
        if last.name == "quorate.django":
            start()
        else:
            _call_after(last, "ready", start)


def _call_after(owner: object, name: str, function: Callable[[], None]) -> None:
    """Call a function after this process's next call of a method."""
    method = getattr(owner, name)

    @wraps(method)
    def wrapper(*args: Any, **kwargs: Any) -> None:
        setattr(owner, name, method)
        method(*args, **kwargs)
        function()

    setattr(owner, name, wrapper)
