"""Runs `quorate` as shells, terminals and cron do, and observes the processes that it starts."""

import fcntl
import os
import select
import signal
import subprocess
import sys
import termios
from contextlib import suppress
from pathlib import Path

from tests.docs.pages import end_session
from tests.support.daemons import CHECKOUT, CLEAN_ENV
from tests.support.waiting import until

T = 60


def state_of(pid):
    """The state letter of a process; None if it is dead."""
    with suppress(OSError):
        state = Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2][0]
        return None if state == "Z" else state
    return None


def exit_code(process):
    until(lambda: process.poll() is not None, f"has {process.args} exited", T)
    return process.returncode


def restore_signals():
    """The tests may run under nohup or in the background, and children would inherit the ignored signals."""
    for number in (signal.SIGHUP, signal.SIGINT, signal.SIGQUIT, signal.SIGTSTP, signal.SIGTTIN, signal.SIGTTOU):
        signal.signal(number, signal.SIG_DFL)


def take_terminal():
    restore_signals()
    fcntl.ioctl(0, termios.TIOCSCTTY, 0)


class Shell:
    """Starts programs in a folder, each in a session without a terminal, with `quorate` on the path."""

    def __init__(self, folder, endpoints):
        self.folder = folder
        launcher = folder / "quorate"
        launcher.write_text(f'#!/bin/sh\nexec "{sys.executable}" -P -m quorate "$@"\n')
        launcher.chmod(0o755)
        self._environment = {
            **CLEAN_ENV,
            "PATH": f"{folder}:{CLEAN_ENV['PATH']}",
            "PYTHONPATH": str(CHECKOUT),
            "QUORATE_ENDPOINTS": endpoints,
            "TERM": "dumb",
        }
        self._processes = []

    def start(self, *argv, variables=(), **settings):
        with open(self.folder / "stderr", "ab") as stderr:
            settings = {"stdin": subprocess.DEVNULL, "stderr": stderr, "preexec_fn": restore_signals, **settings}
            environment = {**self._environment, **dict(variables)}
            process = subprocess.Popen(argv, cwd=self.folder, env=environment, start_new_session=True, **settings)
        self._processes.append(process)
        return process

    def read(self, name):
        file = self.folder / name
        return file.read_text() if file.exists() else ""

    def numbers(self, name):
        """Wait for a line of numbers in a file, and return them."""
        until(lambda: self.read(name).endswith("\n"), f"is {name} written", T)
        return [int(word) for word in self.read(name).split()]

    def close(self):
        for process in self._processes:
            process.kill()
            end_session(process.pid)
            process.wait()
        assert "Traceback" not in self.read("stderr")


class Terminal:
    """An interactive bash with job control, on a pseudo-terminal."""

    def __init__(self, shell):
        self._master, slave = os.openpty()
        streams = dict.fromkeys(("stdin", "stdout", "stderr"), slave)
        bash = ("bash", "--norc", "--noprofile", "--noediting", "-b", "-i")
        variables = {"PS1": "ready> ", "HISTFILE": ""}
        shell.start(*bash, variables=variables, preexec_fn=take_terminal, **streams)
        os.close(slave)
        self._screen = ""
        self.expect("ready> ")

    def type(self, text):
        os.write(self._master, text.encode())

    def expect(self, text):
        """Wait for some output, and consume the screen up to its end."""

        def is_shown():
            while select.select([self._master], [], [], 0)[0]:
                self._screen += os.read(self._master, 65536).decode(errors="replace")
            return text in self._screen

        try:
            until(is_shown, f"is {text!r} shown", T)
        except AssertionError as error:
            error.add_note(self._screen)
            raise
        self._screen = self._screen.partition(text)[2]

    def close(self):
        os.close(self._master)
