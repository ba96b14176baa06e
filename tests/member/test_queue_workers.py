"""How the workers of a queue start and stop, with real threads, tasks and processes."""

import asyncio
import signal
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextvars import ContextVar
from queue import SimpleQueue

import pytest

from quorate import (
    AsyncClient,
    AsyncMember,
    AsyncQueue,
    Client,
    JobLost,
    LastVoter,
    LocalCluster,
    Machine,
    Member,
    Queue,
    command,
)
from tests.support.waiting import T, until

pytestmark = pytest.mark.contract("Q5")

USER = ContextVar("USER", default=None)


def worker_threads():
    return [thread for thread in threading.enumerate() if thread.name == "quorate worker q"]


def next_attempt(directory):
    """Return the attempt of the job that is ready, or None if the queue is empty."""
    with Member(dev=True, data_dir=directory) as member:
        queue = Queue(member, "q")
        if not queue.length(T):
            return None
        with queue.take(0) as job:
            return job.attempt


def test_workers_start_with_each_start_and_finish_their_jobs_at_close(tmp_path):
    member = Member(dev=True, data_dir=tmp_path)
    queue, together, done = Queue(member, "q", int, ttl=600, grace=T), threading.Barrier(4), []

    @queue.worker(concurrency=3)
    def work(job):
        together.wait(T)
        until(lambda: member._dispatcher.workforce._shift().has_stop_begun)
        member.put("key", "a job can still make calls", timeout=T)
        done.append((job.value, job.lost))

    assert not worker_threads()
    for start in (1, 2):
        with member:
            for number in range(4):
                queue.put(10 * start + number, timeout=T)
            together.wait(T)
        until(lambda: not worker_threads())

    assert sorted(done) == [(number, False) for number in (10, 11, 12, 13, 20, 21)]


def test_leave_drains_the_workers_and_resumes_them_if_it_fails(tmp_path):
    with Member(dev=True, data_dir=tmp_path) as member:
        queue, attempts = Queue(member, "q", ttl=600, grace=0), SimpleQueue()

        @queue.worker()
        def work(job):
            attempts.put(job.attempt)
            until(lambda: job.lost)

        queue.put(1, timeout=T)
        assert attempts.get(timeout=T) == 1
        with pytest.raises(LastVoter):
            member.leave(T)
        assert attempts.get(timeout=T) == 1
    until(lambda: not worker_threads())


class Fragile(Machine, stop_on_error=True):
    @command
    def explode(self) -> None:
        raise RuntimeError("boom")


def test_failure_of_the_member_is_not_logged_as_a_failure_of_its_jobs(tmp_path, caplog):
    with Member(Fragile, dev=True, data_dir=tmp_path) as member:
        queue, errors = Queue(member, "q", ttl=600), []
        queue.put(1, timeout=T)

        @queue.worker(concurrency=1)
        def work(job):
            try:
                member.calls.explode(timeout=T)
            except Exception as error:
                errors.append(error)
                raise

        consumers = member._dispatcher.workforce._shift()._group.active
        until(lambda: errors and not any(each.has_jobs for each in list(consumers)))
    until(lambda: not worker_threads())

    assert "boom" in caplog.text
    assert "of the queue 'q'" not in caplog.text
    assert "client was closed" not in str(errors[0])


def test_guest_runs_no_workers(tmp_path):
    with Member(dev=True, data_dir=tmp_path, guest=True) as member:
        queue = Queue(member, "q")
        queue.worker()(print)
        queue.put(1, timeout=T)
        assert not worker_threads()


def test_take_that_close_cuts_off_keeps_its_attempt_and_warns_the_second_time(tmp_path, caplog):
    member = Member(dev=True, data_dir=tmp_path)
    queue, attempts = Queue(member, "q", attempts=1, ttl=600, grace=0.05), SimpleQueue()

    def work():
        with queue.take() as job:
            attempts.put(job.attempt)
            until(lambda: job.lost)

    for is_repeated in (False, True):
        with ThreadPoolExecutor() as pool, member:
            queue.put("video", key="only", timeout=T)
            working = pool.submit(work)
            assert attempts.get(timeout=T) == 1
        assert isinstance(working.exception(), JobLost)
        assert ("of the queue 'q' was cut off by" in caplog.text) == is_repeated


def test_job_that_closes_its_member_does_not_wait_for_itself(tmp_path):
    with Member(dev=True, data_dir=tmp_path) as member:
        queue = Queue(member, "q", ttl=600, grace=600)
        queue.put(1, timeout=T)
        with pytest.raises(JobLost), queue.take(T):
            member.close()

    assert next_attempt(tmp_path) == 1


@pytest.mark.parametrize("style", ["worker", "take"])
def test_cancelled_task_keeps_its_attempt_in_a_stop(tmp_path, style):
    member = AsyncMember(dev=True, data_dir=tmp_path)
    queue = AsyncQueue(member, "q", attempts=1, ttl=600, grace=0.05)
    started, cancelled = asyncio.Event(), asyncio.Event()

    async def hang(job):
        started.set()
        try:
            await asyncio.Future()
        finally:
            cancelled.set()

    async def take():
        async with queue.take() as job:
            await hang(job)

    async def main():
        async with member:
            await queue.put(1, timeout=T)
            if style == "worker":
                queue.worker()(hang)
                await started.wait()
            else:
                task = asyncio.create_task(take())
                await started.wait()
                task.cancel()
                await asyncio.wait([task])
        await cancelled.wait()

    asyncio.run(asyncio.wait_for(main(), T))

    assert next_attempt(tmp_path) == 1


