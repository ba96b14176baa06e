"""Guests from elsewhere at a calm, single member: when each side hangs up, and what the guest then says (H14)."""

from contextlib import contextmanager
from unittest.mock import patch

import pytest

from quorate.transport_sim.world.checker_state import InvariantError
from tests.support.drills import SEEDS
from tests.workers.guests import Guest
from tests.workers.scripts import drawn
from tests.workers.workers import Workers

pytestmark = [pytest.mark.contract("H14"), pytest.mark.parametrize("seed", SEEDS)]


@contextmanager
def visited(seed):
    """Yield the site of a sole member, and a function that starts a guest of it."""
    with drawn(seed, 1, Workers) as service:
        service.settle()
        service.buffer_bytes = 1 << 17
        (site,) = service.deployed_sites
        guests = []

        def new_guest(mishap=None):
            guest = Guest(site, f"g{len(guests)}", is_drilled=True)
            guest.mishap = mishap
            guests.append(guest)
            return guest

        try:
            yield site, new_guest
        finally:
            for guest in guests:
                guest.vanish()


def _reset(pipe, cluster, index):
    pipe.reset()
    return cluster, index


def _stall(pipe, cluster, index):
    pipe.stall()
    return cluster, index


_MISHAPS = {
    "belongs to another cluster": lambda pipe, cluster, index: (1, index),
    "lags behind": lambda pipe, cluster, index: (cluster, 2**40),
    "does not answer": _reset,
}


def _require(condition, otherwise):
    if not condition:
        raise InvariantError("H14", otherwise)


def _expect_reason(guest, words, seconds):
    why_not_ready = guest.process.why_not_ready
    guest.service.expect("H14", lambda: words not in why_not_ready() and f"{guest} says {why_not_ready()!r}", seconds)


def _check_staleness(*guests):
    for guest in guests:
        _require(guest.process.staleness_s < 1, f"{guest} reports a staleness of {guest.process.staleness_s} s")


def test_guest_leaves_only_a_silent_or_wrong_member_and_says_why(seed):
    with visited(seed) as (site, new_guest):
        service = site.service
        steady = new_guest()
        forgotten = new_guest()
        steady.skew_ms = 1_000_000  # ahead, so that a time that is not translated seems old
        service.expect("H14", lambda: steady.process.why_not_ready() or forgotten.process.why_not_ready(), 1.5)
        _check_staleness(steady, forgotten)
        connection = steady.connection
        steady.skew_ms += 60_000  # as after a suspend
        stalled = forgotten.connection
        stalled.stall()
        stalled_s = service.now_s()

        interrupted = new_guest()
        service.expect("H14", interrupted.process.why_not_ready, 1.5)
        interrupted.reset()  # nothing may be sent on that pipe any more

        unheard = new_guest(_stall)
        for words, mishap in _MISHAPS.items():
            guest = new_guest(mishap)
            _expect_reason(guest, words, 0.3)
            guest.vanish()
        _expect_reason(unheard, "does not answer", 2.3)
        unheard.vanish()
        interrupted.vanish()

        service.expect("H14", lambda: not stalled.is_closed and f"{forgotten} stays with a silent member", 2.2)
        _require(service.now_s() - stalled_s > 2.8, f"{forgotten} leaves a member that may only be holding the GIL")
        forgotten.vanish()
        service.run(0.2)
        _require(not connection.is_closed, f"{steady} leaves a healthy member")
        _check_staleness(steady)


def test_guest_stays_with_a_member_that_is_only_briefly_unready(seed):
    """A guest stays with a member that is briefly unready, as during a leadership transfer, but no longer."""
    with visited(seed) as (site, new_guest):
        service = site.service
        guest = new_guest()
        service.expect("H14", guest.process.why_not_ready, 1.5)
        owner = site.holder.process.owner
        connection = guest.connection
        unready = patch.object(site.runtime.state, "why_not_ready", lambda: "it has lost touch")
        with unready:
            owner.wake()
            service.run(0.01)
        service.run(0.2)
        _require(not connection.is_closed, f"{guest} loses a member that was unready for a moment")
        attached = len(owner.attached)
        with unready:
            _expect_reason(guest, "is not ready: it has lost touch", service.timeout_s + 0.5)
            _require(len(owner.attached) < attached, f"the member keeps {guest} after hanging up")
        guest.vanish()
