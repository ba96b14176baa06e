"""Notices that this process is a forked child, so that it can let go of what it has inherited.

A server such as uWSGI forks from C, which skips Python's hooks. They then run at the child's first use of the library.
So call `this_process` before creating anything that a hook would take for the parent's.
"""

from __future__ import annotations

import os
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from quorate.system import processes

from .native_threads import original

_new_lock = original("_thread", "RLock")  # a hook, a finalizer or a signal handler may call `this_process` again
_pid = os.getpid()
_process = object()
_thread = original("_thread", "_local")()  # `pid` is the process in which this thread last used the library
_locks: dict[int, Any] = {}  # by process id, because an inherited lock may be held
_hooks: list[Callable[[], object]] = []
_thread_hooks: list[Callable[[], object]] = []
_withheld: dict[int, os.stat_result] = {}  # by descriptor
_page = processes.page_wiped_on_fork()
cached_pid = memoryview(_page or bytes(4)).cast("i")  # 0 unless known; a system call would slow local reads by a fifth


def this_process() -> object:
    """Return a token that identifies this process. It differs after a fork, and the hooks have run by then."""
    if getattr(_thread, "pid", None) != (cached_pid[0] or os.getpid()):
        _catch_up()
    return _process


def on_fork(hook: Callable[[], object], *, in_forking_thread: bool = False) -> None:
    """Have each forked child call a function, before it uses the library.

    Args:
        in_forking_thread: for thread-local state. After a fork from C, another thread may use the library first. The
            function is not called if the thread had never used the library.
    """
    this_process()
    (_thread_hooks if in_forking_thread else _hooks).append(hook)


def withhold(descriptor: int) -> int:
    """Keep an open file from forked children until `close`, and return its descriptor."""
    this_process()
    _withheld[descriptor] = os.fstat(descriptor)
    return descriptor


def close(descriptor: int) -> None:
    """Close a file that was withheld."""
    _withheld.pop(descriptor, None)
    os.close(descriptor)


def disown(descriptor: int) -> None:
    """Let go of an inherited file. Its number stays taken, because an inherited object may still close it."""
    null = os.open(os.devnull, os.O_RDONLY)
    os.dup2(null, descriptor, inheritable=False)
    os.close(null)


def _catch_up() -> None:
    global _pid, _process
    pid = os.getpid()
    if _page is not None:
        cached_pid[0] = pid
    with _locks.setdefault(pid, _new_lock()):
        hooks = _thread_hooks if getattr(_thread, "pid", pid) != pid else []
        _thread.pid = pid
        if _pid != pid:
            _pid, _process = pid, object()
            hooks = _hooks + hooks
        for hook in hooks:
            hook()


def _disown_files() -> None:
    while _withheld:
        descriptor, file = _withheld.popitem()
        with suppress(OSError):
            if os.path.samestat(file, os.fstat(descriptor)):  # the host may have closed it and reused the number
                disown(descriptor)


on_fork(_disown_files)
processes.register_at_fork(after_in_child=_catch_up)
