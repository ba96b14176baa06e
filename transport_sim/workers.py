"""Worker processes. Every task gets an answer, even if its process hangs or dies, and no worker outlives its parent.

Unlike the pools of the standard library, workers share no lock, so one can be killed while the others keep working.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Collection, Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from itertools import islice
from time import monotonic
from typing import Any, Self

from quorate.system import children

MAX_AHEAD = 1_000  # tasks that may start while an earlier one is unanswered
START_TIMEOUT_S = 60

_PENDING: Any = object()


class TimeIsUpError(Exception):
    """The deadline for a series of tasks has passed."""


@dataclass(frozen=True)
class NoAnswer:
    """A placeholder result for a task that timed out (`hangs`) or whose process died."""

    why: str
    hangs: bool


class Worker[Task, Answer]:
    """A process that calls `function` with each task. An exception terminates the process.

    Args:
        function: must be picklable, unless `fork` is set.
        fork: copy this process instead of starting a new interpreter.
        quiet: discard the output of the process.
        hash_seed: the PYTHONHASHSEED of a new interpreter.
        import_main: whether a new interpreter imports `__main__`, as `multiprocessing` does. If a script wraps the
            command line, the worker then runs with that script's patches. A script without a main guard would run
            again.
    """

    def __init__(
        self,
        function: Callable[[Task], Answer],
        fork: bool = False,
        quiet: bool = False,
        hash_seed: int | None = None,
        import_main: bool = True,
    ) -> None:
        self.deadline = monotonic() + START_TIMEOUT_S
        self._timeout_s: float = START_TIMEOUT_S
        self._pending = 1  # the process reports its start, so that start-up does not count against the first task
        if fork:
            self.child = children.fork(partial(_serve, function=function), quiet=quiet)
        else:
            variables = {} if hash_seed is None else {"PYTHONHASHSEED": str(hash_seed)}
            self.child = children.spawn(_serve, quiet=quiet, variables=variables, import_main=import_main)
            self._send(function)

    def submit(self, task: Task, timeout_s: float = math.inf) -> None:
        """Send a task. Answers to earlier tasks that were not collected are discarded."""
        self.deadline = monotonic() + timeout_s + (START_TIMEOUT_S if self._pending else 0)
        self._timeout_s = timeout_s
        self._pending += 1
        self._send(task)

    def result(self) -> Answer | NoAnswer:
        """Wait for the latest task's result. After a `NoAnswer`, the worker is unusable and must be killed."""
        while (answer := self.poll()) is _PENDING:
            _wait([self])
        return answer

    def poll(self) -> Answer | NoAnswer:
        """Like `result`, but return `_PENDING` instead of waiting."""
        answer: Answer
        while True:
            try:
                if not self.child.reader.poll():
                    break
                answer = self.child.reader.recv()
            except EOFError, OSError:
                return NoAnswer(f"the worker process exited with code {self.child.process.wait()}", hangs=False)
            self._pending -= 1
            if not self._pending:
                return answer
            self.deadline = monotonic() + self._timeout_s
        if monotonic() >= self.deadline:
            return NoAnswer(f"no answer within {self._timeout_s:g} s", hangs=True)
        answer = _PENDING
        return answer

    def kill(self) -> None:
        """Kill the process and reap it."""
        self.child.kill()

    def _send(self, message: object) -> None:
        with suppress(OSError):  # the process died, which `poll` reports
            self.child.writer.send(message)


class Workers[Task, Answer]:
    """A pool of up to `jobs` workers that replaces those that hang or die. Use it as a context manager.

    With `fork`, each task runs in a fresh fork: it sees the current state of this process, closures included, and
    cannot change it. Where forking is unsafe, such tasks run in this process. Without `fork`, `new_worker` starts each
    worker, given the function.
    """

    def __init__(
        self,
        function: Callable[[Task], Answer],
        jobs: int,
        timeout_s: float = math.inf,
        fork: bool = False,
        new_worker: Callable[[Callable[[Task], Answer]], Worker[Any, Any]] = Worker,
    ) -> None:
        self.timeout_s = timeout_s
        self._function = function
        self._jobs = jobs
        self._fork = fork
        self._new_worker = new_worker
        self._idle: list[Worker[Any, Any]] = []
        self._busy: dict[Worker[Any, Any], int | None] = {}  # worker -> its task index, or None if abandoned

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        for worker in (*self._idle, *self._busy):
            worker.kill()
        self._idle, self._busy = [], {}

    def answers(self, tasks: Iterable[Task], until: float = math.inf) -> Iterator[Answer | NoAnswer]:
        """Yield the tasks' results in order; the tasks may be infinite. A new call abandons the previous one.

        Raises:
            TimeIsUpError: `monotonic()` has reached `until`.
        """
        if self._fork and not children.FORK_IS_SAFE:
            for task in tasks:
                _check_deadline(until)
                yield self._function(task)
            return
        if self._fork:
            self.__exit__()  # a new fork is cheaper than waiting for an abandoned task
        self._busy = dict.fromkeys(self._busy)
        remaining = iter(tasks)
        done: dict[int | None, Answer | NoAnswer] = {}
        started = yielded = 0
        while True:
            capacity = min(self._jobs - len(self._busy), MAX_AHEAD - (started - yielded))
            for task in islice(remaining, capacity):
                self._start(task, started)
                started += 1
            if yielded in done:
                yield done.pop(yielded)
                yielded += 1
            elif capacity and yielded == started:
                return
            else:
                done.update(self._collect(until))
                _check_deadline(until)

    def _start(self, task: Task, index: int) -> None:
        worker: Worker[Any, Any]
        if self._fork:
            worker = Worker(lambda _: _catching(self._function, task), fork=True, quiet=True)
        else:
            worker = self._idle.pop() if self._idle else self._new_worker(self._function)
        self._busy[worker] = index
        worker.submit(None if self._fork else task, self.timeout_s)

    def _collect(self, until: float) -> Iterator[tuple[int | None, Answer | NoAnswer]]:
        _wait(self._busy, until)
        for worker in list(self._busy):
            answer = worker.poll()
            if answer is _PENDING:
                continue
            if self._fork or isinstance(answer, NoAnswer):
                worker.kill()
            else:
                self._idle.append(worker)
            yield self._busy.pop(worker), answer


def _wait(workers: Collection[Worker[Any, Any]], until: float = math.inf) -> None:
    timeout_s = min(until, *(worker.deadline for worker in workers)) - monotonic()
    children.wait([worker.child for worker in workers], None if timeout_s == math.inf else max(0, timeout_s))


def _check_deadline(until: float) -> None:
    if monotonic() >= until:
        raise TimeIsUpError


def _catching[Task, Answer](function: Callable[[Task], Answer], task: Task) -> Answer | NoAnswer:
    try:
        return function(task)
    except Exception as error:
        return NoAnswer(f"{type(error).__name__}: {error}", hangs=False)


def _serve(tasks: children.Pipe, answers: children.Pipe, function: Any = None) -> None:
    """Answer tasks until the parent closes the pipes. A new interpreter first receives its function."""
    answer = None
    while True:
        try:
            function = function or tasks.recv()
            answers.send(answer)
            task = tasks.recv()
        except EOFError, OSError:
            return
        answer = function(task)
