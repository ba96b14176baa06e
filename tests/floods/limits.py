"""Rate limits of all three strategies, while new limits flood their space (contract J5)."""

from dataclasses import dataclass, field
from functools import partial

from quorate.limits.windows import FixedWindow, MovingWindow, SlidingWindow
from quorate.raft.machines import kv_quota
from quorate.transport_sim.world.checker_state import InvariantError

from .clocks import DAY_S, Moment, Span
from .keys import TIMEOUT_S
from .programs import Program

STRATEGIES = FIXED, MOVING, SLIDING = "fixed", "moving", "sliding"
MIN_LIMIT_BYTES = 600  # what a limit takes of its space
STRICTNESS = 1 / 16  # of its period, by which a moving window may keep a hit for longer while the space is full


@dataclass(eq=False)
class Hit:
    """Until it returns, and for ever if it fails, a hit may count from any later moment."""

    began: Moment
    span: Span | None = None
    is_admitted: bool | None = None


@dataclass
class Limit:
    strategy: str
    name: str
    amount: int
    period_s: int
    hits: list[Hit] = field(default_factory=list, repr=False)

    async def ask(self, calls):
        if self.strategy == FIXED:
            return await FixedWindow(calls, self.name, TIMEOUT_S).add(self.period_s, 1) <= self.amount
        window = MovingWindow if self.strategy == MOVING else SlidingWindow
        return await window(calls, self.name, TIMEOUT_S, self.period_s).acquire(self.amount, 1)

    def memory_s(self, is_flooded):
        """Return how long a hit may count."""
        if self.strategy == MOVING and is_flooded:
            return self.period_s * (1 + STRICTNESS)
        return 2 * self.period_s if self.strategy == SLIDING else self.period_s


class Limits(Program):
    """In a run with a flood, the space fills up, and a limit without hits may then be refused."""

    def __init__(self, *parts):
        super().__init__(*parts)
        rng = self.rng
        periods_s = (1, 3, 3600, 3600, 2 * DAY_S)
        self._limits = [Limit(each, each, rng.between(1, 4), rng.pick(periods_s)) for each in STRATEGIES]
        self._floods = rng.pick((0, 0, 1))
        self._is_flooded = False
        self._refusals = 0  # for lack of space

    def actions(self):
        return [self._burst] * 3 + [self._flood] * self._floods

    async def audit(self, worker):
        await self._hit(self.rng.pick(self._limits), worker)

    def check(self, groups):
        if groups["limits"].evictions or groups["limits"].losses < self._refusals:
            raise InvariantError("J5", f"the store reports {groups['limits']}, after {self._refusals} refused hits")

    async def _burst(self, worker):
        limit = self.rng.pick(self._limits)
        for _ in range(self.rng.between(1, 3)):
            self.start(worker, partial(self._hit, limit))

    async def _flood(self, worker):
        self._floods = 0
        self._is_flooded = True
        period_s = self.rng.pick((3, 3600, 30 * DAY_S))
        for _ in range(self.sizes.budget_bytes // MIN_LIMIT_BYTES):
            strategy = self.rng.pick((FIXED, FIXED, MOVING, MOVING, MOVING, SLIDING))
            limit = Limit(strategy, f"flood {next(self.numbers)}", 2, period_s)
            self.start(worker, partial(self._hit, limit))
        self._limits.append(limit)
        await worker.loop.sleep(0.1)
        # Usually a little space is left, in which the existing limits could grow.
        await worker.calls._command(kv_quota.set_budget(self.sizes.budget_bytes - 2 * MIN_LIMIT_BYTES), TIMEOUT_S)

    async def _hit(self, limit, worker):
        hit = Hit(self.clocks.now())
        limit.hits.append(hit)
        hit.is_admitted = await limit.ask(worker.calls)
        if hit.is_admitted or limit.strategy == FIXED:  # other refusals need no write
            hit.span = self.clocks.note_write(hit.began)
        if hit.is_admitted:
            self._check_admission(limit, hit)
        else:
            self._check_refusal(limit, hit)

    def _may_count(self, limit, hit):
        """Return the other hits that may count against one."""
        memory_s = limit.memory_s(self._is_flooded)
        others = [each for each in limit.hits if each is not hit]
        if limit.strategy != FIXED:
            others = [each for each in others if each.is_admitted is not False]
        left = [each for each in others if not (each.span and self.clocks.had_passed(memory_s, each.span, hit.began))]
        if limit.strategy == MOVING:
            return left
        # A hit counts for as long as the one that began its period, even if a sole member's clock was set back between.
        return [each for each in others if each in left or any(_is_set_back(first, each) for first in left)]

    def _recent(self, limit):
        """Return the admitted hits that are certainly less than a period old."""
        admitted = [each for each in limit.hits if each.is_admitted]
        return [each for each in admitted if not self.clocks.may_have_passed(limit.period_s, each.began)]

    def _is_in_first_period(self, limit):
        return not self.clocks.may_have_passed(limit.period_s, limit.hits[0].began)

    def _check_admission(self, limit, hit):
        recent = self._recent(limit)
        # The time of one period may overlap two periods of the strategies that have them.
        most = limit.amount if limit.strategy == MOVING or self._is_in_first_period(limit) else 2 * limit.amount
        if len(recent) > most:
            times_s = [round(each.began.virtual_s, 4) for each in recent]
            raise InvariantError("J5", f"{limit} admits too many hits, at {times_s}")
        self.seen["hits admitted beside a full space"] += bool(self._refusals and len(recent) > 1)

    def _check_refusal(self, limit, hit):
        if len(self._may_count(limit, hit)) >= limit.amount:
            self.seen[f"hits over a {limit.strategy} limit"] += 1
            return
        earlier = [each for each in self._recent(limit) if each.span.ended.virtual_s < hit.began.virtual_s]
        is_stored = earlier and (limit.strategy != FIXED or self._is_in_first_period(limit))
        if is_stored or not self._is_flooded:
            raise InvariantError("J5", f"{limit} refuses a hit from {hit.began.virtual_s:.4f} without a reason")
        self._refusals += 1
        self.seen["hits refused for lack of space"] += 1


def _is_set_back(earlier, later):
    """Whether the wall clock showed a later time at one hit than at the next."""
    return earlier.began.virtual_s < later.began.virtual_s and earlier.began.wall_s > later.began.wall_s
