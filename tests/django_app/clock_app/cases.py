"""A project's tests that move the clock. What Django and `limits` can keep in memory must pass there too."""

import asyncio
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta

import freezegun
import limits
import pytest
import time_machine
from django.contrib.sessions.backends.cache import SessionStore
from django.core.cache import caches
from django.core.management import call_command
from django.utils import timezone
from limits.storage import MemoryStorage
from limits.strategies import STRATEGIES
from shop import tasks

from quorate import Lock, Queue, QueueEmpty
from quorate.django import member
from quorate.limits import Storage

HOUR = 3600
PAST = datetime(2020, 1, 1, tzinfo=UTC)
FUTURE = datetime(2100, 1, 1, 0, 0, 0, 123_000, tzinfo=UTC)


@contextmanager
def with_freezegun(at, tick=False):
    with freezegun.freeze_time(at, tick=tick) as frozen:
        yield lambda seconds: frozen.move_to(timezone.now() + timedelta(seconds=seconds))


@contextmanager
def with_time_machine(at, tick=False):
    with time_machine.travel(at, tick=tick) as traveller:
        yield traveller.shift


@pytest.fixture(params=[with_freezegun, with_time_machine])
def clock(request, caplog):
    """A context manager that sets the clock, and yields a function that moves it by some seconds."""
    yield request.param
    assert not [record.message for record in caplog.get_records("call") if record.levelname != "INFO"]


@pytest.fixture(params=["default", "local", "memory"])
def cache(request):
    yield caches[request.param]
    caches["memory"].clear()


@pytest.mark.parametrize("tick", [False, True])
@pytest.mark.parametrize(("at", "is_used_before"), [(PAST, False), (PAST, True), (FUTURE, True)])
def test_expiry_and_touch(clock, cache, at, is_used_before, tick):
    if is_used_before:
        cache.set("earlier", 1)
    with clock(at, tick) as move:
        cache.set_many({"code": 1, "touched": 2, "counter": 3}, 2 * HOUR)
        cache.set("forever", 4, None)
        move(HOUR)
        assert cache.touch("touched", 3 * HOUR)
        assert cache.incr("counter") == 4
        move(2 * HOUR)
        assert cache.get_many(["code", "touched", "counter", "forever"]) == {"touched": 2, "forever": 4}
        move(2 * HOUR)
        assert not cache.touch("touched")
        assert cache.add("code", 5)


def test_key_expires_exactly_at_its_timeout(clock, cache):
    with clock(PAST) as move:
        cache.set("code", 1, 60)
        for _ in range(59):
            move(1)
            assert "code" in cache
        move(0.999)
        assert "code" in cache
        move(0.001)
        assert "code" not in cache


def test_real_time_ends_nothing_while_the_clock_is_frozen(clock, cache):
    with clock(timezone.now()) as move:
        cache.set("code", 1, 0.125)
        time.sleep(0.2)
        cache.set("other", 2)
        assert asyncio.run(cache.aget("code")) == 1
        move(0.125)
        assert asyncio.run(cache.aget("code")) is None


def test_return_from_the_past(clock, cache):
    cache.set("present", 1, HOUR)
    with clock(PAST) as move:
        cache.set("past", 2, HOUR)
        move(HOUR / 2)
        assert cache.get_many(["present", "past"]) == {"present": 1, "past": 2}
    assert cache.get_many(["present", "past"]) == {"present": 1}

    cache.set("brief", 3, 0.05)
    time.sleep(0.1)
    assert "brief" not in cache


def test_return_from_the_future(clock, cache):
    cache.set("present", 1, HOUR)
    with clock(FUTURE):
        time.sleep(0.3)  # two heartbeats
    assert "present" in cache

    with clock(FUTURE):
        cache.set("future", 2, HOUR)
    assert "future" in cache


@pytest.mark.parametrize("alias", ["default", "memory"])
def test_session(clock, settings, alias):
    settings.SESSION_CACHE_ALIAS = alias
    with clock(PAST) as move:
        session = SessionStore()
        session["user"] = "ann"
        session.set_expiry(2 * HOUR)
        session.save()
        move(HOUR)
        assert SessionStore(session.session_key).get("user") == "ann"
        move(HOUR)
        assert SessionStore(session.session_key).get("user") is None


@pytest.mark.parametrize("strategy", sorted(STRATEGIES))
@pytest.mark.parametrize("is_in_memory", [False, True])
def test_rate_limit(clock, strategy, is_in_memory):
    limiter = STRATEGIES[strategy](MemoryStorage() if is_in_memory else Storage(client=member))
    limit = limits.parse("2/hour")
    with clock(PAST) as move:
        assert [limiter.hit(limit) for _ in range(3)] == [True, True, False]
        move(HOUR / 2)
        assert not limiter.test(limit)
        assert limiter.get_window_stats(limit).reset_time == pytest.approx(PAST.timestamp() + HOUR, abs=0.01)
        move(2 * HOUR)
        assert limiter.test(limit)
        assert [limiter.hit(limit) for _ in range(3)] == [True, True, False]


def status_after_burst(result):
    call_command("quorate_worker", "--burst")
    result.refresh()
    return result.status


@pytest.mark.parametrize("at", [PAST, FUTURE])
def test_run_after(clock, at):
    with clock(at) as move:
        result = tasks.remind.using(run_after=at + timedelta(hours=1)).enqueue()
        move(HOUR - 1)
        assert status_after_burst(result) == "READY"
        move(1)
        assert status_after_burst(result) == "SUCCESSFUL"
        assert result.finished_at == at + timedelta(hours=1)


def test_task_from_before_the_clock_was_set(clock):
    result = tasks.remind.using(run_after=timezone.now() + timedelta(hours=1)).enqueue()
    with clock(PAST):
        assert status_after_burst(result) == "READY"
    assert status_after_burst(result) == "READY"
    with clock(FUTURE, tick=True):
        assert status_after_burst(result) == "SUCCESSFUL"


def test_jump_takes_no_job_and_no_lock_from_its_holder(clock, monkeypatch):
    with clock(PAST) as move, Lock(member, "report"):
        monkeypatch.setattr(tasks, "hooks", [lambda: move(10 * HOUR)])
        result = tasks.remind.enqueue()
        assert (status_after_burst(result), result.attempts) == ("SUCCESSFUL", 1)
        assert not Lock(member, "report").acquire(timeout=0.05)


def test_timeouts_count_real_time(clock):
    with clock(PAST), pytest.raises(QueueEmpty), Queue(member, "mail", str).take(timeout=0.05):
        pass


def test_call_that_waits_notices_a_jump(clock):
    mail = Queue(member, "mail", str)

    def take():
        with mail.take(timeout=30) as job:
            return job.value

    with clock(PAST) as move, ThreadPoolExecutor() as pool:
        mail.put("later", delay=HOUR)
        taken = pool.submit(take)
        time.sleep(0.2)
        move(HOUR)
        assert taken.result() == "later"


@freezegun.freeze_time(PAST)
def test_typed_machine_starts_under_a_frozen_clock():
    assert member.calls.sell() == 1
