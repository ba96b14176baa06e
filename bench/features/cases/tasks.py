"""Django's tasks. The size is the number of words in a task's argument."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from django.apps import apps
from django.core.management import call_command

from bench.features.caller import Caller, Timer, timed

TASKS_PER_RUN = 5


def _task() -> Any:
    from bench.features.tasks import length

    return length


def _words(size: int) -> list[str]:
    return [f"word-{number}" for number in range(size)]


def _run_ready_tasks() -> None:
    if apps.is_installed("django_tasks_db"):
        call_command("db_worker", "--batch", "--no-startup-delay", verbosity=0)
    else:
        call_command("quorate_worker", "--burst", "default")


def enqueue(caller: Caller, size: int) -> Iterator[Timer]:
    task = _task().using(queue_name="unserved")
    words = _words(size)
    yield timed(lambda: task.enqueue(words))


def enqueue_async(caller: Caller, size: int) -> Iterator[Timer]:
    task = _task().using(queue_name="unserved")
    words = _words(size)
    yield caller.timed(lambda: task.aenqueue(words))


def run(caller: Caller, size: int) -> Iterator[Timer]:
    """Time a worker, and the reading of the results. A figure is for one of several tasks, to spread the start."""

    def run_and_read() -> float:
        results = [task.enqueue(_words(size)) for _ in range(TASKS_PER_RUN)]

        def finish() -> set[int]:
            _run_ready_tasks()
            return {task.get_result(result.id).return_value for result in results}

        return timed(finish, {size})() / TASKS_PER_RUN

    task = _task()
    yield run_and_read
