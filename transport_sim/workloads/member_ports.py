"""The simulator's `Ports`, on which `quorate.runtime.assembly.assemble` builds the same member as in a real process."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import replace
from functools import partial
from operator import attrgetter
from typing import Any, cast

from pykka import ActorRef

from quorate.actors.address_book import AddressBook
from quorate.actors.ports import Observer
from quorate.actors.runtime.loop import Loop
from quorate.actors.storage.ownership import CHARTER
from quorate.actors.supervision.node_view import NodeView
from quorate.member.leadership import AnyLead, BaseJobs, Job, Lead, Lost, Task, TenureWatch
from quorate.member.settings import settings_from
from quorate.raft.machines.session_table import SessionLimits
from quorate.raft.members.tenure import Tenure
from quorate.raft.membership import Configuration
from quorate.raft.messages import Message
from quorate.raft.ready import Restored
from quorate.raft.storage.identity import Identity
from quorate.runtime.memory import MemoryFile, MemoryFiles
from quorate.runtime.ports import Peers, Ports, Source
from quorate.runtime.settings import Settings
from quorate.runtime.this_host import Lookup
from quorate.transport_sim.cluster import Cluster
from quorate.transport_sim.faults.operator import Operator
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.host import Host
from quorate.transport_sim.world.loop import BaseProcessLoop, Pending, SimLoop
from quorate.transport_sim.world.rng import RandomSource
from quorate.transport_sim.world.typed import SimNotes
from quorate.transport_zmq.sockets.address import Address
from quorate.transport_zmq.wire import calls, reports
from quorate.transport_zmq.wire.frame import Header, split
from quorate.transport_zmq.wire.versions import version_at

from .member_runner import SimRunner
from .renewal import Renewals

PAUSED_S = 0.02  # how often a paused process checks whether it may continue
LOOKUP_S = 0.005
WRITE_S = 0.01  # how long a small file takes to write


class SimMachines:
    """What the hosts of a cluster offer to members: their data directories, and the connections between them.

    Args:
        operator: learns of the membership changes that members ask for, if it makes changes of its own.

    Attributes:
        peers: the connections of each host's latest member.
        addresses: the hosts that have an IP address, which another host may have had before.
        look_up: the name server, which takes the id of the host that asks.
        qualify: returns a name with the search domain of the host that asks.
        renewals: takes backups, and starts clusters from them or from a survivor.
    """

    def __init__(self, cluster: Cluster, operator: Operator | None = None) -> None:
        self.cluster = cluster
        self.peers: dict[str, SimPeers] = {}
        self.addresses: dict[str, str] = {}
        self.look_up: Callable[[str], list[str]] = lambda id: []
        self.qualify: Callable[[str, str], str] = lambda id, name: name
        self.renewals = Renewals(cluster)
        self._operator = operator
        self._directories: dict[str, SimDirectory] = {}
        self._processes = 0

    def settings(self, host: Host, machine: Callable[[], Any] | None = None, **keywords: Any) -> Settings:
        """Return the settings of a member on a host, from the keywords of `Member` and the cluster's `Setting`.

        Args:
            machine: the class with which the process decodes results, and copies the state; by default the cluster's.
        """
        setting = self.cluster.setting
        machine = machine or partial(setting.application.machine, host.id, agrees=False)
        config = self.cluster.programs.config(host.id)
        limits = setting.wanted_limits.get(host.id, setting.limits)
        defaults = {
            "name": host.id,
            "data_dir": f"/simulated/{host.id}",
            "listen": "127.0.0.1:7000",  # not a name, which would be looked up
            "advertise": host.address,
            "peers": {each.id: each.address for each in self.cluster.hosts},
            "otlp": "off",
            "election_timeout_ms": config.election_timeout_ms,
            "heartbeat_interval_ms": config.heartbeat_interval_ms,
            "stop_timeout_ms": config.election_timeout_ms,
            "feature_level": config.feature_level,
        }
        return replace(
            settings_from(machine, defaults | keywords, environment={}),
            # The simulator also draws values that no option offers, such as tiny limits and quiescence.
            config=config,
            election_timeout_ms=config.election_timeout_ms * (1 + config.quiescent_timeouts),
            max_sessions=limits.sessions,
            session_timeout_ms=limits.timeout_ms,
            session_idle_ms=limits.idle_ms,
            session_window=limits.window,
            session_reply_bytes=limits.session_reply_bytes,
            reply_bytes=limits.reply_bytes,
        )

    def directory(self, host: Host) -> SimDirectory:
        """Return the directory on a host's current disk."""
        directory = self._directories.get(host.id)
        if directory is None or directory.incarnation != host.disk.incarnation:
            directory = self._directories[host.id] = SimDirectory(host, self.cluster.setting.limits)
        return directory

    def ports(self, host: Host, loop: SimLoop, release: type[Any] | None = None) -> Ports:
        """Return the ports of one process on a host. For `release`, see `Host.new_machine`."""
        self._processes += 1
        rng = self.cluster.rng.fork(f"process {self._processes}")
        runner = SimRunner(self.cluster, host, loop, rng.fork(" sessions"), self._operator)
        full_loop = cast(Loop, loop)  # a member uses none of the threads and descriptors that it lacks
        return Ports(
            loop=full_loop,
            runner=runner,
            copy_slicer=host.new_copy_slicer(),
            clock=_Clock(host),
            wall=host.wall,
            random_bits=lambda bits: rng.between(0, (1 << bits) - 1),
            directory=_OpenDirectory(self, host, loop, release),
            connect=lambda network, book, *_: SimPeers(self, host, full_loop, rng.fork(f" calls {host.starts}"), book),
            new_machine=partial(host.new_machine, release),
            new_store=attrgetter("side"),
            new_spare=host.new_spare,
            observer=cast(Observer, host),
            resolver=_Resolver(self, host, loop),
        )


