"""Runs a program with an embedded member on every host, and checks what that program sees (contract H3 to H8)."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import replace
from functools import partial
from typing import Any

from quorate.actors.errors import TookEffect
from quorate.client.core import Call
from quorate.client.links import ANSWER_S
from quorate.member.changes import Changes
from quorate.member.leadership import Lead
from quorate.member.lifecycle import Lifecycle, ProcessPorts
from quorate.member.local import LocalState, local_reads
from quorate.member.sharing.protocol import NoRoster, Pipe
from quorate.raft.errors import MemberRemoved, OutcomeUnknown, RaftError, ReadFailed
from quorate.runtime.member import MemberRuntime
from quorate.transport_sim.cluster import Cluster
from quorate.transport_sim.faults.operator import Operator
from quorate.transport_sim.faults.replacement import Replacement
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.exemptions import Exemption
from quorate.transport_sim.world.host import Host
from quorate.transport_sim.world.machine import Machine
from quorate.transport_zmq.errors import WrongMachine

from .ledger import Ledger
from .member_ports import JobFailed, ProcessLoop, SimJobs, SimMachines


class EmbeddedMembers(Ledger):
    """Makes each host start a `Program` in place of a bare node, and keeps what outlives a crash.

    Attributes:
        written: returns the position of the last command that any client has had acknowledged.
        programs: the latest program of each host.
        jobs: further leader-only jobs of every program.
        is_stopped: whether the programs have stopped making calls.
    """

    def __init__(
        self, cluster: Cluster, operator: Operator, replacement: Replacement, written: Callable[[], int]
    ) -> None:
        super().__init__("member")
        self.written = written
        self.cluster = cluster
        self.operator = operator
        self.replacement = replacement
        self.programs: dict[str, Program] = {}
        self.machines = SimMachines(cluster, operator)
        self.jobs: list[Callable[[Program, Lead], Awaitable[None]]] = []
        self.is_stopped = False
        cluster.tenures.has_jobs = True
        for host in cluster.hosts:
            host.program = _Service(self, host)

    def are_ready(self) -> bool:
        """Whether no call is pending, all members are ready, and the leader runs its job."""
        leader = self.cluster.leader()
        if leader is None or self.programs[leader.id].lead is None:
            return False
        members = [self.programs[id] for id in leader.node.configuration.members]
        return not any(each.pending or each.runtime.state.why_not_ready() for each in members)

    def close(self) -> None:
        """End the run. The hosts stay as they are, and what is pending gets no answer."""
        self.cluster.close()
        self.cluster.world.has_clients = False
        for program in self.programs.values():
            program.close()


class _Service:
    """Starts a host's `Program`, as its service manager would."""

    def __init__(self, members: EmbeddedMembers, host: Host) -> None:
        self._members = members
        self._host = host

    def start(self) -> None:
        self.crash()  # a program outlives the failure of its node
        programs = self._members.programs
        program = Program(self._members, self._host, programs.get(self._host.id))
        program.loop.call_now(program.start)
        programs[self._host.id] = program

    def crash(self) -> None:
        if program := self._members.programs.get(self._host.id):
            program.close()


