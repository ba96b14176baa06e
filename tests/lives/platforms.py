"""A platform that knows only a DNS name and a number, and what must hold whatever it does (contract M22, M23)."""

from itertools import count

from quorate.raft.changes import VOTER
from quorate.raft.membership import Configuration
from quorate.runtime.options import AUTO
from quorate.transport_sim.checks.quorums import is_quorum
from quorate.transport_sim.world.checker_state import InvariantError
from tests.service.workload import Workload

from .accounts import Accounts
from .commands import PORT, Commands
from .names import NameServer

PATIENCE_TIMEOUTS = 150


class Platform(Workload):
    """What a platform can do. A replica's disk ends with it, unless it is created again under its name.

    Attributes:
        pods: the replicas that the name lists, including those that are stopping.
        stale: further addresses that the name lists.
        alive: all processes with the replicas' settings, listed or not.
        parked: replicas that have stopped, and whose disks the platform has promised to bring back.
        foreign: by id, the name servers of the replicas that belong to another service.
        committed: the configuration of the newest cluster.
        changes: counts what has been done to the service.
        is_calm: whether no fault has struck since the service last settled.
        may_need_operator: whether anything but graceful steps may have stopped the cluster since then.
    """

    has_harsh_steps = True

    @classmethod
    def prepare(cls, plan, rng):
        plan.spares = 36
        plan.join = None
        plan.is_deployed = False
        plan.may_replace = len(plan.workloads) == 1  # the other workloads follow one log

    def __init__(self, service):
        super().__init__(service)
        self.seats = service.plan.members
        self.addresses = service.machines.addresses
        self.dns = NameServer(service, service.rng.fork("dns"), "web.production", self._needed_addresses)
        self.commands = Commands(service, self._site_at)
        self.accounts = Accounts(service, self.commands, self.dns)
        self.unused = service.rng.fork("names").shuffle(service.plan.ids)
        self.pods = []
        self.stale = []
        self.alive = []
        self.parked = []
        self.foreign = {}
        self.committed = Configuration.unknown()
        self.changes = 0
        self.is_calm = True
        self.may_need_operator = False
        self._commit_index = 0
        self._stopping = []
        self._unlisted = set()
        self._reuses_addresses = service.rng.fork("addresses").happens(0.6)
        service.deployed = []
        service.machines.look_up = self._look_up
        service.machines.qualify = lambda id, name: self.foreign.get(id, self.dns).name

    # What a platform does

    def create(self, id=None, release=None, *, is_listed=True):
        """Start a replica, by default under a new name."""
        service = self.service
        id = id or self.unused.pop()
        self.addresses[id] = self._address_for(id)
        self.alive.append(id)
        self.changes += 1
        if id in self.parked:
            self.parked.remove(id)
        service.log(f"{id} is created at {self.addresses[id]}" + ("" if is_listed else ", unlisted"))
        site = service.sites[id]
        site.release = release or service.release
        defaults = {"discover": f"web:{PORT}", "replicas": self.seats, "listen": f"0.0.0.0:{PORT}"}
        site.keywords = defaults | {"peers": None, "advertise": None} | site.keywords
        if is_listed:
            self.pods.append(id)
            service.deployed = [*service.deployed, id]
            self.publish()
        else:
            self._unlisted.add(id)
            self.dns.shown.discard(self.addresses[id])
        site.deploy()
        return id

    def delete(self, id):
        """Ask a replica to stop for good."""
        service = self.service
        service.deployed = [each for each in service.deployed if each != id]
        self._stopping.append(id)
        self.close(id)

    def kill(self, id, *, loses_power=False):
        """End a replica for good, without warning."""
        site = self.service.sites[id]
        if loses_power:
            site.lose_power()
        for worker in site.workers:
            worker.kill()
        self.delete(id)

    def close(self, id):
        self.changes += 1
        for worker in self.service.sites[id].workers:
            worker.close()

    def command(self, words, backup=None, mishaps=None):
        """Start one of `commands.GOALS` with the replicas' variables."""
        self.changes += 1
        return self.commands.start(words, self.dns, backup, mishaps)

    def publish(self):
        self.dns.publish([*(self.addresses[id] for id in self.pods), *self.stale])

    def wait(self, why_not):
        """Run until a function returns no reason to wait."""

        def look():
            self.reconcile()
            return why_not()

        self.service.expect("M22", look, PATIENCE_TIMEOUTS * self.service.timeout_s)

    def wait_ready(self, *ids):
        self.wait(lambda: self.unready(ids))

    def wait_stopped(self):
        self.wait(lambda: self._stopping and f"{self._stopping} still run")

    def wait_over(self, *commands):
        self.wait(lambda: [f"{command} still runs" for command in commands if not command.is_over])

    def reconcile(self):
        """Clean up after the replicas that have stopped."""
        for id in [id for id in self._stopping if not self.service.sites[id].workers]:
            self._stopping.remove(id)
            self.alive.remove(id)
            self.pods = [each for each in self.pods if each != id]
            self.changes += 1
            self.publish()
            self.service.seen["replicas that stop as voters"] += self.committed.votes(id)
        if self.is_calm and not self.may_need_operator and (lost := self.lost_voters()):
            raise InvariantError("M22", f"graceful steps have cost the majority: {lost} are gone from {self.committed}")

    # State

    def is_stopping(self, id):
        return id in self._stopping

    def is_listed(self, id):
        """Whether the name has listed a process, if only by a stale record of an address that it has now."""
        return id not in self._unlisted or self.addresses[id] in self.dns.shown

    def has_data(self, id):
        host = self.service.cluster.host(id)
        return bool(host.disk.base[0] or host.disk.entries or (host.actor and host.node.configuration.members))

    def cluster_of(self, id):
        host = self.service.cluster.host(id)
        return host.node.configuration.cluster if host.actor else host.disk.cluster

    def unready(self, ids):
        sites = self.service.sites
        reasons = {id: sites[id].runtime.state.why_not_ready() if sites[id].runtime else "it is down" for id in ids}
        return {id: reason for id, reason in reasons.items() if reason}

    def lost_voters(self):
        """Return the voters that are gone for good, if the rest are no majority in the newest log."""
        left = self.alive + self.parked
        nodes = [host.node for host in map(self.service.cluster.host, left) if host.starts]
        logs = [node.log for node in nodes if node.configuration.cluster == self.committed.cluster != 0]
        newest = max(logs, key=lambda log: (log.last_term, log.last_index), default=None)
        for configuration in [self.committed, *([newest.configurations.newest] if newest else [])]:
            if configuration.members and not is_quorum(left, configuration.voter_sets):
                return [id for id in configuration.members if configuration.votes(id) and id not in left]
        return []

    def _address_for(self, id):
        taken = {self.addresses[each] for each in (self.alive if self._reuses_addresses else self.addresses)}
        return next(at for number in count(1) if (at := f"10.0.0.{number}") not in taken)

    def _site_at(self, address):
        return next((self.service.sites[id] for id in self.alive if f"{self.addresses[id]}:{PORT}" == address), None)

    def _look_up(self, id):
        return self.foreign.get(id, self.dns).look_up(id, may_bootstrap=self.service.sites[id].join == AUTO)

    def _needed_addresses(self):
        return [self.addresses[id] for id in list(filter(self.has_data, self.pods)) or self.pods[:1]]

    # Checks

    def after_batch(self, site):
        id = site.host.id
        node = site.host.node
        log = node.log
        if id in self.foreign:
            if node.configuration.cluster in self.accounts.clusters:
                raise InvariantError("M23", f"{id}, a replica of another service, has joined the cluster")
            return
        is_bootstrapping = node.configuration.members and not node.configuration.cluster
        if is_bootstrapping and self.committed.cluster and not self.service.plan.may_replace:
            raise InvariantError("M23", f"{id} bootstraps a second cluster")
        committed = log.configurations.at(log.commit_index)
        if committed.cluster and committed.cluster not in self.accounts.clusters:
            holders = [each for each in self.pods if self.cluster_of(each) in self.accounts.clusters]
            self.accounts.begin(site, holders)
            self._commit_index = 0
        if self.accounts.clusters[-1:] == [committed.cluster] and log.commit_index > self._commit_index:
            self._commit_index = log.commit_index
            if committed is not self.committed:
                self.committed = committed
                self._check_members()

    def _check_members(self):
        for id in self.committed.members:
            if id in self.foreign:
                raise InvariantError("M23", f"the cluster has added {id}, a replica of another service")
            if self.committed.votes(id) and not self.is_listed(id):
                raise InvariantError("M22", f"{id} has a seat, although the name has never listed it")

    def before_change(self, host, changes):
        if host.node.leading is not None:
            self.service.log(f"{host.id} is asked for {changes}")
        self.service.seen["addresses that a gone voter gives up"] += changes[0].address == ""
        self.service.seen["seats that are given"] += changes[0].part == VOTER

    def why_unsettled(self):
        self.reconcile()
        deployed = self.service.deployed
        committed = self.committed
        if self.commands.running:
            return f"{self.commands.running} still run"
        if unready := self.unready(deployed):
            return unready
        if strays := [id for id in deployed if self.cluster_of(id) != committed.cluster]:
            return f"{strays} serve another cluster than {committed}"
        if self._stopping or committed.joint or len(committed.voters) != self.seats:
            return f"the voters are {committed.voter_sets}, and {self._stopping} are stopping"
        if {*committed.members} != {*deployed}:
            return f"the members are {committed.members}, but the replicas are {deployed}"
        return None
