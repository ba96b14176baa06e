"""Runs one command in a process group of its own, and makes sure that the group does not outlive its parent's lease.

`quorate lock` and `quorate watch` start this file as a script. It is a separate process, outside their process group,
so that it still acts when they are killed or stopped. It imports only the standard library, to start quickly.

The parent sends `(argv, clock, deadline_s, grace_s)`, and then any of:

    (DEADLINE, seconds)    the time, by that clock, at which the group must be dead
    (SIGNAL, number)       forward a signal to the group
    (TERMINATE, None)      terminate the group now; closing the pipe has the same effect

The supervisor sends:

    (STARTED, group)
    (STOPPED, number, by_terminal)
    (FAILED, errno)        the command could not be executed
    (FINISHED, *ending)    the fields of an `Ending`
"""

from __future__ import annotations

import sys

assert sys.platform != "win32"

import math
import os
import select
import signal
import subprocess
import time
from collections.abc import Callable
from contextlib import suppress
from multiprocessing.connection import Connection
from typing import NamedTuple

DEADLINE, SIGNAL, TERMINATE = "deadline", "signal", "terminate"
STARTED, STOPPED, FAILED, FINISHED = "started", "stopped", "failed", "finished"

FATAL_SIGNALS = (signal.SIGHUP, signal.SIGINT, signal.SIGQUIT, signal.SIGTERM, signal.SIGUSR1, signal.SIGUSR2)
POLL_S = 0.1  # timeouts do not count a system suspend, and no signal reports that a group is empty
KILL_WAIT_S = 10.0  # how long to wait for a group to disappear after SIGKILL

_PR_SET_CHILD_SUBREAPER = 36


class Ending(NamedTuple):
    """How a command and its process group ended."""

    returncode: int  # negative for a signal, as in `subprocess`
    missed_deadline: bool = False
    had_terminal: bool = False  # if so, Ctrl-C reached only the command's group
    left_processes: bool = False  # the command exited, and the rest of its group had to be terminated
    has_survivors: bool = False  # SIGKILL did not empty the group


def signal_group(group: int, number: int) -> bool:
    """Send a signal to a process group; return whether the group exists."""
    try:
        os.killpg(group, number)
    except ProcessLookupError:
        return False
    except PermissionError:  # only processes of other users are left
        pass
    return True


def foreground_group() -> int | None:
    """Return the foreground process group of the controlling terminal; None if there is no terminal."""
    with suppress(OSError), open("/dev/tty", "rb", buffering=0) as terminal:
        return os.tcgetpgrp(terminal.fileno())
    return None


def pass_terminal(owner: int, recipient: int) -> bool:
    """If the process group `owner` is in the foreground, put `recipient` there instead and return True."""
    if foreground_group() != owner:
        return False
    mask = signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTTOU])  # which would stop a caller in the background
    try:
        with suppress(OSError), open("/dev/tty", "rb", buffering=0) as terminal:
            os.tcsetpgrp(terminal.fileno(), recipient)
            return True
        return False
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)


