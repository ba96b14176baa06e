"""Checks hosts that may fall into several clusters: each cluster id has its own committed log and its own checks.

A node belongs to the cluster whose id is in its log. That can change until the id is committed, so the checks of all
clusters share their records of the nodes.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from operator import attrgetter
from typing import Any, NamedTuple

from quorate.raft.entries import CONFIGURATION, Entry
from quorate.raft.membership import Configuration
from quorate.raft.ready import Write
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.host import Host
from quorate.transport_sim.world.membership import Membership

from .audit import Audit
from .committed import NOTHING, Chains, InheritedState
from .invariants import Checker
from .levels import Levels
from .removals import Removals
from .session_model import SessionModel
from .tenures import TenureChecker


class Checks(NamedTuple):
    """The checks that follow one committed log."""

    checker: Checker
    levels: Levels
    removals: Removals
    tenures: TenureChecker
    audit: Audit


class ChecksByCluster:
    """Keeps the `Checks` of each cluster id. Those of id 0 watch the nodes whose logs have none yet."""

    def __init__(self, first: Checks, hosts: Sequence[Host], new_sessions: Callable[[], SessionModel]) -> None:
        self.by_id = {0: first}
        self._hosts = hosts
        self._new_sessions = new_sessions

    def of(self, host: Host, subject: object = None) -> Checks:
        """Return the checks of a host's cluster. A snapshot reaches the disk before the node, and names its own."""
        configuration = host.node.configuration if host.starts else Configuration.unknown()
        if type(subject) is Write and subject.install is not None:
            configuration = subject.install.configuration
        if configuration.cluster not in self.by_id:
            self.add(host.node.log.configurations.at(0), configuration.cluster)
        return self.by_id[configuration.cluster]

    def router(self, part: str) -> Any:
        """Return a stand-in for one field of `Checks`, which passes each call about a host to that host's cluster."""
        return _Router(self, part)

    def add(self, initial: Configuration, id: int, heritage: InheritedState = NOTHING) -> Checks:
        """Begin to check another cluster."""
        first = self.by_id[0]
        checker = first.checker.branch(initial, id, self._new_sessions(), heritage)
        audit = first.audit.branch(checker)
        self.by_id[id] = Checks(checker, Levels(self._hosts), Removals(checker), first.tenures.branch(checker), audit)
        return self.by_id[id]


class _Router:
    def __init__(self, checks: ChecksByCluster, part: str) -> None:
        self._checks = checks
        self._part = part

    def __getattr__(self, name: str) -> Callable[..., Any]:
        method_of = attrgetter(f"{self._part}.{name}")

        def route(host: Host, *arguments: object) -> Any:
            checks = self._checks.of(host, arguments[0] if arguments else None)
            return method_of(checks)(host, *arguments)

        setattr(self, name, route)
        return route


class ChainsOfClusters(Chains):
    """Chains for the logs of several clusters. The log matching property (S3) holds within each."""

    def __init__(self) -> None:
        super().__init__()
        self._clusters = {0: 0}  # chain -> the cluster id in that prefix
        self._ends: dict[tuple[int, int, int], int] = {}  # (cluster id, index, term) -> chain

    def ends_with(self, chain: int, index: int, term: int) -> bool:
        cluster = self._clusters[chain]
        return not cluster or self._ends.get((cluster, index, term)) == chain

    def inherit(self, chain: int, entry: Entry) -> int:
        return chain  # no member has the entry in its log, and the chains of the old cluster stay its own

    def snapshot(self, chain: int, index: int, term: int, cluster: int) -> int:
        replaced = super().snapshot(chain, index, term, cluster)
        self._clusters[replaced] = cluster
        self._ends[cluster, index, term] = replaced
        return replaced

    def add(self, chain: int, entry: Entry, owner: str) -> int:
        extended = self._id_of(chain, entry)
        cluster = Membership.read(entry.data).cluster if entry.kind == CONFIGURATION else self._clusters[chain]
        self._clusters[extended] = cluster
        if cluster and self._ends.setdefault((cluster, entry.index, entry.term), extended) != extended:
            raise InvariantError(
                "S3", f"the log of {owner} up to entry {entry.index} of term {entry.term} differs within its cluster"
            )
        return extended
