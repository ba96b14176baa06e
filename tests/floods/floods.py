"""Floods of the cache beside everything that must survive them, with downtime and with wall clocks that jump.

The model knows only the store's invariant. Cached values, sessions and task results may be evicted, the last two
visibly. Whatever else the store has acknowledged stays until it expires, and it expires when the user expects.
"""

from collections import defaultdict
from functools import partial
from typing import NamedTuple
from unittest.mock import patch

from quorate.actors.errors import CommandRefused, Compacted
from quorate.raft.errors import QuorateError, UsageError
from quorate.raft.machines import kv_deadlines, kv_history, kv_leases, kv_quota
from quorate.raft.machines.kv import KeyValue
from quorate.transport_sim.world.checker_state import InvariantError
from tests.service.workload import Step, Workload
from tests.workers.queues import seed_queues
from tests.workers.releases import First

from .cache import Cache, Sessions
from .clocks import DAY_S, Clocks
from .keys import TIMEOUT_S, Keys
from .limits import Limits
from .programs import DelayedJobs, Locks, News, OwnKeys, Sizes

BUDGETS_BYTES = (24_000, 24_000, 40_000)
QUOTA_BYTES = 48_000  # enough for the programs' own keys, but not for a flood beside them
HISTORY_BYTES = 48_000  # likewise; the reserves of the queues alone take 25,000
SEGMENT_BYTES = 400_000  # a sixth is guaranteed to one entry
DOWNTIMES_S = (0, 2, 10, 2 * 3600, 3 * DAY_S, 21 * DAY_S)
ERRORS_S = (-30 * DAY_S, -3 * DAY_S, 3 * DAY_S, 90 * DAY_S)
ACTION_S = 0.1  # the mean time between two actions
BURST = 8  # actions before each step


class Group(NamedTuple):
    """A row of `KeyValue.group_usage`, without the name."""

    size_bytes: int = 0
    budget_bytes: int = 0
    evictions: int = 0
    losses: int = 0


