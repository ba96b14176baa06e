"""A simulated service, and the step loop that drives all its workloads."""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from contextlib import ExitStack
from itertools import count
from types import TracebackType
from typing import cast

from quorate.actors.log import MUTED
from quorate.actors.runtime.loop import VIRTUAL_CLOCK
from quorate.raft.changes import Change
from quorate.raft.errors import StateDiffers
from quorate.transport_sim.checks.machine_conditions import check_final_states
from quorate.transport_sim.deploys import SCHEMA_SEGMENT_BYTES
from quorate.transport_sim.faults.blows import Blows, prolong
from quorate.transport_sim.faults.kinds import KINDS
from quorate.transport_sim.faults.operator import Operator
from quorate.transport_sim.faults.pairing import Pairing
from quorate.transport_sim.faults.tracker import Tracker
from quorate.transport_sim.recovery import Recovery
from quorate.transport_sim.workloads.ledger import Ledger
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.exemptions import Exemption
from quorate.transport_sim.world.host import Host
from quorate.transport_sim.world.network import NetworkConditions
from quorate.transport_sim.world.rng import RandomSource
from quorate.transport_sim.world.watchers import Reply
from quorate.typed.snapshots import UnreadableField

from .cache_ports import cache_ports
from .environment import Environment, Plan
from .worker import Site, Worker
from .workload import Workload

SETTLE_SHARE = 0.2  # of the steps, before which the service recovers
MAX_RACE_S = 0.005  # between putting work in flight and the step that disturbs it
TIMED_SHARE = 0.3  # of the steps, which wait for a state to begin
ARMED_SHARE = 0.7  # of the steps, whose consequences meet further faults
MAX_PROLONGED_US = 50_000  # harmless even in a gentle run
STORY_LINES = 60


class AbandonedError(Exception):
    """A workload has left the service in a state from which no member is meant to recover, so the run ends."""


def draw_plan(
    rng: RandomSource, members: int, workloads: Sequence[type[Workload]], kinds: Collection[str] = KINDS
) -> Plan:
    """Return the plan that these workloads agree on."""
    plan = Plan(members, workloads=workloads, kinds=kinds)
    for workload in workloads:
        workload.prepare(plan, rng.fork(f" {workload.__name__}"))
    if plan.machine is not None:
        plan.min_segment_bytes = max(plan.min_segment_bytes, SCHEMA_SEGMENT_BYTES)
    return plan


