"""A replica's side of `quorate init`, `recover` and `restore` (contract M23, M25). `founding` is the command's side.

It also makes a replica give up its data when it meets the cluster that has replaced its own. That is the only way in
which replicas pass to a new cluster, whether the command has reached them, or they return a week later.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, NamedTuple

from quorate.actors.log import logger
from quorate.actors.storage.ownership import CHARTER
from quorate.runtime.ports import Directory, Source
from quorate.transport_zmq.wire.frame import Header
from quorate.transport_zmq.wire.reports import Details

from .charter import Lineage, Order, Pledge, Record
from .discovery import Discovery
from .origin import Parts

# The requests.
DESCRIBE = "describe"
PLEDGE = "pledge"
UPLOAD = "upload"
FOUND = "found"

CHANGED = "it has changed since it was asked"
ANSWER_S = 0.1  # for an answer to leave, before the member stops to renew its directory
LOCK_S = 60.0


class Holding(NamedTuple):
    """What a replica knows of its bucket.

    Attributes:
        url: "" if it has none.
        ids: those by which the head knows its cluster; empty if the prefix is unused.
        problem: why it cannot use the bucket, or "".
        backup_index: the last entry that the newest backup covers; 0 if there is none.
    """

    url: str = ""
    ids: tuple[int, ...] = ()
    problem: str = ""
    backup_index: int = 0

    @property
    def is_unused(self) -> bool:
        return not (self.ids or self.problem)


class Description(NamedTuple):
    """What a replica tells the command about itself.

    Attributes:
        service: the name that lists it; see `Details`.
        neighbours: the addresses at which it has just found replicas of that service.
        clusters: the id and the root of the cluster whose data it has, and the id of the one that it has heard of; 0
            for none.
        log: the term and the index of its last entry.
        voters: the voter sets of its newest configuration, as incarnations.
        silent_ms: for how long it has not been up to date; -1 if it has not been since it started.
        is_live: whether it leads, or follows a leader.
        is_automatic: whether it would bootstrap a cluster without a command.
        is_busy: whether it is about to stop, or to renew its directory.
        secret_problem: why no new cluster may use its secret, or "".
        failure: why it could not start the cluster of its pledge, or "".
    """

    name: str
    incarnation: int
    service: str
    neighbours: list[str]
    seats: int
    clusters: tuple[int, int, int]
    bucket: Holding
    lineage: Lineage
    pledge: Pledge
    log: tuple[int, int]
    voters: tuple[tuple[int, ...], ...]
    silent_ms: int
    is_live: bool
    is_automatic: bool
    is_busy: bool
    is_witness: bool
    secret_problem: str
    failure: str

    @property
    def has_data(self) -> bool:
        return bool(self.voters)

    @property
    def known_ids(self) -> list[int]:
        """The ids of all clusters that it knows to exist, and of their charters."""
        ids = [*self.clusters, *self.bucket.ids, self.lineage.cluster, self.lineage.charter, *self.lineage.replaces]
        return [id for id in dict.fromkeys(ids) if id]

    @property
    def version(self) -> list[int]:
        """All that a command's decision rests on. A request names it, and is refused if it has changed."""
        return [self.incarnation, self.has_data, self.is_live, *self.known_ids]

    @classmethod
    def decode(cls, answer: Mapping[str, Any]) -> Description:
        fields = {name: answer[name] for name in cls._fields}
        fields["clusters"] = tuple(fields["clusters"])
        url, ids, problem, backup_index = fields["bucket"]
        fields["bucket"] = Holding(url, tuple(ids), problem, backup_index)
        fields["log"] = tuple(fields["log"])
        fields["voters"] = tuple(map(tuple, fields["voters"]))
        fields["lineage"] = Lineage.decode(fields["lineage"])
        fields["pledge"] = Pledge.decode(fields["pledge"])
        return cls(**fields)


