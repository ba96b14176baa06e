"""`quorate work`, with real processes."""

import signal
import time
from contextlib import ExitStack

import pytest

from quorate import Member, Queue
from quorate.cli.stop_signals import REPEAT_S
from tests.support.daemons import free_ports, quorate
from tests.support.waiting import T, until

THREADS = """
import os, time
from quorate import Client, Member, Queue

member = {member}
mail = Queue(member, "mail", str, attempts=1, grace=600, ttl=600)
unused = Queue(member, "unused")

@mail.worker(concurrency=1)
def send(job):
    print("began", job.value, flush=True)
    while not os.path.exists("go"):
        time.sleep(0.01)
    print("sent", job.value, flush=True)
"""
TASKS = """
import asyncio, os
from quorate import AsyncMember, AsyncQueue

member = Async{member}
mail = AsyncQueue(member, "mail", str, attempts=1, grace=600, ttl=600)

@mail.worker(concurrency=1)
async def send(job):
    print("began", job.value, flush=True)
    while not os.path.exists("go"):
        await asyncio.sleep(0.01)
    print("sent", job.value, flush=True)
"""
FAST = {"election_timeout_ms": 500, "heartbeat_interval_ms": 50}
SHARED = "Member(**{settings})"
GUEST = "Member(guest=True, peers={settings[peers]!r})"
CLIENT = "Client({settings[client_listen]!r})"
ALONE = THREADS.format(member="Member(dev=True, data_dir='data')")
PROGRAMS = {
    "Member": THREADS.format(member=SHARED),
    "AsyncMember": TASKS.format(member=SHARED),
    "started": THREADS.format(member=SHARED) + "member.start()",
    "guest": THREADS.format(member=GUEST),
    "async guest": TASKS.format(member=GUEST),
    "Client": THREADS.format(member=CLIENT),
    "gevent": "from gevent import monkey; monkey.patch_all()" + THREADS.format(member=SHARED),
}


def programs(*in_ci):
    marked = [name if name in in_ci else pytest.param(name, marks=pytest.mark.extended) for name in PROGRAMS]
    return pytest.mark.parametrize("program", marked)


class Work:
    def __init__(self, folder, source, targets):
        (folder / "app.py").write_text(source, encoding="utf-8")
        self._log = folder / "log"
        with self._log.open("wb") as log:
            self.process = quorate("work", *targets, folder=folder, stdout=log, stderr=log)

    @property
    def output(self):
        return self._log.read_text(encoding="utf-8")

    def expect(self, text):
        until(lambda: text in self.output or self.process.poll() is not None, lambda: self.output)
        assert text in self.output

    def expect_exit(self, code):
        until(lambda: self.process.poll() is not None, lambda: self.output)
        assert self.process.returncode == code, self.output


@pytest.fixture
def start(tmp_path):
    def start(source, targets=("app:mail",)):
        work = Work(tmp_path, source, targets)
        stack.callback(work.process.wait)
        stack.callback(work.process.kill)
        return work

    with ExitStack() as stack:
        yield start


@pytest.fixture
def settings(tmp_path):
    peer, client = (f"127.0.0.1:{port}" for port in free_ports(2))
    return {"name": "n1", "peers": f"n1={peer}", "client_listen": client, "data_dir": str(tmp_path / "data"), **FAST}


@pytest.fixture
def mail(settings):
    with Member(**settings) as member:
        yield Queue(member, "mail", str, attempts=1)


@programs("started", "async guest", "Client")
def test_signal_lets_the_running_job_finish(program, settings, mail, start, tmp_path):
    mail.put("first", timeout=T)
    work = start(PROGRAMS[program].format(settings=settings))
    work.expect("INFO quorate: working on app:mail")
    work.expect("began first")

    work.process.send_signal(signal.SIGTERM)
    work.expect("stopping")
    (tmp_path / "go").touch()

    work.expect_exit(0)
    assert "sent first" in work.output
    assert "Traceback" not in work.output
    assert mail.length(T) == 0
    assert mail.dead_letters(T) == []


@programs("Member", "AsyncMember")
def test_second_signal_returns_the_job_with_its_attempt(program, settings, mail, start):
    mail.put("first", timeout=T)
    work = start(PROGRAMS[program].format(settings=settings))
    work.expect("working on")
    work.expect("began first")

    work.process.send_signal(signal.SIGINT)
    work.expect("stopping")
    time.sleep(REPEAT_S)  # or the two would count as one
    work.process.send_signal(signal.SIGTERM)

    work.expect_exit(130)
    assert "Traceback" not in work.output
    with mail.take(T) as job:
        assert (job.value, job.attempt) == ("first", 1)


@pytest.mark.extended
@pytest.mark.parametrize("program", ["Member", "AsyncMember", "started"])
def test_signal_ends_the_wait_for_a_majority(program, settings, start, tmp_path):
    settings["peers"] += f",n2=127.0.0.1:{free_ports(1)[0]}"
    work = start(PROGRAMS[program].format(settings={**settings, "start_timeout": None}))
    until((tmp_path / "data").exists, lambda: work.output)

    work.process.send_signal(signal.SIGTERM)

    work.expect_exit(0)
    assert "Traceback" not in work.output


def test_failure_of_the_member_ends_the_process(start):
    broken = """
from quorate import KeyValue, Member, Queue

class Broken(KeyValue):
    def apply(self, *arguments):
        if any(type(each) is bytes and b"poison" in each for each in arguments):
            raise RuntimeError("a bug")
        return super().apply(*arguments)

member = Member(Broken, dev=True, data_dir="data")
mail = Queue(member, "mail")
member.start()
mail.put(None, timeout=60)
mail.worker()(lambda job: member.put("poison", ""))
"""
    work = start(broken)

    work.expect_exit(1)
    assert "a bug" in work.output.splitlines()[-1]
    assert "OutcomeUnknown" not in work.output


@pytest.mark.extended
def test_job_can_terminate_its_forked_child(start):
    forking = """
import multiprocessing

def render(has_begun):
    has_begun.set()
    time.sleep(60)

@unused.worker()
def fork(job):
    context = multiprocessing.get_context("fork")
    has_begun = context.Event()
    child = context.Process(target=render, args=[has_begun])
    child.start()
    has_begun.wait()
    child.terminate()
    child.join()
    print("the child exited with", child.exitcode, flush=True)

member.start()
unused.put(None, timeout=60)
"""
    start(ALONE + forking, ["app:mail", "app:unused"]).expect("the child exited with -15")


MISTAKES = {
    "app": "expected MODULE:QUEUE",
    "app.py:mail": "expected MODULE:QUEUE",
    "ap.jobs:mail": "there is no module ap.jobs",
    "app:mial": "its queues are: mail, unused",
    "app:mail app:unused": "app:unused has no workers; add @unused.worker()",
    "app:mail other:mail": "run a process for each",
    "broken:mail": "importing broken raised ModuleNotFoundError: No module named 'missing'",
}


@pytest.mark.parametrize("targets", MISTAKES)
def test_mistake_is_named_before_the_member_starts(targets, start, tmp_path):
    (tmp_path / "other.py").write_text(ALONE, encoding="utf-8")
    (tmp_path / "broken.py").write_text("import missing", encoding="utf-8")

    work = start(ALONE, targets.split())

    work.expect_exit(2)
    assert MISTAKES[targets] in work.output
    assert ("Traceback" in work.output) == (targets == "broken:mail")
    assert not (tmp_path / "data").exists()