class Service(Environment, ExitStack):
    """The hosts, their workers and the workloads. Time may pass only inside its `with` block.

    `ServiceRun` calls `play`. A test may instead script the sites itself, under the same checks.

    Attributes:
        sites: the hosts, by id.
        ledgers: their commands' outcomes are checked at the end.
        is_ending: whether the programs should begin nothing new.
    """

    def __init__(self, rng: RandomSource, plan: Plan) -> None:
        ExitStack.__init__(self)
        Environment.__init__(self, rng, plan, cast(Operator, self))  # of which members need only `ask`
        cluster = self.cluster
        self.sites = {host.id: Site(self, host, self._begin, self._excuses) for host in cluster.hosts}
        self.ledgers: list[Ledger] = []
        self.is_ending = False
        self.tracker = Tracker(cluster)
        self.pairing = Pairing(cluster, self.tracker, plan.kinds)
        self.blows = Blows(cluster, plan.kinds)
        self.workloads: list[Workload] = []
        cluster.turn_checks.append(self._after_batch)
        cluster.world.may_refuse = lambda host, error: True  # until its worker fails, see `Workload.excuses`
        cluster.world.broke = self._on_failure

    def __enter__(self) -> Service:
        self.callback(MUTED.reset, MUTED.set(True))
        self.callback(VIRTUAL_CLOCK.reset, VIRTUAL_CLOCK.set(self.now_s))
        self.enter_context(cache_ports(self.releases))
        self.workloads = [each(self) for each in self.plan.workloads]
        self.push(self._end)
        return self

    # The step loop

    def play(self, seconds: float) -> None:
        """Take steps for about this long. Then let the service recover, and check it."""
        try:
            self.start_workloads()
            until_s = self.now_s() + seconds
            for number in count(1):
                self._take_step(number)
                if self.now_s() >= until_s:
                    break
            self.finish()
        except AbandonedError:
            self.log("the service is abandoned")

    def start_workloads(self) -> None:
        if self.plan.is_deployed:
            for site in self.deployed_sites:
                site.deploy()
        for workload in self.workloads:
            workload.start()

    def _take_step(self, number: int) -> None:
        rng = self.step_rng = self.cluster.rng.fork(f"step {number}")
        steps = [step for workload in self.workloads for step in workload.steps()]
        step = rng.pick(steps) if steps else None
        settle_share = 1 - SETTLE_SHARE if number == 1 else SETTLE_SHARE
        if rng.happens(settle_share) or self.plan.is_gentle:
            self.settle()
        self.pause()
        self.pairing.disarm()
        aims = rng.fork(" aims")
        if step is not None and "worst-moment" in self.plan.kinds and aims.strikes("worst-moment", TIMED_SHARE):
            self._await_state(step.kind, aims)
        for workload in self.workloads:
            workload.before_step()
        self.run(MAX_RACE_S * rng.unit())
        if step is not None and step.kind in self.plan.kinds and rng.strikes(step.take.__name__.strip("_")):
            if aims.happens(ARMED_SHARE):
                self.pairing.arm({name: act for each in self.workloads for name, act in each.faults().items()}, aims)
            step.take()

    def _await_state(self, kind: str, rng: RandomSource) -> None:
        """Let a step begin during a state that is too brief for chance, and which lasts a little longer for that."""
        moment = self.pairing.await_state(kind, self.cluster.timeout_us)
        if moment is not None:
            prolong(self.cluster, moment, rng.between(int(MAX_RACE_S * 1e6), MAX_PROLONGED_US), self.plan.kinds)

    def finish(self) -> None:
        """Let the service recover, and check it."""
        self.step_rng = self.cluster.rng.fork("end")
        self.pause()
        self.cluster.rng.decision_log.allow_all()
        if self.cluster.trace is not None:
            self.cluster.trace.record("heal")
        self.settle()
        for workload in self.workloads:
            workload.finish()
        self.is_ending = True
        self.run(self.timeout_s)
        self.expect("H9", lambda: [reason for each in self.workloads if (reason := each.why_not_done())])
        for workload in self.workloads:
            workload.check()
        if not Exemption.SPLIT_CLUSTER.covers(self.plan.may_split):
            self._check_recovery()
        for workload in self.workloads:
            workload.epilogue()

    def _check_recovery(self) -> None:
        self.heal()
        recovery = Recovery(self.cluster, gone=self.sites.keys() - self.deployed)
        recovery.elect()
        if not self.releases.is_store:  # it would refuse the commands of this check
            recovery.commit()
        recovery.answer()
        recovery.converge()
        recovery.check_outcomes(self.ledgers, [command for each in self.ledgers for command in each.proposed])
        check_final_states(self.releases, recovery.settled)
        if len({b"".join(host.machine.store.snapshot()) for host in recovery.settled if not host.is_witness}) > 1:
            raise InvariantError("S5", "the members' stores differ after the same entries")

    # For workloads and scripts

    @property
    def deployed_sites(self) -> list[Site]:
        return [self.sites[id] for id in self.deployed]

    @property
    def workers(self) -> list[Worker]:
        return [worker for site in self.sites.values() for worker in site.workers]

    def pause(self) -> None:
        """Let a random time pass."""
        self.run(self.step_rng.pick(self.plan.pauses) * self.timeout_s * (0.5 + self.step_rng.unit()))

    def expect(self, promise: str, why_not: Callable[[], object], seconds: float = 30) -> None:
        """Run until a function returns no reason to wait."""
        until_s = self.now_s() + seconds
        while reason := why_not():
            if self.now_s() > until_s:
                raise InvariantError(promise, f"after {seconds:g} s, {reason}")
            self.run(self.plan.poll_s)

    def heal(self) -> None:
        """Repair the network, and remove the traps."""
        self.network.heal()
        self.network.network_conditions = NetworkConditions()
        for site in self.sites.values():
            site.traps.clear()

    def settle(self) -> None:
        """Heal the faults, and run until every workload has recovered. Clusters that may split promise no recovery."""
        self.pairing.wait_out()
        if not Exemption.SPLIT_CLUSTER.covers(self.plan.may_split):
            self.heal()
            self.expect("H11", lambda: [reason for each in self.workloads if (reason := each.why_unsettled())])

    # Callbacks

    def ask(self, host: Host, changes: list[Change], reply: Reply) -> None:
        """Pass on a member's request to change the membership."""
        for workload in self.workloads:
            workload.before_change(host, changes)
        host.change(changes, reply)

    def _begin(self, worker: Worker) -> None:
        for workload in self.workloads:
            workload.begin(worker)

    def _excuses(self, worker: Worker, error: BaseException) -> bool:
        return Exemption.REFUSED_RELEASE.covers(any(workload.excuses(worker, error) for workload in self.workloads))

    def _on_failure(self, id: str, error: Exception) -> None:
        if not (isinstance(error, StateDiffers) or isinstance(error.__cause__, UnreadableField)):
            self.cluster.report_failure(id, error)
        self.cluster.checker.stopped(self.cluster.host(id))

    def _after_batch(self, host: Host) -> None:
        site = self.sites[host.id]
        site.look()
        if site.runtime is not None:
            for workload in self.workloads:
                workload.after_batch(site)

    def _end(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        if error is not None:
            error.add_note("\n".join(self.story[-STORY_LINES:]))
        self.cluster.world.has_clients = False  # nothing may react to the members' end
        for site in self.sites.values():
            for worker in site.started:
                worker.vanish()
