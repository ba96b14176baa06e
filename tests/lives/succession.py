"""What must hold for the clusters of one bucket (contract M26 to M28).

A *line* is a cluster and those that have continued it. The checks read the bucket with their own eyes, and take a write
for acknowledged as soon as it is committed.
"""

import json
from collections import defaultdict
from typing import NamedTuple

from quorate.runtime.ports import Source
from quorate.transport_sim.workloads.renewal import read_backup
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.machine import command_list
from tests.service.object_store import DELETE

from .accounts import Accounts
from .commands import INIT, Backup

URL = "s3://bucket/production"
HEAD = "head.json"
BACKUPS = "backups/"

CONTINUATION = "a continuation"
SETTING = "bucket-accept-loss"


class _Copy(NamedTuple):
    cluster: int
    writes: int
    is_after_stop: bool


class _Displacement(NamedTuple):
    at_s: float
    by: int


class Succession(Accounts):
    """Checks each change of the bucket, and each cluster that begins or serves.

    Attributes:
        head: the fields of the last one that was written; empty before the first.
        sent_s: when each write was first sent.
        may_lose: returns whether anything but graceful stops has happened lately.
    """

    def __init__(self, service, commands, dns, may_lose):
        super().__init__(service, commands, dns)
        self.head = {}
        self.sent_s = {}
        self.may_lose = may_lose
        self._objects = service.store.objects(URL)
        self._committed_s = defaultdict(list)  # by root: when each write of the line was committed
        self._copies = {}  # by name
        self._heirs = set()
        self._starts = {}  # by host
        # By cluster:
        self._roots = {}
        self._writes = {}
        self._entitled = set()  # the head has named them, or they are older than the setting
        self._displaced = {}
        self._revived_s = {}  # when a member last started while no other ran
        self._tokens = {}  # the highest

    @property
    def is_complete(self):
        return self.head.get("is_complete", False)

    @property
    def backup(self):
        """The `Backup` that the head names, if any."""
        name = self._named(self.head)
        return name and Backup(self._objects.get(name, b""), self._copies[name].cluster)

    @property
    def unsaved_since_s(self):
        """When the holder's oldest write that the bucket lacks was committed; None if it lacks none."""
        name = self._named(self.head)
        unsaved_s = self._committed_s[self.head.get("root")][self._copies[name].writes if name else 0 :]
        return unsaved_s[0] if unsaved_s else None

    def root_of(self, cluster):
        return self._roots.get(cluster)

    def is_one_line_since(self, cluster):
        """Whether nothing but continuations has begun since a cluster."""
        return len({self._roots[each] for each in self.clusters[self.clusters.index(cluster) :]}) == 1

    # Clusters

    def _cause(self, site, source, holders):
        id = site.host.id
        configuration = site.host.node.configuration
        cluster = configuration.cluster
        writes = len(self._checker(cluster).commands)
        self._roots[cluster] = configuration.root or cluster
        self._writes[cluster] = writes
        if source is Source.COMPLETE_BACKUP:
            if cluster not in self._heirs:
                raise InvariantError("M28", f"{id} continues, although no complete head has named it as the heir")
            return CONTINUATION
        self._committed_s[cluster] = [self._service.now_s()] * writes
        if not _has_bucket(site):
            self._entitled.add(cluster)
            if site.keywords["peers"] and not self.clusters:
                return "peers"
        if source is Source.BACKUP and site.keywords.get("bucket_accept_loss") and not self._command_behind(site):
            if not self.may_lose():
                raise InvariantError("M28", f"{id} accepts a loss, although all replicas have stopped gracefully")
            return SETTING
        return super()._cause(site, source, holders)

    def follow(self, site):
        """Look at a node after a batch."""
        host = site.host
        cluster = host.node.configuration.cluster
        if self._starts.get(host.id) != host.starts:
            self._starts[host.id] = host.starts
            others = [each for each in self._service.cluster.hosts if each.actor is not None and each is not host]
            if not any(each.node.configuration.cluster == cluster for each in others):
                self._revived_s[cluster] = self._service.now_s()
        if cluster in self._writes:
            for command in self._checker(cluster).commands[self._writes[cluster] :]:
                self._commit(site, cluster, command)

    def _commit(self, site, cluster, command):
        what = f"{site.host.id} commits {command!r}"
        root = self._roots[cluster]
        if _has_bucket(site):
            self.check_may_serve(what, cluster, self.sent_s.get(command, self._service.now_s()))
            if self.is_complete and self.head["root"] == root:
                raise InvariantError("M27", f"{what}, while the bucket says that its backup is complete")
        self._check_has_all(what, cluster)
        self._writes[cluster] += 1
        self._committed_s[root].append(self._service.now_s())

    def _check_has_all(self, what, cluster):
        if missing := len(self._committed_s[self._roots[cluster]]) - self._writes[cluster]:
            raise InvariantError("M28", f"{what}, although its cluster lacks {missing} writes of its line")

    def check_may_serve(self, what, cluster, sent_s):
        """Check a cluster that serves a request which was sent at that time."""
        if cluster not in self._entitled:
            raise InvariantError("M28", f"{what}, although the bucket has never named its cluster")
        displacement = self._displaced.get(cluster)
        if displacement is None or sent_s < displacement.at_s:
            return
        if self._roots[displacement.by] == self._roots[cluster]:
            raise InvariantError("M28", f"{what}, although {displacement.by:x} has continued its cluster")
        if self._revived_s.get(cluster, 0) > displacement.at_s:
            raise InvariantError("M28", f"{what}, although it has started after {displacement.by:x} took the bucket")
        self._service.seen["requests that a displaced cluster serves"] += 1

    def check_token(self, cluster, token):
        """Check the token of a tenure against those of the earlier clusters in its line."""
        for other, highest in self._tokens.items():
            if other != cluster and self._roots[other] == self._roots[cluster]:
                if token <= highest:
                    raise InvariantError("M28", f"a continuation issues the token {token} after {highest}")
                self._service.seen["tokens that grow across a continuation"] += 1
        self._tokens[cluster] = max(token, self._tokens.get(cluster, 0))

    def why_incomplete(self, host):
        missing = len(self._committed_s[self._roots[host.node.configuration.cluster]]) - len(host.machine.commands)
        return missing and f"{host.id} lacks {missing} writes of its line"

    def _checker(self, cluster):
        return self._service.cluster.checks.by_id[cluster].checker

    # The bucket

    def before_change(self, request):
        if request.url != URL:
            return
        if request.name.startswith(BACKUPS) and request.kind == DELETE:
            self._check_deletion(request)
        elif request.name.startswith(BACKUPS):
            self._check_upload(request)
        elif request.name == HEAD and request.kind == DELETE:
            raise InvariantError("M26", f"{request.worker} deletes the head")
        elif request.name == HEAD:
            self._check_head(request.worker, json.loads(request.data))

    def _check_upload(self, request):
        if request.name in self._objects:
            raise InvariantError("M26", f"{request.worker} overwrites {request.name}")
        snapshot, content = read_backup(request.data)
        cluster = snapshot.configuration.cluster
        checker = self._checker(cluster)
        commands = checker.commands_up_to(snapshot.index)
        if b"".join(command_list(commands)) not in content:
            raise InvariantError("M26", f"{request.name} does not hold the state of entry {snapshot.index}")
        is_after_stop = checker.memberships.at(snapshot.index).stop_index > 0
        self._copies[request.name] = _Copy(cluster, len(commands), is_after_stop)

    def _check_deletion(self, request):
        if request.name == self._named(self.head):
            raise InvariantError("M26", f"{request.worker} deletes {request.name}, which the head names")
        if not request.name.startswith(f"{BACKUPS}{request.root:016x}/"):
            raise InvariantError("M26", f"{request.worker} deletes {request.name}, a backup of another line")
        self._service.seen["backups that are thinned out"] += 1

    def _check_head(self, worker, head):
        name = self._named(head)
        if name and name not in self._copies:
            raise InvariantError("M26", f"{worker} names {name}, which nobody has uploaded")
        if name and name != self._named(self.head) and name not in self._objects:
            raise InvariantError("M26", f"{worker} names {name}, which has been deleted")
        if head["is_complete"]:
            self._check_mark(worker, self._copies[name], head["root"])
            self._heirs.add(head["heir"])
        if head["cluster"] != self.head.get("cluster"):
            self._pass_on(worker, head["cluster"])
        self.head = head

    def _check_mark(self, worker, copy, root):
        if not copy.is_after_stop:
            raise InvariantError("M27", f"{worker} marks a backup as complete that has no committed stop")
        if missing := len(self._committed_s[root]) - copy.writes:
            raise InvariantError("M27", f"{worker} marks a backup as complete that lacks {missing} writes")

    def _pass_on(self, worker, cluster):
        self._entitled.add(cluster)
        if not self.head:
            return
        cause = self.causes[cluster]
        is_continued = self.is_complete and self._roots[cluster] == self.head["root"]
        if cause == INIT or (cause == CONTINUATION and not is_continued):
            raise InvariantError(
                "M28", f"{worker} takes the bucket from another cluster, for one that began by {cause}"
            )
        self._displaced.setdefault(self.head["cluster"], _Displacement(self._service.now_s(), cluster))
        self._service.seen[f"clusters that take the bucket after {cause}"] += 1

    @staticmethod
    def _named(head):
        return (head.get("backup") or {}).get("name")


def _has_bucket(site):
    return site.runtime.settings.bucket == URL
