"""Signals stop a process even in the hard cases: while its event loop is blocked, and in a container."""

import os
import signal
import subprocess
import sys
from contextlib import closing
from pathlib import Path

import pytest

from tests.faults.conftest import in_namespaces
from tests.support.daemons import CHECKOUT, Daemon, free_ports, quorate
from tests.support.waiting import T, until

__all__ = ["in_namespaces"]

HELD_UP = """
import gevent
from quorate.daemon import signals

signals.listen(lambda name: print(name, flush=True), lambda: print("reload", flush=True))
gevent.spawn_later(0.01, print, "ready", flush=True)
gevent.get_hub().loop.timer(60).start(lambda: None)
gevent.sleep(%s)
while True:
    pass
"""

AMID_THE_FIRST_WAIT = """
import signal, sys
import gevent
from quorate.daemon.local_daemons import signals_as_exceptions

def interrupt(event, arguments):
    if event == "exec" and arguments[0].co_filename.endswith("pprint.py"):  # which gevent imports for its hub
        signal.raise_signal(signal.SIGTERM)

with signals_as_exceptions():
    sys.addaudithook(interrupt)
    gevent.sleep(0)
    signal.raise_signal(signal.SIGTERM)
    gevent.sleep(%s)
"""

SEVERAL_SIGNALS = """
import signal
import gevent
from quorate.daemon.local_daemons import signals_as_exceptions

signal.signal(signal.SIGINT, signal.SIG_IGN)
with signals_as_exceptions():
    try:
        for number in (signal.SIGINT, signal.SIGTERM, signal.SIGTERM):
            signal.raise_signal(number)
        gevent.sleep(%s)
    finally:
        gevent.sleep(0.01)
        print("cleaned up")
"""

SLOW_IMPORTS = """
import sys

def wait(event, arguments):
    if event == "import" and arguments[0] == "click":
        print("it imports", flush=True)
        sys.stdin.read()

sys.addaudithook(wait)
"""


def process(seconds, program=HELD_UP):
    """A process that waits by the loop for so long, and then holds it up."""
    return subprocess.Popen([sys.executable, "-c", program % seconds], cwd=CHECKOUT, stdout=-1, stderr=-1, text=True)


@pytest.mark.parametrize(
    ("seconds", "first", "second", "code"),
    [
        (60, signal.SIGTERM, signal.SIGINT, 130),
        (0.1, signal.SIGTERM, signal.SIGTERM, 143),
        (0.1, signal.SIGINT, signal.SIGINT, 130),
    ],
)
def test_second_signal_exits_immediately(seconds, first, second, code):
    with process(seconds) as started:
        assert started.stdout.readline() == "ready\n"
        if seconds > 1:
            started.send_signal(signal.SIGHUP)
            assert started.stdout.readline() == "reload\n"
        started.send_signal(first)
        if seconds > 1:
            assert started.stdout.readline() == f"{first.name}\n"
        else:
            with pytest.raises(subprocess.TimeoutExpired):
                started.wait(0.3)
        started.send_signal(second)
        errors = started.communicate(timeout=20)[1]

    assert started.returncode == code
    assert errors == "quorate: exiting immediately on a second signal; nothing that was acknowledged is lost\n"


def test_second_signal_works_after_the_log_reader_has_gone():
    with process(60) as started:
        assert started.stdout.readline() == "ready\n"
        started.stderr.close()
        started.send_signal(signal.SIGTERM)
        assert started.stdout.readline() == "SIGTERM\n"
        started.send_signal(signal.SIGINT)
        try:
            assert started.wait(20) == 130
        finally:
            started.kill()


def test_duplicate_signal_in_quick_succession_counts_once():
    patient = HELD_UP.replace("signals.listen", "signals.DUPLICATE_SIGNAL_S = 60\nsignals.listen", 1)
    with process(60, patient) as started:
        assert started.stdout.readline() == "ready\n"
        started.send_signal(signal.SIGTERM)
        assert started.stdout.readline() == "SIGTERM\n"
        started.send_signal(signal.SIGTERM)
        started.send_signal(signal.SIGHUP)
        assert started.stdout.readline() == "reload\n"
        started.send_signal(signal.SIGINT)
        assert started.wait(20) == 130


