"""Runs the user's command for `quorate lock` and `quorate watch`, under `quorate.cli.supervisor`."""

from __future__ import annotations

import errno
import math
import os
import select
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import ExitStack, suppress
from multiprocessing.connection import Pipe
from typing import Any, NoReturn, Self

import click

from quorate.cli import supervisor
from quorate.cli.supervisor import Outcome

from .asking import complain, fail

CANNOT_EXECUTE = 126  # the shell's exit codes
NOT_FOUND = 127
GRACE_S = 2.0  # the default time between SIGTERM and SIGKILL


class CannotRun(Exception):
    """The command could not be started."""


class Signals:
    """Catches signals during a `with` block. A signal that is ignored, as under nohup, stays ignored.

    Attributes:
        caught: the signals so far, in order.
    """

    def __init__(self, numbers: Iterable[int] = supervisor.FATAL_SIGNALS) -> None:
        self.caught: list[int] = []
        self._numbers = [number for number in numbers if signal.getsignal(number) != signal.SIG_IGN]
        self._taken = 0

    def __enter__(self) -> Self:
        self._previous = {number: signal.signal(number, self._catch) for number in self._numbers}
        return self

    def __exit__(self, *_: object) -> None:
        for number, handler in self._previous.items():
            signal.signal(number, handler)

    def take(self) -> list[int]:
        """Return the signals that were caught since the last call."""
        new = self.caught[self._taken :]
        self._taken += len(new)
        return new

    def _catch(self, number: int, _: object) -> None:
        self.caught.append(number)


class Job:
    """One run of a command, without a shell. Its process group is gone when `run` returns, or if this process dies.

    Args:
        variables: changes to the environment; None removes a variable.
        signals: the signals to forward to the group.
        stdin: the command's input; None to share this process's.
        deadline: returns the time at which the group must be dead, which may advance; None to terminate it now.
        grace_s: the time between SIGTERM and SIGKILL, and the time for which the group may outlive the command.
    """

    def __init__(
        self,
        argv: Sequence[str],
        variables: Mapping[str, bytes | None],
        signals: Signals,
        *,
        stdin: bytes | None = None,
        deadline: Callable[[], float | None] = lambda: math.inf,
        grace_s: float = GRACE_S,
    ) -> None:
        self._argv = argv
        environment = {**os.environb, **{name.encode(): value for name, value in variables.items()}}
        self._environment = {name: value for name, value in environment.items() if value is not None}
        self._signals = signals
        self._terminal_signals = Signals((signal.SIGTSTP, signal.SIGWINCH))
        self._input = None if stdin is None else memoryview(stdin)
        self._deadline = deadline
        self._deadline_s = deadline()
        self._grace_s = grace_s
        self._group: int | None = None
        self._is_suspending = False  # whether SIGTSTP was forwarded, and the command has yet to stop

    def run(self, as_json: bool, wait: Callable[..., Any] = select.select) -> Outcome:
        """Run the command, or exit if it cannot be started. `wait` is `select`, or a cooperative version of it."""
        try:
            with self._terminal_signals, ExitStack() as cleanup:
                self._start(cleanup)
                outcome = self._follow(wait)
        except OSError as error:
            _cannot_run(self._argv[0], error.errno, as_json)
        if outcome.has_survivors:
            complain(f"process group {self._group} survived SIGKILL; it may belong to another user, or be stuck in I/O")
        elif outcome.left_processes:
            complain(f"terminated the processes that {self._argv[0]} left running; to keep one, start it with setsid")
        return outcome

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
        self._send([os.fsencode(word) for word in self._argv], self._deadline_s or 0.0, self._grace_s)

    def _follow(self, wait: Callable[..., Any]) -> Outcome:
        stdin = self._supervisor.stdin
        while True:
            self._forward_signals()
            if self._deadline_s is not None and (deadline_s := self._deadline()) != self._deadline_s:
                self._deadline_s = deadline_s
                self._send(supervisor.TERMINATE if deadline_s is None else supervisor.DEADLINE, deadline_s)
            writers = [] if stdin is None or stdin.closed else [stdin]
            readable, writable, _ = wait([self._reports], writers, [], supervisor.POLL_S)
            if writable:
                self._feed()
            if readable and (outcome := self._read_report()) is not None:
                return outcome

    def _feed(self) -> None:
        stdin = self._supervisor.stdin
        assert stdin is not None and self._input is not None
        with suppress(BrokenPipeError):  # the command need not read its input
            self._input = self._input[stdin.write(self._input) or 0 :]
            if self._input:
                return
        stdin.close()

    def _forward_signals(self) -> None:
        for number in (*self._signals.take(), *self._terminal_signals.take()):
            self._is_suspending |= number == signal.SIGTSTP
            self._send(supervisor.SIGNAL, int(number))

    def _read_report(self) -> Outcome | None:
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
            return Outcome(*details)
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

    def _kill_unsupervised(self) -> Outcome:
        give_up_s = supervisor.now_s() + supervisor.KILL_WAIT_S
        exists = self._group is not None
        while self._group is not None and exists and supervisor.now_s() < give_up_s:
            exists = supervisor.signal_group(self._group, signal.SIGKILL)
            time.sleep(supervisor.POLL_S)
        complain(f"killed {self._argv[0]}, because its supervisor process died")
        return Outcome(-signal.SIGKILL, has_survivors=exists)

    def _reclaim_terminal(self) -> None:
        if self._group is not None:
            supervisor.pass_terminal(self._group, os.getpgrp())

    def _send(self, *message: object) -> None:
        with suppress(BrokenPipeError):  # the supervisor has exited, which its reports will show
            self._orders.send(message)


