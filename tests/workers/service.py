"""A simulated service whose hosts each have several workers, which share a member through the shipped `Process`."""

from collections import Counter
from contextlib import ExitStack
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import patch

from quorate.actors.errors import SchemaDiffers
from quorate.actors.log import MUTED
from quorate.actors.runtime.loop import VIRTUAL_CLOCK
from quorate.client.dispatch import Dispatcher
from quorate.client.store.calls import AsyncKeyValueCalls
from quorate.member.sharing import copies
from quorate.member.sharing.process import Process
from quorate.member.sharing.protocol import Edition
from quorate.raft.config import Config
from quorate.raft.machines.session_table import SessionLimits
from quorate.raft.machines.side_store import new_store
from quorate.raft.membership import Configuration
from quorate.transport_sim.cluster import Cluster
from quorate.transport_sim.workloads.member_ports import SimJobs
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.delays import DiskSpeed
from quorate.transport_sim.world.host import Setting
from quorate.transport_sim.world.network import NetworkConditions
from quorate.transport_sim.world.rng import RandomSource
from tests.lives.life import Unchecked
from tests.workers.ports import BAD_REPLAY, BAD_SCHEMA, BREAKING, SimLauncher, SimRendezvous, WorkerLoop

TIMEOUT_S = 0.4  # the election timeout


class Journal:
    """A state machine that lists its commands. The simulator's hosts take the store beside it from `side`."""

    comparable = True
    is_restoring = False

    def __init__(self):
        self.commands = []
        self.side = self.store = new_store()

    def apply(self, command):
        self.commands.append(command)
        return len(self.commands)

    def read(self, query):
        return len(self.commands)

    def snapshot(self):
        return [b" ".join(self.commands)]

    def restore(self, chunks):
        self.commands = b"".join(chunks).split()


class Service(ExitStack):
    """The hosts, their network and their workers. It is a context manager, which adds the story to an error.

    Attributes:
        workloads: see `workloads.Workload`.
        is_gentle: whether faults are so mild that no patient call may fail, and no lease be lost.
        is_ending: whether the workloads should begin nothing new.
        seen: counts what has happened.
    """

    new_machine = Journal

    def __init__(self, seed, hosts, workloads, join=False, is_gentle=False):
        super().__init__()
        self.rng = rng = RandomSource(seed).fork("service")
        self.join, self.is_gentle, self.is_ending = join, is_gentle, False
        self.buffer_bytes, self.pipe_us = rng.pick(((150, 100), (600, 1000), (1 << 17, 100), (1 << 17, 5000)))
        ids = ("n1", "n2", "n3")[:hosts]
        config = Config(
            election_timeout_ms=int(1000 * TIMEOUT_S),
            heartbeat_interval_ms=int(250 * TIMEOUT_S),
            snapshot_entries=rng.pick((5, 20, 10_000)),
            snapshot_tail_entries=2,
        )
        setting = Setting(ids, Configuration(ids), (), config, SessionLimits(), NetworkConditions(), DiskSpeed())
        setting.busy, setting.slow_restores = rng.pick((0, 0.3)), rng.pick((0, 0.5))
        self.cluster = cluster = Cluster(rng.fork("cluster"), setting)
        self.scheduler, self.network, self.now_s = cluster.scheduler, cluster.network, cluster.loop.now_s
        world = cluster.world
        world.checker = world.levels = world.audit = world.coverage = Unchecked()
        world.application.machine = lambda *_, **__: self.new_machine()
        world.turn_ended, world.record = self._after_batch, lambda *_: None
        self.sites = {host.id: Site(self, host) for host in cluster.hosts}
        self.transports, self.story, self.seen = {}, [], Counter()
        self.workloads = [each(self) for each in workloads]
        self.callback(MUTED.reset, MUTED.set(True))
        self.callback(VIRTUAL_CLOCK.reset, VIRTUAL_CLOCK.set(self.now_s))
        self.enter_context(patch.object(copies, "MESSAGE_BYTES", rng.pick((200, copies.MESSAGE_BYTES))))
        self.push(self._end)

    @property
    def workers(self):
        return [worker for site in self.sites.values() for worker in site.workers]

    def run(self, seconds):
        self.scheduler.run_until(self.scheduler.now_us + int(seconds * 1e6))

    def expect(self, promise, why_not, seconds=30):
        """Run until a function returns no reason to wait."""
        until_s = self.now_s() + seconds
        while reason := why_not():
            if self.now_s() > until_s:
                raise InvariantError(promise, f"after {seconds} s, {reason}")
            self.run(0.05)

    def log(self, text):
        self.story.append(f"{self.now_s():9.4f} {text}")

    def _after_batch(self, host):
        site = self.sites[host.id]
        if site.runtime is not None:
            for workload in self.workloads:
                workload.after_batch(site)
            site.runtime.after_batch()

    def _end(self, kind, error, traceback):
        if error is not None:
            error.add_note("\n".join(self.story[-60:]))
        for site in self.sites.values():
            for worker in site.started:
                worker.vanish()


