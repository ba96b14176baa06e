"""`Queue` on a local cluster. `tests/workers/test_queues.py` has it under faults."""

import signal
import sys
import time
from contextlib import suppress
from dataclasses import dataclass

import gevent
import pytest

from quorate import (
    InvalidConfig,
    JobLost,
    LocalCluster,
    Queue,
    QueueEmpty,
    QueueFull,
    StoreFull,
    WrongArgument,
)
from quorate.queues import stored
from quorate.queues.claims import Claim, Tally
from tests.support.stolen_jobs import steal


@pytest.fixture
def cluster():
    with LocalCluster(3) as cluster:
        yield cluster


@dataclass
class Email:
    to: str


@dataclass
class LaterEmail:
    to: str
    cc: str = ""


def drain(queue, timeout=0):
    values = []
    with suppress(QueueEmpty):
        while True:
            with queue.take(timeout) as job:
                values.append(job.value)
    return values


def fail(queue, error, timeout=0):
    with pytest.raises(type(error)), queue.take(timeout):
        raise error


@pytest.mark.contract("Q1")
def test_jobs_leave_in_order_and_only_from_their_own_queue(cluster):
    emails = [Email(str(number)) for number in range(20)]
    Queue(cluster, "mail2").put({"other": [1]})
    for email in emails:
        Queue(cluster, "mail", Email).put(email)

    assert Queue(cluster, "mail").length() == 20
    assert drain(Queue(cluster, "mail", Email)) == emails
    assert [item.key for item in cluster.scan("quorate/queues/mail/")] == [b"quorate/queues/mail/reserve"]


@pytest.mark.contract("Q1")
def test_concurrent_producers_fill_the_queue_exactly(cluster):
    queue = Queue(cluster, "q", int, limit=7)

    def put(number):
        with suppress(QueueFull):
            queue.put(number)

    gevent.joinall([gevent.spawn(put, number) for number in range(20)], raise_error=True)

    assert len(drain(queue)) == 7
    assert queue.put(0)


@pytest.mark.contract("Q1")
def test_delay_holds_whatever_the_producers_clock_says(cluster, monkeypatch):
    queue = Queue(cluster, "q", str)
    with monkeypatch.context() as patch:
        patch.setattr(stored, "wall_ms", lambda: 1)
        for _ in range(4):
            queue.put("late", delay=3600)
    queue.put("soon", delay=3)

    assert drain(queue, 1) == []
    monkeypatch.setattr(stored, "wall_ms", lambda: int(1000 * (time.time() + 3)))
    assert drain(queue, 3) == ["soon"]


@pytest.mark.contract("Q3")
def test_failing_job_backs_off_dies_and_is_requeued(cluster):
    queue = Queue(cluster, "q", Email, attempts=3, backoff=4, limit=1)
    id = queue.put(Email("a"))
    for backoff_s in (4, 8):
        fail(queue, OSError(), 3)
        assert drain(queue, backoff_s - 2) == []
    fail(queue, OSError("no\nroute"), 3)

    (letter,) = queue.dead_letters()
    assert (letter.id, letter.value, letter.attempts, letter.error) == (id, Email("a"), 3, "OSError: no route")
    with pytest.raises(QueueFull, match="including dead letters"):
        queue.put(Email("b"))
    assert [queue.requeue(each) for each in ("", id[:-1], id, id)] == [0, 0, 1, 0]
    with queue.take(0) as job:
        assert (job.id, job.attempt) == (id, 1)


@pytest.mark.contract("Q3")
def test_interrupted_job_returns_at_once(cluster):
    queue = Queue(cluster, "q", int)
    queue.put(1)
    queue.put(2)

    fail(queue, KeyboardInterrupt())

    assert drain(queue) == [1, 2]


@pytest.mark.contract("Q3")
def test_job_that_cannot_be_decoded_is_left_to_others_until_its_attempts_are_used(cluster):
    old, new = Queue(cluster, "q", Email, attempts=2), Queue(cluster, "q", str)
    new.put("a")
    old.put(Email("b"))
    assert drain(old) == [Email("b")]
    assert drain(new, 2) == ["a"]

    new.put("c")
    assert drain(old, 2) == []

    (letter,) = old.dead_letters()
    assert (letter.value, letter.error) == (None, "cannot be decoded: value must be Email, not str")
    assert (letter.attempts, old.requeue(), drain(new)) == (2, 1, ["c"])


@pytest.mark.contract("Q1")
def test_key_is_taken_until_its_job_is_done_cancelled_or_dead(cluster, caplog):
    queue = Queue(cluster, "q", int, attempts=1)
    id = queue.put(1, key="k")
    with queue.take(0):
        assert (queue.put(2, key="k"), queue.cancel(id)) == (id, False)
    id = queue.put(3, key="k", delay=60)
    assert (queue.put(4, key="k"), queue.cancel(id), queue.cancel(id)) == (id, True, False)
    id = queue.put(5, key="k")
    fail(queue, OSError())
    queue.put(6, key="k")

    assert (queue.cancel(id), queue.requeue()) == (False, 0)
    assert "another job has its key" in caplog.text
    assert (drain(queue), queue.requeue(), drain(queue)) == ([6], 1, [5])