def require_executable(program: str, as_json: bool) -> None:
    """Exit if a program cannot be run, so that a typo shows now rather than after a long wait."""
    if shutil.which(program) is None:
        exists = shutil.which(program, os.F_OK) is not None or (os.sep in program and os.path.exists(program))
        _cannot_run(program, errno.EACCES if exists else errno.ENOENT, as_json)


def exit_with(returncode: int, had_terminal: bool = False) -> NoReturn:
    """Exit with a command's code, or with 128 + N for the signal N."""
    if returncode == -signal.SIGINT and supervisor.foreground_group() == os.getpgrp():
        # After Ctrl-C, a shell aborts its script or loop only if it got SIGINT too, and its child died of it.
        signal.signal(signal.SIGINT, signal.SIG_DFL)
        os.kill(0 if had_terminal else os.getpid(), signal.SIGINT)
    sys.exit(returncode if returncode >= 0 else 128 - returncode)


def _cannot_run(program: str, number: int | None, as_json: bool) -> NoReturn:
    reasons: dict[int | None, str] = {
        errno.ENOENT: "the program or its interpreter was not found; for shell syntax, use sh -c '...'",
        errno.ENOEXEC: "it is not a program; a script must begin with a #! line",
    }
    reason = reasons.get(number) or os.strerror(number or errno.EIO)
    if number == errno.ENOENT and os.sep not in program and os.path.isfile(program) and not shutil.which(program):
        reason = f"it is not on PATH; for the file in this directory, write {'./' + program!r}"
    code = NOT_FOUND if number == errno.ENOENT else CANNOT_EXECUTE
    fail(CannotRun(f"cannot run {program!r}: {reason}"), as_json, code)


class WithTrailingCommand(click.Command):
    """A command whose last argument, `argv`, must follow `--`, so that a stray word is never executed.

    A first argument that begins with a dash needs a `--` of its own: `watch -- -key -- COMMAND`.
    """

    unknown_option_hint = "Put -- before the command to run, and another before a name or key that begins with a dash."

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        rest = super().parse_args(ctx, list(args))
        argv = ctx.params.get("argv")
        if argv and not ctx.resilient_parsing:
            if argv[0] == "--" and len(argv) > 1:
                ctx.params["argv"] = argv[1:]
            elif args[-len(argv) - 1] != "--":
                ctx.fail(f"Got unexpected extra argument ({argv[0]}). To run a command, put -- directly before it.")
        return rest
