"""A job's processes end with its deadline, with its command, and with the process that runs it."""

import math
import select
import socket
import subprocess
import sys
from contextlib import suppress

import pytest

from quorate.system import clocks
from quorate.system.jobs import Job, Run
from quorate.system.signals import Signals
from tests.support.daemons import CHECKOUT
from tests.support.waiting import T, until

pytestmark = [pytest.mark.system, pytest.mark.contract("G1")]


def python(program):
    return [sys.executable, "-I", "-S", "-c", program]


class Grandchild:
    """A process that stays connected to the test until one of them ends."""

    def __init__(self, listener):
        self._listener = listener
        address = listener.getsockname()
        self._argv = python(f"import socket; s = socket.create_connection({address}); print(flush=True); s.recv(1)")

    def command(self, then):
        return python(f"from subprocess import *; child = Popen({self._argv}, stdout=PIPE); child.{then}")

    def has_started(self):
        return bool(select.select([self._listener], [], [], 0)[0])

    def accept(self):
        until(self.has_started, "the grandchild")
        return self._listener.accept()[0]


def assert_closes(connection):
    with connection, suppress(ConnectionResetError):
        connection.settimeout(T)
        assert connection.recv(1) == b""


@pytest.fixture
def grandchild():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        yield Grandchild(listener)


def test_command_gets_its_input_and_variables_and_returns_its_code(monkeypatch):
    monkeypatch.setenv("STALE", "1")
    checks = r"""
import os, sys
assert sys.stdin.buffer.read() == bytes(range(256)) * 1000
assert os.environ["TEXT"] == "\u96ea" and "STALE" not in os.environ
sys.exit(7)
"""
    variables = {"TEXT": "雪".encode(), "BINARY": b"\xff", "STALE": None}
    job = Job(python(checks), variables, Signals(), stdin=bytes(range(256)) * 1000)

    assert Run(job, print).complete(select.select).returncode == 7


def test_deadline_is_kept_while_the_caller_is_blocked(grandchild):
    deadline_s = math.inf
    has_blocked = False

    def wait(*arguments):
        nonlocal deadline_s, has_blocked
        if deadline_s == math.inf:
            until(grandchild.has_started, "the grandchild")
            deadline_s = clocks.now_ms() / 1000 + 0.2
        elif not has_blocked:
            has_blocked = True
            assert_closes(grandchild.accept())
        return select.select(*arguments)

    job = Job(grandchild.command("wait()"), {}, Signals(), deadline=lambda: deadline_s, grace_s=0)

    assert Run(job, print).complete(wait).missed_deadline


def test_processes_that_the_command_leaves_running_are_ended(grandchild):
    complaints = []
    job = Job(grandchild.command("stdout.readline()"), {}, Signals(), grace_s=0)

    assert Run(job, complaints.append).complete(select.select).returncode == 0
    assert_closes(grandchild.accept())
    assert "left running" in complaints[0]


def test_processes_end_when_the_caller_is_killed(grandchild):
    program = f"""
import select
from quorate.system import jobs, signals
jobs.Run(jobs.Job({grandchild.command("wait()")}, {{}}, signals.Signals()), print).complete(select.select)
"""
    with subprocess.Popen([sys.executable, "-c", program], cwd=CHECKOUT) as caller:
        try:
            connection = grandchild.accept()
        finally:
            caller.kill()

    assert_closes(connection)


@pytest.mark.windows
def test_batch_file_is_found_without_its_extension(tmp_path, monkeypatch):
    (tmp_path / "deploy.cmd").write_text("@exit 9\n")
    monkeypatch.setenv("PATH", str(tmp_path), prepend=";")

    assert Run(Job(["deploy"], {}, Signals()), print).complete(select.select).returncode == 9
