"""A host of a service, and its worker processes, which share a member through the shipped `Process`."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from quorate.client.dispatch import Dispatcher
from quorate.client.store.calls import AsyncKeyValueCalls
from quorate.member.sharing.process import Process
from quorate.raft.errors import QuorateError
from quorate.raft.members.tenure import Tenure
from quorate.transport_sim.workloads.member_ports import SimJobs
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.host import Host

from .launcher import Launcher
from .ports import SimPipe, SimRendezvous, WorkerLoop

if TYPE_CHECKING:
    from .service import Service

READY_POLL_S = 0.03
WAITING_SHARE = 0.7  # of the workers, whose programs begin only once the member is ready


class Site:
    """A host and its data directory.

    Attributes:
        release, options, peers, join: what the next worker starts with. Other `options` stand for other settings.
        started: all workers that it has ever had.
        holder, runtime: the worker that has the directory's lock, and the member that it runs.
        launches, power_losses: how often a worker has tried to launch the member, and the host has lost power.
        accepts_changes: whether the last one was allowed to accept changes of the machine.
        traps: by step, what happens to the next worker that reaches it.
        claims: by each `current_ms` of its nodes, how many commands the node had then.
        tenures: those of its nodes, by token.
        loses_disk: whether the next owner finds the directory empty, as under `sync="never"`.
    """

    def __init__(self, service: Service, host: Host) -> None:
        self.service = service
        self.host = host
        self.release = service.plan.machine
        self.options = 0
        self.peers = tuple(service.deployed)
        self.join = service.plan.join
        self.started: list[Worker] = []
        self.holder: Worker | None = None
        self.runtime: Any = None
        self.launches = 0
        self.power_losses = 0
        self.accepts_changes = False
        self.traps: dict[str, Callable[[Worker], None]] = {}
        self.claims: dict[int | None, int] = {}
        self.tenures: dict[int, Tenure] = {}
        self.loses_disk = False

    @property
    def workers(self) -> list[Worker]:
        return [worker for worker in self.started if worker.is_alive]

    def start(self) -> Worker:
        """Start a worker. It has tried to run the member, or to attach to it, when this returns."""
        self.service.run(0.001)  # editions are ordered by the millisecond
        worker = Worker(self)
        self.started.append(worker)
        self.service.run(0)
        return worker

    def deploy(self) -> list[Worker]:
        """Start a random number of workers."""
        rng = self.service.step_rng
        others = sum(rng.acts("worker") for _ in range(1, rng.between(1, self.service.plan.max_workers)))
        return [self.start() for _ in range(1 + others)]

    def lose_power(self) -> None:
        """End all workers at once. Data that was not synced is lost, and no peer is notified."""
        self.service.log(f"{self.host.id} loses power")
        self.power_losses += 1
        self.service.machines.stop(self, loses_power=True)
        for worker in self.workers:
            worker.vanish()

    def lose_disk(self) -> None:
        """Replace the data directory with an empty one. The member must be down."""
        self.service.log(f"{self.host.id} loses its disk")
        self.service.machines.lose_disk(self)

    def free(self) -> None:
        """Release the ports and the files of a member that has stopped, or whose owner has ended."""
        if self.runtime is None:
            return
        self.service.machines.stop(self)
        if self.loses_disk:
            self.loses_disk = False
            self.service.seen["disks lost at a takeover"] += 1
            self.lose_disk()
        for other in self.service.cluster.hosts:
            other.report_peer_down(self.host.id)


class Worker:
    """A process with a `Member`. It takes the steps of `Lifecycle`, and exits when its member is over.

    Attributes:
        release, options, peers, join: see `Site`.
        calls: the calls of an `AsyncMember`, including the store's. Recipes accept it as their client.
        jobs: takes leader-only jobs.
        joined_ms: when it first locked the directory, or connected to an owner.
        thaws_s: when its last freeze ends.
        may_fail: whether a step has made its member fail.
    """

    def __init__(self, site: Site) -> None:
        self.site = site
        self.service = service = site.service
        self.release = site.release
        self.options = site.options
        self.peers = site.peers
        self.join = site.join
        self.name = f"{site.host.id}.{len(site.started)}"
        self.rng = service.rng.fork(self.name)
        self.is_alive = True
        self.is_frozen = False
        self.is_closing = False
        self.may_fail = False
        self.pipes: list[SimPipe] = []
        self.joined_ms: int | None = None
        self.thaws_s = -1.0
        self.loop = WorkerLoop(self)
        launcher = Launcher(self)
        self.settings = launcher.settings
        self.clock = launcher.clock
        self.jobs = SimJobs(self)
        self.rendezvous = SimRendezvous(self)
        machine = launcher.new_machine()
        edition = launcher.edition(machine)
        self.process = Process(self.settings, edition, machine, self.jobs, launcher, self.rendezvous)
        self.calls = AsyncKeyValueCalls(Dispatcher(self.process.core, launcher.loop), launcher.loop)
        release = "no machine" if self.release is None else self.release.__name__
        service.log(f"{self} starts with {release} and options {self.options}")
        self.loop.spawn(self._run)

    def __repr__(self) -> str:
        return self.name

    @property
    def edition(self) -> tuple[object, int]:
        return self.release, self.options

    @property
    def is_open(self) -> bool:
        return self.is_alive and not (self.is_closing or self.process.is_over or self.process.failure)

    def log(self, what: str) -> None:
        self.service.log(f"{self} {what}")
        self.service.seen[f"a worker {what}"] += 1

    def note_joined(self) -> None:
        self.joined_ms = self.joined_ms or self.clock.now_ms()

    def reach(self, step: str) -> None:
        """Spring the trap that is set for this step, if any."""
        if self.is_alive and (fault := self.site.traps.pop(step, None)):
            self.log(f"meets a fault at: {step}")
            fault(self)

    def kill(self) -> None:
        self.log("is killed")
        self._exit()

    def freeze(self) -> None:
        self.loop.call_soon(self._freeze)

    def close(self) -> None:
        async def close() -> None:
            await self.jobs.stop()
            self.process.core.close()
            self.process.end()

        self.log("closes")
        self.is_closing = True
        self.loop.spawn(close)

    def vanish(self) -> None:
        """Do what the kernel does for a process that has ended."""
        self.is_alive = False
        if self.site.holder is self:
            self.site.free()
            self.rendezvous.unlock()
        while self.pipes:
            self.pipes.pop().close()
        self.process.core.close()
        self.loop.close()

    async def _run(self) -> None:
        try:
            self.process.join()
        except QuorateError as error:
            self._fail(error)
            return
        self.loop.spawn(self._work)
        await self.process.run()
        if self.is_closing:
            self._exit()
        else:
            failure = self.process.failure
            self._fail(failure.__cause__ or failure if failure else RuntimeError("its member is over"))

    def _fail(self, error: BaseException) -> None:
        self.log("fails")
        if not (self.may_fail or any(workload.excuses(self, error) for workload in self.service.workloads)):
            raise InvariantError("H11", f"{self} does not carry on: {error}") from error
        self._exit()

    async def _work(self) -> None:
        waits_for_ready = self.rng.happens(WAITING_SHARE)
        while self.process.why_not_ready() if waits_for_ready else not self.process.has_started:
            await self.loop.sleep(READY_POLL_S)
        for workload in self.service.workloads:
            workload.begin(self)

    def _exit(self) -> None:
        self.is_alive = False
        self.service.scheduler.next(self.vanish)

    def _freeze(self) -> None:
        seconds = self.rng.pick((0.3, 1.2, 4)) * self.service.timeout_s
        self.log(f"is frozen for {seconds:.2f} s")
        self.is_frozen = True
        self.thaws_s = self.service.now_s() + seconds
        self.service.scheduler.after(int(seconds * 1e6), self._thaw)
        if self.site.holder is self:
            self.site.host.pause(int(seconds * 1e6))

    def _thaw(self) -> None:
        self.is_frozen = False
        self.loop.thaw()
