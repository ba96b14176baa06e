"""Waiting for a condition, with a timeout that grows with the machine's load."""

import asyncio
from itertools import repeat

import gevent

from tests.support.timeouts import ScaledDeadline

T = 30.0  # a timeout that only a hang reaches
PAUSE_S = 0.01
MAX_PAUSE_S = 0.1


def until(condition, what="", timeout=T, *, pause_s=None, sleep=gevent.sleep, clock=None):
    """Return the first true result of `condition`, or fail the test. Other greenlets run meanwhile.

    Args:
        what: describes the wait in the failure. A function is called only then.
        pause_s: a fixed pause instead of growing ones, for a brief state or a condition that drives the work.
        sleep, clock: for code that runs outside gevent, or in simulated time.
    """
    deadline = ScaledDeadline(timeout, clock)
    pauses_s = _growing_pauses() if pause_s is None else repeat(pause_s)
    while not (result := condition()):
        assert not deadline.expired, _failure(what, timeout)
        sleep(next(pauses_s))
    return result


async def async_until(condition, what="", timeout=T):
    """Like `until`, without blocking the asyncio loop."""
    deadline = ScaledDeadline(timeout)
    while not (result := condition()):
        assert not deadline.expired, _failure(what, timeout)
        await asyncio.sleep(PAUSE_S)
    return result


def _growing_pauses():
    """Yield pauses of about a tenth of the wait so far: asking daemons 100 times a second takes a third of a CPU."""
    pause_s = PAUSE_S
    while True:
        yield pause_s
        pause_s = min(1.1 * pause_s, MAX_PAUSE_S)


def _failure(what, timeout):
    return f"not within {timeout:g} s {what() if callable(what) else what}"
