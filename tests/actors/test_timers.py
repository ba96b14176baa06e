import time

import gevent
import pytest

from quorate.actors.runtime.gevent_actor import GeventActor
from quorate.actors.runtime.timers import ClusterClock, GeventTimer, MonotonicClock
from quorate.raft.driver.actor import Tick

pytestmark = pytest.mark.real_time  # it is about time itself


CLOCK = MonotonicClock()


class Alarmed(GeventActor):
    def __init__(self):
        super().__init__()
        self.rung_ms = []

    def on_receive(self, message):
        assert isinstance(message, Tick)
        self.rung_ms.append(CLOCK.now_ms())


@pytest.fixture
def actor():
    alarmed = Alarmed.spawn()
    yield alarmed
    alarmed.crash()


def wait_for_alarm(actor):
    with gevent.Timeout(30):
        while not actor.rung_ms:
            gevent.sleep(0.001)


def test_clock_is_monotonic_and_returns_whole_milliseconds():
    times = [CLOCK.now_ms() for _ in range(1000)]

    assert all(type(now) is int for now in times)
    assert times == sorted(times)


@pytest.mark.linux
@pytest.mark.system
def test_the_clock_counts_suspended_time():
    before = time.clock_gettime_ns(time.CLOCK_BOOTTIME) // 1_000_000
    now = CLOCK.now_ms()
    after = time.clock_gettime_ns(time.CLOCK_BOOTTIME) // 1_000_000

    assert before <= now <= after


def test_timer_fires_once_and_not_early(actor):
    deadline = CLOCK.now_ms() + 30
    GeventTimer(actor.actor_ref, CLOCK).set(deadline)

    wait_for_alarm(actor)
    gevent.sleep(0.05)

    assert len(actor.rung_ms) == 1
    assert actor.rung_ms[0] >= deadline


def test_timer_set_late_in_a_batch_does_not_fire_early(actor):
    time.sleep(0.1)  # the loop's own notion of now falls behind
    deadline = CLOCK.now_ms() + 50
    GeventTimer(actor.actor_ref, CLOCK).set(deadline)

    wait_for_alarm(actor)

    assert actor.rung_ms[0] >= deadline


def test_past_deadline_fires_immediately(actor):
    GeventTimer(actor.actor_ref, CLOCK).set(CLOCK.now_ms() - 1000)

    wait_for_alarm(actor)


def test_new_timer_replaces_the_previous_timer(actor):
    timer = GeventTimer(actor.actor_ref, CLOCK)
    timer.set(CLOCK.now_ms() + 10)
    deadline = CLOCK.now_ms() + 60
    timer.set(deadline)

    wait_for_alarm(actor)

    assert actor.rung_ms[0] >= deadline


def test_cancelled_timer_never_fires(actor):
    timer = GeventTimer(actor.actor_ref, CLOCK)
    timer.cancel()
    timer.set(CLOCK.now_ms() + 10)
    timer.cancel()
    timer.cancel()

    gevent.sleep(0.05)

    assert actor.rung_ms == []


# The time of a cluster


class Source:
    def __init__(self):
        self.ms = 5000

    def now_ms(self):
        return self.ms


def test_cluster_clock_tracks_the_source_clock_between_pauses():
    source = Source()
    clock = ClusterClock(25, source)
    started = clock.now_ms()

    for step in (0, 1, 25, 10):
        source.ms += step
        clock.now_ms()

    assert clock.now_ms() - started == 36
    clock.close()
    clock.close()


def test_pause_advances_the_cluster_clock_by_at_most_one_step():
    source = Source()
    clock = ClusterClock(25, source)
    started = clock.now_ms()

    source.ms += 3_600_000

    assert (clock.now_ms() - started, clock.now_ms() - started) == (25, 25)
    clock.close()


def test_cluster_clock_counts_idle_time_without_waking_the_loop():
    readings = []

    class Counting(MonotonicClock):
        def now_ms(self):
            readings.append(1)
            return super().now_ms()

    clock = ClusterClock(20, Counting())
    began, began_truly = clock.now_ms(), CLOCK.now_ms()
    gevent.sleep(0.5)
    took, took_truly = clock.now_ms() - began, CLOCK.now_ms() - began_truly
    clock.close()

    assert took >= 490
    assert took <= took_truly
    assert len(readings) < 20, "nothing wakes the loop to read a clock"
