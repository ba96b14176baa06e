"""Serves code that imports `django_tasks` on Django 6, as Wagtail does.

Its tasks are Django's, since a back end chooses their class. But the backport has signals and exceptions of its own.
Nothing here imports it before the project has: a receiver or an `except` clause needs that import first.
"""

from __future__ import annotations

import sys
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import django
from django.dispatch import Signal

from . import framework
from .framework import BaseTaskBackend, TaskResult, signals


def is_in_use(module: str = "django_tasks") -> bool:
    """Whether the project has imported this module of the backport, beside Django's own framework."""
    return django.VERSION >= (6,) and module in sys.modules


def is_task(value: object) -> bool:
    """Whether this is a task. One that was defined for a back end of the backport has the backport's class."""
    if is_in_use() and isinstance(value, sys.modules["django_tasks.base"].Task):
        return True
    return isinstance(value, framework.Task)


@contextmanager
def shared_errors() -> Iterator[None]:
    """Turn an exception of Django's tasks into one that is also the backport's."""
    try:
        yield
    except Exception as error:
        if not is_in_use():
            raise
        from .backport_errors import SHARED

        if type(error) not in SHARED:
            raise
        raise SHARED[type(error)](*error.args).with_traceback(error.__traceback__) from error.__cause__


class Task(framework.Task):  # type: ignore[type-arg]
    """A task whose own methods raise shared errors too."""

    __slots__ = ()

    def get_backend(self) -> BaseTaskBackend:
        with shared_errors():
            return super().get_backend()

    def get_result(self, result_id: str) -> TaskResult[Any]:
        with shared_errors():
            return super().get_result(result_id)

    async def aget_result(self, result_id: str) -> TaskResult[Any]:
        with shared_errors():
            return await super().aget_result(result_id)


def relay_signals(backend_class: type[BaseTaskBackend]) -> None:
    """Repeat each signal of these back ends as the backport's."""

    def relay(signal: Signal, sender: object, **named: Any) -> None:
        is_ours = isinstance(sender, type) and issubclass(sender, backend_class)
        if not (is_ours and is_in_use("django_tasks.signals")):
            return
        from django_tasks.signals import task_enqueued, task_finished, task_started

        if signal is signals.task_enqueued:
            task_enqueued.send(sender, **named)
        elif signal is signals.task_started:
            task_started.send(sender, **named)
        else:
            task_finished.send_robust(sender, **named)

    for each in (signals.task_enqueued, signals.task_started, signals.task_finished):
        each.connect(relay, weak=False)
