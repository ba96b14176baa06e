"""Records which faults were active when, and checks that writes continued whenever they should have.

The liveness guarantee applies while conditions are stable and a majority of the voters is healthy:

- they are running, and reach each other in both directions without loss or delay;
- their disks have free space and complete every write;
- at least one of them is a full voter;
- every other voter is connected in both directions to all of them, or to none.

Writes then resume within 20 times the sum of an election timeout and their longest sync, plus a lease promise.
"""

from contextlib import contextmanager
from itertools import combinations, pairwise
from typing import NamedTuple

from tests.support.timeouts import Stopwatch

ELECTION_TIMEOUT_S = 1.0  # the default
LEASE_PROMISE_S = 0.5  # longer than the default, so that leases are held
TIMEOUTS = 20


class Out(NamedTuple):
    """A member does not run, or its disk is full or completes nothing."""

    member: str


class Slow(NamedTuple):
    """Each sync of a member takes so long."""

    member: str
    sync_s: float


class Cut(NamedTuple):
    """What one host sends to another is lost."""

    sender: str
    receiver: str


class Poor(NamedTuple):
    """What one host sends to another is lost in part, or comes late."""

    sender: str
    receiver: str


class Changing(NamedTuple):
    """Members are added or removed: what a majority is may change at any moment."""


class Moment(NamedTuple):
    """What is so from a moment on."""

    at_s: float
    voters: frozenset
    wrong: frozenset


class Stall(NamedTuple):
    """No write succeeded between two moments, though one should have within a time."""

    from_s: float
    to_s: float
    bound_s: float
    moment: Moment

    def __str__(self):
        wrong = ", ".join(map(repr, sorted(self.moment.wrong, key=repr))) or "nothing was wrong"
        voters = "+".join(sorted(self.moment.voters))
        return (
            f"no write succeeded from {self.from_s:.1f} to {self.to_s:.1f} s, and {self.bound_s:.1f} s should do for "
            f"{voters}: {wrong}"
        )


class Conditions:
    """Takes note of what is wrong, as it comes and goes.

    Args:
        voters: at first.
        clock: tells the time in seconds; that of a machine which is not busy when None.

    Attributes:
        now_s: what time it is.
        moments: each change of anything.
    """

    def __init__(self, voters, clock=None):
        stopwatch = Stopwatch()
        clock = clock or (lambda: stopwatch.seconds)
        self._clock = clock
        self._voters = frozenset(voters)
        self._wrong = []
        self.moments = []
        self._note()

    @property
    def now_s(self):
        return self._clock()

    def begin(self, *wrong):
        self._wrong += wrong
        self._note()

    def end(self, *wrong):
        for each in wrong:
            self._wrong.remove(each)
        self._note()

    @contextmanager
    def during(self, *wrong):
        """These are so in a `with` statement."""
        self.begin(*wrong)
        try:
            yield
        finally:
            self.end(*wrong)

    def vote(self, voters):
        """These count from now on."""
        if self._voters != frozenset(voters):
            self._voters = frozenset(voters)
            self._note()

    def _note(self):
        self.moments.append(Moment(self._clock(), self._voters, frozenset(self._wrong)))


def bound_s(moment, witnesses=()):
    """Within which time writes must succeed again; None when nothing is promised."""
    wrong = moment.wrong
    if Changing() in wrong:
        return None
    out = {each.member for each in wrong if isinstance(each, Out)}
    syncs = [
        max([each.sync_s for each in wrong if isinstance(each, Slow) and each.member in majority], default=0.0)
        for majority in combinations(sorted(moment.voters - out), len(moment.voters) // 2 + 1)
        if set(majority) - set(witnesses) and _are_linked(majority, moment)
    ]
    return TIMEOUTS * (ELECTION_TIMEOUT_S + min(syncs)) + LEASE_PROMISE_S if syncs else None


def _are_linked(majority, moment):
    """Whether these reach each other, and each other voter all or none of them."""
    cut = {frozenset(each) for each in moment.wrong if isinstance(each, Cut)}
    poor = {frozenset(each) for each in moment.wrong if isinstance(each, Poor)}
    if any(frozenset(pair) in cut | poor for pair in combinations(majority, 2)):
        return False
    for other in moment.voters - set(majority):
        links = {frozenset((other, member)) for member in majority}
        if links & poor - cut or len(links & cut) not in (0, len(links)):
            return False
    return True


def stalls(moments, written_s, end_s, witnesses=()):
    """Where no write succeeded for too long.

    Args:
        moments: as `Conditions` has them.
        written_s: when writes succeeded, of somebody who always writes.
        end_s: until when.
        witnesses: who of the voters has no state machine.
    """
    return [
        Stall(from_s, to_s, bound, moment)
        for moment, until_s, bound in _stretches(moments, end_s, witnesses)
        for from_s, to_s in pairwise([moment.at_s, *_between(written_s, moment.at_s, until_s), until_s])
        if to_s - from_s > bound
    ]


def judged(moments, end_s):
    """How often nothing changed for so long that a stall would have been noticed."""
    return sum(until_s - moment.at_s > bound for moment, until_s, bound in _stretches(moments, end_s))


def _stretches(moments, end_s, witnesses=()):
    """Each time in which nothing changed and writes were promised: (moment, its end, bound)."""
    for moment, until_s in zip(moments, [*(each.at_s for each in moments[1:]), end_s], strict=True):
        bound = bound_s(moment, witnesses)
        if bound is not None:
            yield moment, until_s, bound


def _between(times_s, from_s, to_s):
    return [at_s for at_s in times_s if from_s < at_s < to_s]
