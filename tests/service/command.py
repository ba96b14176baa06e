"""A management command, which may stand in for its host's server through the shipped `StandInProcess` (contract J1)."""

from dataclasses import replace
from functools import partial
from unittest.mock import patch

from quorate.member.guests import stand_in
from quorate.member.guests.visit import MemberEnd, NotReached
from quorate.raft.machines.session_commands import CLOSE, OPEN, REGISTER, STORE, STORE_SESSION
from quorate.transport_sim.checks import audit
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.host import Host
from quorate.transport_zmq.sockets.address import Address

from .ports import SimPipe
from .worker import SimRendezvous, Worker

FIRST_NUMBER = 1000  # above those of a site's workers
STORE_KINDS = (STORE, STORE_SESSION, OPEN, REGISTER, CLOSE)  # of a client's commands


def allow_commands(service):
    """Prepare a service for `Command`."""
    _simulate_directories(service)
    _expect_store_only(service)


def _simulate_directories(service):

    def site_of(data_dir):
        return service.sites[data_dir.name]

    def why_not_resumable(settings):
        identity = service.machines.directory(site_of(settings.data_dir).host).stored
        return "it has no state" if identity is None or identity.is_witness else ""

    replacements = {
        "_why_not_resumable": why_not_resumable,
        "FileRoster": lambda data_dir: site_of(data_dir).command.rendezvous.roster,
        "DirectoryRendezvous": lambda data_dir: site_of(data_dir).command.rendezvous,
    }
    service.enter_context(patch.multiple(stand_in, **replacements))


def _expect_store_only(service):
    """Teach the checks that a stand-in answers for the store in any state of the machine, and refuses only the rest."""
    is_true = audit.is_true
    propose = Host.propose

    def is_true_of_stand_in(error, node, request, waited_ms):
        if "only the store is served" not in str(error):
            return is_true(error, node, request, waited_ms)
        has_other_code = service.cluster.host(node.id).machine.typed.release.is_foreign
        return node.is_stand_in and node.leading is not None and has_other_code and request[0] not in STORE_KINDS

    def propose_to_stand_in(host, data, reply):
        if not (host.node.is_stand_in and data[0] in STORE_KINDS):
            return propose(host, data, reply)
        with patch.object(host, "_from_certain_state", lambda reply: reply):
            return propose(host, data, reply)

    service.enter_context(patch.object(audit, "is_true", is_true_of_stand_in))
    service.enter_context(patch.object(Host, "propose", propose_to_stand_in))


class Command(Worker):
    """A guest with the settings of its site's server, and a release of its own. It is its own dialer and DNS.

    A site has one at a time. It needs `allow_commands`.
    """

    def __init__(self, site, release, label):
        assert site.command is None or not site.command.is_alive
        self.number = FIRST_NUMBER if site.command is None else site.command.number + 1
        self._label = label
        self._ips = {id: f"192.0.2.{number}" for number, id in enumerate(site.service.sites, 1)}
        super().__init__(site, is_guest=True, number=self.number, release=release)
        site.command = self

    def _create_member(self, settings):
        self.rendezvous = _Directory(self)
        self.ports = replace(self.ports, dialer=lambda _: self)
        super()._create_member(replace(settings, is_stand_in=True, release=self._label or None))

    def _member_ports(self, settings):
        return replace(super()._member_ports(settings), resolver=self)

    def start(self):
        super().start()
        self.loop.spawn(self._exit_when_over)

    async def _exit_when_over(self):
        await self.loop.wait(self.lifecycle._has_ended, None)
        self.check_released()
        self.on_over()

    # Its ports

    async def look_up(self, name):
        await self.loop.sleep(0.001)
        return [
            self._ips[id] for id, site in self.service.sites.items() if Address.parse(site.host.address).host == name
        ]

    def connect_locally(self):
        return self.rendezvous.connect()

    async def dial(self, address, timeout_s):
        await self.loop.sleep(0.005)
        (id,) = (id for id, ip in self._ips.items() if ip == address.host)
        site = self.service.sites[id]
        is_cut = {(self.site.host.id, id), (id, self.site.host.id)} & self.service.network.cut
        if is_cut or site.runtime is None or site.holder.process.owner is None:
            await self.loop.sleep(timeout_s if is_cut else 0)
            raise NotReached("no answer")
        near = SimPipe(self)
        far = SimPipe(site.holder)
        near.peer = far
        far.peer = near
        MemberEnd(site.holder.process.owner, far)
        site.runtime.resources.callback(far.break_off)
        return near


class _Directory(SimRendezvous):
    """The data directory, which a command opens only to take the lock."""

    def close(self):
        self.unlock()

    def _check_may_own(self):
        if servers := self._site.roster:
            error = InvariantError("J1", f"{self._worker} takes the member from {list(servers)}")
            self._worker.service.scheduler.next(partial(_raise, error))


def _raise(error):
    raise error
