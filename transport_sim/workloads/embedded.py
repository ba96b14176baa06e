"""Runs a program with an embedded member on every host, and checks what that program sees (contract H3 to H8)."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from types import SimpleNamespace
from typing import Any

from actors.client.deadline import Deadline
from actors.errors import TookEffect
from actors.supervision.supervisor import Supervisor
from quorate.client.node_connection import ANSWER_S
from quorate.daemon.forwarding import Forwarding
from quorate.daemon.state import State
from quorate.member.core import MemberCore
from quorate.member.handoff import Call
from quorate.member.joining import Joining
from quorate.member.leadership import Lead
from quorate.member.local import LocalState, local_reads
from raft.driver.requests import LINEARIZABLE
from raft.errors import MemberRemoved, OutcomeUnknown, RaftError, ReadFailed
from raft.events.observer import SnapshotFailed
from transport_sim.cluster import Cluster
from transport_sim.faults.operator import Operator
from transport_sim.faults.replacement import Replacement
from transport_sim.world.checker_state import InvariantError
from transport_sim.world.host import Host
from transport_zmq.server.client_port import ClientPort
from transport_zmq.statistics import Statistics
from transport_zmq.wire.limits import ClientLimits

from .ledger import Ledger
from .member_ports import JobFailed, ProcessLoop, SimJobs, SimNode, SimPeers, SimProgressFile


class EmbeddedMembers(Ledger):
    """Starts a `Program` whenever a node starts, and keeps what outlives a crash.

    Attributes:
        written: returns the position of the last command that any client has had acknowledged.
        programs: the latest program of each host.
        is_stopped: whether the programs have stopped making calls.
    """

    def __init__(
        self, cluster: Cluster, operator: Operator, replacement: Replacement, written: Callable[[], int]
    ) -> None:
        super().__init__("member")
        self.written = written
        self.cluster, self.operator, self.replacement = cluster, operator, replacement
        self.programs: dict[str, Program] = {}
        self.peers: dict[str, SimPeers] = {}
        self.is_stopped = False
        cluster.tenures.has_jobs = True
        for host in cluster.hosts:
            host.after_batch = partial(self._after_batch, host)

    def are_ready(self) -> bool:
        """Whether no call is pending, all members are ready, and the leader runs its job."""
        leader = self.cluster.leader()
        if leader is None or self.programs[leader.id].lead is None:
            return False
        members = [self.programs[id] for id in leader.node.configuration.members]
        return not any(each.pending or each.state.why_not_ready() for each in members)

    def close(self) -> None:
        for host in self.cluster.hosts:
            host.after_batch = lambda: None
        for program in self.programs.values():
            program.close()

    def _after_batch(self, host: Host) -> None:
        if host.actor is None or not self.cluster.world.has_clients:
            return
        program = self.programs.get(host.id)
        if program is None or not program.loop.is_alive:
            if program is not None:
                program.close()
            program = self.programs[host.id] = Program(self, host, program)
        program.after_batch()


class Program:
    """One run of a host's process. To the member's parts, it is the `MemberRuntime`.

    Attributes:
        lead: the argument of the running job, if there is one.
        pending: the number of writes in flight.
    """

    def __init__(self, members: EmbeddedMembers, host: Host, previous: Program | None) -> None:
        cluster, config = members.cluster, host.node.config
        self._members, self._host, self._incarnation = members, host, host.disk.incarnation
        self._rng = rng = cluster.rng.fork(f"member {host.id}.{host.starts}")
        if previous is not None and previous._incarnation != self._incarnation:
            previous = None
        # The least that a local read may return. Entries that were never synced are exempt (contract D6).
        self._seen: int = 0 if previous is None or config.may_lose_acknowledged else previous._seen
        self._read_at = -1  # the index of the last local read that succeeded
        self.lead: Lead | None = None
        self.pending = 0
        self.after_turn: list[Callable[[], object]] = []
        self.loop = loop = ProcessLoop(cluster, host)
        self.settings = SimpleNamespace(
            name=host.id,
            join=self._incarnation in members.replacement.joiners,
            peers={each.id: each.address for each in cluster.hosts},
            # For readiness. Real members cannot be made quiescent, so it does not allow for those pauses.
            election_timeout_ms=config.election_timeout_ms * (1 + config.quiescent_timeouts),
            stop_timeout_ms=config.election_timeout_ms,
            spelled=str,
        )
        runtime: Any = self
        actor: Any = SimNode(cluster, host, rng.fork(" sessions"), members.operator)
        peers: Any = SimPeers(cluster, host, rng.fork(" calls"), loop, members.peers)
        network: Any = SimpleNamespace(loop=loop, statistics=Statistics(), security=None)
        lifecycle: Any = SimpleNamespace(on_start=[], running=lambda: self, settings=self.settings)
        no_addresses: Any = {}
        self._file: SimProgressFile = SimProgressFile(loop, "" if previous is None else previous._file.read())

        port = ClientPort(network, host.id, None, ClientLimits.of(config), cluster.setting.limits)
        port.open(actor, actor.machine)
        self.forwarding = Forwarding(network, peers, port, no_addresses)
        self.actor = self.clock = self.forwarding.actor = actor
        self.supervisor = Supervisor(host.id, lambda on_down: actor, lambda id: None)
        self.supervisor.start()
        host.on_event = lambda event: None if type(event) is SnapshotFailed else self.supervisor.observe(event)
        self.state = State(runtime.settings, network.statistics, peers, str, host.is_witness)
        self.state.begin(actor, self.supervisor)
        self._local = local_reads(LocalState(lifecycle), type(host.machine))
        lifecycle.on_start[0](self)
        self._core = MemberCore(runtime, lambda: None)
        self._jobs = SimJobs(runtime, self._job)
        loop.spawn(partial(self._work, Joining(runtime, runtime._file)))

    def after_batch(self) -> None:
        if not self.actor.has_replayed:
            self.actor.check_replayed()
        for callback in self.after_turn:
            callback()
        self.forwarding.after_turn()
        if self._read_at != self._host.node.log.readable_index:
            self._read_locally("H4")
        if self.lead is not None and not self.lead.lost:
            self._check_lead(self.lead, "H7")

    def close(self) -> None:
        self.loop.close()
        self._core.close()
        self.forwarding.close()

    async def _work(self, joining: Joining) -> None:
        members, rng = self._members, self._rng
        await joining.run()
        members.replacement.joined(self._host)
        while not members.is_stopped:
            if not members.operator.paused and self.pending < 4 and rng.acts("command"):
                self._call(Deadline(rng.pick((0.1, 1.0, ANSWER_S, ANSWER_S))), is_read=rng.happens(0.25))
            await self.loop.sleep(rng.long_tailed(0, 300_000) / 1e6)

    def _call(self, deadline: Deadline, is_read: bool) -> None:
        """Write, or read the number of commands, by the paths that `Handoff` would choose."""
        members, core = self._members, self._core
        command: Any = None if is_read else members.new_command()
        call: Any = Call(core, command, deadline, is_read, False)
        call.finish = partial(self._was_read, members.written()) if is_read else partial(self._written, command)
        self.pending += not is_read

        async def ask() -> None:
            asking = core.read(None, deadline, LINEARIZABLE, None) if is_read else core.propose(command, deadline, True)
            try:
                call.finish(None, await asking)
            except RaftError as error:
                call.finish(error, None)

        def retry(_: Call) -> None:
            self.loop.spawn(ask)

        is_direct = call.timeout >= ANSWER_S and core.route(call)
        if not (is_direct and (core.start_queries([call], retry) if is_read else core.start_commands([call]))):
            retry(call)

    def _was_read(self, written: int, error: Exception | None, count: int) -> None:
        if error is None and count < written:
            raise InvariantError("L1", f"{self._host.id} reads {count} commands after number {written} has returned")

    def _written(self, command: bytes, error: Exception | None, position: int) -> None:
        members = self._members
        self.pending -= 1
        if not self.loop.is_alive:
            return
        if error is None:
            members._acknowledge(command, position)
            self._seen = max(self._seen, position)
            self._read_locally("H3")
        elif not isinstance(error, (OutcomeUnknown, TookEffect)):
            members.refused.append(command)

    def _read_locally(self, promise: str) -> None:
        if self.actor.machine is None or self._host.machine.is_restoring:
            return  # a witness has no state, and during a restore a thread would wait for the lock
        try:
            count = self._local.read(None)
        except MemberRemoved:
            pass
        except ReadFailed:
            if self.actor.staleness_ms() is not None and not self.state.why_not_ready():
                raise InvariantError("H4", f"{self._host.id} is ready, but refuses local reads") from None
        else:
            if count < self._seen:
                raise InvariantError(promise, f"a local read on {self._host.id} has {count} of {self._seen} commands")
            self._seen, self._read_at = count, self._host.node.log.readable_index

    async def _job(self, lead: Lead) -> None:
        if self.lead is not None:
            raise InvariantError("H6", f"{self._host.id} starts a job while the one with {self.lead} still runs")
        self._check_lead(lead, "H6")
        if not self._members.is_stopped and self._rng.happens(0.3):
            raise JobFailed
        self.lead = lead
        await self._jobs.wait(lead.lost.is_set)
        await self.loop.sleep(self._rng.pick((0, 0, 3)) * self.settings.stop_timeout_ms / 1000)  # slow to return
        self.lead = None

    def _check_lead(self, lead: Lead, promise: str) -> None:
        """Check a job that believes it may work against the tenure, which `TenureChecker` has checked."""
        tenure = self._members.cluster.tenures.current(self._host)
        if tenure is None or tenure.token != lead.token or self.clock.now_ms() >= tenure.expires_ms:
            raise InvariantError(promise, f"a job on {self._host.id} has {lead} outside that tenure")
