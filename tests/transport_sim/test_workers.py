"""The worker pool returns results in task order, even if a worker hangs or dies."""

import os
import signal
import subprocess
import sys
import time
from pathlib import Path

import pytest

from quorate.system.files import try_lock
from quorate.transport_sim.workers import MAX_AHEAD, NoAnswer, TimeIsUpError, Worker, Workers
from tests.support.waiting import until

ROOT = Path(__file__).resolve().parents[2]


def work(task):
    """What the processes of these tests are told to do."""
    what, value = task
    if what == "sleep":
        time.sleep(value)
    elif what in ("spin", "announce"):
        if what == "announce":
            path = Path(value, str(os.getpid()))
            assert try_lock(os.open(path, os.O_RDWR | os.O_CREAT))
            path.with_suffix(".locked").touch()
        while True:
            pass
    elif what == "die":
        os.kill(os.getpid(), value)
    elif what == "raise":
        raise ValueError(value)
    return {"pid": os.getpid(), "time": time.monotonic()}.get(what, value)


def warm_up(workers):
    """Wait until all of them have started."""
    while len({*workers.answers([("pid", None)] * 4)}) < workers._jobs:
        pass


@pytest.mark.parametrize("jobs", [1, 2, 3])
def test_results_are_returned_in_task_order(jobs):
    tasks = [("sleep", seconds) for seconds in (0.3, 0.0, 0.1, 0.0, 0.2, 0.0)]
    with Workers(work, jobs) as workers:
        assert list(workers.answers(tasks)) == [0.3, 0.0, 0.1, 0.0, 0.2, 0.0]


def test_endless_task_iterator_is_consumed_lazily():
    taken = []

    def tasks():
        for number in range(10**9):
            taken.append(number)
            yield ("say", number)

    with Workers(work, 2) as workers:
        answers = workers.answers(tasks())
        assert [next(answers) for _ in range(5)] == [0, 1, 2, 3, 4]
    assert len(taken) <= 5 + MAX_AHEAD


def test_hung_worker_times_out_while_the_others_continue():
    with Workers(work, 2, timeout_s=1.5) as workers:
        warm_up(workers)
        answers = workers.answers([("spin", 0)] + [("time", 0)] * 5)
        assert next(answers) == NoAnswer("no answer within 1.5 s", hangs=True)
        given_up = time.monotonic()
        assert max(answers) < given_up, "the others waited for the one that hangs"


@pytest.mark.posix
@pytest.mark.parametrize("jobs", [1, 2])
def test_dead_worker_is_replaced_and_only_its_task_is_lost(jobs):
    with Workers(work, jobs) as workers:
        answers = list(workers.answers([("say", 1), ("die", signal.SIGKILL), ("say", 2), ("say", 3)]))
    assert answers == [1, NoAnswer("the worker process exited with code -9", hangs=False), 2, 3]


def test_worker_that_dies_while_idle_is_replaced():
    with Workers(work, 1) as workers:
        (pid,) = workers.answers([("pid", None)])
        os.kill(pid, signal.SIGTERM)
        first, second = workers.answers([("say", 1), ("say", 2)])
    assert isinstance(first, NoAnswer)
    assert second == 2


def test_exception_in_a_task_is_printed_and_exits_the_worker(capfd):
    with Workers(work, 1) as workers:
        assert list(workers.answers([("raise", "oh no"), ("say", 2)])) == [
            NoAnswer("the worker process exited with code 1", hangs=False),
            2,
        ]
    assert "oh no" in capfd.readouterr().err


def test_pool_is_reusable_after_results_are_abandoned():
    with Workers(work, 2) as workers:
        for answer in workers.answers([("say", 1), ("sleep", 0.3), ("sleep", 0.3), ("say", 2)]):
            assert answer == 1
            break
        assert list(workers.answers([("say", "a"), ("say", "b")])) == ["a", "b"]


def test_worker_still_hung_on_an_earlier_task_is_replaced():
    with Workers(work, 1, timeout_s=0.5) as workers:
        warm_up(workers)
        with pytest.raises(TimeIsUpError):
            list(workers.answers([("spin", 0)], until=time.monotonic() + 0.1))
        assert list(workers.answers([("say", 1)])) == [1]


def test_deadline_expires_during_a_task():
    with Workers(work, 2) as workers:
        warm_up(workers)
        until = time.monotonic() + 1
        answers = workers.answers([("say", 1), ("spin", 0), ("say", 2)], until)
        assert next(answers) == 1
        with pytest.raises(TimeIsUpError):
            list(answers)
        assert time.monotonic() >= until


@pytest.mark.parametrize("fork", [False, pytest.param(True, marks=pytest.mark.posix)])
def test_workers_do_not_outlive_their_parent(fork, tmp_path):
    """Not even one that works: its parent is killed and can end nobody."""
    program = (
        "import sys; from tests.transport_sim.test_workers import Workers, work\n"
        f"with Workers(work, 2, fork={fork}) as workers:\n"
        "    next(workers.answers([('announce', sys.argv[1])] * 2))\n"
    )
    process = subprocess.Popen(
        [sys._base_executable, "-c", program, tmp_path],  # killing a launcher would kill the workers too
        cwd=ROOT,
        env={**os.environ, "PYTHONPATH": os.pathsep.join(sys.path)},
    )
    try:
        until(lambda: len([*tmp_path.glob("*.locked")]) == 2, "for the workers to start", 60, sleep=time.sleep)
        assert running(tmp_path) == 2
    finally:
        process.kill()
        process.wait()

    until(lambda: not running(tmp_path), "have the workers exited", sleep=time.sleep)


def test_busy_worker_can_be_killed(tmp_path):
    """In a virtual environment on Windows, the process that we know is only the worker's launcher."""
    worker = Worker(work)
    worker.submit(("announce", tmp_path))
    until(lambda: running(tmp_path), "for the worker to start", 60, sleep=time.sleep)
    worker.kill()
    until(lambda: not running(tmp_path), "for the worker to exit", sleep=time.sleep)


def running(folder):
    """Count the workers that have announced themselves, and still hold their locks."""
    count = 0
    for mark in folder.glob("*.locked"):
        with mark.with_suffix("").open("r+b") as file:
            count += not try_lock(file.fileno())
    return count
