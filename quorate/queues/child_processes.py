"""Lets a job or a tick use `multiprocessing` in a process that belongs to a web server.

A forked child inherits the server's handler of SIGTERM, which only sets a flag for a loop that does not run there. So
`Process.terminate` would have no effect, and a `Pool` would wait for its children for ever. Such a child gets the
default action back.
"""

from __future__ import annotations

import multiprocessing
import signal
import sys
import threading
from contextvars import ContextVar
from functools import cache

from quorate.actors.runtime.native_threads import original
from quorate.system import processes, signals

_open_jobs = ContextVar("open_jobs", default=0)  # `take` blocks may be nested
_fork = original("_thread", "_local")()  # what the hook before this thread's fork leaves for those after it


def enter_job() -> None:
    """Note that this thread or task begins a job or a tick."""
    _prepare_process()
    _open_jobs.set(_open_jobs.get() + 1)


def leave_job() -> None:
    """Undo `enter_job`, in the same thread or task."""
    _open_jobs.set(_open_jobs.get() - 1)


@cache
def _prepare_process() -> None:
    processes.register_at_fork(before=_before_fork, after_in_parent=_unblock, after_in_child=_after_in_child)
    if "hypercorn" in sys.modules:  # its workers are daemonic, so `multiprocessing` would refuse them children
        multiprocessing.current_process().daemon = False


def _before_fork() -> None:
    """Hold SIGTERM back until the child has dropped the handler, since a pool may terminate it at once."""
    # A pool replaces its children from a thread of its own, which does not have the job's context.
    _fork.is_for_job = _open_jobs.get() > 0 or threading.current_thread() is not threading.main_thread()
    _fork.blocked = {signal.SIGTERM} - signals.blocked() if _fork.is_for_job else set()
    signals.block(_fork.blocked)


def _after_in_child() -> None:
    is_for_job = getattr(_fork, "is_for_job", False)  # the hooks may have been installed during this fork
    if is_for_job and signal.getsignal(signal.SIGTERM) != signal.SIG_IGN:
        signal.signal(signal.SIGTERM, signal.SIG_DFL)
    _unblock()


def _unblock() -> None:
    signals.unblock(getattr(_fork, "blocked", ()))
