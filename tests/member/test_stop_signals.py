"""A member sees SIGTERM, and the program's own handling of that signal works as it would without one."""

import os
import signal
import sys

import pytest

from tests.member.members import free_peers
from tests.support import timeouts
from tests.support.daemons import CHECKOUT, CLEAN_ENV, free_ports

pytestmark = [pytest.mark.contract("H2", "H15"), pytest.mark.posix]

PRELUDE = """
import os, signal, sys, threading, time
from quorate import Member, Queue
from quorate.member import departure

member = Member(name="n1", peers={peers}, data_dir="data", election_timeout_ms=200, heartbeat_interval_ms=40)

def until(condition):
    while not condition():
        time.sleep(0.01)

def has_noticed():
    return member._jobs.is_retired

def terminate():
    os.kill(os.getpid(), signal.SIGTERM)
"""
SLOW_JOB = """
mail = Queue(member, "mail")

@mail.worker()
def send(job):
    terminate()
    until(has_noticed)
    member.put("sent", "yes")
    print("sent", flush=True)
"""
GEVENT = "from gevent import monkey; monkey.patch_all()\n"


def run(folder, program, before="", status=0):
    source = before + PRELUDE.format(peers=free_peers(1)) + program
    done = timeouts.run([sys.executable, "-c", source], 60, {**CLEAN_ENV, "PYTHONPATH": str(CHECKOUT)}, folder)
    assert done.returncode == status, done.stdout + done.stderr
    assert "Traceback" not in done.stderr
    return done.stdout.split()


@pytest.mark.parametrize(
    "wait",
    [
        "import ctypes; libc = ctypes.CDLL(None)\nwhile True: libc.pause()",
        pytest.param("until(has_noticed)", marks=pytest.mark.extended),
    ],
    ids=["blocked in C", "exiting"],
)
def test_script_without_a_handler_finishes_its_job_and_then_dies_by_the_signal(tmp_path, wait):
    program = f"{SLOW_JOB}\nmember.start()\nmail.put(1)\n{wait}"
    assert run(tmp_path, program, status=-signal.SIGTERM) == ["sent"]


@pytest.mark.extended
def test_second_signal_kills_at_once(tmp_path):
    job = SLOW_JOB.replace('member.put("sent", "yes")', "terminate(); time.sleep(5)")
    assert run(tmp_path, f"{job}\nmember.start()\nmail.put(1)\ntime.sleep(60)", status=-signal.SIGTERM) == []


HANDLERS = {
    "before the start": """
signal.signal(signal.SIGTERM, lambda *_: print("handled"))
member.start()
signal.raise_signal(signal.SIGTERM)
""",
    "in a blocked system call": """
member.start()
assert signal.signal(signal.SIGTERM, lambda *_: 1 / 0) is signal.SIG_DFL
for _ in range(2):
    try:
        threading.Timer(0.6, terminate).start()
        os.read(os.pipe()[0], 1)
    except ZeroDivisionError:
        pass
print("handled")
""",
    "asyncio": """
import asyncio
async def main():
    stop = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stop.set)
    terminate()
    await stop.wait()
    print("handled")
member.start()
asyncio.run(main())
""",
    "libev": """
import gevent, gevent.event
from quorate.system import signal_taps
member.start()
stop = gevent.event.Event()
gevent.signal_handler(signal.SIGTERM, stop.set)
until(lambda: signal_taps._Action.of(signal.SIGTERM).handler == signal_taps._tap_handler())
terminate()
assert stop.wait(30)
print("handled")
""",
}


@pytest.mark.parametrize(
    "name", [name if "blocked" in name else pytest.param(name, marks=pytest.mark.extended) for name in HANDLERS]
)
def test_handler_of_the_program_runs_once_and_the_member_notices_too(tmp_path, name):
    program = f"{HANDLERS[name]}\nuntil(has_noticed)\nmember.put('still', 'served')"
    assert run(tmp_path, program) == ["handled"]


# What a C library does that installs a handler for a while.
BORROWED = """
import ctypes
from quorate.member import stop_signals
libc = ctypes.CDLL(None)
previous = ctypes.create_string_buffer(256)
member.start()
libc.sigaction(signal.SIGTERM, None, previous)
libc.signal(signal.SIGTERM, libc.getpid)
time.sleep(3 * stop_signals.POLL_S)
{meanwhile}
libc.sigaction(signal.SIGTERM, previous, None)
terminate()
time.sleep(30)
"""


@pytest.mark.parametrize("meanwhile", ["", pytest.param("member.close()", marks=pytest.mark.extended)])
def test_library_can_restore_the_handler_that_it_has_replaced(tmp_path, meanwhile):
    run(tmp_path, BORROWED.format(meanwhile=meanwhile), status=-signal.SIGTERM)