class Site:
    """A host and its data directory.

    Attributes:
        started: all workers that it has ever had.
        holder, runtime: the worker that has the directory's lock, and the member that it runs.
        traps: by step, what happens to the next worker that reaches it.
        claims: by each `current_ms` of its nodes, how many commands the node had then.
        tenures: those of its nodes, by token.
        loses_disk: whether the next owner finds the directory empty, as under `sync="never"`.
    """

    def __init__(self, service, host):
        self.service, self.host = service, host
        self.started, self.files, self.traps, self.claims, self.tenures = [], {}, {}, {}, {}
        self.holder = self.runtime = None
        self.launches = 0
        self.is_migrated = self.accepts_changes = self.loses_disk = False
        host.saves_batches, host.joins = True, bool(service.join)

    @property
    def workers(self):
        return [worker for worker in self.started if worker.is_alive]

    def refuses(self, code):
        return code in (BAD_SCHEMA, BAD_REPLAY) or (self.is_migrated and code != BREAKING)

    def start(self, code=b"a", options=b""):
        self.service.run(0.001)  # editions are ordered by the millisecond
        self.started.append(Worker(self, code, options))
        return self.started[-1]

    def release(self):
        runtime, self.runtime = self.runtime, None
        if runtime is None:
            return
        self.host.crash(loses_power=False)
        self.host.pause(0)
        runtime.close()
        if self.loses_disk:
            self.service.log(f"{self.host.id} loses its disk")
            self.service.seen["disks lost at a takeover"] += 1
            self.host.lose_disk()
            self.files, self.loses_disk = {}, False
        for other in self.service.cluster.hosts:
            other.report_peer_down(self.host.id)


class Worker:
    """A process with a `Member`. It takes the steps of `Lifecycle`, and exits when its member is over.

    Attributes:
        calls: the calls of an `AsyncMember`, including the store's. Recipes accept it as their client.
        jobs: takes leader-only jobs.
        joined_ms: when it first locked the directory, or connected to an owner.
        thaws_s: when its last freeze ends.
        may_fail: whether the member has failed under its edition.
    """

    def __init__(self, site, code, options):
        self.site, self.service, self.code, self.options = site, site.service, code, options
        self.name = f"{site.host.id}.{len(site.started)}"
        self.rng = self.service.rng.fork(self.name)
        self.is_alive = True
        self.is_frozen = self.is_closing = self.may_fail = False
        self.pipes, self.joined_ms, self.thaws_s = [], None, -1
        config = self.service.cluster.setting.config
        self.settings = SimpleNamespace(
            name=site.host.id,
            config=config,
            data_dir=Path(site.host.id),
            election_timeout_ms=config.election_timeout_ms,
            heartbeat_interval_ms=config.heartbeat_interval_ms,
            stop_timeout_ms=2000,
            accept_changes=(),
        )
        self.loop, self.clock = WorkerLoop(self), SimpleNamespace(now_ms=lambda: site.host.now_ms)
        self.jobs, self.rendezvous = SimJobs(self.settings, self.loop), SimRendezvous(self)
        self.jobs.open(self.clock, self.loop.now_s)
        self.jobs.begin()
        edition, machine = Edition(self.clock.now_ms(), code, options), self.service.new_machine()
        self.process = Process(self.settings, edition, machine, self.jobs, SimLauncher(self), self.rendezvous)
        self.calls = AsyncKeyValueCalls(Dispatcher(self.process.core, self.loop), self.loop)
        self.service.log(f"{self} starts with {self.edition}")
        self.loop.spawn(self._run)

    def __repr__(self):
        return self.name

    @property
    def edition(self):
        return self.code, self.options

    @property
    def is_open(self):
        return self.is_alive and not (self.is_closing or self.process.is_over or self.process.failure)

    def log(self, what):
        self.service.log(f"{self} {what}")
        self.service.seen[f"a worker {what}"] += 1

    def note_joined(self):
        self.joined_ms = self.joined_ms or self.clock.now_ms()

    def reach(self, step):
        if self.is_alive and (fault := self.site.traps.pop(step, None)):
            self.log(f"meets a fault at: {step}")
            fault(self)

    def kill(self):
        self.log("is killed")
        self._exit()

    def freeze(self):
        self.loop.call_soon(self._freeze)

    def close(self):
        async def close():
            await self.jobs.stop()
            self.process.core.close()
            self.process.end()

        self.log("closes")
        self.is_closing = True
        self.loop.spawn(close)

    def vanish(self):
        """Do what the kernel does for a process that has ended."""
        self.is_alive = False
        if self.site.holder is self:
            self.site.release()
            self.rendezvous.unlock()
        while self.pipes:
            self.pipes.pop().close()
        self.process.core.close()
        self.loop.close()

    async def _run(self):
        try:
            self.process.join()
        except SchemaDiffers:
            self._exit()
            return
        self.loop.spawn(self._work)
        await self.process.run()
        if not self.is_closing:
            self.log("fails")
            if not (self.may_fail or self.site.refuses(self.code)):
                raise InvariantError(
                    "H11", f"{self} does not carry on: {self.process.failure}"
                ) from self.process.failure
        self._exit()

    async def _work(self):
        waits_for_ready = self.rng.happens(0.7)
        while self.process.why_not_ready() if waits_for_ready else not self.process.has_started:
            await self.loop.sleep(0.03)
        for workload in self.service.workloads:
            workload.begin(self)

    def _exit(self):
        self.is_alive = False
        self.service.scheduler.next(self.vanish)

    def _freeze(self):
        seconds = self.rng.pick((0.3, 1.2, 4)) * TIMEOUT_S
        self.log(f"is frozen for {seconds:.2f} s")
        self.is_frozen, self.thaws_s = True, self.service.now_s() + seconds
        self.service.scheduler.after(int(seconds * 1e6), self._thaw)
        if self.site.holder is self:
            self.site.host.pause(int(seconds * 1e6))

    def _thaw(self):
        self.is_frozen = False
        self.loop.thaw()
