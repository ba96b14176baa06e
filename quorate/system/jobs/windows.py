"""Runs a job in a job object, which Windows kills if this process dies.

There is no SIGTERM, so the job is killed when it would get that. Ctrl-C reaches it through the console.
"""

from __future__ import annotations

import sys

assert sys.platform == "win32"

import ctypes
import math
import os
import shutil
import signal
import subprocess
import threading
import time
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from typing import IO, NoReturn

from quorate.system import clocks
from quorate.system.loops import MAX_BLOCK_S, Bell
from quorate.system.windows_processes import KILLED, ProcessTree

from .job import Job, Outcome, Select

SHELL_EXAMPLE = 'cmd /c "..."'
NOT_A_PROGRAM = "it is not a program; put a script's interpreter before it"

_POLL_S = 0.02
_STATUS_CONTROL_C_EXIT = 0xC000013A
_MAX_VARIABLE_LENGTH = 32_766


class Run:
    """One run of a job. `complain` reports what had to be killed."""

    def __init__(self, job: Job, complain: Callable[[str], None]) -> None:
        self._job = job
        self._complain = complain
        self._deadline_s = job.deadline()

    def complete(self, wait: Select) -> Outcome:
        """Run the command until its group is gone. Raise `OSError` if it cannot be started."""
        if self._is_due():
            return Outcome(KILLED, missed_deadline=True)
        if self._job.signals.caught:
            return Outcome(-self._job.signals.caught[0])
        # A thread keeps the deadline, because this one may block: in a console, selecting text holds up all output.
        with closing(Bell()) as finished, ThreadPoolExecutor(1) as thread:
            outcome = thread.submit(self._supervise, self._start())
            outcome.add_done_callback(lambda _: finished.ring())
            try:
                while not outcome.done():
                    wait([finished], [], [], MAX_BLOCK_S)
                    if self._deadline_s is not None:
                        self._deadline_s = self._job.deadline()
            finally:
                self._deadline_s = None  # after an error here, the thread must not wait for the command
        return outcome.result()

    def _start(self) -> ProcessTree:
        job = self._job
        program = shutil.which(job.argv[0]) or job.argv[0]  # Windows itself would not find npm.cmd as npm
        stdin = None if job.stdin is None else subprocess.PIPE
        tree = ProcessTree([os.path.normpath(program), *job.argv[1:]], _environment(job.variables), stdin)
        if job.stdin is not None:
            threading.Thread(target=_feed, args=(tree.stdin, job.stdin), daemon=True).start()
        return tree

    def _supervise(self, tree: ProcessTree) -> Outcome:
        kill_s = math.inf
        while not (is_gone := tree.is_gone()) and not self._is_due() and time.monotonic() < kill_s:
            if tree.returncode is not None:  # the rest of the group may be about to finish
                kill_s = min(kill_s, time.monotonic() + self._job.grace_s)
            time.sleep(_POLL_S)
        missed_deadline = self._is_due()
        left_processes = not is_gone and tree.returncode is not None
        tree.kill()
        if not tree.is_gone():
            self._complain(f"some processes of {self._job.argv[0]} could not be killed; they may be stuck in I/O")
            return Outcome(KILLED, missed_deadline, has_survivors=True)
        if left_processes:
            self._complain(f"killed the processes that {self._job.argv[0]} left running; start those separately")
        if tree.wait() == _STATUS_CONTROL_C_EXIT:
            return Outcome(-signal.SIGINT, missed_deadline, was_cancelled=True)
        return Outcome(tree.wait(), missed_deadline)

    def _is_due(self) -> bool:
        deadline_s = self._deadline_s
        return deadline_s is None or clocks.now_ms() / 1000 >= deadline_s - self._job.grace_s


def exit_with(returncode: int, had_terminal: bool = False) -> NoReturn:
    """Exit with a command's code, or with 128 + N for the signal N."""
    code = returncode if returncode >= 0 else 128 - returncode
    sys.exit(ctypes.c_int32(code).value)  # the code of a crash has its top bit set, and Python wants it signed


def _environment(changes: Mapping[str, bytes | None]) -> dict[str, str]:
    """Return this process's environment with changes. Variables hold text here, so any other value is left unset."""
    environment = {name: value for name, value in os.environ.items() if name not in changes}
    for name, value in changes.items():
        if value is not None and len(value) <= _MAX_VARIABLE_LENGTH:
            with suppress(UnicodeDecodeError):
                environment[name] = value.decode()
    return environment


def _feed(stdin: IO[bytes], data: bytes) -> None:
    with suppress(OSError), stdin:  # the command need not read its input
        stdin.write(data)
