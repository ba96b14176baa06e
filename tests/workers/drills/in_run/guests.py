"""Guests from elsewhere at a calm, single member: when each side hangs up, and what the guest then says (H14)."""

from unittest.mock import patch

from quorate.transport_sim.world.checker_state import InvariantError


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


def drill_guests(site, new_guest):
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
    _lose_readiness(site, steady)


def _lose_readiness(site, guest):
    """A guest stays with a member that is briefly unready, as during a leadership transfer, but no longer."""
    service = site.service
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
