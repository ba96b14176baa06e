"""Runs a program with an embedded member on every host, and checks what that program sees (contract H3 to H8)."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any

from quorate.actors.errors import TookEffect
from quorate.client.core import Call
from quorate.client.links import ANSWER_S
from quorate.member.leadership import Lead
from quorate.member.local import LocalState, local_reads
from quorate.member.sharing.process import Process
from quorate.member.sharing.protocol import Edition
from quorate.raft.errors import MemberRemoved, OutcomeUnknown, RaftError, ReadFailed
from quorate.transport_sim.cluster import Cluster
from quorate.transport_sim.faults.operator import Operator
from quorate.transport_sim.faults.replacement import Replacement
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.host import Host

from .ledger import Ledger
from .member_ports import JobFailed, SimJobs, SimMember, SimPeers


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
            host.saves_batches = True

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


class Program(SimMember):
    """A member with a program that makes calls, reads locally and has a leader-only job.

    Attributes:
        lead: the argument of the running job, if there is one.
        pending: the number of writes in flight.
    """

    failure = None

    def __init__(self, members: EmbeddedMembers, host: Host, previous: Program | None) -> None:
        cluster = members.cluster
        self._members, self._incarnation = members, host.disk.incarnation
        if previous is not None and previous._incarnation != self._incarnation:
            previous = None
        files = {} if previous is None else previous.files
        join = self._incarnation in members.replacement.joiners
        peers = {each.id: each.address for each in cluster.hosts}
        super().__init__(cluster, host, members.operator, files, members.peers, join=join, peers=peers)
        # The least that a local read may return. Entries that were never synced are exempt (contract D6).
        self._seen: int = 0 if previous is None or host.node.config.may_lose_acknowledged else previous._seen
        self._read_at = -1  # the index of the last local read that succeeded
        self.lead: Lead | None = None
        self.pending = 0
        runtime: Any = self
        self._jobs = SimJobs(runtime, self._job)
        process = Process(self.settings, Edition(0, b"", b""), None, self._jobs, runtime, runtime)
        process.own(runtime)  # it is alone on its host; `tests/workers` has several
        self._local = local_reads(LocalState(lambda: process), type(host.machine))
        self._core = process.core
        self.loop.spawn(self._work)

    def after_batch(self) -> None:
        super().after_batch()
        if self._read_at != self.host.node.log.readable_index:
            self._read_locally("H4")
        if self.lead is not None and not self.lead.lost:
            self._check_lead(self.lead, "H7")

    def close(self) -> None:
        self.loop.close()
        self._core.close()
        super().close()

    async def _work(self) -> None:
        members, rng = self._members, self.rng
        while self.membership.joining.problem:
            await self.loop.sleep(0.05)
        members.replacement.joined(self.host)
        while not members.is_stopped:
            if not members.operator.paused and self.pending < 4 and rng.acts("command"):
                self._call(rng.pick((0.1, 1.0, ANSWER_S, ANSWER_S)), is_read=rng.happens(0.25))
            await self.loop.sleep(rng.long_tailed(0, 300_000) / 1e6)

    def _call(self, timeout: float, is_read: bool) -> None:
        """Write, or read the number of commands."""
        members, core = self._members, self._core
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
            self._read_locally("H3")
        elif not isinstance(error, (OutcomeUnknown, TookEffect)):
            members.refused.append(command)

    def _read_locally(self, promise: str) -> None:
        if self.actor.machine is None or self.host.machine.is_restoring:
            return  # a witness has no state, and during a restore a thread would wait for the lock
        try:
            count = self._local.read(None)
        except MemberRemoved:
            pass
        except ReadFailed:
            if self.actor.staleness_ms() is not None and not self.state.why_not_ready():
                raise InvariantError("H4", f"{self.host.id} is ready, but refuses local reads") from None
        else:
            if count < self._seen:
                raise InvariantError(promise, f"a local read on {self.host.id} has {count} of {self._seen} commands")
            self._seen, self._read_at = count, self.host.node.log.readable_index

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
        if tenure is None or tenure.token != lead.token or self.clock.now_ms() >= tenure.expires_ms:
            raise InvariantError(promise, f"a job on {self.host.id} has {lead} outside that tenure")


def _check_expected(error: Exception | None) -> None:
    if error is not None and not isinstance(error, RaftError):
        raise error  # a call reports every exception as its outcome
