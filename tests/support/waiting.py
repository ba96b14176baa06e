"""Waiting for a condition, with a timeout that grows with the machine's load."""

import asyncio

import gevent

from tests.support.timeouts import ScaledDeadline

T = 30.0  # a timeout that only a hang reaches
PAUSE_S = 0.01


def until(condition, what="", timeout=T, *, pause_s=PAUSE_S, sleep=gevent.sleep, clock=None):
    """Return the first true result of `condition`, or fail the test. Other greenlets run meanwhile.

    Args:
        what: describes the wait in the failure. A function is called only then.
        sleep, clock: for code that runs outside gevent, or in simulated time.
    """
    deadline = ScaledDeadline(timeout, clock)
    while not (result := condition()):
        assert not deadline.expired, _failure(what, timeout)
        sleep(pause_s)
    return result


async def async_until(condition, what="", timeout=T):
    """Like `until`, without blocking the asyncio loop."""
    deadline = ScaledDeadline(timeout)
    while not (result := condition()):
        assert not deadline.expired, _failure(what, timeout)
        await asyncio.sleep(PAUSE_S)
    return result


def _failure(what, timeout):
    return f"not within {timeout:g} s {what() if callable(what) else what}"
