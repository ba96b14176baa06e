"""What the tasks framework calls."""

from __future__ import annotations

import time
from collections.abc import Callable
from functools import cached_property, lru_cache, partial
from typing import TYPE_CHECKING, Any

from django.core import checks
from django.core.exceptions import ImproperlyConfigured
from django.utils import timezone
from django.utils.crypto import get_random_string

from . import backport, lookup, transactions
from .framework import BaseTaskBackend, InvalidTask, Task, TaskResult, TaskResultDoesNotExist, signals
from .ids import NO_JOB, NONCE_LENGTH, ResultId, label_of
from .options import MAX_SECONDS, Options, parse
from .record import Record, as_json

if TYPE_CHECKING:
    from .stored import StoredTasks

SHARED_QUEUE = "default"


class Tasks(BaseTaskBackend):
    """A back end for `django.tasks`, and for `django_tasks` before Django 6. Each task runs at least once.

    Example:
        TASKS = {"default": {"BACKEND": "quorate.django.Tasks", "OPTIONS": {"WORKERS": 4}}}
    """

    task_class = backport.Task
    supports_defer = True
    supports_async_task = True
    supports_get_result = True
    supports_priority = True

    def __init__(self, alias: str, params: dict[str, Any]) -> None:
        super().__init__(alias, params)
        self._params = params

    @backport.shared_errors()
    def validate_task(self, task: Task[..., Any]) -> None:
        """Raise `InvalidTask` unless this back end can run the task."""
        super().validate_task(task)

    @backport.shared_errors()
    def enqueue(self, task: Task[..., Any], args: Any, kwargs: Any) -> TaskResult[Any]:
        """Add a task. Inside `atomic`, that happens at the commit, which then raises the errors of the cluster.

        Raises:
            InvalidTask, TypeError, ValueError: no worker could run the task with these arguments.
            QueueFull, StoreFull, Unavailable: nothing was added.
            OutcomeUnknown: the task may have been added, and then runs as usual.
        """
        self.validate_task(task)
        args, kwargs = as_json("the arguments", [args, kwargs])
        lookup.check_arguments(lookup.find_task(task.module_path), args, kwargs)
        if _delay_s(task) > MAX_SECONDS:
            raise InvalidTask(f"run_after is {task.run_after}; it must be at most 365 days ahead")
        awaited = transactions.open_transactions() if self._options.on_commit else []
        record = Record(
            path=task.module_path,
            args=args,
            kwargs=kwargs,
            queue_name=task.queue_name,
            priority=int(task.priority),
            run_after=None if task.run_after is None else task.run_after.isoformat(),
            nonce=get_random_string(NONCE_LENGTH),
            enqueued_at=timezone.now().isoformat(),
            is_found_by_nonce=bool(awaited),
        )
        # An empty `QUEUES` allows any name. Workers cannot know those names, so such tasks share one queue.
        tasks = self._stored(task.queue_name if self.queues else SHARED_QUEUE)
        if not awaited:
            return self._put(tasks, record, task, signals.task_enqueued.send)
        result = record.to_result(tasks.id_of(NO_JOB, record), task, self.alias)
        # Robust, since an error at the commit means that the put has failed.
        put = partial(self._put, tasks, record, task, signals.task_enqueued.send_robust)
        transactions.put_on_commit(awaited, result, put)
        return result

    @backport.shared_errors()
    def get_result(self, result_id: str) -> TaskResult[Any]:
        """Return a task's current state. Raise `TaskResultDoesNotExist` once its result has expired or been evicted."""
        if waiting := transactions.waiting_result(str(result_id)):
            return waiting
        id = ResultId.parse(str(result_id))
        if id is None:
            raise TaskResultDoesNotExist(result_id)
        tasks = self._stored(id.label)
        job_id = tasks.job_of(id)
        record = None if job_id is None else tasks.current(job_id)
        if record is None or record.nonce != id.nonce:
            raise TaskResultDoesNotExist(result_id)
        try:
            task = lookup.find_task(record.path)
        except InvalidTask:
            task = lookup.stand_in(record.path, self)
        return record.to_result(str(id), task, self.alias)

    def check(self, **kwargs: Any) -> list[checks.CheckMessage]:
        """Report invalid settings, without using the cluster."""
        try:
            parse(self.alias, self._params)
        except ImproperlyConfigured as error:
            return [checks.Error(str(error), id="quorate.E201")]
        return []

    @cached_property
    def _options(self) -> Options:
        return parse(self.alias, self._params)

    @property
    def _queue_names(self) -> list[str]:
        return sorted(self.queues) or [SHARED_QUEUE]

    def _put(
        self, tasks: StoredTasks, record: Record, task: Task[..., Any], announce: Callable[..., object]
    ) -> TaskResult[Any]:
        job_id = tasks.put(record, min(_delay_s(task), MAX_SECONDS))
        tasks.warn_if_unserved()
        result = record.to_result(tasks.id_of(job_id, record), task, self.alias)
        announce(type(self), task_result=result)
        return result

    def _stored(self, queue_name: str) -> StoredTasks:
        return _stored_tasks(self.alias, label_of(queue_name), self._options)


backport.relay_signals(Tasks)


@lru_cache(maxsize=1000)  # Django creates a back end for each thread
def _stored_tasks(alias: str, label: str, options: Options) -> StoredTasks:
    from .stored import StoredTasks  # every command checks the back end, and should not load the member for that

    return StoredTasks(alias, label, options)


def _delay_s(task: Task[..., Any]) -> float:
    if task.run_after is None:
        return 0.0
    return max(task.run_after.timestamp() - time.time(), 0.0)
