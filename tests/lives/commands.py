"""Runs `quorate init`, `recover` and `restore` against simulated replicas, with the shipped `Founding`."""

from functools import partial
from typing import NamedTuple

import msgpack

from quorate.runtime.membership.founding import Founding, FoundingFailed, Goal, NoAnswer
from quorate.runtime.membership.renewal import DESCRIBE, FOUND
from quorate.runtime.this_host import Lookup
from quorate.transport_sim.workloads.member_ports import LOOKUP_S
from quorate.transport_sim.world.loop import SimLoop
from quorate.transport_zmq.sockets.address import Address

INIT = "init"
START_OVER = "init --start-over"
RECOVER = "recover"
RESTORE = "restore"
GOALS = {INIT: Goal.INIT, START_OVER: Goal.START_OVER, RECOVER: Goal.RECOVER, RESTORE: Goal.RESTORE}

PORT = 7000
PARTS = 3  # of a backup

# In election timeouts:
COMMAND_TIMEOUTS = 20
SETTLE_TIMEOUTS = 2
ANSWER_TIMEOUTS = 1


class Backup(NamedTuple):
    file: bytes
    cluster: int


class Mishaps(NamedTuple):
    """What goes wrong with a command.

    Attributes:
        loss: the share of the requests, and of the answers, that are lost.
        last_order: after how many requests that change a replica it dies; None if it does not.
    """

    delay_s: float = 0
    loss: float = 0
    last_order: int | None = None


class Commands:
    """The commands of all operators.

    Args:
        site_at: returns the `Site` that has a peer address, or None.

    Attributes:
        peers: the replicas' addresses, if they have no DNS name.
        settle_timeouts: see `Founding`.
    """

    def __init__(self, service, site_at):
        self.started = []
        self.peers = ()
        self.settle_timeouts = SETTLE_TIMEOUTS
        self._service = service
        self._site_at = site_at

    @property
    def running(self):
        return [command for command in self.started if not command.is_over]

    def start(self, words, dns, backup=None, mishaps=None):
        rng = self._service.rng.fork(f"command {len(self.started)}")
        name = f"`quorate {words}` ({len(self.started) + 1})"
        command = Command(self._service, self._site_at, rng, name, words, dns, mishaps or Mishaps())
        self.started.append(command)
        command.start(backup, self.peers, self.settle_timeouts)
        return command


class Command:
    """One run of a command, whose user confirms whatever it asks. It is also its own `Resolver`.

    Attributes:
        is_confirmed: whether it has made a plan, and begun to carry it out.
        charters: the ids of those under which it has told a replica to start a cluster.
        survivors: by address, the cluster and the applied commands of each replica in that plan.
        error: the `FoundingFailed` with which it has ended, if any.
    """

    def __init__(self, service, site_at, rng, name, words, dns, mishaps):
        self.words = words
        self.dns = dns
        self.is_confirmed = False
        self.is_over = False
        self.charters = set()
        self.survivors = {}
        self.error = None
        self._service = service
        self._site_at = site_at
        self._rng = rng
        self._name = name
        self._mishaps = mishaps
        self._loop = SimLoop(service.scheduler)
        self._neighbour = rng.pick(service.plan.ids)  # it is on that host's side of a partition
        self._orders = 0
        self._described = {}

    def __repr__(self):
        return self._name

    def start(self, backup, peers, settle_timeouts):
        self._stop = self._loop.spawn(partial(self._run, backup, peers, settle_timeouts))
        self._service.callback(self._stop)

    async def _run(self, backup, peers, settle_timeouts):
        service = self._service
        await self._loop.sleep(self._mishaps.delay_s)
        service.log(f"{self} starts for {self.dns.name}, with {self._mishaps}")
        founding = Founding(
            self._loop,
            self,
            self._ask,
            None if peers else Address("web", PORT),
            peers=peers,
            random_bits=lambda bits: self._rng.between(0, (1 << bits) - 1),
            timeout_s=COMMAND_TIMEOUTS * service.timeout_s,
            settle_s=settle_timeouts * service.timeout_s,
        )
        try:
            plan = await founding.plan(GOALS[self.words])
            service.log(f"{self} plans: {plan.describe()!r}")
            self.survivors = {address: self._described[address] for address in plan.replicas}
            self.is_confirmed = True
            if self.words == RESTORE:
                size = len(backup.file) // PARTS + 1
                parts = [backup.file[at : at + size] for at in range(0, len(backup.file), size)]
                summary = await founding.carry_out(plan, lambda: parts, backup.cluster)
            else:
                summary = await founding.carry_out(plan)
        except FoundingFailed as error:
            self.error = error
            self._end("fails", error)
        else:
            self._end("succeeds", summary)

    def _end(self, how, why):
        self.is_over = True
        self._service.log(f"{self} {how}: {why}")
        self._service.seen[f"{self.words} {how}"] += 1

    def _die(self):
        if not self.is_over:
            self._stop()
            self._end("dies", f"after {self._orders} orders")

    # The name service

    async def find(self, name):
        hosts = self.dns.look_up(self, may_bootstrap=True)
        await self._loop.sleep(LOOKUP_S)
        return Lookup(self.dns.name, hosts, "" if hosts else f"the name server does not know {name}")

    def source_for(self, host):
        return "10.0.1.1"

    # Requests

    async def _ask(self, address, request):
        answered = self._loop.event()
        answers = []

        async def answer(site, runtime):
            described = site.host.node.configuration.cluster, set(site.host.machine.commands)
            reply = await runtime.membership.manage(_over_the_wire(request))
            if self._passes(site):
                self._described[address] = described
                answers.append(_over_the_wire(reply))
                self._loop.call_after(self._latency_s(), answered.set)

        def arrive():
            site = self._site_at(address)
            if site is not None and site.runtime is not None and site.host.actor is not None and self._passes(site):
                site.holder.loop.spawn(partial(_while_it_runs, site, site.runtime, answer))

        self._loop.call_after(self._latency_s(), arrive)
        if request["kind"] == FOUND:
            self.charters.add(request["pledge"].charter)
        self._orders += request["kind"] != DESCRIBE
        if self._orders == self._mishaps.last_order:
            self._loop.call_after(0, self._die)
        if not await self._loop.wait(answered, ANSWER_TIMEOUTS * self._service.timeout_s):
            raise NoAnswer("no answer")
        return answers[0]

    def _latency_s(self):
        return self._rng.long_tailed(200, 2000) / 1e6

    def _passes(self, site):
        is_cut = (self._neighbour, site.host.id) in self._service.network.cut
        is_lost = "drop" in self._service.plan.kinds and self._rng.strikes("drop", self._mishaps.loss)
        return not (is_cut or is_lost)


async def _while_it_runs(site, runtime, answer):
    if site.runtime is runtime and site.host.actor is not None:
        await answer(site, runtime)


def _over_the_wire(message):
    return msgpack.unpackb(msgpack.packb(message))
