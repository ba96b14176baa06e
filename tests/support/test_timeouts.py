"""Test timeouts stretch on a busy machine, but stay bounded."""

import sys
import time

import gevent
import pytest

from tests.support import time_lapse, timeouts

time_lapse.install()


@pytest.mark.parametrize(("share", "lasts_s"), [(1.0, 10), (0.25, 40)])
def test_timeout_scales_with_machine_load(monkeypatch, share, lasts_s):
    now = [100.0]
    monkeypatch.setattr(timeouts, "_share", lambda: share)
    waiting = timeouts.ScaledDeadline(10, lambda: now[0])

    while not waiting.expired:
        now[0] += 1

    assert now[0] == 100 + lasts_s + 1


def test_cpu_share_is_between_0_and_1():
    assert 0 < timeouts._share() <= 1


def test_slow_call_warnings_are_filtered_from_stderr():
    slow = "Counter of node n1 was slow: apply command add took 108 ms, at entry 6; the node did nothing else meanwhile"
    program = "import sys; print(*sys.argv[1:], sep=chr(10), file=sys.stderr)"

    ran = timeouts.run([sys.executable, "-c", program, slow, "something else"], 60, {})

    assert ran.stderr == "something else\n"


def test_time_lapse_skips_an_hour_and_fires_timers_in_order(monkeypatch):
    gevent.sleep(0)  # the loop is about to wait, and continues there
    began_s, rang = time.monotonic(), []
    passing = time_lapse.lapse(monkeypatch)
    next(passing)
    try:
        here_s = time.monotonic()
        slow = gevent.spawn_later(3600, rang.append, "slow")
        gevent.spawn_later(60, rang.append, "quick")
        slow.join()
        assert rang == ["quick", "slow"]
        assert 3600 <= time.monotonic() - here_s < 3700
    finally:
        next(passing, None)
        monkeypatch.undo()
    assert time.monotonic() - began_s < 3600