@pytest.mark.contract("Q3")
def test_default_retries_span_an_hour_only_with_worker(cluster):
    def span_s(policy):
        claims = [Claim(None, 0, 0, b"0", b"", 1 + failures, Tally(failures, 0, 0), 0) for failures in range(99)]
        return sum(claim.failure_report(policy, "").delay_ms for claim in claims) / 1000

    queue = Queue(cluster, "q")._queue
    assert (span_s(queue._take_policy), span_s(queue._pool_policy)) == (15, 4095)


@pytest.mark.contract("Q3")
def test_worker_logs_overruns_failures_and_dead_letters(cluster, caplog):
    queue = Queue(cluster, "mail", str, attempts=2, warn_after=1)

    @queue.worker()
    def send(job):
        cluster.sleep(2 if job.attempt == 1 else 0)
        raise SystemExit(job.value)

    id = queue.put("a\nforged \x1b[0m")
    while not queue.dead_letters():
        cluster.sleep(1)
    cluster.close()

    about_job = [record.getMessage().partition(f"job {id} of the queue 'mail' ")[2] for record in caplog.records]
    beginnings = sorted(text[:16] for text in about_job if text)
    assert beginnings == ["is a dead letter", "is still running", "raised SystemExi", "raised SystemExi"]
    assert "\nforged" not in caplog.text


@pytest.mark.contract("Q3")
def test_coroutine_behind_a_plain_decorator_is_not_done(cluster):
    async def send(job):
        pass

    def traced(job):
        return send(job)

    queue = Queue(cluster, "q", attempts=1)
    queue.worker()(traced)
    queue.put(1)
    cluster.sleep(1)

    assert "has not run; use AsyncQueue" in queue.dead_letters()[0].error


@pytest.mark.contract("Q3", "Q5")
def test_exit_uses_an_attempt_unless_a_signal_has_caused_it(cluster):
    queue = Queue(cluster, "q", attempts=1)
    queue.put(1)
    previous = signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
    try:
        with pytest.raises(SystemExit), queue.take(0):
            signal.raise_signal(signal.SIGTERM)
    finally:
        signal.signal(signal.SIGTERM, previous)

    fail(queue, SystemExit(0))
    cluster.sleep(0.5)

    assert [letter.error for letter in queue.dead_letters()] == ["SystemExit: 0"]


def test_unfit_worker_is_rejected(cluster):
    async def asynchronous(job):
        pass

    queue = Queue(cluster, "q")
    queue.worker()(print)
    for declare, function, remedy in (
        (queue.worker, print, "parentheses"),
        (queue.worker, 0, "whole number"),
        (queue.worker(), asynchronous, "AsyncQueue"),
        (queue.worker(), lambda: None, "one argument"),
        (queue.worker(), print, "only one"),
    ):
        with pytest.raises(InvalidConfig, match=remedy):
            declare(function)


@pytest.mark.contract("Q2")
def test_worker_that_lost_its_job_cannot_mark_it_done(cluster):
    queue = Queue(cluster, "q", int, ttl=3)
    queue.put(1)
    with pytest.raises(JobLost), queue.take():
        assert drain(queue, 7) == []
        steal(cluster, "q")

    assert queue.length() == 1


def test_releases_with_and_without_a_new_field_share_a_queue(cluster):
    old, new = Queue(cluster, "q", Email), Queue(cluster, "q", LaterEmail)
    old.put(Email("a"))
    assert drain(new) == [LaterEmail("a")]
    new.put(LaterEmail("b", "c"))
    assert drain(old) == [Email("b")]


def test_workers_drain_a_full_store(cluster):
    queue = Queue(cluster, "q", int, attempts=2, backoff=0.1)
    for _ in range(2):  # a put restores the reserve
        cluster.cluster.set_quota(None)
        queue.put(1)
        queue.put(2, delay=3)
        cluster.cluster.set_quota(cluster.usage().bytes)
        with pytest.raises(StoreFull):
            queue.put(3)

        for _ in range(2):
            fail(queue, ValueError('"' * 10_000), 1)

        assert drain(queue, 4) == [2]
        assert queue.discard() == 1


@pytest.mark.parametrize(
    "wrong",
    [
        {"name": "a/b"},
        {"name": ""},
        {"value_type": list},
        {"attempts": 0},
        {"limit": 1.5},
        {"backoff": -1},
        {"grace": -1},
        {"warn_after": "1"},
    ],
)
def test_invalid_setting_is_rejected(cluster, wrong):
    with pytest.raises(InvalidConfig, match=next(iter(wrong))):
        Queue(cluster, **{"name": "q", **wrong})


def test_invalid_job_is_rejected(cluster):
    queue = Queue(cluster, "q", Email)
    with pytest.raises(WrongArgument, match=r"value\.to must be str"):
        queue.put(Email(1))
    with pytest.raises(InvalidConfig, match="delay"):
        queue.put(Email("a"), delay=float("nan"))
    with pytest.raises(InvalidConfig, match="key"):
        queue.put(Email("a"), key=42)
    assert queue.length() == 0


@pytest.mark.contract("Q1")
def test_jobs_are_taken_by_priority_and_then_in_order(cluster):
    queue = Queue(cluster, "q", str)
    for value, priority in zip("ecadb", (-100, 0, 100, 0, 100), strict=True):
        queue.put(value, priority=priority)
    assert drain(queue) == list("abcde")


def test_invalid_priority_is_refused(cluster):
    queue = Queue(cluster, "q", str)
    for priority in (101, -101, 1.5, True, "high"):
        with pytest.raises(InvalidConfig, match="from -100 to 100"):
            queue.put("a", priority=priority)
    assert queue.length() == 0