class Renewal:
    """Keeps one replica's `Record`, and acts on it.

    Args:
        is_stopping: returns whether the replica is about to stop.
        holding: returns what it knows of its bucket.

    Attributes:
        must_restart: whether it has stopped the node, so that the directory can be renewed.
    """

    def __init__(
        self,
        parts: Parts,
        directory: Directory,
        discovery: Discovery | None,
        is_stopping: Callable[[], bool],
        holding: Callable[[], Holding],
    ) -> None:
        self.must_restart = False
        self._parts = parts
        self._loop = parts.loop
        self._actor = parts.actor
        self._settings = parts.settings
        self._directory = directory
        self._discovery = discovery
        self._is_stopping = is_stopping
        self.holding = holding
        self._file = directory.file(CHARTER)
        self._stored = Record.decode(self._file.read())
        self.record = self._stored
        self._lock = parts.loop.lock()  # held while the file or a backup is written
        self._changed = parts.loop.event()

    @property
    def lineage(self) -> Lineage:
        """The lineage of the cluster that this replica belongs to, or is about to."""
        lineage = self.record.lineage
        is_other = lineage.cluster and self._actor.cluster not in (0, lineage.cluster)
        return Lineage() if is_other else lineage

    @property
    def must_bootstrap(self) -> bool:
        """Whether a command has chosen this replica to start an empty cluster."""
        lineage = self._stored.lineage
        return bool(lineage.charter) and not lineage.cluster and self.record.order is None

    @property
    def is_busy(self) -> bool:
        """Whether the replica is about to stop, or to renew its directory. A stand-in must start no cluster either."""
        return self.record.order is not None or self._is_stopping() or self._settings.is_stand_in

    async def run(self) -> None:
        """Store each change of the record, and stop the node once the file has an order."""
        while self._stored.order is None:
            await self._loop.wait(self._changed, self._settings.election_timeout_ms / 1000)
            self._changed.clear()
            lineage = self.record.lineage
            if lineage.charter and not lineage.cluster and self._actor.cluster:
                self.record = self.record._replace(lineage=lineage._replace(cluster=self._actor.cluster))
            try:
                await self._store()
            except OSError as error:
                logger.warning("cannot record its cluster in the data directory, and will retry: {}", error)
        await self._loop.sleep(ANSWER_S)
        if not (self._is_stopping() or self._actor.actor_stopped.is_set()):  # or else its next start renews it
            self.must_restart = True
            self._actor.actor_ref.stop(block=False)

    def meet(self, header: Header, details: Details, *, may_replace: bool) -> None:
        """Take note of a member of this replica's service that has a cluster, which `may_replace` this one's."""
        actor = self._actor
        record = self.record
        if record.order is not None:
            return
        theirs = Lineage(header.cluster, details.charter, details.replaces)
        own = actor.cluster or actor.configuration.cluster
        has_state = bool(actor.configuration.members) or self.must_bootstrap
        if has_state and own != theirs.cluster and {own, actor.root, self.lineage.charter} & {*theirs.replaces}:
            if may_replace:
                self.retire(f"a command has replaced its cluster by that of {header.sender}", theirs)
        elif own == theirs.cluster and theirs.charter:
            self._update(record._replace(met=own, lineage=theirs))
        elif not has_state and record.lineage.cluster in theirs.replaces:
            # It has set its data aside for a cluster that is gone too. Its programs must learn that before it joins.
            self._update(record._replace(met=theirs.cluster, lineage=theirs))
        elif own in (0, theirs.cluster) and theirs.cluster not in record.lineage.replaces:
            self._update(record._replace(met=theirs.cluster))

    def retire(self, cause: str, successor: Lineage) -> None:
        """Stop serving, and have the member restarted without its data, so that it joins the cluster's successor."""
        if self.record.order is not None:
            return
        logger.warning("{} sets its data aside, and joins again: {}", self._settings.name, cause)
        if not self._actor.is_held:  # or its callers are refused already, and try again
            self._actor.set_yield_reason(cause)
        self._update(self.record._replace(order=Order(self._actor.incarnation, Source.NOTHING, "", successor)))

    async def start_from(self, backup: bytes, source: Source, lineage: Lineage) -> None:
        """Have the member restarted from a backup, unless it has found a leader meanwhile; or raise `OSError`."""
        await self._acquire()
        try:
            if not self.is_busy:
                await self._directory.receive_backup(0, backup)
            if not (self.is_busy or self._actor.hears_leader):
                self._found(source, lineage)
        finally:
            self._lock.release()

    # The command's requests

    async def manage(self, request: Mapping[str, Any]) -> dict[str, Any]:
        """Answer a request with this replica's `Description`, or with {"refused": why}."""
        if not (self._settings.replicas or self._settings.bucket):
            return {"refused": "it has no `replicas` setting, so stop it, and run the command on its data directory"}
        try:
            refusal = await self._handle(request)
        except KeyError, TypeError, ValueError:
            refusal = "it does not understand the request; run the command of the replicas' own release"
        except OSError as error:
            refusal = f"it cannot write to its data directory: {error}"
        return {"refused": refusal} if refusal else self.describe()._asdict()

    async def _handle(self, request: Mapping[str, Any]) -> str:
        """Carry a request out, or return why not. Repeating one changes nothing."""
        kind = request["kind"]
        if kind == DESCRIBE:
            return ""
        record = self.record
        description = self.describe()
        pledge = Pledge.decode(request["pledge"])
        allowed = (pledge.charter, request["previous"]) if kind == PLEDGE else (pledge.charter,)
        if record.pledge.charter not in allowed or description.version != [*request["version"]] or description.is_busy:
            return CHANGED
        if kind == PLEDGE:
            self._update(record._replace(pledge=pledge, failure=""))
        elif kind == UPLOAD:
            await self._acquire()
            try:
                if self.is_busy:
                    return CHANGED
                await self._directory.receive_backup(request["offset"], request["chunk"])
            finally:
                self._lock.release()
        elif kind == FOUND and record.failure:
            return ""
        elif kind == FOUND:
            self._found(Source(request["source"]), Lineage(0, pledge.charter, tuple(map(int, request["replaces"]))))
        else:
            raise ValueError(kind)
        await self._store()
        return ""

    def _found(self, source: Source, lineage: Lineage) -> None:
        if source is Source.NOTHING and not self._actor.configuration.members:
            self._update(self.record._replace(lineage=lineage))
        else:
            order = Order(self._actor.incarnation, source, self._parts.forwarding.transport.book.own, lineage)
            self._update(self.record._replace(order=order))

    def describe(self) -> Description:
        actor = self._actor
        status = actor.status()
        configuration = actor.configuration
        bound = configuration.incarnations
        staleness_ms = actor.staleness_ms()
        return Description(
            name=self._settings.name,
            incarnation=actor.incarnation,
            service="" if self._discovery is None else self._discovery.name,
            neighbours=[] if self._discovery is None else self._discovery.neighbours,
            seats=self._settings.seats,
            clusters=(actor.cluster or configuration.cluster, configuration.root, self.record.met),
            bucket=self.holding(),
            lineage=self.lineage,
            pledge=self.record.pledge,
            log=(actor.log.last_term, status.last_index),
            voters=tuple(tuple(bound.get(id, 0) for id in each) for each in configuration.voter_sets if each),
            silent_ms=-1 if staleness_ms is None else staleness_ms,
            is_live=actor.hears_leader,
            is_automatic=self._settings.may_bootstrap,
            is_busy=self.is_busy,
            is_witness=not actor.has_state,
            secret_problem=self._parts.why_not_bootstrap(),
            failure=self.record.failure,
        )

    def _update(self, record: Record) -> None:
        if record != self.record:
            self.record = record
            self._changed.set()

    async def _store(self) -> None:
        """Return once the file has the record as it is now; or raise `OSError`."""
        await self._acquire()
        try:
            record = self.record
            if record != self._stored:
                await self._file.write(record.encode())
                self._stored = record
        finally:
            self._lock.release()

    async def _acquire(self) -> None:
        while not await self._loop.acquire(self._lock, LOCK_S):
            pass
