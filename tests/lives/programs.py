"""What asks a service with a bucket to serve: the programs of its workers, and clients that go straight to a node."""

from contextlib import suppress
from functools import partial

from quorate.actors.client.deadline import Deadline
from quorate.raft.driver.requests import LINEARIZABLE
from quorate.raft.errors import QuorateError
from quorate.raft.machines.session_commands import FIRST_CHOSEN, in_session, open_as, plain
from quorate.raft.machines.session_table import APPLIED
from quorate.raft.quorum import majority
from quorate.transport_sim.workloads.ledger import Ledger
from quorate.transport_sim.world.checker_state import InvariantError
from tests.workers.releases import First

from .succession import URL

# In election timeouts:
CALL_TIMEOUTS = 30  # a call may outlast its cluster, and be answered by the next
PAUSE_TIMEOUTS = 4  # between two calls, for each replica


class Programs:
    """Writes, reads and leader-only jobs.

    Attributes:
        are_idle: whether they send nothing.
    """

    def __init__(self, platform, rng):
        self.are_idle = False
        self._acknowledged_s = -1.0  # when the last write that has been acknowledged was sent
        self._platform = platform
        self._service = platform.service
        self._succession = platform.accounts
        self._rng = rng
        self._ledger = Ledger("replica")
        self._service.ledgers.append(self._ledger)
        self._firsts = {}  # by worker: the era and the cluster of its first write
        self._sessions = {}  # by root: the only command of a session that its cluster has acknowledged

    @property
    def _may_send(self):
        return not (self.are_idle or self._service.is_ending)

    def _new_command(self, rng):
        add = First._typed.calls["add"].encode((), {}) if self._service.plan.machine is First else None
        command = self._ledger.new_command(rng.pick((None, add)))
        self._succession.sent_s[command] = self._service.now_s()
        return command

    def _acknowledge(self, command):
        seats = self._platform.seats
        # Without `replicas`, M24 does not apply, and a new cluster serves once a majority of the peers are voters.
        self._succession.acknowledge(command, majority(seats) if self._platform.peers else seats)
        self._acknowledged_s = max(self._acknowledged_s, self._succession.sent_s[command])

    # In the workers

    def begin(self, worker):
        worker.loop.spawn(partial(self._call, worker))
        if worker.rng.happens(0.5):
            worker.jobs.add(partial(self._job, worker))

    async def write(self, worker):
        """Send one write, or raise `QuorateError`."""
        command = self._new_command(worker.rng)
        await worker.process.core.propose(command, Deadline(CALL_TIMEOUTS * self._service.timeout_s))
        self._acknowledge(command)

    async def _call(self, worker):
        service = self._service
        while worker.is_open:
            with suppress(QuorateError):
                if self._may_send:
                    await self.write(worker)
                    self._firsts.setdefault(worker, (worker.process.core.era, _cluster_of(worker)))
            replicas = max(1, len(service.deployed))  # none is deployed while all drain
            await worker.loop.sleep(worker.rng.unit() * PAUSE_TIMEOUTS * service.timeout_s * replicas)

    def check_eras(self):
        """Check that no program has taken a continuation for a restore."""
        for worker, (era, cluster) in self._firsts.items():
            if worker.is_open and _cluster_of(worker) != cluster and self._succession.is_one_line_since(cluster):
                if era.is_over:
                    raise InvariantError("M28", f"{worker} gives up its session and its leases for a continuation")
                self._service.seen["programs that outlive their cluster"] += 1

    async def _job(self, worker, lead):
        if worker.site.holder is worker:  # so that its token is from the node's present cluster
            self._succession.check_token(_cluster_of(worker), lead.token)
        await worker.jobs.wait(lead.lost.is_set)

    # Straight to the nodes

    def probe(self):
        """Send a write to each leader, of whatever cluster, and a read to any node."""
        sites = [site for site in self._service.sites.values() if site.runtime and site.host.actor]
        sites = [site for site in sites if site.host.node.identity.cluster]
        if not (sites and self._may_send):
            return
        for site in sites:
            if site.host.node.leading is not None:
                command = self._new_command(self._rng)
                site.host.propose(plain(command), partial(self._written, command))
        site = self._rng.pick(sites)
        if site.runtime.settings.bucket == URL:
            site.host.read(LINEARIZABLE, partial(self._read, site.host, self._service.now_s()))

    def await_write(self):
        """Run until a write that is sent from now on has been acknowledged."""
        since_s = self._service.now_s()
        self.probe()
        self._platform.wait(lambda: self._acknowledged_s < since_s and "no write is acknowledged")

    def _written(self, command, error, _):
        if error is None:  # after the batch, which the checker has yet to see
            self._service.scheduler.next(partial(self._acknowledge, command))

    def _read(self, host, sent_s, error, _):
        if error is None:
            self._service.seen["linearizable reads"] += 1
            check = self._succession.check_may_serve
            self._service.scheduler.next(partial(check, f"{host.id} reads", host.node.configuration.cluster, sent_s))

    def use_session(self, host):
        """Open a session with a leader. If its line has one, repeat that session's command, which must be known."""
        cluster = host.node.configuration.cluster
        root = self._succession.root_of(cluster)
        if root in self._sessions:
            first, data = self._sessions[root]
            host.propose(data, partial(self._repeated, cluster != first))
            return
        session = FIRST_CHOSEN + cluster % (1 << 32)
        data = in_session(session, 1, 1, self._new_command(self._rng))

        def answered(error, reply):
            if error is None and reply.outcome == APPLIED:
                self._sessions.setdefault(root, (cluster, data))

        host.propose(open_as(session), lambda error, reply: None)
        host.propose(data, answered)

    def _repeated(self, is_continued, error, reply):
        if error is None and reply.outcome != APPLIED:
            raise InvariantError("M28", f"a command that its client repeats gets the answer {reply.outcome!r}")
        self._service.seen["sessions that survive a continuation"] += error is None and is_continued


def _cluster_of(worker):
    return worker.site.host.node.configuration.cluster