def test_children_die_at_once_and_their_parent_notices_nothing(tmp_path):
    program = """
import subprocess, warnings
warnings.simplefilter("ignore", DeprecationWarning)  # about forking with threads
member.start()
for _ in range(20):
    if not (pid := os.fork()):
        time.sleep(60)
    os.kill(pid, signal.SIGTERM)
    assert os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]) == -signal.SIGTERM
child = subprocess.Popen(["sleep", "60"])
child.terminate()
assert child.wait() == -signal.SIGTERM
member.put("key", "value")
assert not has_noticed()
"""
    run(tmp_path, program)


@pytest.mark.extended
def test_ignored_signal_stays_ignored_and_a_closed_member_leaves_no_tap(tmp_path):
    program = """
member.start()
signal.signal(signal.SIGTERM, signal.SIG_IGN)
signal.raise_signal(signal.SIGTERM)
member.put("key", "value")
assert not has_noticed()
signal.signal(signal.SIGTERM, signal.SIG_DFL)
member.close()
print("closed", flush=True)
signal.raise_signal(signal.SIGTERM)
print("survived", flush=True)
"""
    assert run(tmp_path, program, status=-signal.SIGTERM) == ["closed"]


@pytest.mark.extended
@pytest.mark.parametrize("before", ["", GEVENT], ids=["threads", "gevent"])
def test_process_that_lives_on_resumes_its_ticks_and_jobs(tmp_path, before):
    program = """
from quorate.actors.runtime import background
departure.LIVES_ON_S = 2
done = set()
mail = Queue(member, "mail")
mail.worker()(lambda job: done.add("job"))

@member.every(seconds=0.1)
def tick(tick):
    done.add("tick in the member's thread" if background.is_here() else "tick")

@member.while_leader
def lead(lead):
    while not lead.lost.wait(0.01):
        done.add("lead")

signal.signal(signal.SIGTERM, lambda *_: None)
member.start()
terminate()
until(lambda: has_noticed() and not member._jobs.is_busy)
done.clear()
mail.put(1)
until(lambda: len(done) == 3)
assert not has_noticed()
print(*sorted(done))
"""
    assert run(tmp_path, program, before) == ["job", "lead", "tick"]


def test_tap_reads_no_frames_since_they_may_be_changing():
    """This pins what `faulthandler` does with a negative `max_threads`."""
    from quorate.system.signal_taps import Arrival, Tap

    tap = Tap(signal.SIGUSR2)
    tap.arm()
    try:
        signal.raise_signal(signal.SIGUSR2)
        (descriptor,) = [each for each, arrival in tap.descriptors.items() if arrival is Arrival.FATAL]
        assert os.read(descriptor, 1000) == b"...\n"
    finally:
        tap.close()


@pytest.mark.parametrize("name", ["SIGTERM", "SIGINT"])
def test_start_that_waits_for_init_ends_when_the_program_has_handled_the_signal(tmp_path, name):
    """As under Uvicorn, whose handler only sets a flag, and which waits for its `lifespan` to start."""
    program = f"""
from quorate.errors import MemberNotReady
address = "127.0.0.1:{free_ports(1)[0]}"
member = Member(discover=address, listen=address, replicas=3, data_dir="data", start_timeout=None)

def stop_it():
    until(lambda: "quorate init" in member.why_not_ready)
    while not has_raised.wait(0.1):
        os.kill(os.getpid(), signal.{name})

has_raised = threading.Event()
signal.signal(signal.{name}, lambda *_: None)
threading.Thread(target=stop_it, daemon=True).start()
try:
    member.start()
except MemberNotReady as error:
    has_raised.set()
    print(error)
"""
    assert "told to stop" in " ".join(run(tmp_path, program))


def test_start_that_waits_for_init_ends_if_uvicorn_has_got_sigterm_before(tmp_path):
    program = f"""
import uvicorn
from quorate.errors import MemberNotReady
address = "127.0.0.1:{free_ports(1)[0]}"
member = Member(discover=address, listen=address, replicas=3, data_dir="data", start_timeout=None)

async def app(scope, receive, send):
    await receive()
    terminate()
    try:
        member.start()
    except MemberNotReady as error:
        print(error, flush=True)
    await send(dict(type="lifespan.startup.failed"))

uvicorn.run(app, port=0)
"""
    assert "told to stop" in " ".join(run(tmp_path, program, status=3))


def test_job_can_terminate_its_children_at_once_although_the_program_has_a_handler(tmp_path):
    program = """
import warnings
warnings.simplefilter("ignore", DeprecationWarning)  # about forking with threads

def terminate_child():
    if not (pid := os.fork()):
        time.sleep(10)
        os._exit(0)
    os.kill(pid, signal.SIGTERM)
    return os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])

signal.signal(signal.SIGTERM, handler := lambda *_: None)
member.start()
mail = Queue(member, "mail")
mail.put("job")
with mail.take():
    for _ in range(20):
        assert terminate_child() == -signal.SIGTERM
    assert not signal.pthread_sigmask(signal.SIG_BLOCK, ())
if not (pid := os.fork()):
    os._exit(signal.getsignal(signal.SIGTERM) is not handler)
assert os.waitpid(pid, 0)[1] == 0  # outside a job, a child keeps the handler
assert not has_noticed()
"""
    run(tmp_path, program)
