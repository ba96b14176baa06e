"""A platform whose replicas have a bucket, and the moments of an upload, a stop and a start at which it can act."""

import json
from collections import Counter
from functools import partial

from quorate.actors.errors import SchemaDiffers
from quorate.member.departure import Departure
from quorate.raft.errors import QuorateError
from quorate.raft.membership import Configuration
from quorate.transport_sim.world.checker_state import InvariantError
from tests.service.object_store import DELETE, GET, LIST, PUT
from tests.workers.releases import Retyped

from .commands import PORT
from .platforms import PATIENCE_TIMEOUTS, Platform
from .programs import Programs
from .succession import BACKUPS, HEAD, URL, Succession

STOP_TIMEOUTS = 5  # `stop_timeout_ms` in election timeouts, as an embedded member has it by default

# What a request is for.
CHECK = "check"
LOOK = "read of the head"
UPLOAD = "backup's upload"
DOWNLOAD = "backup's download"
LISTING = "listing"
THINNING = "deletion"
CLAIM = "claim"
NAMING = "naming of a backup"
MARK = "mark"
HEIR = "naming of an heir"
TAKEOVER = "takeover by the heir"
RESUMPTION = "withdrawal of the mark"

# The other moments.
STOP_APPENDED = "stop appended"
STOP_COMMITTED = "stop committed"
BEGUN = "cluster begun"
RESUME_APPENDED = "resumption appended"
RESUME_COMMITTED = "resumption committed"

_OF_BACKUPS = {PUT: UPLOAD, GET: DOWNLOAD, LIST: LISTING, DELETE: THINNING}


def steps_of(*purposes):
    """Return the moments of these requests."""
    return tuple(f"{purpose} {step}" for purpose in purposes for step in ("sent", "arrived"))


