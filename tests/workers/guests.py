"""Guests that come and go, on the members' hosts and elsewhere, through the shipped `Lifecycle` (H14)."""

from contextlib import suppress
from dataclasses import replace
from functools import partial
from itertools import count

from quorate.actors.client.deadline import Deadline
from quorate.actors.errors import TookEffect
from quorate.client.dispatch import Dispatcher
from quorate.client.store.calls import AsyncKeyValueCalls
from quorate.member.changes import Changes
from quorate.member.guests.visit import TICK_S, MemberEnd, NotReached
from quorate.member.lifecycle import Lifecycle, ProcessPorts
from quorate.raft.errors import OutcomeUnknown, QuorateError
from quorate.raft.machines import kv_commands
from quorate.raft.machines.session_commands import StoreBytes
from quorate.transport_sim.workloads.member_ports import SimJobs
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.exemptions import Exemption
from quorate.transport_zmq.sockets.address import Address
from tests.service.ports import SimPipe, WorkerLoop
from tests.service.worker import SimRendezvous
from tests.service.workload import Step, Workload

PATIENT_S = 10.0
MAX_GUESTS = 3
PRIVATE = "tenure", "failure", "has_left", "is_removed", "yield_reason"
SERVICE = Address("service", 7000)


class Guests(Workload):
    """Each guest creates keys, and reads them locally. Its connections break and stall, and its members lag."""

    def __init__(self, service):
        super().__init__(service)
        self._started = []
        self._created = {}  # by key: whether the call has returned, or was refused
        service.callback(self._vanish)

    @property
    def _guests(self):
        return [each for each in self._started if each.is_alive and not each.is_closing]

    def start(self):
        self._add_guest()

    def steps(self):
        steps = [Step("rolling-restart", self._add_guest), Step("crash", self._kill_guest)]
        if not self.service.plan.is_gentle:
            steps += [Step("partition", take) for take in (self._reset_guest, self._stall_guest, self._mislead_guest)]
            steps += [Step("pause", self._freeze_guest)]
        return steps

    def _pick(self):
        return self.service.step_rng.pick(self._guests or self._started)

    def _add_guest(self):
        service = self.service
        if len(self._guests) >= MAX_GUESTS:
            self._pick().close()
        site = service.step_rng.pick(service.deployed_sites or list(service.sites.values()))
        guest = Guest(site, f"g{len(self._started)}")
        self._started.append(guest)
        guest.loop.spawn(partial(self._write, guest))
        guest.loop.spawn(partial(self._poll, guest))

    def _kill_guest(self):
        self.service.step_rng.pick((Guest.vanish, Guest.close))(self._pick())
        self._add_guest()

    def _reset_guest(self):
        self._pick().reset()

    def _stall_guest(self):
        """Drop a guest's packets for good, as a NAT gateway does that has forgotten the connection."""
        guest = self._pick()
        guest.log("has a connection that stalls")
        for pipe in guest.remote_pipes:
            pipe.stall()

    def _mislead_guest(self):
        """Let a guest reach only a member that has just stopped receiving, and does not know that yet."""
        service = self.service
        guest = self._pick()
        id = service.step_rng.pick(service.deployed or list(service.sites))
        links = {(other, id) for other in service.sites} - service.network.cut
        service.network.cut |= links
        service.run(service.timeout_s / 4)
        guest.only = id
        guest.reset()
        service.run(service.timeout_s / 2)
        guest.only = None
        service.network.cut -= links

    def _freeze_guest(self):
        guest = self._pick()
        guest.log("is frozen")
        guest.is_frozen = True
        self.service.pause()
        guest.is_frozen = False
        guest.loop.thaw()

    async def _write(self, guest):
        for number in count():
            is_last = self.service.is_ending
            key = f"{guest.name}/{number}".encode()
            if guest.rng.acts("command"):
                await self._create(guest, key, guest.rng.pick((0.1, PATIENT_S, PATIENT_S)))
            if is_last and guest.latest == key:
                guest.is_done = True
                return
            await guest.loop.sleep(guest.rng.long_tailed(20_000, 200_000) / 1e6)

    async def _create(self, guest, key, timeout):
        may_fail = Exemption.CALL_IN_OUTAGE.covers(not self.service.plan.is_gentle)
        must_succeed = not may_fail and timeout == PATIENT_S and guest.latest
        try:
            was_new = await guest.calls.cas(key, None, b"1", timeout)
        except QuorateError as error:
            if must_succeed and guest in self._guests:
                raise InvariantError("H14", f"a call of {guest} raises {error!r}") from error
            if not isinstance(error, OutcomeUnknown | TookEffect):
                self._created[key] = False
            return
        if not was_new:
            raise InvariantError("H3", f"{key} was created twice")
        self.service.seen[f"writes of a guest {'elsewhere' if guest.visited else 'on its host'}"] += 1
        self._created[key] = True
        guest.latest = key

    async def _poll(self, guest):
        while True:
            if guest.latest:
                with suppress(QuorateError):
                    await self._read_locally(guest, guest.latest)
                self._check_staleness(guest)
            await guest.loop.sleep(guest.rng.long_tailed(10_000, 50_000) / 1e6)

    async def _read_locally(self, guest, key):
        process = guest.process
        process.core.check_open()
        copy = process.replica() or await process.find_replica(Deadline(2))
        query = kv_commands.get(key)
        if copy is None:
            result = await process.read_at_owner(StoreBytes(query), Deadline(2))
        else:
            result = copy.machine.store.read(query)
        if result.value is None:
            raise InvariantError("H4", f"a local read in {guest} misses {key}, whose write has returned")
        self.service.seen[f"local reads of a guest {'at its member' if copy is None else 'in its copy'}"] += 1
        guest.last_read = key

    def _check_staleness(self, guest):
        process = guest.process
        site = self.service.sites[process.attachment.member]
        if process.node.has_replayed and site.runtime is not None and site.runtime.node.current_ms is not None:
            least_s = (site.host.now_ms - site.runtime.node.current_ms) / 1000
            since_us = (self.service.now_s() - 2 * TICK_S) * 1e6  # they have compared their clocks since then
            ahead_s = sum(by_us for at_us, by_us, _ in site.host.forward_jumps if at_us >= since_us) / 1e6
            if Exemption.CLOCK_JUMP.covers(jumps_s := ahead_s + guest.site.host.clock.set_back_ms / 1000):
                least_s -= jumps_s
            if process.staleness_s is not None and process.staleness_s < least_s - 0.002:  # both clocks round
                raise InvariantError("H9", f"{guest} is {least_s} s stale, and reports {process.staleness_s}")

    def why_not_done(self):
        for guest in self._guests:
            if guest.process.is_over and not guest.visited:
                continue  # like any attached process, it has ended with the member of its own host
            if reason := guest.process.failure or guest.process.why_not_ready():
                return f"{guest} is not ready: {reason}"
            if not guest.is_done or guest.last_read != guest.latest:
                return f"{guest} cannot write and read"
        leader = self.service.cluster.leader()
        if leader is None:
            return "there is no leader"
        for key, has_returned in self._created.items():
            if (leader.machine.store.read(kv_commands.get(key)).value is not None) != has_returned:
                return f"{key} is lost, or exists although it was refused"
        return None

    def _vanish(self):
        for guest in self._started:
            guest.vanish()