class Program:
    """A process with a member, as `Member` runs it. It makes calls, reads locally and has a leader-only job.

    Attributes:
        lead: the argument of the running job, if there is one.
        pending: the number of writes in flight.
    """

    def __init__(self, members: EmbeddedMembers, host: Host, previous: Program | None) -> None:
        cluster = members.cluster
        machines = members.machines
        self.host = host
        self.rng = cluster.rng.fork(f"member {host.id}.{host.starts}")
        self.loop = ProcessLoop(cluster, host)
        self.lead: Lead | None = None
        self.pending = 0
        self._members = members
        self._incarnation = host.disk.incarnation

        # The run has decided what each disk was made for, and a host that is to wait for an operator has no `join`.
        machines.directory(host).create(None if host.joins else cluster.world.configuration, host.is_witness)
        joins_by_itself = self._incarnation in members.replacement.joiners
        self.settings = replace(machines.settings(host, join=joins_by_itself), accept_changes=host.accepted)
        self._jobs = SimJobs(self.settings, self.loop, self._job, *(partial(job, self) for job in members.jobs))
        ports = ProcessPorts(lambda _: machines.ports(host, self.loop), lambda _: _Alone(), at_exit=[])
        self.lifecycle = Lifecycle(self.settings, None, self._jobs, Changes(), lambda: None, ports)
        self._local = local_reads(LocalState(self.lifecycle.running), Machine)

        # The least that a local read may return. Entries that were never synced are exempt (contract D6).
        self._seen = 0
        if previous is not None and previous._incarnation == self._incarnation:
            may_forget = Exemption.UNSYNCED_ENTRY.covers(self.settings.config.may_lose_acknowledged)
            self._seen = 0 if may_forget else previous._seen
        self._read_at = -1  # the index of the last local read that succeeded

    @property
    def runtime(self) -> MemberRuntime:
        assert self.lifecycle.runtime is not None
        return self.lifecycle.runtime

    def start(self) -> None:
        self.lifecycle.start()
        self._jobs.begin()
        self.runtime.node.signals.batch.add(self._after_batch)
        self.loop.spawn(self._work)

    def close(self) -> None:
        """Kill the process."""
        self.loop.call_now(self.loop.close)
        self.loop.call_now(self.lifecycle.started().core.close)

    def _after_batch(self) -> None:
        if self._read_at != self.host.node.log.readable_index:
            self._read_locally("H4")
        if self.lead is not None and not self.lead.lost:
            self._check_lead(self.lead, "H7")

    async def _work(self) -> None:
        members = self._members
        rng = self.rng
        while self.runtime.membership.joining.problem:
            await self.loop.sleep(0.05)
        members.replacement.joined(self.host)
        while not members.is_stopped:
            if not members.operator.paused and self.pending < 4 and rng.acts("command"):
                self._call(rng.pick((0.1, 1.0, ANSWER_S, ANSWER_S)), is_read=rng.happens(0.25))
            await self.loop.sleep(rng.long_tailed(0, 300_000) / 1e6)

    def _call(self, timeout: float, is_read: bool) -> None:
        """Write, or read the number of commands."""
        members = self._members
        core = self.lifecycle.started().core
        command: Any = None if is_read else members.new_command()
        call: Any = Call(core, command, timeout, is_read)
        call.finish = partial(self._was_read, members.written()) if is_read else partial(self._written, command)
        self.pending += not is_read
        core.start([call])

    def _was_read(self, written: int, error: Exception | None, count: int) -> None:
        _check_expected(error)
        if error is None and count < written:
            raise InvariantError("L1", f"{self.host.id} reads {count} commands after number {written} has returned")

    def _written(self, command: bytes, error: Exception | None, position: int) -> None:
        _check_expected(error)
        members = self._members
        self.pending -= 1
        if not self.loop.is_alive:
            return
        if error is None:
            members._acknowledge(command, position)
            self._seen = max(self._seen, position)
            # The node may still hold the state lock, for which the caller's thread would wait.
            self.loop.call_next(partial(self._read_locally, "H3"))
        elif not isinstance(error, (OutcomeUnknown, TookEffect)):
            members.refused.append(command)

    def _read_locally(self, promise: str) -> None:
        if self.runtime.node.machine is None or self.host.machine.is_restoring:
            return  # a witness has no state, and during a restore a thread would wait for the lock
        try:
            count = self._local.read(None)
        except MemberRemoved:
            pass
        except ReadFailed as error:
            if self.runtime.node.staleness_ms() is not None and not self.runtime.state.why_not_ready():
                raise InvariantError("H4", f"{self.host.id} is ready, but refuses local reads: {error}") from None
        else:
            if count < self._seen:
                raise InvariantError(promise, f"a local read on {self.host.id} has {count} of {self._seen} commands")
            self._seen = count
            self._read_at = self.host.node.log.readable_index

    async def _job(self, lead: Lead) -> None:
        if self.lead is not None:
            raise InvariantError("H6", f"{self.host.id} starts a job while the one with {self.lead} still runs")
        self._check_lead(lead, "H6")
        if not self._members.is_stopped and self.rng.happens(0.3):
            raise JobFailed
        self.lead = lead
        await self._jobs.wait(lead.lost.is_set)
        await self.loop.sleep(self.rng.pick((0, 0, 3)) * self.settings.stop_timeout_ms / 1000)  # slow to return
        self.lead = None

    def _check_lead(self, lead: Lead, promise: str) -> None:
        """Check a job that believes it may work against the tenure, which `TenureChecker` has checked."""
        tenure = self._members.cluster.tenures.current(self.host)
        if tenure is None or tenure.token != lead.token or self.runtime.clock.now_ms() >= tenure.expires_ms:
            raise InvariantError(promise, f"a job on {self.host.id} has {lead} outside that tenure")


class _Alone:
    """The `Rendezvous` of a process that has its host to itself."""

    roster = NoRoster()

    def lock(self) -> bool:
        return True

    def listen(self, accept: Callable[[Pipe], object]) -> None:
        pass

    def unlock(self) -> None:
        pass

    def connect(self) -> None:
        return None

    def close(self) -> None:
        pass


def _check_expected(error: Exception | None) -> None:
    if isinstance(error, WrongMachine) or not isinstance(error, RaftError | None):
        raise error  # a call reports every exception as its outcome
