"""Finds the task that a job names. The job may come from another release of the project, or from any client."""

from __future__ import annotations

import sys
from typing import Any, NoReturn

from django.utils.module_loading import import_string

from quorate.actors.arguments import signature_of

from .backport import is_task
from .framework import BaseTaskBackend, InvalidTask, Task


def find_task(path: str) -> Task[..., Any]:
    """Return the task with this module path, or raise `InvalidTask`."""
    remedy = "define it with @task at the top level of a module that the workers have"
    parts = path.split(".")
    if "__main__" in parts or parts[0] in sys.stdlib_module_names:  # importing some of these runs a program
        raise InvalidTask(f"{path!r} is not in a module of the project; {remedy}")
    try:
        task: Task[..., Any] = import_string(path)
    except ImportError as error:
        raise InvalidTask(f"the task {path!r} cannot be imported ({error}); {remedy}") from error
    if not is_task(task):
        raise InvalidTask(f"{path!r} is not a task; {remedy}")
    return task


def check_arguments(task: Task[..., Any], args: list[Any], kwargs: dict[str, Any]) -> None:
    """Raise `TypeError` unless the task's function accepts these arguments."""
    context = [None] if task.takes_context else []
    signature = signature_of(task.func, follow_wrapped=False)  # a decorator may supply arguments
    try:
        signature.bind(*context, *args, **kwargs)
    except TypeError as error:
        raise TypeError(f"the arguments do not fit {task.module_path}(): {error}") from None


def stand_in(path: str, backend: BaseTaskBackend) -> Task[..., Any]:
    """Return a task with the name of one that this release lacks, so that its result can still be shown."""

    def missing(*args: object, **kwargs: object) -> NoReturn:
        raise InvalidTask(f"this release has no task {path!r}")

    missing.__module__, _, missing.__name__ = path.rpartition(".")
    missing.__qualname__ = missing.__name__
    return backend.task_class(
        func=missing,
        priority=0,
        backend=backend.alias,
        queue_name=min(backend.queues, default="default"),
        run_after=None,
    )