class RemotePipe(SimPipe):
    """The member's end of a connection, which must keep the fate and the tenure of its host to itself."""

    is_stalled = False
    has_admitted = False

    def send(self, *messages):
        for kind, *arguments in messages:
            if kind == "admitted":
                self.has_admitted = True
            elif kind == "refused" or (kind == "view" and any(map(arguments[0].get, PRIVATE))):
                raise InvariantError("H14", f"{self._worker} sends {kind} {arguments} to a guest")
        super().send(*messages)

    def stall(self):
        self.is_stalled = True
        self.peer.is_stalled = True

    def reset(self):
        for end in (self, self.peer):
            end._worker.loop.call_soon(partial(_break, end))

    def _read(self):
        if not self.is_stalled:
            super()._read()


class GuestPipe(RemotePipe):
    """The guest's end."""

    def send(self, *messages):
        guest = self._worker
        for kind, *arguments in messages:
            if kind == "visit" and guest.mishap:
                cluster, index, now_ms = arguments
                messages = [(kind, *guest.mishap(self, cluster, index), now_ms)]
            elif kind == "enter":
                guest.connection = self
            if (kind == "enter" and not self.peer.has_admitted) or (kind == "clock" and self.is_closed):
                raise InvariantError("H14", f"{guest} sends {kind!r} to a member that does not serve it")
        super().send(*messages)