class Floods(Workload):
    """Runs alone, with one worker on each host. The store is the machine, or runs beside a typed one."""

    has_harsh_steps = True

    @classmethod
    def prepare(cls, plan, rng):
        plan.machine = rng.pick((KeyValue, KeyValue, First))
        plan.min_segment_bytes = SEGMENT_BYTES
        plan.pauses = (0, 0.05, 0.3, 1)
        plan.config |= {"snapshot_entries": rng.pick((20, 50, 10_000)), "snapshot_tail_entries": 2}

    def __init__(self, service):
        super().__init__(service)
        self._rng = rng = service.rng.fork("floods")
        self._sizes = Sizes(rng.pick(BUDGETS_BYTES), is_paced=rng.happens(0.5))
        self._clocks = Clocks(service)
        self._disturbed_until_s = 0
        self._pending = []  # the worker of each action in flight
        parts = service, self._clocks, Keys(self._clocks, service.seen), self._start, self._sizes
        self._cache = Cache(*parts)
        self._programs = [
            self._cache,
            *(each(*parts) for each in (Sessions, Limits, OwnKeys, DelayedJobs, Locks, News)),
        ]
        seed_queues(service)
        max_expired = rng.pick((2, 8)) if self._sizes.is_paced else kv_leases.MAX_EXPIRED
        for module in (kv_leases, kv_deadlines):
            service.enter_context(patch.object(module, "MAX_EXPIRED", max_expired))
        history_limits = {"MAX_BYTES": HISTORY_BYTES, "_LEFT_BYTES": HISTORY_BYTES * 15 // 16}
        service.enter_context(patch.multiple(kv_history, **history_limits))

    def start(self):
        self.service.settle()
        self._run_to_end(self._set_sizes)
        self._act_repeatedly()

    def after_batch(self, site):
        log = site.host.node.log
        self._clocks.note_commit(log.term_at(log.commit_index) or 0)
        site.holder.loop.call_next(partial(self._cache.read_locally, site.holder))

    # Actions

    async def _set_sizes(self, worker):
        await worker.calls._command(kv_quota.set_quota(QUOTA_BYTES), TIMEOUT_S)
        await worker.calls._command(kv_quota.set_budget(self._sizes.budget_bytes), TIMEOUT_S)

    def before_step(self):
        for _ in range(BURST):
            self._act()

    def _act_repeatedly(self):
        if not self.service.is_ending:
            self._act()
            self.service.scheduler.after(int(2e6 * ACTION_S * self._rng.unit()), self._act_repeatedly)

    def _act(self):
        workers = [each for each in self.service.workers if each.is_open]
        if workers and len(self._pending) < 3 * BURST and self._rng.acts("command"):
            actions = [action for program in self._programs for action in program.actions()]
            self._start(self._rng.pick(workers), self._rng.pick(actions))

    def _start(self, worker, action):
        async def attempt():
            self._pending.append(worker)
            try:
                await action(worker)
            except QuorateError as error:
                self._check_error(worker, error)
            finally:
                self._pending.remove(worker)

        worker.loop.spawn(attempt)

    def _check_error(self, worker, error):
        if isinstance(error, Compacted):
            raise InvariantError("C7", f"cache traffic has ended a watch of {worker}: {error}") from error
        if isinstance(error, CommandRefused | UsageError) and worker.is_open:
            raise InvariantError("C6", f"a call of {worker} is refused: {error}") from error
        self.service.seen["calls that fail"] += 1

    def _run_to_end(self, *actions):
        """Run actions in a calm cluster, where none may fail."""
        worker = self._rng.pick(self.service.workers)
        left = list(actions)

        async def run(action):
            try:
                await action(worker)
            except QuorateError as error:
                self._check_error(worker, error)
                raise InvariantError("H10", f"without a fault, a call of {worker} raises {error!r}") from error
            left.remove(action)

        for action in actions:
            worker.loop.spawn(partial(run, action))
        self.service.expect("H10", lambda: left)

    # Steps

    def steps(self):
        steps = [Step("crash", self._stop_all)] * 3 + [Step("crash", self._crash), Step("crash", self._restart)]
        steps += [Step("clock-jump", self._jump_clock)] * 2 + [Step("pause", self._freeze)]
        return steps + [Step("partition", self._partition)] * (len(self.service.sites) > 1)

    def faults(self):
        return {name: partial(self._strike, action) for name, action in self.service.blows.actions().items()}

    def _strike(self, action, aim):
        self._disturb_for(aim.lasts_us / 1e6)
        action(aim)

    def _site(self):
        leader = self.service.cluster.leader()
        site = self.service.step_rng.pick(self.service.deployed_sites)
        return self.service.sites[leader.id] if leader and self.service.step_rng.happens(0.5) else site

    def _stop_all(self):
        service = self.service
        rng = service.step_rng
        if rng.happens(0.2):
            for worker in service.workers:
                worker.close()
            self._clocks.note_available([])
            service.expect("H11", lambda: service.workers)
        for site in service.deployed_sites:
            site.lose_power()
        service.run(0.02)
        downtime_s = rng.pick(DOWNTIMES_S)
        if downtime_s:  # no message stays in flight for that long
            for hold in list(service.network.holds):
                service.network.release(hold)
            service.run(0)
        service.log(f"the cluster is down for {downtime_s} s")
        self._clocks.skip(downtime_s)
        if "clock-jump" in service.plan.kinds and rng.strikes("clock-jump", 0.3):
            self._jump_clock()
        self._clocks.note_start()
        self._cache.note_start()
        sites = rng.shuffle(service.deployed_sites)
        is_partial = len(sites) > 2 and rng.happens(0.6 if self._clocks.errors_s else 0.15)
        self._boot(sites[: len(sites) // 2 + 1] if is_partial else sites)
        service.seen["starts without a majority of right clocks"] += not self._clocks.is_reliable
        for program in self._programs:
            self._start(rng.pick(service.workers), program.audit)
        service.run(rng.pick((3, 4) if is_partial else (0.5, 2, 2, 3)) * service.timeout_s)

    def _crash(self):
        self._site().lose_power()
        self._note_available()

    def _restart(self):
        """Kill a process, which starts again at once."""
        site = self._site()
        for worker in site.workers:
            worker.kill()
        self.service.run(0)
        self._note_available()
        self._boot([site])

    def _boot(self, sites):
        for site in sites:
            site.start()
        self._note_available()

    def _jump_clock(self):
        rng = self.service.step_rng
        host = self._site().host
        error_s = rng.pick(ERRORS_S)
        wrong = list(self._clocks.errors_s)
        if wrong and (rng.happens(0.5) or not self._clocks.may_be_wrong(host)):
            host = self.service.cluster.host(rng.pick(wrong))
            error_s = 0
        elif not self._clocks.may_be_wrong(host):
            return
        self.service.log(f"the wall clock of {host.id} is wrong by {error_s // DAY_S} days")
        self.service.seen[
            f"clocks that are {'corrected' if not error_s else 'ahead' if error_s > 0 else 'behind'}"
        ] += 1
        self._clocks.set_error(host, error_s)
        self._note_available()
        if len(self.service.sites) == 1:
            self.before_step()  # before the member's next heartbeat

    def _freeze(self):
        for worker in self._site().workers:
            worker.freeze()
            self.service.run(0.001)
            self._disturb_for(worker.thaws_s - self.service.now_s())

    def _partition(self):
        service = self.service
        id = self._site().host.id
        seconds = service.step_rng.pick((0.5, 1.5, 3)) * service.timeout_s
        service.log(f"{id} is cut off for {seconds:.1f} s")
        links = {link for other in service.sites if other != id for link in ((id, other), (other, id))}
        service.network.cut_for(links, int(seconds * 1e6))
        self._disturb_for(seconds)

    def _disturb_for(self, seconds):
        self._disturbed_until_s = max(self._disturbed_until_s, self.service.now_s() + seconds)
        self._note_available()
        self.service.scheduler.after(int(seconds * 1e6) + 2, self._note_available)

    def _note_available(self):
        is_disturbed = self.service.now_s() <= self._disturbed_until_s
        up = [worker.site.host.id for worker in self.service.workers if worker.is_open]
        self._clocks.note_available([] if is_disturbed else up)

    # Checks

    def why_unsettled(self):
        self._boot([site for site in self.service.deployed_sites if not site.workers])
        workers = self.service.workers
        return [f"{each} is not ready" for each in workers if each.is_frozen or each.process.why_not_ready()]

    def why_not_done(self):
        return [f"a call of {worker} has not returned" for worker in self._pending]

    def check(self):
        for program in self._programs:
            program.is_final = True
        self._run_to_end(*[program.audit for program in self._programs])
        usage = self.service.cluster.leader().machine.store.group_usage()
        groups = defaultdict(Group, {name.decode(): Group(*figures) for name, *figures in usage})
        for program in self._programs:
            program.check(groups)
        evictable_bytes = sum(group.size_bytes for name, group in groups.items() if name != "limits")
        if evictable_bytes > self._sizes.budget_bytes:
            raise InvariantError(
                "C6", f"the groups {dict(groups)} exceed the budget of {self._sizes.budget_bytes} bytes"
            )
