"""The background thread: functions run there while their callers wait."""

import os
import signal
import subprocess
import sys
import threading

import gevent
import pytest

from quorate.actors.runtime import background, sigint
from quorate.actors.runtime.loop import TimedOut
from tests.support.forked import in_a_fork
from tests.support.threads import directly, in_a_thread

pytestmark = pytest.mark.real_time  # the time of tests is that of one thread

LONG_S = 1000

# All "threads" of a patched program are greenlets of one thread: while one waits, the others must run.
PATCHED = """
from gevent import monkey
monkey.patch_all()
import threading
import gevent
from quorate.actors.runtime import background

thread = monkey.get_original("_thread", "get_ident")
go = background.call(gevent.event.Event)
threading.Thread(target=lambda: background.call(go.set)).start()
print(background.call(lambda: go.wait(1000) and thread()) != thread())
background.spawn(lambda: gevent.sleep(1000))  # does not keep the process from ending
"""

# The collector interrupts each step of a call in turn, and a finalizer lets the background thread run meanwhile.
COLLECTING = """
import gc, itertools, sys, time
from quorate.actors.runtime import background

class Garbage:
    def __init__(self):
        self.cycle = self
        self.dicts = [{} for _ in range(200)]  # empties the free list, whose dicts start no collection

    def __del__(self):
        time.sleep(0.005)

def collect_at_the_chosen_step(frame, event, argument):
    if next(steps) == chosen:
        Garbage()
        gc.enable()

background.call(int)
gc.freeze()
gc.set_threshold(1)
for chosen in range(100):
    gc.disable()
    steps = itertools.count()
    sys.setprofile(collect_at_the_chosen_step)
    assert background.call(lambda: chosen) == chosen
    sys.setprofile(None)
    gc.collect()
assert next(steps) < chosen, "some steps were never chosen"
"""


@pytest.fixture
def interruptible():
    """Ctrl-C reaches the test, as it reaches a program that has a client."""
    assert sigint.hold()
    yield
    sigint.release()


@pytest.fixture(params=[directly, in_a_thread], ids=["gevent", "thread"])
def caller(request):
    return request.param


def test_all_callers_share_one_separate_background_thread(caller):
    inside = caller(lambda: background.call(threading.get_ident))
    assert inside not in (threading.get_ident(), caller(threading.get_ident))
    assert background.call(lambda: background.call(threading.get_ident)) == inside
    assert background.call(background.is_here)
    assert not background.is_here()


def test_errors_reach_the_caller(caller):
    def fail():
        gevent.sleep(0)
        raise LookupError("nothing")

    error = caller(lambda: background.call(fail))
    assert (type(error), str(error)) == (LookupError, "nothing")


def test_timed_out_function_is_cancelled_while_blocked(caller, monkeypatch):
    ended = background.call(gevent.event.Event)
    begun = threading.Event()
    submit = background.Work.submit

    def submit_and_let_begin(work):
        submit(work)
        begun.wait(LONG_S)  # on a busy machine, the timeout could pass first

    def wait():
        begun.set()
        try:
            gevent.sleep(LONG_S)
        finally:
            ended.set()

    monkeypatch.setattr(background.Work, "submit", submit_and_let_begin)
    error = caller(lambda: background.call(wait, 0.01))

    assert isinstance(error, TimedOut)
    assert error.has_begun
    assert background.call(lambda: ended.wait(LONG_S))


def test_function_that_times_out_before_it_begins_never_runs(caller):
    unblocked = threading.Event()
    calls = []
    background.spawn(lambda: unblocked.wait(LONG_S))

    error = caller(lambda: background.call(lambda: calls.append("late"), 0.01))
    unblocked.set()

    assert isinstance(error, TimedOut)
    assert not error.has_begun
    assert background.call(calls.copy) == []


def test_ctrl_c_unblocks_the_caller(interruptible):
    begun, ended = background.call(lambda: (gevent.event.Event(), gevent.event.Event()))

    def wait():
        begun.set()
        try:
            gevent.sleep(LONG_S)
        finally:
            ended.set()

    def interrupt():
        background.call(begun.wait)
        signal.raise_signal(signal.SIGINT)

    gevent.spawn(interrupt)
    with pytest.raises(KeyboardInterrupt):
        background.call(wait)
    assert background.call(lambda: ended.wait(LONG_S))


def test_started_task_runs_until_stopped():
    begun, ended = background.call(lambda: (gevent.event.Event(), gevent.event.Event()))

    def work():
        begun.set()
        try:
            gevent.sleep(LONG_S)
        finally:
            ended.set()

    stop = background.spawn(work)
    assert background.call(lambda: begun.wait(LONG_S))
    assert not ended.is_set()
    stop()
    stop()
    assert background.call(lambda: ended.wait(LONG_S))


def test_forked_child_gets_its_own_background_thread():
    assert background.call(os.getpid) == os.getpid()
    assert in_a_fork(lambda: background.call(os.getpid) == os.getpid()) == "True"
    assert background.call(os.getpid) == os.getpid()


def test_background_thread_is_native_under_monkey_patching():
    ended = subprocess.run([sys.executable, "-c", PATCHED], capture_output=True, text=True)
    assert (ended.stdout, ended.stderr, ended.returncode) == ("True\n", "", 0)


def test_background_call_works_from_an_atexit_handler():
    program = """
import atexit
from quorate.actors.runtime import loop
atexit.register(lambda: print(background.call(lambda: "done")))
from quorate.actors.runtime import background
background.call(int)
"""
    ended = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True)
    assert (ended.stdout, ended.stderr, ended.returncode) == ("done\n", "", 0)


def test_call_survives_a_garbage_collection_at_any_step():
    # In development mode, Python overwrites freed memory, so that using it crashes.
    ended = subprocess.run([sys.executable, "-X", "dev", "-c", COLLECTING], capture_output=True, text=True)
    assert (ended.stderr, ended.returncode) == ("", 0)