class _Resolver:
    def __init__(self, machines: SimMachines, host: Host, loop: SimLoop) -> None:
        self._machines = machines
        self._id = host.id
        self._loop = loop

    async def look_up(self, name: str) -> list[str]:
        hosts = self._machines.look_up(self._id)
        await self._loop.sleep(LOOKUP_S)
        return hosts

    async def find(self, name: str) -> Lookup:
        return Lookup(self._machines.qualify(self._id, name), await self.look_up(name))

    def source_for(self, host: str) -> str:
        return self._machines.addresses[self._id]


class ProcessLoop(BaseProcessLoop):
    """The loop of one process on a host. It pauses with the host, and runs nothing once it is closed."""

    def __init__(self, cluster: Cluster, host: Host) -> None:
        super().__init__(cluster.scheduler)
        self._world = cluster.world
        self._host = host
        self._is_closed = False

    @property
    def is_alive(self) -> bool:
        return self._world.has_clients and not self._is_closed

    def close(self) -> None:
        self._is_closed = True
        super().close()

    def _run(self, pending: Pending) -> None:
        if not (pending and self.is_alive):
            return
        if self._host.is_paused:
            self.call_after(PAUSED_S, partial(self._run, pending))
        else:
            self._context.run(pending[0])


class _Clock:
    """A host's monotonic clock. The host's own may jump back, which only a node is built to survive (contract E9)."""

    def __init__(self, host: Host) -> None:
        self._host = host
        self._latest_ms = 0

    def now_ms(self) -> int:
        self._latest_ms = max(self._latest_ms, self._host.clock.now_ms())
        return self._latest_ms


class SimDirectory(MemoryFiles):
    """What a member keeps on a host's disk besides its log. It is lost with that disk.

    Attributes:
        stored: None until a member has started from the disk.
        backup: what it has received of a backup file.
    """

    def __init__(self, host: Host, limits: SessionLimits) -> None:
        super().__init__()
        self.incarnation = host.disk.incarnation
        self.stored: Identity | None = None
        self.backup = b""
        self._host = host
        self._limits = limits

    def create(self, first: Configuration | None, is_witness: bool) -> None:
        """Give the disk its identity: that of an initial member, or with None that of one that joins."""
        host = self._host
        self.stored = Identity(host.id, self.incarnation, is_witness, b"" if first is None else first.encode())
        host.joins = first is None
        host.disk.is_witness = is_witness

    def first_limits(self) -> SessionLimits:
        return self._limits


