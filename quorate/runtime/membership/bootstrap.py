"""A member that has found no cluster to join bootstraps one (contract M18, M23).

With `join="auto"` the node starts without a configuration, so it neither campaigns nor helps to bootstrap. It gets one
when all its peers have answered that they are empty, or when `quorate init` or `discovery` chooses it to bootstrap
alone.
"""

from __future__ import annotations

from quorate.actors.log import logger
from quorate.raft.membership import Configuration
from quorate.runtime.advice import CLUSTER_GONE, NEEDS_INIT, SOME_SILENT, UNUSED
from quorate.transport_zmq.wire.reports import Standing

from .census import Census
from .discovery import Discovery
from .origin import Parts
from .progress import Progress
from .renewal import Renewal

_BOOTSTRAP = "bootstrap"  # the step, as the file records it
NOTICE_TIMEOUTS = 1  # after which a replica that has found no cluster says that it needs a command


class Bootstrap:
    """Decides whether one member may bootstrap, and says why not.

    Args:
        listed: the addresses of the other members in `peers`, except boards.
    """

    def __init__(
        self,
        parts: Parts,
        census: Census,
        discovery: Discovery | None,
        renewal: Renewal,
        listed: dict[str, str],
        progress: Progress,
    ) -> None:
        self._renewal = renewal
        self._parts = parts
        self._actor = parts.actor
        self._settings = parts.settings
        self._census = census
        self._discovery = discovery
        self._listed = listed
        self._progress = progress

    async def attempt(self) -> None:
        """Give the node its initial configuration, unless a cluster may exist."""
        bucket = self._settings.bucket
        if self._discovery is not None and (obstacle := self._why_not_eligible(self._discovery)):
            self._progress.note_obstacle(obstacle)
        elif bucket and not self._renewal.holding().is_unused:
            self._progress.problem = f"it is looking for the cluster of {bucket}"  # `Keeper` says more
        elif self._discovery is not None and (not self._settings.may_bootstrap or self._is_cluster_missed):
            self._await_command(self._discovery)
        elif bucket:
            self._progress.note_obstacle(self._misnamed() or UNUSED.format(bucket), NOTICE_TIMEOUTS)
        elif not self._settings.may_bootstrap:
            self._progress.note_obstacle(
                "it finds no cluster to join; to bootstrap a new, empty one, unset QUORATE_JOIN"
            )
        elif misnamed := self._misnamed():
            self._progress.note_obstacle(misnamed)
        elif self._census.holder:
            self._progress.note_obstacle(
                f"it has heard of a cluster from {self._census.holder}, so it bootstraps no other; if it does not "
                "join soon, start the members of that cluster or, if all their data is gone, restart this one"
            )
        elif self._discovery is None:
            await self._bootstrap_with_peers()
        elif obstacle := self._discovery.why_not_bootstrap() or self._parts.why_not_bootstrap():
            self._progress.note_obstacle(obstacle)
        else:
            self.bootstrap_alone("since all replicas that it finds are empty")

    @property
    def misses_cluster(self) -> bool:
        """Whether this replica is empty, and has its own evidence of a cluster, so that `quorate init` would refuse."""
        if self._discovery is None or self._actor.configuration.members:
            return False
        record = self._renewal.record
        if self._settings.may_bootstrap:  # it forgets a cluster at a restart, but a command decides
            return bool(self._census.holder or record.pledge.charter or record.lineage.charter)
        if record.met or record.lineage.charter:
            return True
        founders = {incarnation for incarnation, _ in record.pledge.founders}
        return bool(founders) and not founders <= {each.header.incarnation for each in self._discovery.replicas}

    @property
    def _is_cluster_missed(self) -> bool:
        """Whether any replica `misses_cluster`. All must name the same command."""
        replicas = [] if self._discovery is None else self._discovery.replicas
        return self.misses_cluster or any(Standing.MISSES_CLUSTER in each.report.standing for each in replicas)

    def end_survey(self) -> None:
        """Stop asking who is at the addresses of silent peers."""
        if self._listed:
            self._census.survey(())

    def _why_not_eligible(self, discovery: Discovery) -> str:
        needs_command = not self._settings.may_bootstrap or self._is_cluster_missed
        return discovery.why_not_eligible() if needs_command else ""

    def _await_command(self, discovery: Discovery) -> None:
        settings = self._settings
        assert settings.discover is not None
        if self._is_cluster_missed:
            obstacle = CLUSTER_GONE.format(settings.discover.host)
        else:
            obstacle = UNUSED.format(settings.bucket) if settings.bucket else NEEDS_INIT.format(settings.discover.host)
        if silent := discovery.silent:
            obstacle += SOME_SILENT.format(", ".join(silent))
        self._progress.note_obstacle(obstacle, NOTICE_TIMEOUTS)

    def bootstrap_alone(self, why: str) -> None:
        """Make this member the only voter of a new cluster, which the others then join."""
        name = self._settings.name
        logger.warning("{} bootstraps a new cluster, {}", name, why)
        self._progress.problem = "it has bootstrapped the cluster, and waits for the other replicas to join"
        self._progress.begin_step()
        self._actor.bootstrap(Configuration((name,), addresses={name: self._parts.forwarding.transport.book.own}))
        self._actor.skip_election_timeout()

    async def _bootstrap_with_peers(self) -> None:
        """Bootstrap, unless a peer has not answered that it is empty."""
        initial = self._census.initial
        name = self._settings.name
        if initial is None:
            peers = ", ".join(self._listed)
            self._progress.note_obstacle(f"it waits for a cluster to join at {peers}, as it is not among its peers")
            return
        names = ascii(_names(initial))
        findings = [self._obstacle(id, initial) for id in initial.members if id != name]
        obstacles = [text for text in findings if text]
        # Once an election has begun, the answers hold across a restart: a member must be able to vote again.
        has_decided = self._progress.has_recorded(_BOOTSTRAP, names) and self._actor.status().term > 0
        if obstacles and not has_decided:
            reasons = ", ".join(obstacles)
            self._progress.note_obstacle(
                f"it bootstraps a cluster only when all peers answer that they are empty: {reasons}; start them "
                "all, with the same peers and secret"
            )
            return
        problem = "" if has_decided else self._parts.why_not_bootstrap()
        if problem:
            self._progress.problem = f"it refuses to bootstrap a cluster: {problem}"
            self._progress.warn(self._progress.problem)
            return
        await self._progress.record(_BOOTSTRAP, names)  # before the node can vote, for `has_decided` after a crash
        if self._census.holder:
            return
        # Each member's entry for itself is the one that it listens at; another's may have a typo.
        addresses = dict(initial.addresses)
        for id in self._listed:
            if answer := self._census.answers.get(id):
                addresses[id] = answer.configuration.addresses.get(id) or addresses[id]
        self._actor.bootstrap(initial.replaced(addresses=addresses))

    def _obstacle(self, id: str, initial: Configuration) -> str:
        """Return how a peer keeps this member from bootstrapping, or "". Silence is never an answer (contract M18)."""
        answer = self._census.answers.get(id)
        if id not in self._listed:
            return ""  # a board cannot answer, and as a witness it has no data
        if answer is None:
            return f"{id} {self._parts.why_unreachable(id) or 'has not answered'}"
        if _names(answer.configuration) != _names(initial):
            return f"{id} lists other peers or witnesses"
        return ""

    def _misnamed(self) -> str:
        """Ask who is at the addresses of silent peers; describe the first that has another name, or return ""."""
        if not self._listed or self._progress.waited_s < self._settings.election_timeout_ms / 1000:
            return ""
        silent = {at: id for id, at in self._listed.items() if id not in self._census.answers}
        self._census.survey(silent)
        for address, answer in self._census.surveyed.items():
            if answer.header.sender != silent[address]:
                return (
                    f"the member at {address} is called {answer.header.sender}, not {silent[address]}, so correct "
                    "QUORATE_PEERS or, for the name of a service, set QUORATE_DISCOVER instead"
                )
        return ""


def _names(configuration: Configuration) -> tuple[tuple[str, ...], ...]:
    return configuration.members, configuration.witnesses