class Supervisor:
    """Supervises the command that arrives on `orders`, for a parent in the process group `parent_group`."""

    def __init__(self, orders: Connection, reports: Connection, parent_group: int) -> None:
        self._orders = orders
        self._reports = reports
        self._parent_group = parent_group
        self._wakeup = _wake_on_signals()
        self._argv, self._clock, self._deadline_s, self._grace_s = orders.recv()
        self._terminate_s = math.inf
        self._group = 0
        self._returncode: int | None = None
        # A script or a pipeline shares the parent's group, and would lose Ctrl-C and its input along with the
        # terminal. There, the command gets the terminal only once it tries to use it.
        self._wants_terminal = parent_group == os.getppid() and os.isatty(0) and os.isatty(1)

    def run(self) -> None:
        """Run the command, and report when its whole group is gone."""
        if self._is_due():
            self._report(FINISHED, *Ending(-signal.SIGKILL, missed_deadline=True))
            return
        _adopt_orphans()
        try:
            # Descriptors stay open for arguments such as <(...). The reference keeps `subprocess` from reaping.
            self._process = subprocess.Popen(self._argv, close_fds=False, process_group=0, preexec_fn=self._before_exec)
        except OSError as error:
            self._report(FAILED, error.errno)
            return
        self._group = self._process.pid
        if self._wait(lambda: min(self._terminate_s, self._deadline_s - self._grace_s)):
            missed_deadline, left_processes, is_gone = self._now_s() >= self._deadline_s, False, True
        else:
            missed_deadline, left_processes = self._is_due(), self._returncode is not None
            is_gone = self._terminate()
        had_terminal = pass_terminal(self._group, self._parent_group)
        returncode = -signal.SIGKILL if self._returncode is None else self._returncode
        self._report(FINISHED, *Ending(returncode, missed_deadline, had_terminal, left_processes, not is_gone))

    def _before_exec(self) -> None:
        # The child reports its own group, so the parent knows it even if the supervisor is killed right now.
        self._report(STARTED, os.getpid())
        if self._wants_terminal:
            pass_terminal(self._parent_group, os.getpid())

    def _now_s(self) -> float:
        return time.clock_gettime(self._clock)

    def _is_due(self) -> bool:
        return bool(self._now_s() >= self._deadline_s - self._grace_s)

    def _terminate(self) -> bool:
        """Send SIGTERM, and SIGKILL after the grace period or at the deadline. Return whether the group is gone."""
        kill_s = min(self._now_s() + self._grace_s, self._deadline_s)
        if self._now_s() < kill_s:
            signal_group(self._group, signal.SIGTERM)
            signal_group(self._group, signal.SIGCONT)  # a stopped process cannot handle SIGTERM
            if self._wait(lambda: kill_s):
                return True
        signal_group(self._group, signal.SIGKILL)
        give_up_s = self._now_s() + KILL_WAIT_S
        return self._wait(lambda: give_up_s)

    def _wait(self, until_s: Callable[[], float]) -> bool:
        """Serve the parent and the command until the group is gone, or until a time; return whether it is gone."""
        while True:
            self._read_orders()
            self._reap()
            if self._returncode is not None and not signal_group(self._group, 0):
                return True
            left_s = until_s() - self._now_s()
            if left_s <= 0:
                return False
            sources = [self._wakeup] if self._orders.closed else [self._wakeup, self._orders.fileno()]
            if self._wakeup in select.select(sources, [], [], min(left_s, POLL_S))[0]:
                os.read(self._wakeup, 4096)

    def _read_orders(self) -> None:
        while not self._orders.closed and self._orders.poll():
            try:
                order, argument = self._orders.recv()
            except EOFError, OSError:  # the parent is dead
                self._orders.close()
                order, argument = TERMINATE, None
            if order == DEADLINE:
                self._deadline_s = argument
            elif order == TERMINATE:
                self._terminate_s = -math.inf
            elif argument == signal.SIGCONT:
                self._resume()
            else:
                signal_group(self._group, argument)

    def _reap(self) -> None:
        with suppress(ChildProcessError):
            while (child := os.waitpid(-1, os.WNOHANG | os.WUNTRACED))[0]:
                pid, status = child
                if pid != self._group:
                    continue
                if os.WIFSTOPPED(status):
                    self._on_stop(os.WSTOPSIG(status))
                else:
                    self._returncode = self._process.returncode = os.waitstatus_to_exitcode(status)
                    # The rest of the group may be about to finish, like the reader of a >(...).
                    self._terminate_s = min(self._terminate_s, self._now_s() + self._grace_s)

    def _on_stop(self, number: int) -> None:
        if number not in (signal.SIGTTIN, signal.SIGTTOU):
            self._report(STOPPED, signal.SIGTSTP, pass_terminal(self._group, self._parent_group))
            return
        self._wants_terminal = True
        if foreground_group() in (self._parent_group, self._group):
            self._resume()
        else:
            self._report(STOPPED, number, foreground_group() is not None)

    def _resume(self) -> None:
        if self._now_s() < self._deadline_s:
            if self._wants_terminal:
                pass_terminal(self._parent_group, self._group)
            signal_group(self._group, signal.SIGCONT)

    def _report(self, *message: object) -> None:
        with suppress(OSError):  # the parent is dead
            self._reports.send(message)


def _wake_on_signals() -> int:
    """Survive signals that a service manager sends to every process; return a descriptor that any signal wakes."""
    reader, writer = os.pipe()
    os.set_blocking(writer, False)
    signal.set_wakeup_fd(writer, warn_on_full_buffer=False)
    # Handlers, because the command would inherit SIG_IGN. It should do so only where the parent did, as under nohup.
    for number in (signal.SIGCHLD, *(each for each in FATAL_SIGNALS if signal.getsignal(each) != signal.SIG_IGN)):
        signal.signal(number, lambda *_: None)
    return reader


def _adopt_orphans() -> None:
    """Reap the command's orphans here: zombies keep a group alive, and a container's init may never reap them."""
    if sys.platform == "linux":
        with suppress(ImportError, OSError, AttributeError):
            import ctypes

            ctypes.CDLL(None).prctl(_PR_SET_CHILD_SUBREAPER, *map(ctypes.c_ulong, (1, 0, 0, 0)))


def main() -> None:
    """Supervise one command. The arguments are the two pipes and the parent's process group."""
    orders, reports, parent_group = map(int, sys.argv[1:])
    for descriptor in (orders, reports):
        os.set_inheritable(descriptor, False)
    with suppress(EOFError):  # the parent died before it sent the command
        Supervisor(Connection(orders, writable=False), Connection(reports, readable=False), parent_group).run()


if __name__ == "__main__":
    main()