class _OpenDirectory:
    """A process's view of its host's `SimDirectory`, which may have been replaced between two of its launches."""

    def __init__(self, machines: SimMachines, host: Host, loop: SimLoop, release: type[Any] | None) -> None:
        self._machines = machines
        self._host = host
        self._loop = loop
        self._release = release

    def __getattr__(self, name: str) -> Any:
        return getattr(self._machines.directory(self._host), name)

    def identity(self) -> Identity | None:
        return self._machines.directory(self._host).stored

    def disk(self, first: Configuration | None, is_witness: bool, fsyncs: object) -> _Disk:
        return _Disk(self._host, self._machines.directory(self._host), first, is_witness)

    async def receive_backup(self, offset: int, chunk: bytes) -> None:
        await self._loop.sleep(WRITE_S)
        directory = self._machines.directory(self._host)
        directory.backup = directory.backup[:offset].ljust(offset, b"\0") + chunk

    def renew(self, incarnation: int, source: Source, address: str, cluster: int) -> None:
        host = self._host
        old = self._machines.directory(host)
        if old.stored is None or old.incarnation != incarnation:
            return
        if host.actor is not None:
            raise InvariantError("H10", f"{host.id} replaces the data of a member that still runs")
        renewals = self._machines.renewals
        identity = None
        if source is Source.NOTHING:
            host.lose_disk()
        elif source is Source.SURVIVOR:
            identity = renewals.recover(host, old.stored, address, self._release)
        elif source is Source.COMPLETE_BACKUP:
            identity = renewals.carry_on(host, old.backup, address, cluster)
        else:
            identity = renewals.restore(host, old.backup, address, self._release)
        new = self._machines.directory(host)
        new.stored = identity
        new.files = old.files  # the caller may have a file open
        for name in new.files.keys() - {CHARTER}:
            del new.files[name]

    def notes(self) -> SimNotes:
        return self._host.notes

    def file(self, name: str) -> SimFile:
        return SimFile(self._loop, self._machines.directory(self._host).files, name)


class _Disk:
    """A host's `SimDisk`, as one run of a member has it. The disk reports to the host, and so needs no mailbox."""

    hangs_s = 0.0

    def __init__(self, host: Host, directory: SimDirectory, first: Configuration | None, is_witness: bool) -> None:
        self._host = host
        self._directory = directory
        self._first = first
        self._is_witness = is_witness
        self._run: int | None = None
        disk = host.disk
        self.incarnation = disk.incarnation
        self.write = disk.write
        self.save_snapshot = disk.save_snapshot
        self.receive_chunk = disk.receive_chunk
        self.read_chunk = disk.read_chunk
        self.read_snapshot = disk.read_snapshot

    def preload(self) -> None:
        if self._host.actor is not None:
            raise InvariantError("H10", f"{self._host.id} launches a member that still runs")

    def load(self) -> Restored:
        if self._directory.stored is None:
            self._directory.create(self._first, self._is_witness)
        return self._host.load(self._first)

    def open(self, mailbox: ActorRef[Any]) -> None:
        self._run = self._host.starts

    def close(self) -> None:
        pass

    def settle(self) -> None:
        """Do nothing: `SimRunner` has finished the writes, while the checker still followed the node."""

    def release(self) -> None:
        host = self._host
        if self._run == host.starts and host.actor is not None and not host.actor.actor_stopped.is_set():
            host.kill_node(loses_power=False)


class SimFile(MemoryFile):
    """A `SmallFile` whose writes take time, so that a crash can come first."""

    def __init__(self, loop: SimLoop, files: dict[str, str], name: str) -> None:
        super().__init__(files, name)
        self._loop = loop

    async def write(self, content: str) -> None:
        await self._loop.sleep(WRITE_S)
        self.write_now(content)


