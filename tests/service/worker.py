"""A host of a service, and its worker processes, which share a member through the shipped `Lifecycle`."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from typing import Any, cast

from quorate.actors.runtime.loop import Loop
from quorate.client.dispatch import Dispatcher
from quorate.client.store.calls import AsyncKeyValueCalls
from quorate.member.changes import Changes
from quorate.member.lifecycle import Lifecycle, ProcessPorts
from quorate.member.links import MemberLinks
from quorate.member.sharing.protocol import Edition, Launcher, Pipe, Presence, Role
from quorate.raft.errors import QuorateError
from quorate.raft.members.tenure import Tenure
from quorate.runtime.member import MemberRuntime
from quorate.runtime.ports import Ports
from quorate.runtime.settings import Settings
from quorate.transport_sim.workloads.member_ports import SimJobs
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.exemptions import Exemption
from quorate.transport_sim.world.host import Host
from quorate.transport_sim.world.rng import RandomSource

from .environment import Environment
from .object_store import SimBucket
from .ports import SimPipe, WorkerLoop

STOP_TIMEOUT_MS = 2000
READY_POLL_S = 0.03
WAITING_SHARE = 0.7  # of the workers, whose programs begin only once the member is ready


class Site:
    """A host and its data directory.

    Args:
        begin, excuses: call the workloads' methods of these names.

    Attributes:
        release, peers, join, accept_changes: what the next worker starts with.
        keywords: further keywords of its `Member`, which override those.
        options: a number that stands for its other settings.
        started: all workers that it has ever had.
        command: its latest management command, which is not one of them.
        roster, last_owner: see `SimRoster`.
        holder, runtime: the worker that has the directory's lock, and the member that it runs.
        last_holder: the last worker that has had that lock.
        launches, power_losses: how often a worker has tried to launch the member, and the host has lost power.
        clean_runs: the values of `Host.starts` with which its member has shut down to the end, unless a freeze or long
            work on the state has used up the time for that.
        traps: by step, what happens to the next worker that reaches it.
        claims: by each `current_ms` of its nodes, how many commands the node had then.
        tenures: those of its nodes, by token.
        loses_disk: whether the next owner finds the directory empty, as under `sync="never"`.
        worker_type: the class of the next worker.
    """

    def __init__(
        self,
        service: Environment,
        host: Host,
        begin: Callable[[Worker], None],
        excuses: Callable[[Worker, BaseException], bool],
    ) -> None:
        self.begin = begin
        self.excuses = excuses
        self.service = service
        self.host = host
        self.release = service.plan.machine
        self.options = 0
        self.keywords: dict[str, Any] = {}
        self.peers = tuple(service.deployed)
        self.join = service.plan.join
        self.accept_changes: tuple[str, ...] = ()
        self.started: list[Worker] = []
        self.command: Worker | None = None
        self.roster: dict[Worker, Presence] = {}
        self.last_owner: Presence | None = None
        self.holder: Worker | None = None
        self.last_holder: Worker | None = None
        self.runtime: MemberRuntime | None = None
        self.launches = 0
        self.power_losses = 0
        self.clean_runs: set[int] = set()
        self.traps: dict[str, Callable[[Worker], None]] = {}
        self.claims: dict[int | None, int] = {}
        self.tenures: dict[int, Tenure] = {}
        self.loses_disk = False
        self.worker_type = Worker
        host.repairs = False  # a worker whose member fails exits, and the workloads judge that

    @property
    def files(self) -> dict[str, str]:
        """The small files in the data directory."""
        return self.service.machines.directory(self.host).files

    @property
    def workers(self) -> list[Worker]:
        return [worker for worker in self.started if worker.is_alive]

    def start(self, *, is_guest: bool = False, reloader: Worker | None = None) -> Worker:
        """Start a worker. It has tried to run the member, or to attach to it, when this returns."""
        self.service.run(0.001)  # editions are ordered by the millisecond
        worker = self.worker_type(self, is_guest=is_guest, reloader=reloader)
        self.started.append(worker)
        worker.start()
        self.service.run(0)
        return worker

    def deploy(self) -> list[Worker]:
        """Start a random number of workers."""
        rng = self.service.step_rng
        others = sum(rng.acts("worker") for _ in range(1, rng.between(1, self.service.plan.max_workers)))
        return [self.start() for _ in range(1 + others)]

    def look(self) -> None:
        """Update `claims` and `tenures`. Both can change between batches, so call this before they leave the owner."""
        if self.runtime is None:
            return
        self.claims.setdefault(self.runtime.node.current_ms, len(self.host.machine.commands))
        if tenure := self.service.cluster.tenures.current(self.host):
            self.tenures[tenure.token] = tenure

    def lose_power(self) -> None:
        """End all workers at once. Data that was not synced is lost, and no peer is notified."""
        self.service.log(f"{self.host.id} loses power")
        self.power_losses += 1
        workers = self.workers
        if self.command is not None and self.command.is_alive:
            workers.append(self.command)
        for worker in workers:
            worker.is_alive = False
        self._stop_node(loses_power=True)
        for worker in workers:
            worker.vanish()

    def lose_disk(self) -> None:
        """Replace the data directory with an empty one. The member must be down."""
        self.service.log(f"{self.host.id} loses its disk")
        self.host.lose_disk()

    def free(self) -> None:
        """Release the ports and the files of a member that has stopped, or whose owner has ended."""
        if self.runtime is None:
            return
        self._stop_node(loses_power=False)
        if self.loses_disk:
            self.loses_disk = False
            self.service.seen["disks lost at a takeover"] += 1
            self.lose_disk()
        for other in self.service.cluster.hosts:
            other.report_peer_down(self.host.id)

    def _stop_node(self, loses_power: bool) -> None:
        self.look()
        self.runtime = None
        self.host.kill_node(loses_power)
        self.host.pause(0)


class Worker:
    """A process with a member, as `AsyncMember` runs it. It exits when its member is over.

    Args:
        number, release: by default, those of the site's next worker.

    Attributes:
        release, options: see `Site`.
        reloader: the worker that has started it, as a reloader does.
        is_master: whether it has turned out to be a preloading master.
        process, clock, calls: exist once `start` has succeeded.
        calls: the calls of an `AsyncMember`, including the store's. Recipes accept it as their client.
        jobs: takes leader-only jobs.
        joined_ms: when it first locked the directory, or connected to an owner.
        thaws_s: when its last freeze ends.
        may_fail: whether a step has made its member fail.
    """

    def __init__(
        self,
        site: Site,
        *,
        is_guest: bool = False,
        reloader: Worker | None = None,
        number: int | None = None,
        release: type[Any] | None = None,
    ) -> None:
        number = len(site.started) if number is None else number
        self.site = site
        self.pid = 100 + number
        self.is_guest = is_guest
        self.reloader = reloader
        self.is_master = False
        service = site.service
        self.service: Environment = service
        self.release = release or site.release
        self.options = site.options
        self.name = f"{site.host.id}.{number}"
        self.rng: RandomSource = service.rng.fork(self.name)
        self.is_alive = True
        self.is_frozen = False
        self.is_closing = False
        self.may_fail = False
        self.pipes: list[SimPipe] = []
        self.joined_ms: int | None = None
        self.thaws_s = -1.0
        self.loop: WorkerLoop = WorkerLoop(self)
        self.rendezvous = SimRendezvous(self)
        keywords: dict[str, Any] = {
            "peers": {id: service.cluster.host(id).address for id in site.peers},
            "witnesses": [id for id in service.plan.witnesses if id in site.peers],
            "join": site.join,
            "accept_changes": site.accept_changes,
            "remove_absent_after_ms": service.plan.remove_absent_after_ms,
            "stop_timeout_ms": STOP_TIMEOUT_MS + self.options,
        }
        machine = partial(service.releases.machine, site.host.id, make=self.release)
        settings = service.machines.settings(site.host, machine, **keywords | site.keywords)
        settings = replace(settings, is_guest=is_guest)
        self.ports = ProcessPorts(
            of_member=self._member_ports,
            rendezvous=lambda _: self.rendezvous,
            at_exit=[],
        )
        self._create_member(settings)

    def _member_ports(self, settings: Settings) -> Ports:
        ports = self.service.machines.ports(self.site.host, self.loop, self.release)
        return replace(ports, open_bucket=partial(SimBucket, self.service.store, self, settings.bucket))

    def _create_member(self, settings: Settings) -> None:
        self.jobs = SimJobs(settings, self.loop)
        self.lifecycle = Lifecycle(settings, None, self.jobs, Changes(), lambda: None, self.ports)

    def __repr__(self) -> str:
        return self.name

    @property
    def edition(self) -> tuple[object, int]:
        return self.release, self.options

    @property
    def is_open(self) -> bool:
        return self.is_alive and not (self.is_closing or self.process.is_over or self.process.failure)

    def holds_up(self, other: Worker) -> bool:
        """Whether it would keep its edition in force against that of another worker."""
        is_parent = self.reloader is None and (self.is_master or other.reloader is self)
        if self.is_guest or is_parent or self.lifecycle.process is None:
            return False
        return self.is_open and self.process.health.may_own and not self.process.editions.is_stopping

    def log(self, what: str) -> None:
        self.service.log(f"{self} {what}")
        self.service.seen[f"a worker {what}"] += 1

    def look(self) -> None:
        self.site.look()

    def note_joined(self) -> None:
        self.joined_ms = self.joined_ms or self.site.host.now_ms

    def reach(self, step: str) -> None:
        """Signal a step, and spring the trap that is set for it, if any."""
        self.site.host.notice(step, process=self if self.is_alive else None)
        if self.is_alive and (fault := self.site.traps.pop(step, None)):
            self.log(f"meets a fault at: {step}")
            fault(self)

    def start(self) -> None:
        release = "no machine" if self.release is None else self.release.__name__
        self.service.log(f"{self} starts with {release} and options {self.options}")
        try:
            self.lifecycle.start()
        except QuorateError as error:
            self._fail(error)
            return
        self.on_started()
        self.jobs.begin()
        self.loop.spawn(self._work)

    def on_started(self) -> None:
        """Follow the `Process` that the lifecycle has just created."""
        self.process = process = self.lifecycle.started()
        self.clock = process.launcher.clock
        if process.owner is not None:
            self.site.runtime = process.owner.runtime
        process.launcher = _WatchedLauncher(self, process.launcher)
        loop = cast(Loop, self.loop)  # it lacks only the descriptors
        self.calls = AsyncKeyValueCalls(_Dispatcher(self.lifecycle, loop), loop)

    def kill(self) -> None:
        self.log("is killed")
        self.site.host.notice("crash")
        self._exit()

    def freeze(self, seconds: float | None = None) -> None:
        self.loop.call_soon(partial(self._freeze, seconds))

    def close(self) -> None:
        self._begin_close()  # steps name this method through the class, so subclasses override the other

    def _begin_close(self) -> None:
        async def close() -> None:
            self.calls._dispatcher.stop_workers()
            await self.jobs.stop()
            await self.calls._dispatcher.drain_workers()
            self.process.core.close()
            await self.lifecycle.end()

        self.log("closes")
        self.site.host.notice("rolling-restart")
        self.is_closing = True
        self.loop.spawn(close)

    def vanish(self) -> None:
        """Do what the kernel does for a process that has ended."""
        self.is_alive = False
        self.rendezvous.roster.withdraw()
        if self.site.holder is self:
            self.site.free()
            self.rendezvous.unlock()
        while self.pipes:
            self.pipes.pop().close()
        self._end_jobs()
        if self.lifecycle.process is not None:
            self.process.core.close()
            self.process.attachment.close_copy()
        self.loop.close()

    def _end_jobs(self) -> None:
        self.jobs.stop_at_exit(0)  # cancelling the tasks runs their `finally`, which must not ask for a tenure

    def check_released(self) -> None:
        """Check that a member that is over has left nothing for the kernel to clean up."""
        kept = {
            "the directory": self.site.holder is self,
            "a pipe": not all(pipe.is_closed for pipe in self.pipes),
            "an exit handler": self.ports.at_exit,
            "a copy of the state": self.process.attachment.copy,
            "a tenure": self.jobs.is_leader,
        }
        for what, is_kept in kept.items():
            if is_kept:
                raise InvariantError("H1", f"the member of {self} is over, but keeps {what}")

    def check_liveness(self) -> None:
        """Exit if its takeover was refused. It had started by then, so it only reports a `failure`."""
        process = self.lifecycle.process
        if process is not None and process.owner is None and process.failure and not process.is_over:
            self.on_over()

    def on_over(self) -> None:
        """Exit, now that the process has no part in the member any more."""
        failure = self.process.failure
        if self.is_closing:
            self._exit()
        elif failure is None:
            self._fail(RuntimeError("its member is over"))
        else:
            self._fail(failure.__cause__ or failure)

    def _fail(self, error: BaseException) -> None:
        self.log("fails")
        if not (self.may_fail or self.site.excuses(self, error)):
            raise InvariantError("H11", f"{self} does not carry on: {error}") from error
        self._exit()

    async def _work(self) -> None:
        waits_for_ready = self.rng.happens(WAITING_SHARE)
        while self.process.why_not_ready() if waits_for_ready else not self.process.has_started:
            await self.loop.sleep(READY_POLL_S)
        self.site.begin(self)

    def _exit(self) -> None:
        self.is_alive = False
        self.service.scheduler.next(self.vanish)

    def _freeze(self, seconds: float | None = None) -> None:
        seconds = seconds or self.rng.pick((0.3, 1.2, 4)) * self.service.timeout_s
        self.log(f"is frozen for {seconds:.2f} s")
        self.site.host.notice("pause")
        self.is_frozen = True
        self.thaws_s = self.service.now_s() + seconds
        self.service.scheduler.after(int(seconds * 1e6), self._thaw)
        if self.site.holder is self:
            self.site.host.pause(int(seconds * 1e6))

    def _thaw(self) -> None:
        self.is_frozen = False
        self.loop.thaw()


class _Dispatcher(Dispatcher[MemberLinks]):
    """Ties the workers of queues to the lifecycle, as `MemberDispatcher` does, but without a background thread."""

    def __init__(self, lifecycle: Lifecycle, loop: Loop) -> None:
        super().__init__(lifecycle.started().core, loop)
        self._lifecycle = lifecycle
        lifecycle.workforce = lambda: self.workforce

    def leaves_work_to_others(self, queue: str | None = None) -> bool:
        return self._lifecycle.leaves_work_to_others(queue)


class SimRoster:
    """Implements `protocol.Roster`."""

    def __init__(self, worker: Worker) -> None:
        self.pid = worker.pid
        self._edition: Edition | None = None
        self._worker = worker
        self._site = worker.site

    def role(self) -> Role:
        if self._worker.reloader is not None:
            return Role.RELOADED
        return Role.MASTER if self._worker.is_master else Role.WORKER

    def reloader_pid(self) -> int | None:
        reloader = self._worker.reloader
        return None if reloader is None else reloader.pid

    def lineage(self) -> tuple[int, int]:
        masters = [each.pid for each in self._site.workers if each.is_master and each.pid < self.pid]
        return self.pid, self.reloader_pid() or max(masters, default=0)

    def enter(self, edition: Edition, role: Role) -> None:
        self._edition = edition
        if self._worker.is_alive:
            self._site.roster[self._worker] = Presence(self.pid, role, edition)

    def has_edition_of(self, other: Worker) -> bool:
        """Compare fingerprints, since a workload may define the same class twice."""
        theirs = other.rendezvous.roster._edition
        return self._edition is not None and theirs is not None and self._edition.matches(theirs)

    def withdraw(self) -> None:
        self._site.roster.pop(self._worker, None)

    def present(self) -> list[Presence]:
        return list(self._site.roster.values())

    def note_owner(self, edition: Edition, *, has_left: bool = False) -> None:
        self._site.last_owner = Presence(self.pid, Role.WORKER, edition, has_left)

    def last_owner(self) -> Presence | None:
        return self._site.last_owner


class SimRendezvous:
    """Implements `protocol.Rendezvous`."""

    def __init__(self, worker: Worker) -> None:
        self._worker = worker
        self._site = worker.site
        self.roster = SimRoster(worker)
        self._accept: Callable[[Pipe], object] | None = None
        self._unaccepted: deque[SimPipe] = deque()
        self._starts = 0  # of the host, when this worker took the lock

    def lock(self) -> bool:
        if self._site.holder is not None or not self._worker.is_alive:
            return False
        self._check_may_own()
        self._site.holder = self._worker
        self._site.last_holder = self._worker
        self._site.launches += 1
        self._starts = self._site.host.starts
        self._worker.log("launches the member")
        self._worker.note_joined()
        self._worker.reach("lock")
        return True

    def listen(self, accept: Callable[[Pipe], object]) -> None:
        launches = self._site.launches

        def begin() -> None:
            if self._site.holder is self._worker and self._site.launches == launches:
                self._accept = accept
                self._worker.reach("listen")

        self._worker.loop.call_later(self._worker.rng.pick((0, 0.02)), begin)  # a real launch takes time

    def unlock(self) -> None:
        if self._site.holder is self._worker:
            if self._site.host.starts == self._starts:
                self._site.host.disk.crash(loses_power=False)  # a launch that has failed may have opened it
            self._site.holder = None
            self._accept = None
            while self._unaccepted:
                self._unaccepted.pop().close()
            self._worker.reach("unlock")

    def connect(self) -> SimPipe | None:
        holder = self._site.holder
        if holder is None or holder.rendezvous._accept is None:
            return None
        near = SimPipe(self._worker)
        far = SimPipe(holder)
        near.peer = far
        far.peer = near
        holder.rendezvous._unaccepted.append(far)
        holder.loop.call_later(0.0002, holder.rendezvous._accept_next)
        self._worker.note_joined()
        self._worker.service.seen["connections to an owner"] += 1
        self._worker.reach("connect")
        return near

    def close(self) -> None:
        self.roster.withdraw()
        if self._worker.lifecycle.process is not None:  # otherwise its start raises
            self._worker.loop.call_next(self._worker.check_released)
            self._worker.loop.call_next(self._worker.on_over)

    def _check_may_own(self) -> None:
        worker = self._worker
        last = self._site.last_holder
        problem = "is a guest" if worker.is_guest and not worker.lifecycle.settings.is_dev else ""
        if last is not None and not last.rendezvous.roster.has_edition_of(worker):
            holders = [each for each in self._site.workers if each.holds_up(worker)]
            holders = list(filter(last.rendezvous.roster.has_edition_of, holders))
            problem = problem or (f"has another edition than {holders}" if holders else "")
        if problem:  # raised later, since the process would take it for a refusal
            error = InvariantError("H11", f"{worker} takes the member, although it {problem}")
            worker.service.scheduler.next(partial(_raise, error))

    def _accept_next(self) -> None:
        if self._unaccepted and self._accept is not None:
            self._accept(self._unaccepted.popleft())


class _WatchedLauncher:
    """Passes the calls of a `Process` on to the shipped launcher, and tells the worker which step it has reached."""

    def __init__(self, worker: Worker, launcher: Launcher) -> None:
        self.loop = launcher.loop
        self.clock = launcher.clock
        self.slicer = launcher.slicer
        self.marks = launcher.marks
        self.new_state = launcher.new_state
        self._worker = worker
        self._launcher = launcher

    def launch(self, on_down: Callable[[], object], may_accept_changes: bool, is_takeover: bool) -> MemberRuntime:
        try:
            runtime = self._launcher.launch(on_down, may_accept_changes, is_takeover)
        except QuorateError:
            raise
        except Exception as error:
            # A violation or a bug. The process would take it for a refusal, which an outdated one outlives.
            self._worker.service.scheduler.next(partial(_raise, error))
            raise
        self._worker.site.runtime = runtime
        return runtime

    async def shut_down(self, runtime: MemberRuntime, timeout_s: float | None) -> None:
        self._worker.reach("shut down")
        if self._worker.is_alive:
            service = self._worker.service
            site = self._worker.site
            began_s = service.now_s()
            rested_ms = site.host.slicer.rested_ms
            await self._launcher.shut_down(runtime, timeout_s)
            has_timed_out = 1000 * (service.now_s() - began_s) >= STOP_TIMEOUT_MS
            was_frozen = self._worker.thaws_s > began_s
            was_busy = site.host.slicer.rested_ms - rested_ms > STOP_TIMEOUT_MS / 4  # most of what the snapshot gets
            is_excused = has_timed_out and (
                Exemption.FROZEN_PROCESS.covers(was_frozen) or Exemption.LARGE_STATE.covers(was_busy)
            )
            if runtime.failure is None and not is_excused:
                site.clean_runs.add(site.host.starts)

    def release(self, runtime: MemberRuntime) -> None:
        worker = self._worker
        self._launcher.release(runtime)
        if worker.site.runtime is runtime:
            worker.log("releases the member")
            worker.site.free()
            worker.reach("release")


def _raise(error: Exception) -> None:
    raise error
