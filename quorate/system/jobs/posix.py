"""Runs a job under `supervisor`, and takes part in the shell's job control on its behalf."""

from __future__ import annotations

import sys

assert sys.platform != "win32"

import os
import signal
import subprocess
import time
from collections.abc import Callable
from contextlib import ExitStack, suppress
from multiprocessing.connection import Pipe
from typing import NoReturn

from quorate.system import clocks
from quorate.system.signals import Signals

from . import supervisor
from .job import Job, Outcome, Select
from .supervisor import Ending

SHELL_EXAMPLE = "sh -c '...'"
NOT_A_PROGRAM = "it is not a program; a script must begin with a #! line"


class Run:
    """One run of a job. `complain` reports what had to be killed."""

    def __init__(self, job: Job, complain: Callable[[str], None]) -> None:
        self._job = job
        self._complain = complain
        environment = {**os.environb, **{name.encode(): value for name, value in job.variables.items()}}
        self._environment = {name: value for name, value in environment.items() if value is not None}
        self._terminal_signals = Signals((signal.SIGTSTP, signal.SIGWINCH))
        self._input = None if job.stdin is None else memoryview(job.stdin)
        self._deadline_s = job.deadline()
        self._group: int | None = None
        self._is_suspending = False  # whether SIGTSTP was forwarded, and the command has yet to stop

    def complete(self, wait: Select) -> Outcome:
        """Run the command until its group is gone. Raise `OSError` if it cannot be started."""
        with self._terminal_signals, ExitStack() as cleanup:
            self._start(cleanup)
            ending = self._follow(wait)
        if ending.has_survivors:
            self._complain(
                f"process group {self._group} survived SIGKILL; it may belong to another user, or be stuck in I/O"
            )
        elif ending.left_processes:
            self._complain(
                f"terminated the processes that {self._job.argv[0]} left running; to keep one, start it with setsid"
            )
        code = ending.returncode
        was_cancelled = code == -signal.SIGPIPE or (ending.had_terminal and code in (-signal.SIGINT, -signal.SIGQUIT))
        return Outcome(code, ending.missed_deadline, ending.had_terminal, ending.has_survivors, was_cancelled)

    def _start(self, cleanup: ExitStack) -> None:
        orders, self._orders = Pipe(duplex=False)
        self._reports, reports = Pipe(duplex=False)
        cleanup.enter_context(self._reports)
        cleanup.callback(self._reclaim_terminal)
        with orders, reports:
            descriptors = orders.fileno(), reports.fileno()
            for descriptor in descriptors:
                os.set_inheritable(descriptor, True)
            self._supervisor = subprocess.Popen(
                [sys.executable, "-I", "-S", supervisor.__file__, *map(str, (*descriptors, os.getpgrp()))],
                stdin=None if self._input is None else subprocess.PIPE,
                env=self._environment,
                bufsize=0,
                close_fds=False,
                process_group=0,
            )
        cleanup.enter_context(self._supervisor)
        cleanup.enter_context(self._orders)  # closed first, so the supervisor exits even after an error here
        if self._supervisor.stdin is not None:
            os.set_blocking(self._supervisor.stdin.fileno(), False)
        # The command is not in the supervisor's arguments, where `pkill -f COMMAND` would match it.
        argv = [os.fsencode(word) for word in self._job.argv]
        self._send(argv, clocks.CLOCK, self._deadline_s or 0.0, self._job.grace_s)

    def _follow(self, wait: Select) -> Ending:
        stdin = self._supervisor.stdin
        while True:
            self._forward_signals()
            if self._deadline_s is not None and (deadline_s := self._job.deadline()) != self._deadline_s:
                self._deadline_s = deadline_s
                self._send(supervisor.TERMINATE if deadline_s is None else supervisor.DEADLINE, deadline_s)
            writers = [] if stdin is None or stdin.closed else [stdin]
            readable, writable, _ = wait([self._reports], writers, [], supervisor.POLL_S)
            if writable:
                self._feed()
            if readable and (ending := self._read_report()) is not None:
                return ending

    def _feed(self) -> None:
        stdin = self._supervisor.stdin
        assert stdin is not None and self._input is not None
        with suppress(BrokenPipeError):  # the command need not read its input
            self._input = self._input[stdin.write(self._input) or 0 :]
            if self._input:
                return
        stdin.close()

    def _forward_signals(self) -> None:
        for number in (*self._job.signals.take(), *self._terminal_signals.take()):
            self._is_suspending |= number == signal.SIGTSTP
            self._send(supervisor.SIGNAL, int(number))

    def _read_report(self) -> Ending | None:
        try:
            report, *details = self._reports.recv()
        except EOFError:
            return self._kill_unsupervised()
        if report == supervisor.STARTED:
            (self._group,) = details
        elif report == supervisor.STOPPED:
            self._suspend(*details)
        elif report == supervisor.FAILED:
            raise OSError(details[0], os.strerror(details[0]))
        else:
            return Ending(*details)
        return None

    def _suspend(self, number: int, by_terminal: bool) -> None:
        """Stop along with the command, so that the shell sees a stopped job; resume the command after `fg` or `bg`."""
        if not (by_terminal or self._is_suspending):
            return  # somebody else stopped the command, and will resume it
        self._is_suspending = False
        handler = signal.signal(number, signal.SIG_DFL)
        os.kill(0 if by_terminal else os.getpid(), number)  # a terminal would have stopped this whole group
        time.sleep(supervisor.POLL_S)  # an orphaned group does not stop, and would spin
        signal.signal(number, handler)
        self._forward_signals()  # such as the SIGTERM of `kill %1`, before the command can stop again
        self._send(supervisor.SIGNAL, int(signal.SIGCONT))

    def _kill_unsupervised(self) -> Ending:
        give_up_s = time.monotonic() + supervisor.KILL_WAIT_S
        exists = self._group is not None
        while self._group is not None and exists and time.monotonic() < give_up_s:
            exists = supervisor.signal_group(self._group, signal.SIGKILL)
            time.sleep(supervisor.POLL_S)
        self._complain(f"killed {self._job.argv[0]}, because its supervisor process died")
        return Ending(-signal.SIGKILL, has_survivors=exists)

    def _reclaim_terminal(self) -> None:
        if self._group is not None:
            supervisor.pass_terminal(self._group, os.getpgrp())

    def _send(self, *message: object) -> None:
        with suppress(BrokenPipeError):  # the supervisor has exited, which its reports will show
            self._orders.send(message)


def exit_with(returncode: int, had_terminal: bool = False) -> NoReturn:
    """Exit with a command's code, or with 128 + N for the signal N."""
    if returncode == -signal.SIGINT and supervisor.foreground_group() == os.getpgrp():
        # After Ctrl-C, a shell aborts its script or loop only if it got SIGINT too, and its child died of it.
        signal.signal(signal.SIGINT, signal.SIG_DFL)
        os.kill(0 if had_terminal else os.getpid(), signal.SIGINT)
    sys.exit(returncode if returncode >= 0 else 128 - returncode)
