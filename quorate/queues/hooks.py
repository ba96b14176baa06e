"""Hooks around each job and tick, with which frameworks renew their connections."""

from __future__ import annotations

import sys
from collections.abc import Callable
from inspect import isawaitable, iscoroutine
from typing import Any

from quorate.actors.runtime import forks
from quorate.raft.errors import InvalidConfig

from . import child_processes
from .failures import one_line, report

Hook = Callable[[Any], object]

_before: list[Hook] = []
_after: list[Hook] = []
_running: dict[int, object] = {}  # a mark for each job and tick, by its id, which a later one may get too
forks.on_fork(_running.clear)


def before_job[H: Hook](hook: H) -> H:
    """Decorate a function to be called before each job and each tick that this process runs.

    The hook gets the `Job` or `Tick`, and runs in the same thread or task. Hooks run in the order of their declaration.
    If one raises, the attempt fails. An `async def` hook runs only for asynchronous jobs and ticks.

    Raises:
        InvalidConfig: the hook is not callable.
    """
    _check(hook)
    _before.append(hook)
    return hook


def after_job[H: Hook](hook: H) -> H:
    """Decorate a function to be called after each job and each tick that this process runs, even if that has failed.

        @after_job
        def release_session(job):
            Session.remove()

    The hook gets the `Job` or `Tick`, and runs in the same thread or task. Hooks run in the reverse order of their
    declaration. If one raises, the error is logged, and the job's outcome stands. An `async def` hook runs only for
    asynchronous jobs and ticks.

    Raises:
        InvalidConfig: the hook is not callable.
    """
    _check(hook)
    _after.append(hook)
    return hook


def running() -> set[object]:
    """Return a mark for each job and tick that runs in this process. Any thread may ask."""
    return set(_running.copy().values())


async def before(subject: object, *, is_async: bool, is_borrowed: bool = False) -> None:
    """Prepare for a job or a tick. Call `after` in the same thread or task, even if this raises.

    Args:
        is_async: whether the job runs on an asyncio loop. Otherwise this never suspends.
        is_borrowed: whether the thread or task is the user's, as in a `take` block.
    """
    _running[id(subject)] = object()
    child_processes.enter_job()
    if _uses_django():
        from . import django_connections

        await django_connections.before(is_async=is_async, is_borrowed=is_borrowed)
    for hook in _before:
        await _call(hook, subject, is_async)


async def after(subject: object, *, is_async: bool, is_borrowed: bool = False) -> None:
    """Clean up after a job or a tick, and log any errors."""
    _running.pop(id(subject), None)
    child_processes.leave_job()
    for hook in reversed(_after):
        try:
            await _call(hook, subject, is_async)
        except Exception as error:
            report(f"the after_job hook {getattr(hook, '__name__', hook)} raised {one_line(error)}", error)
    if _uses_django():
        try:
            from . import django_connections

            await django_connections.after(is_async=is_async, is_borrowed=is_borrowed)
        except Exception as error:
            report(f"closing Django's connections raised {one_line(error)}", error)


def _check(hook: object) -> None:
    if not callable(hook):
        raise InvalidConfig("hook", hook, "a function that takes the job or tick")


async def _call(hook: Hook, subject: object, is_async: bool) -> None:
    result = hook(subject)
    if is_async and isawaitable(result):
        await result
    elif iscoroutine(result):
        result.close()  # a blocking job has no loop to run it


def _uses_django() -> bool:
    if "django.db" not in sys.modules:
        return False
    settings = getattr(sys.modules.get("django.conf"), "settings", None)
    return settings is not None and bool(settings.configured)