class SimPeers(Peers):
    """A member's connections. The host carries its Raft messages; calls and reports suffer the same faults here."""

    def __init__(self, machines: SimMachines, host: Host, loop: Loop, rng: RandomSource, book: AddressBook) -> None:
        self.member = host.id
        self.book = book
        self._network = machines.cluster.network
        self._peers = machines.peers
        self._addresses = machines.addresses
        self._host = host
        self._loop = loop
        self._rng = rng
        self._part_bytes = rng.pick((24, 1 << 20))
        self._arrivals_s: dict[str, float] = {}
        self._run = 0  # the host's start count while the node runs

    def attach(
        self,
        node: NodeView,
        on_call: Callable[[Header, calls.Part], None],
        on_report: Callable[[Header, reports.Report | None], None],
    ) -> None:
        self._node = node
        self._on_call = on_call
        self._on_report = on_report

    def open(self, mailbox: ActorRef[Any]) -> None:
        self._run = self._host.starts
        self._peers[self.member] = self

    def close(self) -> None:
        self._run = 0

    def send(self, messages: list[tuple[str, Message]]) -> None:
        self._host.send(messages)

    @property
    def connected(self) -> dict[str, bool]:
        # A connection to a member's address succeeds, whoever has that address now.
        listening = {self._addresses.get(id, id) for id, peer in self._peers.items() if peer._run}
        return {id: self._addresses.get(id, id) in listening for id in self._peers}

    @property
    def wire_version(self) -> int:
        return version_at(self._node.feature_level)

    def reached(self, member: str) -> str:
        is_reached = member in self._addresses and self.call_route(member)
        return self._peers[member].book.own if is_reached else ""

    def signature(self) -> tuple[int, int]:
        return self._node.cluster, self._node.incarnation

    def call_route(self, member: str) -> int:
        peer = self._peers.get(member)
        return peer._run if peer is not None and self._run else 0

    def send_call(self, kind: int, member: str, stream: int, commit_index: int, frame: bytes, number: int = 0) -> bool:
        if not self.call_route(member):
            return False
        header = Header(kind, *self.signature(), self.member, member)
        part_bytes = len(frame) if kind == calls.CALLS else self._part_bytes
        for each in calls.frames_of(header, stream, commit_index, frame, part_bytes, number):
            self._send(member, each)
        return True

    def send_report(self, member: str, address: str, report: reports.Report) -> None:
        if self.call_route(member):
            header = Header(reports.REPORT, *self.signature(), self.member, member, self.book.own)
            self._send(member, header.encode() + report.encode())

    def survey(self, questions: Mapping[str, reports.Report]) -> None:
        header = Header(reports.REPORT, *self.signature(), self.member, reports.ANYONE, self.book.own)
        listening = {self._addresses.get(id, id): id for id in self._peers if self.call_route(id)}
        for address, question in questions.items():
            if member := listening.get(Address.parse(address).host):
                self._send(member, header.encode() + question.encode())

    def _send(self, member: str, frame: bytes) -> None:
        peer = self._peers[member]
        conditions = self._network.network_conditions
        now_s = self._loop.now_s()
        delay_us = self._rng.long_tailed(conditions.least_us, conditions.usual_us)
        delay_us += conditions.late_us * self._rng.strikes("reorder", conditions.reorder)
        at_s = self._arrivals_s[member] = max(now_s + delay_us / 1e6, self._arrivals_s.get(member, 0) + 2e-6)
        if (self.member, member) not in self._network.cut and not self._rng.strikes("drop", conditions.drop):
            peer._loop.call_later(at_s - now_s, partial(peer._receive, *split(frame)))

    def _receive(self, header: Header, body: memoryview) -> None:
        if not self._run:
            return
        if header.kind == reports.REPORT:
            if header.sender in self._addresses:
                self.book.hear(header.sender, header.address, header.incarnation, header.cluster)
            self._on_report(header, reports.report_in(body))
        elif len({header.cluster, self._node.cluster} - {0}) < 2:
            self._on_call(header, calls.part_in(header.kind, body))


class JobFailed(Exception):
    """An injected failure of a job."""


class _PolledLost(Lost):
    """The end of a tenure in virtual time, which cannot pass while a job blocks."""

    def wait(self, timeout: float | None = None) -> bool:
        raise RuntimeError("lead.lost.wait() would block the simulator; yield client.sleep(), then test lead.lost")


class SimJobs(BaseJobs):
    """Runs each job as a task. Like a thread, it cannot be cancelled."""

    def __init__(self, settings: Settings, loop: BaseProcessLoop, *jobs: Job) -> None:
        super().__init__(settings)
        self._loop = loop
        for job in jobs:
            self.add(job)

    def begin(self) -> None:
        """Run the jobs in each tenure from now on. Call this after `open`."""
        self._loop.spawn(partial(self._supervise, self._watch))
        self.start_ticks()

    def start_task(self, name: str, task: Task) -> None:
        self._loop.spawn(task)

    def on_member_loop(self, function: Callable[[], Any]) -> None:
        self._loop.call_soon(function)

    def stop_at_exit(self, timeout_s: float) -> None:
        self._watch.close()  # virtual time cannot pass here

    async def wait(self, condition: Callable[[], object], timeout: float | None = None) -> bool:
        return await self.wait_for(self._watch, condition, timeout)

    async def stop(self) -> None:
        await self._end_tenure()
        await self.wait(self._is_idle, self._stop_timeout_s)

    async def wait_for(self, watch: TenureWatch, condition: Callable[[], object], timeout: float | None = None) -> bool:
        for seconds in watch.sleeps(condition, timeout):
            woken = self._loop.event()
            with watch.woken_by(woken.set):
                await self._loop.wait(woken, seconds)
        return bool(condition())

    def _lead(self, watch: TenureWatch, tenure: Tenure) -> Lead:
        return Lead(tenure.token, _PolledLost(watch, tenure))

    def _spawn(self, job: Job, watch: TenureWatch, lead: AnyLead) -> None:
        async def work() -> None:
            await self._run(job, watch, lead)
            self._finished(work)

        self._running[work] = job
        self._loop.spawn(work)

    async def attempt(self, job: Job, argument: object) -> BaseException | None:
        try:
            await job(argument)
        except JobFailed as error:
            return error
        return None
