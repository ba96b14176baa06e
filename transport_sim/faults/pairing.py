"""Pairs the states of `states.py` with faults and with each other, and prefers the pairs that are rare.

A run is a function of its seed, so it cannot know what other runs have reached. It goes by its own counts, and the seed
breaks the ties in rotation: consecutive seeds favour different states, and try different partners first.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Mapping
from functools import partial

from quorate.transport_sim.cluster import Cluster
from quorate.transport_sim.world.host import Host
from quorate.transport_sim.world.rng import RandomSource

from .blows import SLOW_TO_PROVOKE, Action, Aim, prolong
from .states import FAULTS, STATES, Work
from .tracker import Moment, Tracker

BURST = 2  # strikes without progress in between, so that one can hit what another has set off
PROGRESS_ENTRIES = 5  # committed after the last fault has ended, before the next burst
FAVOURED_PERIOD = 7  # a state is favoured by every seventh seed; coprime to the periods of the focuses and the mixes
FAVOURED_SHARE = 0.5  # of the occurrences of such a state, until it has been struck
STEADY = 0.25  # any other state is struck at its nth occurrence with this probability over n
EAGER = 1.5  # the same, for a source that is armed only briefly
FAULT_SHARE = 0.6  # of the strikes; the others provoke states
PROVOKED = 2  # states in one strike
OWN_SHARE = 0.7  # of the strikes, which hit the member itself rather than its counterpart
TIMEOUTS = (0.2, 0.6, 1.5, 3)  # how long a fault or a prolonged state lasts, at most

_PLACES = {name: place for place, name in enumerate(STATES)}


class Pairing:
    """Strikes as states begin, while it is armed.

    Args:
        kinds: the kinds of faults that the run may have.
        is_allowed: returns whether other sources leave room for a strike now.
    """

    def __init__(
        self, cluster: Cluster, tracker: Tracker, kinds: Collection[str], is_allowed: Callable[[], bool] = lambda: True
    ) -> None:
        self._cluster = cluster
        self._scheduler = cluster.scheduler
        self._rng = cluster.rng  # until it is armed
        self._tracker = tracker
        self._kinds = kinds
        self._is_allowed = is_allowed
        self._actions: dict[str, Action] = {}
        self._struck: Counter[str] = Counter()
        self._tried: Counter[tuple[str, str]] = Counter()
        self._eagerness = 0.0
        self._strikes_left = 0
        self._struck_us = -1
        self._calm_us = 0  # when the last fault ends
        self._goal: int | None = None  # the number of committed entries that allows the next burst
        tracker.listeners.append(self._on_begin)

    def arm(self, actions: Mapping[str, Action], rng: RandomSource, eagerness: float = EAGER) -> None:
        """Strike with these actions from now on. Each is named after the fault or the state that it causes."""
        if "worst-moment" in self._kinds:
            self._actions = {name: act for name, act in actions.items() if name in STATES or name in self._kinds}
            self._rng = rng
            self._eagerness = eagerness
            self._strikes_left = BURST

    def disarm(self) -> None:
        self._actions = {}

    def wait_out(self) -> None:
        """Disarm, and run until the last fault has ended."""
        self.disarm()
        if self._scheduler.now_us < self._calm_us:
            self._scheduler.run_until(self._calm_us)

    def await_state(self, partner: str, within_us: int) -> Moment | None:
        """Run until a state begins that has not met this partner yet, for a caller that then causes it."""
        found: list[Moment] = []

        def note(moment: Moment) -> None:
            name = moment.state.name
            if not self._meetings(name, partner) and (self._is_favoured(name) or moment.state.awaits is Work.MACHINE):
                self._tried[name, partner] += 1
                found.append(moment)

        self._tracker.listeners.append(note)
        self._scheduler.run_until(self._scheduler.now_us + within_us, lambda: bool(found))
        self._tracker.listeners.remove(note)
        return found[0] if found else None

    def _on_begin(self, moment: Moment) -> None:
        if not self._actions or self._scheduler.now_us == self._struck_us:
            return
        if moment.state.name == "replication" and self._strikes_left < BURST and self._has_progressed(moment.host):
            self._strikes_left = BURST
        if self._strikes_left and self._rng.unit() < self._share(moment.state.name):
            self._scheduler.next(partial(self._strike, moment))

    def _has_progressed(self, leader: Host) -> bool:
        if self._scheduler.now_us < self._calm_us:
            return False
        committed = leader.node.log.commit_index
        if self._goal is None:
            self._goal = committed + PROGRESS_ENTRIES
        return committed >= self._goal

    def _is_favoured(self, name: str) -> bool:
        return (self._rng.seed + _PLACES[name]) % FAVOURED_PERIOD == 0

    def _share(self, name: str) -> float:
        strikes = self._struck.get(name, 0)
        if not strikes and self._is_favoured(name):
            return FAVOURED_SHARE
        if self._tracker.seen["replication"] < PROGRESS_ENTRIES:
            return 0.0  # at first every state looks rare
        return self._eagerness / self._tracker.seen[name] / (1 + strikes)

    def _strike(self, moment: Moment) -> None:
        name = moment.state.name
        now_us = self._scheduler.now_us
        may_strike = self._actions and now_us > self._struck_us and self._is_allowed()
        if not may_strike or self._tracker.current(moment.host, name) is None:
            return
        # A strike that shrinking leaves out still takes its turn, so that the later ones keep theirs.
        self._struck[name] += 1
        rng = self._rng.fork(f" {name} {self._struck[name]}")
        faults = self._rarest(name, FAULTS)[:1]
        states = self._rarest(name, STATES)[:PROVOKED]
        partners = faults if faults and (not states or rng.happens(FAULT_SHARE)) else states
        timeouts = max(TIMEOUTS) if SLOW_TO_PROVOKE.intersection(partners) else rng.pick(TIMEOUTS)
        lasts_us = int(timeouts * self._cluster.timeout_us * (1 + rng.unit()) / 2)
        self._strikes_left -= 1
        self._struck_us = now_us
        self._calm_us = max(self._calm_us, now_us + lasts_us)
        self._goal = None
        if not rng.strikes("worst-moment"):
            return
        host = moment.host if rng.happens(OWN_SHARE) else self._counterpart(moment, rng)
        aim = Aim(host, moment.process if host is moment.host else None, lasts_us, rng)
        if partners is states:
            prolong(self._cluster, moment, lasts_us, self._kinds)
        for partner in partners:
            self._tried[name, partner] += 1
            if rng.strikes(partner) if partner in FAULTS else rng.acts("provocation"):
                self._actions[partner](aim)

    def _counterpart(self, moment: Moment, rng: RandomSource) -> Host:
        others = [host for host in self._cluster.hosts if host is not moment.host and host.actor is not None]
        named = [host for host in others if host.id == moment.counterpart]
        return rng.pick(named or others or [moment.host])

    def _meetings(self, name: str, partner: str) -> int:
        return self._tracker.pairs[name, partner] + self._tried[name, partner]

    def _rarest(self, name: str, among: Collection[str]) -> list[str]:
        """Return the possible partners of a state, first those that it has met least."""
        partners = [each for each in among if each in self._actions and each != name]
        if not partners:
            return []
        # Each lap skips one place, so that no period of the seeds stays in step with this one.
        laps, offset = divmod(self._rng.seed + _PLACES[name], len(partners))
        first = (laps + offset) % len(partners)
        return sorted(partners[first:] + partners[:first], key=partial(self._meetings, name))
