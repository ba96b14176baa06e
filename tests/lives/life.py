"""The life of a service whose members may fall into several clusters: what can happen in it, and its checks."""

import json
from functools import partial

from quorate.actors.client.deadline import Deadline
from quorate.actors.storage.ownership import JOINING, ORIGIN
from quorate.raft.changes import REMOVED, VOTER
from quorate.raft.driver.actor import Tick
from quorate.raft.entries import CONFIGURATION
from quorate.raft.errors import ProposalRefused, QuorateError
from quorate.raft.machines.session_commands import plain
from quorate.raft.members.tenure import Tenures
from quorate.raft.membership import Configuration
from quorate.raft.messages import HeartbeatEcho
from quorate.runtime.options import AUTO
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.places import initial_address
from quorate.transport_zmq.wire.frame import PEER, Header
from tests.service.workload import Workload

NAMES = tuple(f"n{number}" for number in range(1, 10))
E = 1000  # the election timeout


class Life(Workload):
    """Hosts that a script starts, stops and wipes. Each leader is offered a write twice per election timeout.

    Attributes:
        settings: the peers and the `join` of each host's latest start.
        born_us: when each cluster committed its id, oldest first.
        acknowledged: the writes that each cluster has acknowledged.
    """

    @classmethod
    def prepare(cls, plan, rng):
        plan.spares = len(NAMES) - plan.members
        plan.config |= {"election_timeout_ms": E, "heartbeat_interval_ms": E // 4}
        plan.may_split = len(plan.workloads) == 1  # the other workloads follow one log
        plan.is_deployed = not plan.may_split

    def __init__(self, service):
        super().__init__(service)
        self.scheduler = service.scheduler
        self.network = service.network
        self.host = service.cluster.host
        self.seen = service.seen
        self.log = service.log
        self.sites = service.sites
        self.born_us = {}
        self.acknowledged = {}
        self.settings = {id: (tuple(service.deployed), AUTO) for id in service.deployed if service.plan.is_deployed}
        self._remove_absent_after_ms = service.plan.remove_absent_after_ms
        self._tenures = {}  # by node
        self._holders = {}  # by host: the peers that have had a cluster's data ever since it started
        self._answered_ms = {}  # by (leader, follower): when the last heartbeat response arrived
        self._have_asked_to_leave = set()
        self._sizes = {}  # by cluster: the fewest voters that it has had, except by removals for absence
        self._committed = {}  # by cluster: the highest commit index, and the configuration as of that entry
        self._writes = 0
        service.cluster.overheard = self._overhear
        self._tick()

    # What a script does

    def start_member(self, id, peers, join=AUTO):
        """Start or restart a member with these settings."""
        self.stop(id)
        self.log(f"{id} starts with peers {' '.join(peers)} and join={join}")
        has_decided = repr(tuple(sorted(peers))) in self.sites[id].files.get(JOINING, "")  # in an earlier run
        site = self.sites[id]
        site.peers = tuple(peers)
        site.join = join
        self.settings[id] = site.peers, join
        self._holders[id] = {peer for peer in peers if peer != id and self.has_data(peer) and not has_decided}
        site.deploy()

    def restart(self, *ids):
        for id in ids:
            self.start_member(id, *self.settings[id])

    def stop(self, *ids):
        for id in ids:
            if self.sites[id].workers:
                self.sites[id].lose_power()

    def wipe(self, *ids):
        self.stop(*ids)
        for id in ids:
            self.sites[id].lose_disk()
            for holders in self._holders.values():
                holders.discard(id)

    def leave(self, id):
        """Call `leave`, which closes the member if it succeeds; return a list that gets the error or None."""
        worker = self.sites[id].holder
        node = self.node(id)
        outcome = []

        async def leave():
            try:
                await worker.process.leave(Deadline(10))
            except QuorateError as error:
                outcome.append(error)
                return
            outcome.append(None)
            self._check_has_left(id, node)

        self.log(f"{id} leaves")
        self._have_asked_to_leave.add(id)
        worker.loop.spawn(leave)
        return outcome

    def excuses(self, worker, error):
        return worker.site.host.id in self._have_asked_to_leave and worker.process.failure is None

    def run(self, milliseconds):
        self.scheduler.run_until(self.scheduler.now_us + int(milliseconds * 1000))

    def expect(self, promise, what, condition, timeouts=30):
        """Run until a condition holds."""
        for _ in range(4 * timeouts):
            if condition():
                return
            self.run(E / 4)
        reasons = {id: self.why_not_ready(id) for id in self.running}
        raise InvariantError(promise, f"not within {timeouts} election timeouts: {what}; {reasons}")

    # State

    @property
    def running(self):
        return [id for id in NAMES if self.host(id).actor is not None]

    def node(self, id):
        return self.host(id).node

    def cluster_of(self, id):
        return self.node(id).identity.cluster

    def has_data(self, id):
        disk = self.host(id).disk
        return bool(disk.base[0]) or any(entry.kind == CONFIGURATION for entry in disk.entries)

    def why_not_ready(self, id):
        runtime = self.sites[id].runtime
        return "it is down" if runtime is None else runtime.state.why_not_ready()

    def are_ready(self, *ids):
        return not any(map(self.why_not_ready, ids))

    def leader(self, cluster):
        leaders = [self.node(id) for id in self.running if self.cluster_of(id) == cluster and self.node(id).leading]
        return max(leaders, key=lambda node: node.term, default=None)

    def committed(self, cluster):
        """Return the newest configuration that any member has known to be committed."""
        return self._committed.get(cluster, (0, Configuration.unknown()))[1]

    def origin(self, id):
        """Return what a member has stored about its cluster's bootstrap."""
        return json.loads(self.sites[id].files.get(ORIGIN, "{}"))

    def origin_s(self, id, name):
        """Return a time in a member's `origin` as virtual time, without the error of its wall clock; or None."""
        wall_s = self.origin(id).get(name)
        return None if wall_s is None else wall_s - self.host(id).wall.wall_ms() / 1000 + self.service.now_s()

    # The network and the writers

    def _tick(self):
        for id in self.running:
            node = self.node(id)
            for other in node.configuration.members:  # as the probes of a peer that never answers do
                if other in self.running and (id, other) not in self.network.cut:
                    self._meet(other, id, node.identity.cluster)
            if node.leading is not None and not self.service.is_ending:
                self._writes += 1
                command = b"write %d" % self._writes
                self.host(id).propose(plain(command), partial(self._written, node, command, node.yield_reason))
        self.scheduler.after(E * 500, self._tick)

    def _overhear(self, receiver, message):
        self._meet(receiver, message.sender, message.cluster)
        if type(message) is HeartbeatEcho and self.host(receiver).starts:
            configuration = self.node(receiver).configuration
            if configuration.has(message.sender, message.incarnation):
                self._answered_ms[receiver, message.sender] = self.scheduler.now_us // 1000

    def _meet(self, receiver, sender, cluster):
        if cluster and self.host(receiver).actor is not None and cluster != self.cluster_of(receiver):
            header = Header(PEER, cluster, 0, sender, receiver, initial_address(sender))
            self.sites[receiver].runtime.membership.receive(header, None)

    # Checks

    def _written(self, node, command, yield_reason, error, _):
        if error is None:
            if yield_reason and node.yield_reason:
                raise InvariantError("M19", f"{node.id} acknowledges a write that arrived while its cluster yields")
            self.acknowledged.setdefault(node.identity.cluster, []).append(command)
        self.seen["writes refused by a cluster that yields"] += type(error) is ProposalRefused

    def after_batch(self, site):
        host = site.host
        id = host.id
        node = host.node
        cluster = node.identity.cluster
        if node not in self._tenures:
            self._tenures[node] = Tenures(node)
        if self.service.plan.may_split and self._tenures[node].update(node.now, True):  # else workers may have jobs
            host.tell(Tick())
        if self._is_bootstrapping(id) and self._holders.get(id):
            raise InvariantError("M18", f"{id} may bootstrap a cluster, although {sorted(self._holders[id])} has one")
        if not cluster:
            return
        if cluster not in self.born_us:
            self.born_us[cluster] = self.scheduler.now_us
            self._sizes[cluster] = len(node.configuration.voters)
            self.log(f"{id} has a new cluster, {cluster:x}")
        index = node.log.commit_index
        if index > self._committed.get(cluster, (0,))[0]:
            self._committed[cluster] = index, node.log.configurations.at(index)
        if node.yield_reason:
            self._check_yields(id, cluster)

    def _is_bootstrapping(self, id):
        """Whether a member with `join="auto"` has decided that there is no cluster."""
        configuration = self.node(id).configuration
        return self.settings[id][1] == AUTO and configuration.members and not configuration.cluster

    def _check_yields(self, id, cluster):
        if cluster == next(iter(self.born_us)):
            raise InvariantError("M19", f"{id} yields, although its cluster is the oldest")
        if not self.why_not_ready(id) or self._tenures[self.node(id)].current is not None:
            raise InvariantError("M19", f"{id} is ready or has a tenure, although its cluster yields")

    def before_change(self, host, changes):
        if changes[0].part == REMOVED and host.node.leading is not None:
            self._check_removal(host.node, changes[0].member, [each.member for each in changes if each.part == VOTER])

    def _check_removal(self, leader, id, replacements):
        cluster = leader.identity.cluster
        voters = leader.configuration.voters
        is_replaced = leader.configuration.incarnations.get(id) not in (None, self.host(id).disk.incarnation)
        if not cluster or id not in voters:
            return
        self.log(f"{leader.id} is asked to remove {id} from {' '.join(voters)}")
        if id in self._have_asked_to_leave or is_replaced:
            self._sizes[cluster] = min(self._sizes[cluster], len(voters) - 1)
            return
        self.seen["removals for absence"] += 1
        silent_ms = self.scheduler.now_us // 1000 - self._answered_ms.get((leader.id, id), 0)
        # A leader ignores a response that is two election timeouts late.
        if not self._remove_absent_after_ms or silent_ms < self._remove_absent_after_ms - 2 * E:
            raise InvariantError("M20", f"{leader.id} removes {id}, which responded {silent_ms} ms ago")
        if not {*replacements} - {*voters} and len(voters) <= max(3, self._sizes[cluster]):
            raise InvariantError("M20", f"{leader.id} shrinks the cluster by removing {id} from {voters}")

    def _check_has_left(self, id, node):
        self.seen["leaves"] += 1
        committed = self.committed(node.identity.cluster)
        if committed.has(id, node.identity.incarnation):
            raise InvariantError("M20", f"{id} has left, but the committed configuration is {committed}")
