"""Runs the jobs of a queue as tasks.

If the task raises an exception, that is its result, and the job becomes a dead letter at once. But if the task cannot
start, or its result cannot be stored, the queue retries the job. During a deploy, that lets a worker of the next
release take a task that this release does not have.
"""

from __future__ import annotations

import asyncio
import os
import socket
import threading
import time
from collections.abc import Awaitable, Callable
from functools import cache, partial
from inspect import iscoroutinefunction
from traceback import format_exception
from typing import Any

from asgiref.sync import async_to_sync
from django.utils import timezone

from quorate.queues import failures
from quorate.queues.errors import JobLost, QueueEmpty
from quorate.queues.queue import WORKER_ATTEMPTS, has_workers
from quorate.queues.tracing import note_failure
from quorate.queues.worker import Job, is_stop_request
from quorate.queues.workforce import drain_at_exit

from . import failed, lookup
from .backend import Tasks
from .framework import InvalidTaskBackend, Task, TaskContext, TaskResult, TaskResultStatus, signals, task_backends
from .record import Record

POLL_S = 0.2
NOTICE_S = 0.1  # a signal to the whole group may kill a task's child before this process has begun to stop


def our_backends() -> list[Tasks]:
    """Return those back ends in `TASKS` that are Quorate's."""
    backends = []
    for alias in task_backends:
        try:
            backend = task_backends[alias]
        except InvalidTaskBackend:
            continue  # the framework reports that where it is used
        if isinstance(backend, Tasks):
            backends.append(backend)
    return backends


class Runner:
    """The worker of one queue."""

    def __init__(self, backend: Tasks, queue_name: str) -> None:
        self._backend = backend
        self.tasks = backend._stored(queue_name)

    def declare(self, concurrency: int) -> None:
        """Give the queue this many threads, unless it has some."""
        if not has_workers(self.tasks.queue):
            self.tasks.queue.worker(concurrency)(self.run)
            _drain_before_executors_stop()

    def run_next(self) -> bool:
        """Run one job in this thread, and return whether one was ready."""
        job = None
        try:
            with self.tasks.queue.take(timeout=0) as job:
                self.run(job)
        except QueueEmpty:
            return False
        except Exception as error:
            if job is None:
                raise
            failures.report(f"job {job.id} of the queue {self.tasks.name!r} raised {failures.one_line(error)}", error)
        return True

    def run(self, job: Job[bytes]) -> None:
        """Run a job's task, and store the result."""
        record = self.tasks.saved(job.id)
        if record is None or record.status == TaskResultStatus.FAILED:  # a task that has failed was requeued
            record = Record.decode(job.value)
        elif record.finished_at:
            return  # the last worker lost the job just after it had stored the result
        try:
            if job.attempt > WORKER_ATTEMPTS:
                raise RuntimeError(
                    f"none of its {WORKER_ATTEMPTS} attempts has ended; it may kill or stall its process"
                )
            task = lookup.find_task(record.path)
            lookup.check_arguments(task, record.args, record.kwargs)
        except Exception as error:
            if job.attempt < WORKER_ATTEMPTS:
                raise
            self._fail(job, record, lookup.stand_in(record.path, self._backend), error, has_run=False)
        else:
            self._attempt(job, record, task)

    def _attempt(self, job: Job[bytes], record: Record, task: Task[..., Any]) -> None:
        record.start(f"{socket.gethostname()[:50]}:{os.getpid()}", _now())
        self.tasks.save(job, record)
        try:
            return_value = self._call(job, self._result(job, record, task))
            record.succeed(return_value, _now())
        except BaseException as error:
            if _is_caused_by_stop(job, error):
                raise
            if job._keepalive.is_lost:  # that may have caused the error, so leave the task to its next attempt
                raise JobLost(self.tasks.name, job.id) from error
            self._fail(job, record, task, error, has_run=True)
        else:
            self._finish(job, record, task)

    def _fail(
        self, job: Job[bytes], record: Record, task: Task[..., Any], error: BaseException, *, has_run: bool
    ) -> None:
        """Call this while handling the error, because Django's receiver logs the current exception."""
        note_failure(job, error)
        record.fail(type(error), "".join(format_exception(error)), _now())
        self._finish(job, record, task)
        self.tasks.keep_as_failed(job, failed.verdict(record.path, error, has_run=has_run))

    def _call(self, job: Job[bytes], result: TaskResult[Any]) -> object:
        signals.task_started.send(type(self._backend), task_result=result)
        context = [TaskContext(task_result=result)] if result.task.takes_context else []
        args = [*context, *result.args]
        if iscoroutinefunction(result.task.func):
            return async_to_sync(_cancel_if_lost)(job, partial(result.task.acall, *args, **result.kwargs))
        return result.task.call(*args, **result.kwargs)

    def _finish(self, job: Job[bytes], record: Record, task: Task[..., Any]) -> None:
        self.tasks.save(job, record)
        signals.task_finished.send_robust(type(self._backend), task_result=self._result(job, record, task))

    def _result(self, job: Job[bytes], record: Record, task: Task[..., Any]) -> TaskResult[Any]:
        return record.to_result(self.tasks.id_of(job.id, record), task, self._backend.alias)


@cache
def _drain_before_executors_stop() -> None:
    """Begin the grace period before Python waits for the executors in which `async def` tasks run.

    At exit, Python waits for executors without a limit, and before it calls any `atexit` handler. So this uses the same
    hook as the executors do, in which the last function to register runs first.
    """
    threading._register_atexit(drain_at_exit)  # type: ignore[attr-defined]


async def _cancel_if_lost(job: Job[bytes], call: Callable[[], Awaitable[object]]) -> object:
    """Await a task, and cancel it if its job is lost. Its thread would otherwise keep the process from exiting."""
    loop = asyncio.get_running_loop()
    running = asyncio.current_task()
    assert running is not None

    def check() -> None:
        if job._keepalive.is_lost:
            running.cancel()
        elif not running.done():
            loop.call_later(POLL_S, check)

    check()
    return await call()


def _is_caused_by_stop(job: Job[bytes], error: BaseException) -> bool:
    # Executors and new threads may be refused once the interpreter has begun to exit.
    if is_stop_request(error) or (isinstance(error, RuntimeError) and "interpreter shutdown" in str(error)):
        return True
    time.sleep(NOTICE_S)
    return job._keepalive.is_stopping


def _now() -> str:
    return timezone.now().isoformat()