class Guest:
    """A process with the settings of a site, and any release that has run there. It is its own dialer, DNS and clock.

    Attributes:
        visited: the members that it has used through their guest ports.
        only: the one host that it can reach, if it cannot reach all.
        latest, last_read: the last key that it has created, and the last that it has read.
        connection: the last pipe through which it has entered a member.
        mishap: takes the pipe, cluster and index of each visit, and returns the cluster and index that arrive.
    """

    pid = 0
    is_alive = True
    is_frozen = is_closing = is_done = False
    only = latest = last_read = connection = mishap = None

    def __init__(self, site, name, *, is_drilled=False):
        service = self.service = site.service
        rng = self.rng = service.rng.fork(name)
        self.site = site
        self.name = name
        self.pipes = []
        self.visited = set()
        self.loop = WorkerLoop(self)
        self._is_on_host = rng.happens(0.25) and not is_drilled
        self.skew_ms = 0 if self._is_on_host else rng.pick((-1, 1)) * rng.between(1, 10**7)
        self._ips = {id: f"192.0.2.{number}" for number, id in enumerate(service.sites, 1)}
        release = rng.pick([site.release, *(each.release for each in site.started)])
        machine = partial(service.releases.machine, site.host.id, make=release)
        settings = service.machines.settings(site.host, machine, guest=True)
        if rng.happens(0.5) and not is_drilled:
            settings = replace(settings, peers={}, discover=SERVICE)
        of_member = replace(service.machines.ports(site.host, self.loop, release), clock=self, resolver=self)
        ports = ProcessPorts(lambda _: of_member, None, [], lambda _: self)
        self.lifecycle = Lifecycle(settings, None, SimJobs(settings, self.loop), Changes(), lambda: None, ports)
        self.lifecycle.start(is_implicit=True)
        self.process = self.lifecycle.started()
        self.process.node.signals.role.add(self._note_member)
        if rng.happens(0.4):
            self.process.attachment._code = b"another release of Quorate"  # so that it can keep no copy
        self.calls = AsyncKeyValueCalls(Dispatcher(self.process.core, self.loop), self.loop)
        self.log("starts")

    def __repr__(self):
        return self.name

    @property
    def remote_pipes(self):
        return [pipe for pipe in self.pipes if isinstance(pipe, RemotePipe)]

    def log(self, what):
        self.service.log(f"{self} {what}")
        self.service.seen[f"a guest {what}"] += 1

    def reset(self):
        self.log("loses its connection")
        for pipe in self.remote_pipes:
            pipe.reset()

    def close(self):
        async def close():
            self.process.core.close()
            await self.lifecycle.end()
            self.service.scheduler.next(self.vanish)

        self.log("closes")
        self.is_closing = True
        self.loop.spawn(close)

    def vanish(self):
        self.is_alive = False
        while self.pipes:
            self.pipes.pop().close()
        self.process.core.close()
        self.process.attachment.close_copy()
        self.loop.close()

    def _note_member(self):
        attachment = self.process.attachment
        if attachment.pipe and not isinstance(attachment.pipe, SimPipe) and attachment.member not in self.visited:
            self.log("moves to another member" if self.visited else "reaches a member")
            self.visited.add(attachment.member)

    # Its ports

    def now_ms(self):
        return self.site.host.now_ms + self.skew_ms

    async def look_up(self, name):
        """Answer with most of the hosts that run, and with some that do not."""
        await self.loop.sleep(0.001)
        if name != SERVICE.host:
            return [self._ips[name]] if name in self._ips else []
        return [ip for id, ip in self._ips.items() if self.rng.happens(0.8 if id in self.service.deployed else 0.1)]

    def connect_locally(self):
        return SimRendezvous(self).connect() if self._is_on_host else None

    async def dial(self, address, timeout_s):
        await self.loop.sleep(0.005)
        for id, site in self.service.sites.items():
            is_there = address.host == self._ips[id] or str(address) == site.host.address
            if is_there and self.only in (None, id) and site.runtime is not None and site.holder.process.owner:
                near = GuestPipe(self)
                far = RemotePipe(site.holder)
                near.peer = far
                far.peer = near
                MemberEnd(site.holder.process.owner, far)
                site.runtime.resources.callback(_break, far)
                return near
        await self.loop.sleep(self.rng.pick((0, 0, timeout_s)))
        raise NotReached("no answer")

    def reach(self, step):
        pass

    def look(self):
        pass

    def note_joined(self):
        pass


def _break(pipe):
    receiver = pipe._receiver
    pipe.close()
    receiver.closed()
