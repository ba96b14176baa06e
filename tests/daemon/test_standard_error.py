"""A daemon keeps running and exits with the right code, whatever its standard error is connected to."""

import fcntl
import os
import pty
import subprocess
import sys
import termios

import pytest

from tests.support.daemons import CHECKOUT, quorate
from tests.support.waiting import T

# A process that writes more than any pipe takes, then whether it is a terminal's.
WRITES = """
import os, sys
from quorate.cli import standard_error
standard_error.TIMEOUT_S = 0.05
standard_error.set_up()
with open(os.devnull) as file:
    assert file.fileno() > 2
sys.stderr.write("x\\n" * 50_000)
sys.exit(4)
"""


def unread_pipe():
    return os.pipe()


def closed_pipe():
    read, write = os.pipe()
    os.close(read)
    return (write,)


def full_disk():
    return (os.open("/dev/full", os.O_WRONLY),)


def stopped_terminal():
    ends = pty.openpty()
    termios.tcflow(ends[1], termios.TCOOFF)
    return ends


def unread_terminal():
    """It fills up. Then it is still called writable when it has room for only a part of a write."""
    return pty.openpty()


def lost_terminal():
    read, write = pty.openpty()
    os.close(read)
    return (write,)


@pytest.mark.parametrize(
    "kind", [unread_pipe, closed_pipe, full_disk, stopped_terminal, unread_terminal, lost_terminal]
)
def test_unwritable_stderr_does_not_change_the_exit_code(kind):
    ends = kind()
    try:
        ran = subprocess.run([sys.executable, "-c", WRITES], stderr=ends[-1], cwd=CHECKOUT, timeout=T, check=False)
    finally:
        for end in ends:
            os.close(end)
    assert ran.returncode == 4


def test_terminal_with_a_reader_receives_all_output():
    ours, terminal = pty.openpty()
    patient = WRITES.replace("0.05", str(T))
    with subprocess.Popen([sys.executable, "-c", patient], stderr=terminal, cwd=CHECKOUT), open(ours, "rb") as shown:
        os.close(terminal)
        assert shown.read(150_000) == b"x\r\n" * 50_000


def test_failed_start_without_stderr_still_sets_the_exit_code():
    closed = ("sh", "-c", 'exec "$@" 2>&-', "sh")
    with quorate("serve", "--name", "n1", "--sync", "sometimes", within=closed) as daemon:
        assert daemon.wait(T) == 2


def test_terminal_does_not_suspend_a_background_daemon():
    ours, terminal = pty.openpty()

    def begin_session():
        fcntl.ioctl(terminal, termios.TIOCSCTTY, 0)
        modes = termios.tcgetattr(terminal)
        modes[3] |= termios.TOSTOP
        termios.tcsetattr(terminal, termios.TCSANOW, modes)

    program = f"import subprocess, sys; sys.exit(subprocess.run([sys.executable, '-c', {WRITES!r}], process_group=0)"
    ran = subprocess.Popen(
        [sys.executable, "-c", f"{program}.returncode)"],
        cwd=CHECKOUT,
        stderr=terminal,
        start_new_session=True,
        preexec_fn=begin_session,
    )
    try:
        assert ran.wait(T) == 4
    finally:
        ran.kill()
        os.close(ours)
        os.close(terminal)
