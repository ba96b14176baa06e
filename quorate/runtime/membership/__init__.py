"""What a member does about its cluster's membership without an operator (docs/adr/0005, 0028, 0030).

    discovery.py   finds the replicas behind a DNS name
    bootstrap.py   starts a new cluster
    founding.py    is the command that orders one; `renewal.py` is the replica's side, and `charter.py` its record
    joining.py     joins and leaves a cluster
    seats.py       keeps the number of voters at `replicas`, as the leader
    attendance.py  is each member's part in that
    admission.py   decides when a new replica is ready
    outage.py      reports a lost majority
    absence.py     removes voters that have been replaced
    yielding.py    stops a cluster that was bootstrapped by accident
    census.py      exchanges the *reports* in which members describe their cluster and their own status
    origin.py      holds what these know of their own member; `progress.py` says how far it has got with joining

A *seat* is a position as a voter. An *incarnation* is the id of one data directory. The configuration *binds* each
member's id to an incarnation, so that a member with a new disk is not mistaken for the old one.

These modules use only the member's loop and ports, so the simulator runs them as they are.
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial
from typing import TYPE_CHECKING, Any

from quorate.actors.log import logger
from quorate.actors.storage.ownership import JOINING, ORIGIN
from quorate.actors.supervision.runner import Task
from quorate.raft.quorum import majority
from quorate.runtime.advice import LACKS_BUCKET
from quorate.runtime.ports import Ports
from quorate.transport_zmq.wire.frame import Header
from quorate.transport_zmq.wire.reports import BucketNews, Details, Report, Standing

from .absence import AbsentVoters
from .admission import Admission, Turns
from .attendance import Attendance
from .census import Census, Heard
from .discovery import Discovery
from .joining import Joining
from .origin import Origin, Parts
from .outage import Outage
from .renewal import Holding, Renewal
from .seats import Intent, Seats
from .yielding import Yielding

if TYPE_CHECKING:
    from quorate.runtime.bucket.keeper import Keeper


class Membership:
    """Creates and connects this package's parts for one member.

    Create it once the node has started, and before the node's first batch.

    Attributes:
        keeper: the member's part in its cluster's bucket; None without one.
        tasks: the coroutine functions to run on the member's loop until the member stops.
    """

    def __init__(self, parts: Parts, ports: Ports) -> None:
        settings = parts.settings
        self._parts = parts
        self.origin = Origin(parts, ports.directory.file(ORIGIN), lambda: ports.wall.wall_ms() / 1000)
        census = self._census = Census(parts, self.origin, self._standing, self._details)
        discovery = settings.discover and Discovery(parts, census, settings.discover, ports.resolver)
        self._discovery = discovery
        self._seats = Seats(parts, census)
        self._attendance = Attendance(parts, census, self._seats)
        self._turns = Turns(parts, census)
        self._admission = Admission(parts, census, self._attendance, self._turns)
        self._renewal = Renewal(parts, ports.directory, discovery, lambda: self._seats.is_stopping, self._holding)
        self.joining = Joining(
            parts, census, self._attendance, self._admission, discovery, self._renewal, ports.directory.file(JOINING)
        )
        self._outage = Outage(parts, census)
        self._yielding = Yielding(parts, census, self.origin)
        self._absent = AbsentVoters(parts, self.joining, self._seats)
        self.tasks: list[Task] = [self.joining.run, self._watch]
        if settings.is_stand_in:
            from quorate.runtime.stand_in import pass_on_leadership

            if not settings.replicas:  # with them, a member needs `Joining` to find the others and regain its seat
                self.tasks.remove(self.joining.run)
            self.tasks.append(partial(pass_on_leadership, parts, census))
        self.keeper: Keeper | None = None
        if settings.bucket:
            from quorate.runtime.bucket.keeper import Keeper  # most members have no bucket

            self.keeper = Keeper(parts, ports, census, discovery, self._renewal, self._seats)
            self.tasks += self.keeper.tasks
        if settings.absence_s or settings.bucket:
            self.tasks.append(self._attend)
        if settings.replicas:
            parts.actor.require_disks(majority(settings.replicas))
        if settings.replicas or settings.bucket:
            self.tasks.append(self._renewal.run)
        if discovery is not None:
            self.tasks += [discovery.resolve, discovery.survey]

    @property
    def problem(self) -> str:
        """Why the member is not ready, as far as its membership goes; or ""."""
        if self.keeper is None and self._parts.actor.configuration.stop_index:
            return LACKS_BUCKET
        if self.keeper is not None and (problem := self.keeper.problem):
            return problem
        outage = "" if self._parts.actor.hears_leader else self._outage.problem
        return outage or self._attendance.why_paused() or self.joining.problem

    @property
    def is_leaving(self) -> bool:
        """Whether `hand_over` has been called, and not been undone."""
        return self._seats.intent is Intent.LEAVING

    @property
    def must_restart(self) -> bool:
        """Whether the node has stopped so that its data can be replaced. The member must then be assembled again."""
        return self._renewal.must_restart

    @property
    def replaces(self) -> tuple[int, ...]:
        """The ids of the clusters that this member's present one has replaced."""
        return self._renewal.lineage.replaces

    async def manage(self, request: Mapping[str, Any]) -> dict[str, Any]:
        """Answer a request of `quorate init`, `recover` or `restore`."""
        return await self._renewal.manage(request)

    def receive(self, header: Header, report: Report | None) -> None:
        """Handle a report, or the header of another frame that may be from another cluster."""
        if report is None:
            self._census.meet(header)
            return
        self._census.receive(header, report)
        actor = self._parts.actor
        if self._parts.settings.replicas or self.keeper is not None:
            self._note_replica(Heard(header, report, self._parts.loop.now_s()))
        answer = self._census.answers.get(header.sender)
        is_ours = header.cluster == actor.cluster != 0
        if self.keeper is not None and is_ours and answer is not None and answer.report is report:
            self.keeper.hear(answer)
        is_held = actor.is_held or Standing.UNCLEARED in report.standing  # the bucket decides between the two
        if header.cluster not in self.replaces and self._renewal.record.order is None and not is_held:
            self._yielding.judge(header, report)
        self._seats.look()
        if self.keeper is not None:
            self.keeper.look()

    async def step_aside(self) -> bool:
        """Pass this member's seat to a learner, if there is one; return whether it has none now. Writes continue."""
        await self._attendance.hand_over(Intent.DRAINING)
        return not self._parts.actor.configuration.votes(self._parts.settings.name)

    async def hand_over(self) -> None:
        """Prepare to stop: pass on this member's seat, or its place in the queue for one. Writes may pause."""
        await self.joining.give_up()
        await self._attendance.hand_over(Intent.LEAVING)
        if self.keeper is not None:
            await self.keeper.await_last_stop()

    def resume(self) -> None:
        """Undo `step_aside` and `hand_over`, so that the member asks for a seat again."""
        self._seats.intent = Intent.STAYING
        self._parts.actor.cancel_stop()
        self.joining.resume()
        self._attendance.check_in()

    def _note_replica(self, heard: Heard) -> None:
        discovery = self._discovery
        details = heard.report.details
        if discovery is not None:
            is_question = heard.report.is_question and heard.header.sender != self._parts.settings.name
            if (is_question and details is None) or not discovery.is_ours(heard):
                return
            discovery.note(heard)
        if heard.header.cluster:
            self._renewal.meet(heard.header, details or Details(), may_replace=self._may_replace(heard))

    def _may_replace(self, heard: Heard) -> bool:
        """Whether another cluster is certainly this service's, and not a copy that was restored from its backup."""
        if self._discovery is None:
            return self.joining.peers.get(heard.header.sender) == heard.header.address
        found = self._discovery.members_found(heard.header.cluster)
        if not self._parts.actor.hears_leader:
            return heard.header.sender in found
        voters = heard.configuration.voters
        is_mutual = Standing.LISTS_RECEIVER in heard.report.standing
        return is_mutual and len(found.intersection(voters)) >= majority(len(voters))

    @property
    def service(self) -> str:
        return "" if self._discovery is None else self._discovery.name

    def _details(self) -> Details:
        lineage = self._renewal.lineage
        news = BucketNews() if self.keeper is None else self.keeper.news()
        return Details(self.service, lineage.charter, lineage.replaces, news)

    def _holding(self) -> Holding:
        return Holding() if self.keeper is None else self.keeper.holding()

    def _standing(self, receiver: str) -> Standing:
        standing = self._attendance.standing(receiver, may_take_seat=self.joining.may_take_seat)
        if self.keeper is not None:
            standing |= self.keeper.standing()
        if self._parts.settings.is_stand_in:
            standing |= Standing.STANDS_IN
        if not self.joining.is_listed:
            standing |= Standing.UNLISTED
        if self.joining.misses_cluster:
            standing |= Standing.MISSES_CLUSTER
        if self._admission.wants_turn:
            standing |= Standing.WANTS_TURN
        if heard := self._census.latest_of_any.get(receiver):
            if Standing.WANTS_TURN in heard.report.standing and self._turns.grant(receiver):
                standing |= Standing.GIVES_TURN
            if self._discovery is not None and self._discovery.lists(heard.header.address):
                standing |= Standing.LISTS_RECEIVER
        return standing

    async def _watch(self) -> None:
        while True:
            if self._renewal.record.order is None:
                self._yielding.look()
            self._absent.look()
            self._resume_without_bucket()
            await self.origin.save_or_wait(self._parts.settings.election_timeout_ms / 1000)

    def _resume_without_bucket(self) -> None:
        """Only an explicit off does that: the bucket keeps its mark, and replicas would go on from its stale backup."""
        actor = self._parts.actor
        is_off = self.keeper is None and "bucket" not in self._parts.settings.defaulted
        if is_off and actor.configuration.stop_index and actor.may_reconfigure:
            logger.warning("the cluster resumes without its bucket; never start empty replicas with that prefix again")
            actor.set_stopped(False)

    async def _attend(self) -> None:
        while True:
            await self._parts.loop.sleep(self._parts.settings.election_timeout_ms / 2000)
            if not self._parts.actor.actor_stopped.is_set():
                self._attendance.look()
                self._seats.look()
                if self._parts.settings.replicas if self.keeper is None else not self.keeper.is_continuing:
                    self._outage.look(self.joining.peers)
