"""uWSGI imports the application, and then forks its workers from C.

If another thread is waiting for the GIL at that moment, the worker hangs before it runs any Python. There is no hook
before the fork in which to stop ours, so a member starts only after it.
"""

from __future__ import annotations

import os
import sys
import weakref
from collections.abc import Callable
from typing import Any

BEFORE_FORK = (
    "member {} starts in each of uWSGI's workers, and cannot be used before they are forked; move this use into a "
    "request or a while_leader job, or pass --lazy-apps"
)


def is_running() -> bool:
    """Whether this is a process of uWSGI. An application may have a `uwsgi.py` of its own."""
    return hasattr(sys.modules.get("uwsgi"), "masterpid")


def is_spooler() -> bool:
    """Whether this is a spooler, which uWSGI only ever ends with SIGKILL."""
    return is_running() and bool(sys.modules["uwsgi"].i_am_the_spooler())


def is_before_fork() -> bool:
    """Whether this is the process from which uWSGI will fork. Without a master, it then becomes the first worker."""
    if not is_running():
        return False
    uwsgi: Any = sys.modules["uwsgi"]
    return uwsgi.worker_id() == 0 and uwsgi.masterpid() in (0, os.getpid())


def before_gevent_exit(function: Callable[[], object]) -> None:
    """Have a worker with `--gevent`, which skips Python's exit handlers, call a function after its last request."""
    uwsgi: Any = sys.modules["uwsgi"]
    if "gevent" not in uwsgi.opt:
        return
    preceding = getattr(uwsgi, "atexit", None)

    def hook() -> None:
        try:
            if preceding is not None:
                preceding()
        finally:
            function()

    uwsgi.atexit = hook


def after_fork(function: Callable[[], object]) -> None:
    """Have each worker call a function before it serves, and before the application's own hook."""
    uwsgi: Any = sys.modules["uwsgi"]
    following = getattr(uwsgi, "post_fork_hook", None)

    def hook() -> None:
        try:
            function()
        finally:
            if following is not None:
                following()

    # uWSGI has only one hook, and importing `uwsgidecorators` replaces it. That drops the last reference to ours, so
    # this finalizer runs and installs it again.
    weakref.finalize(hook, after_fork, function).atexit = False
    uwsgi.post_fork_hook = hook
