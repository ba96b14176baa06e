"""Ctrl-C in a program that runs a cluster."""

import os
import signal
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import gevent
import pytest

from quorate import LocalCluster
from quorate.actors.runtime import sigint
from quorate.actors.runtime.default_loop import GEVENT
from quorate.actors.runtime.loop import run
from tests.support.timeouts import SLOW_CALL, ScaledDeadline
from tests.support.waiting import T

pytestmark = pytest.mark.system

CHECKOUT = Path(__file__).resolve().parents[2]

WRITE = """
from quorate import LocalCluster

def write(cluster):
    cluster.put("key", "value", timeout=60)
    print("ready", flush=True)
    while True:
        cluster.put("key", "value", timeout=60)
"""

CATCH = (
    WRITE
    + """
with LocalCluster(3) as cluster:
    cluster.wait_for_leader(60)
    for number in range(10):
        try:
            write(cluster)
        except KeyboardInterrupt:
            pass
    cluster.wait_for_leader(60)
    print([member.state for member in cluster.status()].count("leader"), cluster.get("key", 60), flush=True)
    assert all(member.running for member in cluster.status())
"""
)

AT_EVERY_CALL = """
import inspect, itertools, signal, sys
import gevent
from quorate import Counter, LocalCluster, SessionLimits

main = gevent.getcurrent()

def interrupted(action, calls):
    '''Run the handler of Ctrl-C after so many calls, where the interpreter would: on entering or leaving one.'''
    def profile(frame, event, _):
        nonlocal calls
        if frame.f_code.co_flags & inspect.CO_GENERATOR:
            return  # closing one counts as a call, but handles no signal
        if gevent.getcurrent() is main and event in ("call", "c_return"):
            calls -= 1
            if calls == -1:
                signal.getsignal(signal.SIGINT)(signal.SIGINT, frame)

    try:
        sys.setprofile(profile)
        action()
        sys.setprofile(None)
    except KeyboardInterrupt:
        return True
    finally:
        sys.setprofile(None)
    assert calls >= 0, "the interrupt was lost"

# With a window of one, a command that an interrupt leaves pending blocks the next.
with LocalCluster(1, limits=SessionLimits(window=1)) as cluster:
    counter = Counter(cluster, "counter")
    for action in (lambda: cluster.put("key", "value", timeout=20), lambda: counter.value(20)):
        for calls in itertools.count():
            action()
            if not interrupted(action, calls):
                break
        print(calls > 20)
"""

DO_NOT_CATCH = """
import signal
from quorate import LocalCluster

class Machine:
    def apply(self, command):
        signal.raise_signal(signal.SIGINT)

with LocalCluster(1, machine=Machine) as cluster:
    cluster.propose(b"", 60)
"""

LOOP_IN_A_NODE = """
from quorate import LocalCluster

class Endless:
    def apply(self, command):
        print("ready", flush=True)
        try:
            while True:
                pass
        finally:
            print("left", flush=True)

with LocalCluster(1, machine=Endless) as cluster:
    try:
        cluster.propose(b"", 60)
    except KeyboardInterrupt:
        print("interrupted", flush=True)
"""

SHOW = """
from rich.console import Console
from quorate.cli.demo.in_process import run

try:
    run(Console(width=200), pace_s=0.5)
except KeyboardInterrupt:
    print("interrupted", flush=True)
"""


class Program:
    """A script that runs until it ends; `interrupt` sends it what Ctrl-C sends."""

    def __init__(self, source):
        self.process = subprocess.Popen(
            [sys.executable, "-c", source],
            env={**os.environ, "PYTHONPATH": str(CHECKOUT)},
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
        )

    def interrupt(self):
        self.process.send_signal(signal.SIGINT)

    def lines(self):
        for line in self.process.stdout:
            yield line.strip()

    def end(self):
        """Returns what it has said since, its errors and its exit code."""
        try:
            said, errors = self.process.communicate(timeout=60)
        finally:
            self.process.kill()
        return said.split(), SLOW_CALL.sub("", errors), self.process.returncode


