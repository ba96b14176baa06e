"""Worker processes. Every task gets an answer, even if its process hangs or dies, and no worker outlives its parent.

Unlike the pools of the standard library, workers share no lock, so one can be killed while the others keep working.
"""

from __future__ import annotations

import math
import os
import signal
import subprocess
import sys
import threading
import traceback
import warnings
from collections.abc import Callable, Collection, Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from itertools import islice
from multiprocessing.connection import Connection, wait
from multiprocessing.spawn import get_preparation_data
from time import monotonic, sleep
from typing import Any, Generic, NoReturn, Self, TypeVar

Task = TypeVar("Task")
Answer = TypeVar("Answer")

MAX_AHEAD = 1_000  # tasks that may start while an earlier one is unanswered
START_TIMEOUT_S = 60
CAN_FORK = sys.platform != "darwin"  # the system libraries of macOS do not survive a fork

_PENDING: Any = object()


class TimeIsUpError(Exception):
    """The deadline for a series of tasks has passed."""


@dataclass(frozen=True)
class NoAnswer:
    """A placeholder result for a task that timed out (`hangs`) or whose process died."""

    why: str
    hangs: bool


class Worker(Generic[Task, Answer]):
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
        tasks, self._tasks = _pipe()
        self.pipe, answers = _pipe()
        with tasks, answers:
            if fork:
                parent = os.getpid()
                self._process: _Fork | subprocess.Popen[bytes] = _Fork(
                    lambda: _serve(tasks.fileno(), answers.fileno(), parent, quiet, function)
                )
                return
            parent_state = get_preparation_data("") if import_main else {}
            main = {key: value for key, value in parent_state.items() if key.startswith("init_main")}
            program = (
                f"import sys; sys.path[:] = {list(map(str, sys.path))!r}; "
                f"from multiprocessing.spawn import prepare; prepare({main!r}); from {__name__} import _serve; "
                f"_serve(0, {answers.fileno()}, {os.getpid()}, {quiet})"
            )
            self._process = subprocess.Popen(
                [sys.executable, *["-O"] * sys.flags.optimize, "-c", program],
                stdin=tasks.fileno(),
                stderr=subprocess.DEVNULL if quiet else None,
                pass_fds=[answers.fileno()],
                env=None if hash_seed is None else {**os.environ, "PYTHONHASHSEED": str(hash_seed)},
                process_group=0,  # Ctrl-C signals the terminal's whole group, and only the parent should react
            )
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
        while self.pipe.poll():
            try:
                answer = self.pipe.recv()
            except (EOFError, OSError):
                return NoAnswer(f"the worker process exited with code {self._process.wait()}", hangs=False)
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
        self._process.kill()
        self._process.wait()
        self._tasks.close()
        self.pipe.close()

    def _send(self, message: object) -> None:
        with suppress(OSError):  # the process died, which `poll` reports
            self._tasks.send(message)


class Workers(Generic[Task, Answer]):
    """A pool of up to `jobs` workers that replaces those that hang or die. Use it as a context manager.

    With `fork`, each task runs in a fresh fork: it sees the current state of this process, closures included, and
    cannot change it. Where forking is unsafe, such tasks run in this process.
    """

    def __init__(
        self, function: Callable[[Task], Answer], jobs: int, timeout_s: float = math.inf, fork: bool = False
    ) -> None:
        self.timeout_s = timeout_s
        self._function = function
        self._jobs = jobs
        self._fork = fork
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
        if self._fork and not CAN_FORK:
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
            worker = self._idle.pop() if self._idle else Worker(self._function)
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


class _Fork:
    """A forked process, with the two `Popen` methods that `Worker` needs."""

    def __init__(self, main: Callable[[], NoReturn]) -> None:
        self._code: int | None = None
        # Python warns that locks held by other threads stay locked in a fork. A simulation acquires none of those
        # locks.
        with warnings.catch_warnings(action="ignore", category=DeprecationWarning):
            self._pid = os.fork()
        if not self._pid:
            main()

    def kill(self) -> None:
        if self._code is None:
            os.kill(self._pid, signal.SIGKILL)

    def wait(self) -> int:
        if self._code is None:
            self._code = os.waitstatus_to_exitcode(os.waitpid(self._pid, 0)[1])
        return self._code


def _pipe() -> tuple[Connection, Connection]:
    reader, writer = os.pipe()
    return Connection(reader, writable=False), Connection(writer, readable=False)


def _wait(workers: Collection[Worker[Any, Any]], until: float = math.inf) -> None:
    timeout_s = min(until, *(worker.deadline for worker in workers)) - monotonic()
    wait([worker.pipe for worker in workers], None if timeout_s == math.inf else max(0, timeout_s))


def _check_deadline(until: float) -> None:
    if monotonic() >= until:
        raise TimeIsUpError


def _catching(function: Callable[[Task], Answer], task: Task) -> Answer | NoAnswer:
    try:
        return function(task)
    except Exception as error:
        return NoAnswer(f"{type(error).__name__}: {error}", hangs=False)


def _serve(tasks_fd: int, answers_fd: int, parent: int, quiet: bool, function: Any = None) -> NoReturn:
    """Run a worker. It exits with `os._exit`, so that a fork never runs its parent's cleanup handlers."""
    try:
        signal.signal(signal.SIGINT, signal.SIG_IGN)
        tasks, answers = Connection(os.dup(tasks_fd)), Connection(answers_fd)
        null = os.open(os.devnull, os.O_RDWR)
        for stream in range(3 if quiet else 1):
            os.dup2(null, stream)
        threading.Thread(target=_exit_with, args=(parent,), daemon=True).start()
        answer = None
        while True:
            try:
                function = function or tasks.recv()
                answers.send(answer)
                task = tasks.recv()
            except (EOFError, OSError):  # the parent has closed the pipes
                os._exit(0)
            answer = function(task)
    except BaseException:
        if not quiet:
            traceback.print_exc()
    finally:
        os._exit(1)


def _exit_with(parent: int) -> None:
    """Exit once the parent is gone: if the parent was killed, nothing else would stop a hung task."""
    while os.getppid() == parent:
        sleep(0.2)
    os._exit(1)