class BucketPlatform(Platform):
    """The cluster that counts is the one that the head names.

    Attributes:
        settings: further keywords of the replicas that it creates.
        peers: their names and addresses, if they have these instead of `discover` and `replicas`.
        hidden: the replicas that find only each other in DNS, and that the others do not find.
        moments: how often each has come.
        mover: the site of the latest moment.
    """

    @classmethod
    def prepare(cls, plan, rng):
        super().prepare(plan, rng)
        plan.spares = 3 * plan.members + 1
        cls.set_timeout(plan, 1000)

    @staticmethod
    def set_timeout(plan, timeout_ms):
        plan.config |= {"election_timeout_ms": timeout_ms, "heartbeat_interval_ms": timeout_ms // 4}
        plan.poll_s = timeout_ms / 4000

    def __init__(self, service):
        super().__init__(service)
        self.store = service.store
        self.accounts = Succession(service, self.commands, self.dns, lambda: not self.is_calm)
        self.programs = Programs(self, service.rng.fork("programs"))
        self.settings = {"bucket": URL, "stop_timeout_ms": round(1000 * STOP_TIMEOUTS * service.timeout_s)}
        self.peers = {}
        self.hidden = []
        self.moments = Counter()
        self.mover = None
        self._configurations = {}  # by cluster: the highest commit index, and the configuration at that entry
        self._stops = {}  # by cluster: the stop in the log of its last leader
        self.store.before_change = self._before_change
        self.store.on_step = self._on_request

    # What a platform does

    def use_peers(self):
        self.unused = self.unused[: self.seats]
        self.peers = {id: f"{id}:{PORT}" for id in sorted(self.unused)}
        self.commands.peers = [*self.peers.values()]

    def create(self, id=None, release=None, *, is_hidden=False):
        id = id or self.unused.pop()
        static = {"peers": self.peers, "discover": None, "replicas": None} if self.peers else {}
        self.service.sites[id].keywords = self.settings | static
        if is_hidden:
            self.hidden.append(id)
        super().create(id, release)
        if is_hidden:
            self.service.deployed.remove(id)
        return id

    def delete(self, id):
        if not self.is_stopping(id):
            super().delete(id)

    def close(self, id):
        self.changes += 1
        for worker in self.service.sites[id].workers:
            if not worker.is_closing:
                worker.close()

    def terminate(self, id, drain_s, must_drain):
        """Send the signal to stop for good. Each program finishes a request after a while, and closes its member."""
        service = self.service
        service.log(f"{id} gets the signal to stop")
        service.deployed = [each for each in service.deployed if each != id]
        self._stopping.append(id)
        self.changes += 1
        for worker in service.sites[id].workers:
            Departure(worker.process, worker.jobs, lambda: None, lambda seconds: set()).begin()
            worker.loop.spawn(partial(self._drain, worker, drain_s * worker.rng.unit(), must_drain))

    async def _drain(self, worker, drain_s, must_drain):
        await worker.loop.sleep(drain_s)
        if must_drain:
            self.service.seen["requests that drain before the last stop"] += 1
            try:
                await self.programs.write(worker)
            except QuorateError as error:
                if self.is_calm and not worker.is_closing:
                    raise InvariantError("M27", f"a request that {worker} is draining fails: {error}") from error
        if not worker.is_closing:
            worker.close()

    def hide(self, ids):
        self.service.log(f"DNS hides {ids}")
        self.hidden += [id for id in ids if id not in self.hidden]
        self.service.deployed = [id for id in self.service.deployed if id not in ids]
        self.publish()

    def reveal(self):
        service = self.service
        service.log(f"DNS lists {self.hidden} again")
        service.deployed = [*service.deployed, *(id for id in self.hidden if not self.is_stopping(id))]
        self.hidden = []
        self.changes += 1
        self.publish()

    def publish(self):
        self.hidden = [id for id in self.hidden if id in self.pods]
        self.dns.publish([self.addresses[id] for id in self.pods if id not in self.hidden])

    def _address_for(self, id):
        return id if self.peers else super()._address_for(id)

    def _needed_addresses(self):
        return []  # with a bucket, nothing may depend on assumption 9

    def _look_up(self, id):
        return [self.addresses[each] for each in self.hidden] if id in self.hidden else super()._look_up(id)

    def run_to(self, moment, is_too_late=lambda: False):
        """Run until a moment comes next, and return True; or until it is too late for that."""
        service = self.service
        scheduler = service.scheduler
        before = self.moments[moment]
        until_s = service.now_s() + PATIENCE_TIMEOUTS * service.timeout_s
        while service.now_s() < until_s:
            self.reconcile()
            if is_too_late():
                break
            if scheduler.run_until(
                scheduler.now_us + int(1e6 * service.plan.poll_s), lambda: self.moments[moment] > before
            ):
                return True
        return False

    # Moments

    def reach(self, moment, site):
        self.moments[moment] += 1
        self.mover = site

    def purpose_of(self, request):
        if request.name.startswith(BACKUPS):
            return _OF_BACKUPS[request.kind]
        if request.name != HEAD:
            return CHECK
        if request.kind != PUT:
            return LOOK
        head = json.loads(request.data)
        if head["is_complete"]:
            return HEIR if head["heir"] else MARK if head["cluster"] == self.accounts.head["cluster"] else TAKEOVER
        if head["cluster"] != self.accounts.head.get("cluster"):
            return CLAIM
        if head["heir"]:
            return HEIR
        return RESUMPTION if head["backup"] == self.accounts.head["backup"] else NAMING

    def _on_request(self, request, step):
        if step == "sent":
            request.purpose = self.purpose_of(request)
        elif "late" in step:
            self.service.seen[f"a {request.purpose} that has {step}"] += 1
        self.reach(f"{request.purpose} {step}", request.worker.site)

    def _before_change(self, request):
        if request.name == HEAD:
            self.service.log(f"{request.worker} writes a {request.purpose}: {_in_short(json.loads(request.data))}")
            self.changes += 1
        self.accounts.before_change(request)
        self._follow_head()

    # Checks

    def begin(self, worker):
        self.programs.begin(worker)

    def excuses(self, worker, error):
        return worker.release is Retyped and isinstance(error, SchemaDiffers)

    def after_batch(self, site):
        node = site.host.node
        log = node.log
        committed = log.configurations.at(log.commit_index)
        cluster = committed.cluster
        if cluster and cluster not in self._configurations:
            holders = [each for each in self.pods if self.cluster_of(each) in self.accounts.clusters]
            self.accounts.begin(site, holders)
            self._configurations[cluster] = -1, committed
            self._stops[cluster] = committed.stop_index
            self.reach(BEGUN, site)
        self.accounts.follow(site)
        if not cluster:
            return
        index, before = self._configurations[cluster]
        stop_index = node.configuration.stop_index
        if node.leading is not None and stop_index != self._stops[cluster]:
            self._stops[cluster] = stop_index
            self.service.log(f"{node.id} appends {'a stop' if stop_index else 'the resumption'}")
            self.reach(STOP_APPENDED if stop_index else RESUME_APPENDED, site)
        if log.commit_index > index:
            self._configurations[cluster] = log.commit_index, committed
            self._follow_head()
            if committed.stop_index != before.stop_index:
                self.reach(STOP_COMMITTED if committed.stop_index else RESUME_COMMITTED, site)

    def _follow_head(self):
        cluster = self.accounts.head.get("cluster") or next(reversed(self._configurations), 0)
        _, self.committed = self._configurations.get(cluster, (0, Configuration.unknown()))

    def why_unsettled(self):
        return super().why_unsettled() or (self.committed.stop_index and "the cluster has not resumed")


def _in_short(head):
    backup = (head["backup"] or {}).get("name", "no backup").rpartition("-")[2]
    return f"cluster {head['cluster']:x} at entry {head['index']}, {backup}, heir {head['heir']:x}"