def test_interrupt_reaches_the_program_but_not_the_nodes():
    program = Program(CATCH)
    lines = program.lines()
    for _ in range(10):
        assert next(lines) == "ready"
        program.interrupt()

    assert next(lines) == "1 b'value'"
    assert program.end() == ([], "", 0)


def test_interrupt_at_any_point_of_a_call_is_raised_and_leaves_the_cluster_usable():
    assert Program(AT_EVERY_CALL).end() == (["True", "True"], "", 0)


def test_never_awaited_warning_is_suppressed_only_for_library_coroutines():
    begun = "import quorate.actors.client.session_client\nexec('async def f(): pass\\nf()', {'__name__': %r})"

    def told(module):
        return subprocess.run([sys.executable, "-c", begun % module], capture_output=True, text=True).stderr

    assert told("quorate.actors.client.session_client") == ""
    assert "was never awaited" in told("program")


def test_uncaught_interrupt_prints_one_ordinary_traceback():
    said, errors, code = Program(DO_NOT_CATCH).end()

    assert (said, code) == ([], -signal.SIGINT)
    assert errors.startswith("Traceback (most recent call last):\n")
    assert errors.endswith("KeyboardInterrupt\n")
    assert errors.count("Traceback") == 1


def test_second_interrupt_aborts_a_stuck_batch():
    program = Program(LOOP_IN_A_NODE)
    lines = program.lines()
    assert next(lines) == "ready"
    deadline = ScaledDeadline(T)
    while program.process.poll() is None and not deadline.expired:
        program.interrupt()  # as often as it takes: two that come at once count as one
        time.sleep(0.05)

    said, _, _ = program.end()
    assert said[0] == "left"


def test_interrupted_demo_exits_quietly():
    program = Program(SHOW)
    for line in program.lines():
        if line.startswith("4."):  # writes are in flight
            break
    program.interrupt()

    said, errors, code = program.end()

    assert (said[-1], errors, code) == ("interrupted", "", 0)
    assert "✗" not in said


# Who treats Ctrl-C when


@pytest.fixture(autouse=True)
def python_treats_interrupts():
    before = signal.signal(signal.SIGINT, signal.default_int_handler)
    yield
    signal.signal(signal.SIGINT, before)


def test_default_sigint_handler_is_restored_after_the_last_cluster_closes():
    with LocalCluster(1):
        ours = signal.getsignal(signal.SIGINT)
        with LocalCluster(1) as inner:
            inner.close()
            assert signal.getsignal(signal.SIGINT) is ours
        assert signal.getsignal(signal.SIGINT) is ours

    assert ours is not signal.default_int_handler
    assert signal.getsignal(signal.SIGINT) is signal.default_int_handler


def test_custom_sigint_handler_is_kept():
    def own(*_):
        pass

    signal.signal(signal.SIGINT, own)
    with LocalCluster(1):
        assert signal.getsignal(signal.SIGINT) is own
    assert signal.getsignal(signal.SIGINT) is own

    signal.signal(signal.SIGINT, signal.default_int_handler)
    with LocalCluster(1):
        signal.signal(signal.SIGINT, own)
    assert signal.getsignal(signal.SIGINT) is own


def test_failed_cluster_construction_leaves_the_sigint_handler_unchanged():
    with pytest.raises(ZeroDivisionError):
        LocalCluster(1, machine=lambda: 1 / 0)

    assert signal.getsignal(signal.SIGINT) is signal.default_int_handler


def test_sigint_in_any_greenlet_interrupts_the_main_greenlet_immediately():
    with LocalCluster(1) as cluster:
        with pytest.raises(KeyboardInterrupt):
            signal.raise_signal(signal.SIGINT)
        gevent.spawn(signal.raise_signal, signal.SIGINT)
        with pytest.raises(KeyboardInterrupt):
            cluster.sleep(60)


def test_job_that_ends_on_another_thread_does_not_take_a_deferred_interrupt():
    in_job = []

    async def call():
        (lambda: sigint._handle(signal.SIGINT, sys._getframe()))()
        with ThreadPoolExecutor(1) as pool:
            in_job.append(pool.submit(run, GEVENT.run_blocking(int)).exception())

    with pytest.raises(KeyboardInterrupt):
        run(call())
    assert in_job == [None]
