"""Holds a task back until the database transactions around its `enqueue` have committed.

A waiting task is an `on_commit` callback of each of those connections, so Django forgets it at a rollback, also to a
savepoint. But `on_commit` alone falls short in two ways, for which we wrap two methods of the connection:

- A callback that raises drops all later ones. So the tasks are put before any other callback runs, and a put's error is
  raised after the last.
- In a `TestCase`, and with autocommit off, no `atomic` block commits. There, the end of the outermost savepoint stands
  for the commit.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from functools import partial
from itertools import takewhile
from typing import Any

from django.db import connections

from quorate.actors.log import logger

from .framework import TaskResult

MAX_FAILING_S = 8.0  # in an outage, a commit waits for two puts to time out, however many tasks it has

type Connection = Any  # django-stubs lacks the attributes that track a transaction


def open_transactions() -> list[Connection]:
    """Return the connections on which the caller is inside `atomic`."""
    return [each for each in connections.all(initialized_only=True) if _is_in_transaction(each)]


def put_on_commit(transactions: list[Connection], result: TaskResult[Any], put: Callable[[], object]) -> None:
    """Call `put` once all of these transactions have committed."""
    task = _WaitingTask(result, put, list(transactions))
    for connection in transactions:
        _wrap(connection)
        connection.on_commit(_Callback(task, connection))


def waiting_result(id: str) -> TaskResult[Any] | None:
    """Return the result of a task that waits for the caller's own transactions."""
    for connection in open_transactions():
        for task in _tasks_of(connection):
            if task.result.id == id and all(task in _tasks_of(each) for each in task.uncommitted):
                return task.result
    return None


class _WaitingTask:
    def __init__(self, result: TaskResult[Any], put: Callable[[], object], uncommitted: list[Connection]) -> None:
        self.result = result
        self.put = put
        self.uncommitted = uncommitted


class _Callback:
    """Stands for a task among a connection's callbacks. Only `captureOnCommitCallbacks` gets to call it."""

    def __init__(self, task: _WaitingTask, connection: Connection) -> None:
        self.task = task
        self._connection = connection

    def __call__(self) -> None:
        _put_all(_released([self.task], self._connection))


def _is_in_transaction(connection: Connection) -> bool:
    blocks = list(takewhile(lambda block: not block._from_testcase, reversed(connection.atomic_blocks)))
    if not blocks:
        return False
    if connection.commit_on_exit and len(blocks) == len(connection.atomic_blocks):
        return True
    return any(connection.savepoint_ids[-len(blocks) :])


def _wrap(connection: Connection) -> None:
    if not hasattr(connection, "_quorate_is_wrapped"):
        connection._quorate_is_wrapped = True
        connection.run_and_clear_commit_hooks = partial(_on_commit, connection, connection.run_and_clear_commit_hooks)
        connection.savepoint_commit = partial(_on_savepoint_end, connection, connection.savepoint_commit)


def _on_commit(connection: Connection, run_callbacks: Callable[[], None]) -> None:
    tasks = _take_tasks(connection)
    callbacks = connection.run_on_commit
    connection.run_on_commit = []  # a receiver of `task_enqueued` may run a transaction of its own
    try:
        _put_all(tasks)
    finally:
        connection.run_on_commit = callbacks
        run_callbacks()


def _on_savepoint_end(connection: Connection, release: Callable[[str], None], sid: str) -> None:
    release(sid)  # Django also calls this after a rollback to the savepoint, which has removed its tasks
    if not _is_in_transaction(connection):
        _put_all(_take_tasks(connection))


def _tasks_of(connection: Connection) -> list[_WaitingTask]:
    return [callback.task for _, callback, _ in connection.run_on_commit if isinstance(callback, _Callback)]


def _take_tasks(connection: Connection) -> list[_WaitingTask]:
    tasks = _tasks_of(connection)
    connection.run_on_commit = [entry for entry in connection.run_on_commit if not isinstance(entry[1], _Callback)]
    return _released(tasks, connection)


def _released(tasks: list[_WaitingTask], committed: Connection) -> list[_WaitingTask]:
    """Note a commit, and return the tasks for which it was the last."""
    tasks = [task for task in tasks if committed in task.uncommitted]
    for task in tasks:
        task.uncommitted.remove(committed)
    return [task for task in tasks if not task.uncommitted]


def _put_all(tasks: list[_WaitingTask]) -> None:
    """Put each task, log those that fail, and raise the first error."""
    errors: list[Exception] = []
    failing_s = 0.0
    for task in tasks:
        if failing_s > MAX_FAILING_S:
            _report(task.result, "it was not sent, because the tasks before it had timed out")
            continue
        started_s = time.monotonic()
        try:
            task.put()
        except Exception as error:
            failing_s += time.monotonic() - started_s
            _report(task.result, f"{type(error).__name__}: {error}")
            error.add_note(f"The transaction has committed. The task is {task.result.task.module_path}.")
            error.follows_commit = True  # type: ignore[attr-defined]  # for `ErrorMiddleware`
            errors.append(error)
    if errors:
        raise errors[0]


def _report(result: TaskResult[Any], problem: str) -> None:
    # Without the arguments, which may hold secrets.
    logger.error(
        "enqueuing the task {} (id {}) failed after its transaction had committed: {}",
        result.task.module_path,
        result.id,
        problem,
    )