def test_daemon_launcher_handles_a_signal_during_its_first_wait():
    with process(60, AMID_THE_FIRST_WAIT) as started:
        errors = started.communicate(timeout=T)[1]

    assert (started.returncode, errors) == (128 + signal.SIGTERM, "")


def test_daemon_launcher_cleans_up_and_exits_on_the_first_handled_signal():
    with process(60, SEVERAL_SIGNALS) as started:
        printed = started.communicate(timeout=T)

    assert (started.returncode, printed) == (128 + signal.SIGTERM, ("cleaned up\n", ""))


@pytest.fixture
def slow_imports(tmp_path):
    """Settings for a process that prints a line amid its imports, and goes on when its standard input is closed."""
    (tmp_path / "sitecustomize.py").write_text(SLOW_IMPORTS, encoding="utf-8")
    return {
        "environment": {"PYTHONPATH": f"{CHECKOUT}:{tmp_path}"},
        "stdin": subprocess.PIPE,
        "stdout": subprocess.PIPE,
    }


def test_sighup_during_imports_does_not_stop_the_daemon(tmp_path, slow_imports):
    ports = free_ports(3)
    daemon = Daemon("n1", tmp_path, ports, f"n1=127.0.0.1:{ports[0]}").start(**slow_imports)
    with daemon.process as started, closing(daemon):
        assert started.stdout.readline() == "it imports\n"
        daemon.signal(signal.SIGHUP)
        started.stdin.close()
        until(lambda: "there is no file to reload" in daemon.logged or not daemon.runs, "was SIGHUP heard")
        assert daemon.stop() == 0


def test_container_can_be_stopped_during_imports(tmp_path, in_namespaces, slow_imports):
    arguments = ("serve", "--name", "n1", "--data-dir", tmp_path / "data", "--machine", "missing:Machine")
    with quorate(*arguments, within=in_namespaces, **slow_imports) as unshare:
        assert unshare.stdout.readline() == "it imports\n"
        os.kill(first_process(unshare), signal.SIGTERM)
        unshare.stdin.close()
        assert unshare.wait(T) == 128 + signal.SIGTERM  # without the signal, the missing machine would end it


def test_container_can_be_stopped_during_daemon_startup(tmp_path, in_namespaces):
    # Python runs the handler of a signal that arrives just before a sleep only after it, so this has many.
    slow = "import time\nprint('it starts', flush=True)\nfor _ in range(600): time.sleep(0.1)\n"
    (tmp_path / "slow.py").write_text(slow, encoding="utf-8")
    arguments = ("serve", "--name", "n1", "--data-dir", tmp_path / "data", "--machine", "slow:Slow")
    path = {"PYTHONPATH": f"{CHECKOUT}:{tmp_path}"}
    with quorate(*arguments, environment=path, within=in_namespaces, stdout=subprocess.PIPE) as unshare:
        assert unshare.stdout.readline() == "it starts\n"
        os.kill(first_process(unshare), signal.SIGTERM)
        assert unshare.wait(T) == 128 + signal.SIGTERM


def first_process(unshare):
    """The id of the first process in new namespaces."""
    return int(Path(f"/proc/{unshare.pid}/task/{unshare.pid}/children").read_text(encoding="ascii"))


def test_ctrl_c_during_imports_prints_no_traceback(tmp_path):
    (tmp_path / "click.py").write_text("raise KeyboardInterrupt\n", encoding="utf-8")
    path = {"PYTHONPATH": f"{tmp_path}:{CHECKOUT}"}
    with quorate("status", environment=path, stderr=subprocess.PIPE) as interrupted:
        assert interrupted.communicate(timeout=T)[1] == "quorate: interrupted\n"
    assert interrupted.returncode == 130
