"""The hosts' wall clocks, and the times between which a TTL or a delay may end.

Downtime is skipped: the wall clocks move on, and virtual time does not. So real time is virtual time plus the skips.
"""

from __future__ import annotations

import math
from typing import NamedTuple

DAY_S = 24 * 3600
EARLY_S = 0.11  # by which a TTL may end early, on top of the skew between right clocks
LATE_S = 0.5  # by which it may end late on the wall clock, on top of that skew
STAMP_S = 0.005  # the rounding of log time
RECOVERY_S = 2.0  # after which the cluster has noticed that a clock is right again, or that a voter is back


class Moment(NamedTuple):
    """What is known at some moment.

    Attributes:
        virtual_s: the time without skipped downtime. Log time is never faster.
        fastest_s: real time, plus a sole member's forward jumps.
        wall_s: real time, or a sole member's clock.
        term: that of the latest committed entry.
        logged_s: log time has certainly advanced by this much.
        noticed: the latest moment whose time the store must have noticed: a write has followed it, or a start.
    """

    virtual_s: float
    fastest_s: float
    wall_s: float
    term: int
    logged_s: float
    noticed: Moment | None = None


class Span(NamedTuple):
    """The call that has begun a TTL.

    Attributes:
        ended: its `logged_s` is an upper bound.
        was_reliable: whether a majority with right clocks was available throughout.
    """

    began: Moment
    ended: Moment
    was_reliable: bool


class Clocks:
    """Sets the wall clocks, and judges expiry.

    Attributes:
        errors_s: by host id, how wrong each wrong clock is.
    """

    def __init__(self, service):
        self.errors_s = {}
        self._service = service
        self._hosts = service.cluster.hosts
        self._is_sole = len(self._hosts) == 1
        self._skipped_s = 0
        self._jumped_s = 0
        self._corrected_s = {}
        self._reliable_from_s = 0
        self._noticed = Moment(0, 0, 0, 0, 0)
        self._term = 0
        self._logged_s = 0
        self._logged_term = 0
        self._logged_until_s = 0
        rng = service.rng.fork("clocks")
        max_skew_ms = rng.pick((0, 0, 30, 2000))
        skews_ms = [rng.between(-max_skew_ms, max_skew_ms) for _ in self._hosts]
        for host, skew_ms in zip(self._hosts, skews_ms, strict=True):
            host.wall.skew_ms = skew_ms
        self._skew_s = (max(skews_ms) - min(skews_ms)) / 1000

    # Faults

    def skip(self, seconds):
        """Let time pass while all hosts are down."""
        self._skipped_s += seconds
        for host in self._hosts:
            host.wall.skew_ms += 1000 * seconds

    def may_be_wrong(self, host):
        """Whether the wrong clocks would still be a minority. A clock that was just corrected still counts."""
        recent = {id for id, at_s in self._corrected_s.items() if at_s + RECOVERY_S > self._service.now_s()}
        return self._is_sole or 2 * len({host.id, *self.errors_s, *recent}) < len(self._hosts)

    def set_error(self, host, error_s):
        """Make a clock jump, so that it is wrong by this much."""
        by_s = error_s - self.errors_s.pop(host.id, 0)
        host.wall.skew_ms += 1000 * by_s
        if error_s:
            self.errors_s[host.id] = error_s
        else:
            self._corrected_s[host.id] = self._service.now_s()
        if self._is_sole:
            self._jumped_s += max(by_s, 0)
            self._reliable_from_s = self._service.now_s() + RECOVERY_S

    # Observations

    def note_available(self, ids):
        """Take note of the hosts that are up, and that no fault keeps from answering."""
        has_right_majority = 2 * len(set(ids) - set(self.errors_s)) > len(self._hosts)
        if self.errors_s and not (self._is_sole or has_right_majority):
            self._reliable_from_s = math.inf
        elif self._reliable_from_s == math.inf:
            self._reliable_from_s = self._service.now_s() + RECOVERY_S

    def note_start(self):
        """Take note that all hosts are down, and some are about to start."""
        self._reliable_from_s = self._service.now_s()
        self._noticed = self.now()._replace(noticed=None)

    def note_commit(self, term):
        self._term = max(self._term, term)

    def note_write(self, began):
        """Take note that a write was acknowledged, and return its span."""
        now = self.now()
        if self._noticed.virtual_s < began.virtual_s:
            self._noticed = began._replace(noticed=None)
        if self._logged_term != self._term:  # an election may lose any amount of log time
            self._logged_term = self._term
            self._logged_until_s = now.virtual_s
        elif began.virtual_s > self._logged_until_s:
            self._logged_s += began.virtual_s - self._logged_until_s
            self._logged_until_s = began.virtual_s
        ended = now._replace(logged_s=self._logged_s + now.virtual_s - self._logged_until_s)
        return Span(began, ended, self._reliable_from_s <= began.virtual_s)

    def now(self):
        virtual_s = self._service.now_s()
        real_s = virtual_s + self._skipped_s
        wall_s = real_s + sum(self.errors_s.values()) if self._is_sole else real_s
        return Moment(virtual_s, real_s + self._jumped_s, wall_s, self._term, self._logged_s, self._noticed)

    # Verdicts

    @property
    def is_reliable(self):
        """Whether the cluster must know the time now."""
        return self._reliable_from_s <= self._service.now_s()

    def may_have_passed(self, ttl_s, since):
        """Whether a TTL may have ended by now, if it began at a moment or later."""
        return self.now().fastest_s - since.fastest_s >= ttl_s - self._skew_s - EARLY_S

    def may_have_passed_in_log(self, ttl_s, since):
        return self._service.now_s() - since.virtual_s >= ttl_s - STAMP_S

    def had_passed(self, ttl_s, span, began):
        """Whether a TTL had certainly ended for a call that began at a moment, and returns now."""
        if began.logged_s - span.ended.logged_s > ttl_s + STAMP_S:
            return True
        noticed = began.noticed
        is_reliable = span.was_reliable and self._reliable_from_s <= noticed.virtual_s
        return is_reliable and noticed.wall_s - span.ended.wall_s > ttl_s + self._skew_s + LATE_S