def test_blocked_loop_leaves_its_claim_to_others():
    async def take(queue):
        async with queue.take():
            pass

    async def main(cluster):
        async with AsyncClient(cluster.endpoints) as client:
            waiting = asyncio.create_task(take(AsyncQueue(client, "q", ttl=3)))
            await asyncio.sleep(0)
            queue = Queue(cluster, "q", ttl=600)
            with cluster.watch(prefix="quorate/queues/q/jobs/held/") as claims:
                queue.put(1, timeout=T)
                assert claims.next(T)
            with queue.take(T) as job:
                assert job.value == 1
            waiting.cancel()

    with LocalCluster(1, background=True, listen=True) as cluster:
        asyncio.run(main(cluster))


def test_clients_run_each_job_in_a_fresh_context():
    seen = SimpleQueue()

    def work(job):
        seen.put(USER.get())
        USER.set(job.value)

    async def work_in_task(job):
        work(job)

    async def main(endpoints):
        async with AsyncClient(endpoints) as client:
            queue = AsyncQueue(client, "q")
            queue.worker()(work_in_task)
            for user in "ab":
                await queue.put(user, timeout=T)
                assert await asyncio.to_thread(seen.get, timeout=T) is None

    with LocalCluster(1, background=True, listen=True) as cluster:
        with Client(cluster.endpoints) as client:
            queue = Queue(client, "q")
            queue.worker()(work)
            for user in "ab":
                queue.put(user, timeout=T)
                assert seen.get(timeout=T) is None
        asyncio.run(main(cluster.endpoints))
        assert Queue(cluster, "q").length(T) == 0


EXITS = """
import sys, threading, time
from quorate import Member, Queue

member = Member(dev=True, data_dir=sys.argv[1])
member.start()
queue, started = Queue(member, "q", attempts=1, ttl=600, grace=float(sys.argv[2])), threading.Event()

def work():
    while True:
        with queue.take():
            started.set()
            time.sleep(float(sys.argv[3]))

threading.Thread(target=work, daemon=True).start()
queue.put(1, timeout=60)
started.wait()
"""


@pytest.mark.system
@pytest.mark.parametrize(("grace", "seconds", "attempt"), [("60", "0.3", None), ("0.1", "600", 1)])
def test_exit_finishes_or_returns_a_job_silently(tmp_path, grace, seconds, attempt):
    command = [sys.executable, "-c", EXITS, tmp_path, grace, seconds]
    ran = subprocess.run(command, capture_output=True, text=True, timeout=2 * T, check=True)

    assert "Traceback" not in ran.stderr
    assert next_attempt(tmp_path) == attempt


USES_EXECUTOR = """
import atexit, sys, threading
from concurrent.futures import ThreadPoolExecutor
from quorate import Member, Queue

member = Member(dev=True, data_dir=sys.argv[1])
member.start()
queue, runs = Queue(member, "q", attempts=1, ttl=600), threading.Semaphore(0)

@queue.worker()
def work(job):
    runs.release()
    ThreadPoolExecutor().submit(print)

@atexit.register
def slow_exit_handler():
    queue.put(1, timeout=60)
    print(runs.acquire(), runs.acquire(timeout=30))
"""


@pytest.mark.system
def test_executor_that_the_exit_has_shut_down_costs_no_attempt(tmp_path):
    command = [sys.executable, "-c", USES_EXECUTOR, tmp_path]
    assert subprocess.run(command, capture_output=True, text=True, timeout=2 * T, check=True).stdout == "True True\n"


ON_GEVENT = """
from gevent import monkey; monkey.patch_all()
import signal, sys, time
from quorate import Member, Queue

signal.signal(signal.SIGTERM, lambda *_: sys.exit(7))
with Member(dev=True, data_dir=sys.argv[1]) as member:
    queue = Queue(member, "q", attempts=1, ttl=600)
    queue.put(1, timeout=60)
    queue.worker()(lambda job: signal.raise_signal(signal.SIGTERM))
    time.sleep(600)
"""
ON_ASYNCIO = """
import asyncio, signal, sys
from quorate import AsyncMember, AsyncQueue

async def work(job):
    signal.raise_signal(signal.SIGTERM)

async def main():
    async with AsyncMember(dev=True, data_dir=sys.argv[1]) as member:
        queue = AsyncQueue(member, "q", attempts=1, ttl=600)
        await queue.put(1, timeout=60)
        queue.worker()(work)
        await asyncio.sleep(600)

signal.signal(signal.SIGTERM, lambda *_: sys.exit(7))
asyncio.run(main())
"""


@pytest.mark.system
@pytest.mark.parametrize("program", [ON_GEVENT, ON_ASYNCIO], ids=["gevent", "asyncio"])
def test_signal_that_interrupts_a_job_ends_the_program(tmp_path, program):
    ran = subprocess.run([sys.executable, "-c", program, tmp_path], capture_output=True, timeout=2 * T, check=False)

    assert ran.returncode == 7, ran.stderr
    assert next_attempt(tmp_path) == 1


WAITS = """
import signal, sys, threading, time
from quorate import Client, Queue

signal.signal(signal.SIGINT, signal.default_int_handler)
queue = Queue(Client(sys.argv[1]), "q")

def announce():
    while not getattr(queue._queue._consumer, "_takers", None):
        time.sleep(0.01)
    print(flush=True)

threading.Thread(target=announce).start()
try:
    queue.take().__enter__()
except KeyboardInterrupt:
    sys.exit(7)
"""


@pytest.mark.system
def test_ctrl_c_ends_the_wait_of_a_client():
    with LocalCluster(1, background=True, listen=True) as cluster:
        process = subprocess.Popen([sys.executable, "-c", WAITS, cluster.endpoints], stdout=subprocess.PIPE)
        try:
            process.stdout.readline()
            process.send_signal(signal.SIGINT)
            assert process.wait(T) == 7
        finally:
            process.kill()
            process.communicate()
