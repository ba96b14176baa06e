"""A member adds itself to a cluster, or leaves it, through the peer ports (contract M18, M20, M21).

Joining takes two membership changes. The first adds the member as a learner, and names its incarnation. The second
promotes it once it has caught up, and names none, so the leader refuses it if the member has been removed in between. A
file in the data directory records the step, so that a restart resumes an unfinished join, and undoes no later change.

With `replicas`, the second change is up to the leader (`seats`). A member that finds no cluster may `bootstrap` one.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress

from quorate.actors.client.deadline import Deadline
from quorate.actors.log import logger
from quorate.actors.runtime.loop import TimedOut
from quorate.actors.storage.small_file import SmallFile
from quorate.raft.changes import LEARNER, REMOVED, VOTER, Change
from quorate.raft.driver.requests import ChangeMembership
from quorate.raft.errors import (
    ChangeInProgress,
    ChangeRefused,
    InvalidChange,
    NotLeader,
    OutcomeUnknown,
    QuorateError,
    TermNotCommitted,
)
from quorate.raft.membership import MAX_MEMBERS, Configuration
from quorate.runtime.advice import ADD_AGAIN, HELD_BACK, TOO_MANY_REPLICAS
from quorate.runtime.advice import REMOVED as WAS_REMOVED
from quorate.runtime.options import AUTO
from quorate.transport_zmq.sockets.address import is_board

from .admission import Admission
from .attendance import Attendance
from .bootstrap import Bootstrap
from .census import Census, Heard
from .discovery import Discovery
from .origin import Parts
from .progress import RETRY_S, Progress
from .renewal import Renewal

ANSWER_S = 1.0  # the changes are idempotent, so asking again is harmless
REFUSED_RETRY_S = 2.0

# The steps, as the file records them.
_ADD = "add"
_PROMOTE = "promote"
_STAY_OUT = "stay out"


class Joining:
    """Keeps one member in its cluster, as far as its `join` setting asks for that.

    Attributes:
        is_newcomer: whether it has asked to be added since it started, other than in place of its own lost disk.
        has_replaced: whether the leader has given it the place of an absent voter.
    """

    def __init__(
        self,
        parts: Parts,
        census: Census,
        attendance: Attendance,
        admission: Admission,
        discovery: Discovery | None,
        renewal: Renewal,
        file: SmallFile,
    ) -> None:
        settings = parts.settings
        self._parts = parts
        self._loop = parts.loop
        self._actor = parts.actor
        self._settings = settings
        self._transport = parts.forwarding.transport
        self._census = census
        self._attendance = attendance
        self._admission = admission
        self._discovery = discovery
        self._renewal = renewal
        self._listed = {id: at for id, at in settings.peers.items() if id != settings.name and not is_board(at)}
        self._timeout_s = settings.election_timeout_ms / 1000
        self._progress = Progress(parts, file)
        self._bootstrap = Bootstrap(parts, census, discovery, renewal, self._listed, self._progress)

        self._step: str | None = None
        for step in (_ADD, _PROMOTE):
            if self._progress.has_recorded(step):
                self._step = step
        self._role = Change(settings.name, VOTER)  # what it asks for once it has been added
        self._was_member = False  # whether it has followed a leader as a member since it started
        self._is_leaving = False
        self._has_removed_itself = False  # to be added again, after a copy of its directory has taken its place
        self._is_replacing_itself = False  # whether it has removed the member with its own id
        self._is_held_back = False  # whether it waits as a learner, because a voter is absent
        self._stays_out = False  # whether an operator has removed it while an earlier process ran it
        self.is_newcomer = False
        self.has_replaced = False
        self._answers: dict[str, str] = {}  # each member's last answer

        # A daemon with --join waits for an operator to add it.
        adds_itself = settings.join is True and settings.is_embedded
        if adds_itself and self.peers and not self._actor.configuration.members:
            if self._step is None:
                self._step = _ADD
            # Before the node runs: once it has stored entries meant for its predecessor, it no longer looks new.
            with suppress(OSError):  # `run` tries again, and reports the error
                self._progress.record_now(self._step)
        if self._step is None and settings.replicas and settings.name in self._actor.configuration.learners:
            self._step = _PROMOTE  # to the platform it is a new replica, so it needs `Admission` too
        self._progress.problem = "" if self._step is None else "it is joining the cluster"
        self._actor.signals.role.add(self._note_membership)

    @property
    def problem(self) -> str:
        """Why the member has not joined yet; empty once it has, or if it is not joining."""
        return self._progress.problem

    @property
    def may_take_seat(self) -> bool:
        """Whether the leader may promote this member."""
        if self._is_leaving or self._step == _ADD:
            return False
        return bool(self._settings.replicas) or self._is_held_back

    @property
    def is_listed(self) -> bool:
        """Whether this member is among its own peers."""
        return self._settings.name in self._settings.peers if self._discovery is None else self._discovery.is_listed

    @property
    def misses_cluster(self) -> bool:
        return self._bootstrap.misses_cluster

    def note_takeover(self) -> None:
        """Note that this process has taken the member over from another.

        Starting a removed member makes it join again. A takeover is not a start, so the member stays out.
        """
        self._stays_out = self._progress.has_recorded(_STAY_OUT)
        if self._step == _PROMOTE and not self._progress.has_recorded(_PROMOTE):
            self._step = None  # the learner has been ready already
            self._progress.problem = ""

    def resume(self) -> None:
        """Undo `give_up`."""
        self._is_leaving = False

    async def give_up(self) -> None:
        """Stop joining. A learner that was held back leaves, or it would hold back every upgrade."""
        if self._is_held_back and not (self._is_leaving or self._actor.is_removed):
            self._is_leaving = True
            with suppress(QuorateError, OSError):
                await self._record(_ADD)
                await self.leave(Deadline(ANSWER_S))
        self._is_leaving = True

    async def run(self) -> None:
        """Run until the member stops. The leader may still complete a change that it has begun by then."""
        while True:
            try:
                await self._record_removal()
                if not self._is_leaving:
                    must_join = self._step is not None  # an unfinished join resumes, whatever the settings say now
                    if not must_join:
                        must_join = await self._must_join()
                    if must_join:
                        await self._join()
                        continue
            except OSError as error:
                self._progress.problem = f"it cannot record its progress in joining the cluster: {error}"
                self._progress.warn(self._progress.problem)
            is_settled = self._was_member or self._settings.join != AUTO
            await self._loop.sleep(self._timeout_s if is_settled else self._progress.retry_s)

    async def leave(self, deadline: Deadline) -> None:
        """Remove this member from its cluster; see `Member.leave`."""
        actor = self._actor
        name = self._settings.name
        if not actor.configuration.members:
            raise InvalidChange(
                name, "it has not joined a cluster; if one lists this name, remove it at another member"
            )

        async def ask_if_removed() -> None:  # the leader does not answer a former member
            while True:
                await self._loop.sleep(2 * RETRY_S)
                actor.ask_if_removed()

        removal = Change(name, REMOVED, incarnation=actor.incarnation)
        roll_call_s = self._timeout_s + ANSWER_S  # for the leader to report silent voters (contract M17)
        self._is_leaving = True  # and it stays so after a success, or `run` could join again
        stop_asking = self._loop.spawn(ask_if_removed)
        try:
            while not actor.is_removed:
                if not deadline.left_s:
                    raise OutcomeUnknown(f"{name} saw no leader confirm its removal within {deadline.timeout_s:g} s")
                error = await self._ask(actor.leader or name, removal, min(roll_call_s, deadline.left_s))
                if error is None:
                    break
                # The remaining cluster needs a voter that is silent. It may be restarting, so wait (contract M20).
                needs_other = isinstance(error, InvalidChange) and error.member != name
                may_wait = needs_other and deadline.left_s > roll_call_s
                if _is_refusal(error) and not may_wait:
                    raise error
                await self._loop.sleep(min(4 * RETRY_S, deadline.left_s))
        except BaseException:
            self._is_leaving = False
            raise
        finally:
            stop_asking()

    # Deciding

    async def _must_join(self) -> bool:
        """Return whether this member has to ask a cluster to add it. If there is none, bootstrap one when it may."""
        actor = self._actor
        name = self._settings.name
        self._progress.problem = ""
        if self._renewal.must_bootstrap and not actor.configuration.members:
            self._bootstrap.bootstrap_alone("as `quorate init` has asked")
            return False
        if self._is_vindicated:
            part = LEARNER if name in actor.configuration.learners else VOTER
            self._role = Change(name, part, priority=actor.configuration.priority(name))
            logger.warning("{} has all the entries that were missing on a copy of its directory, and joins again", name)
            return True
        if self._settings.join != AUTO:
            return False
        if self._is_bound(actor.configuration) and not self._is_outside:
            self._note_membership()
            self._bootstrap.end_survey()
            if self._settings.replicas and not actor.hears_leader:
                self._find_clusters()  # all members that it knows may have been replaced
            return False
        if self._is_bound(actor.configuration) and self._other_disk:  # it was rolled back, copied or replaced
            self._progress.problem = self._settings.spelled(f"its id belongs to another data directory; {ADD_AGAIN}")
            return False
        if self._was_member or self._is_outside:
            return self._may_return
        clusters = self._find_clusters()
        if clusters:
            # The leader binds an initial member's id without being asked.
            self._progress.problem = "it waits for the leader of its cluster"
            return not all(self._is_bound(each) or self._is_awaited(each) for each in clusters)
        now_s = self._loop.now_s()
        unanswered = [seen_s for id, seen_s in self._census.seen_s.items() if id in self._listed]
        if any(now_s > seen_s + 2 * self._timeout_s for seen_s in unanswered):
            return True  # a peer has a cluster, but does not answer
        if not actor.configuration.members:
            await self._bootstrap.attempt()
        return False

    def _find_clusters(self) -> list[Configuration]:
        """Ask the peers again, and return the configurations of existing clusters that are known so far."""
        self._transport.introduce(self.peers)
        for peer in self.peers:
            self._census.ask(peer)
        known = [self._actor.configuration, *(answer.configuration for answer in self._peer_answers.values())]
        replaced = self._renewal.lineage.replaces  # their members have yet to give up their data
        return [each for each in known if each.cluster and each.cluster not in replaced]

    @property
    def peers(self) -> dict[str, str]:
        """The addresses of the other members in `peers`, or else of the replicas that have a cluster."""
        return self._listed if self._discovery is None else self._discovery.peers

    @property
    def _peer_answers(self) -> dict[str, Heard]:
        return {id: self._census.answers[id] for id in self.peers if id in self._census.answers}

    def _note_membership(self) -> None:
        actor = self._actor
        if self._was_member or actor.leader is None or self._step is not None:
            return
        if self._is_bound(actor.configuration):
            self._was_member = True

    @property
    def _is_outside(self) -> bool:
        """Whether this member has been removed, according to a member that it knows, or to one that joined later."""
        actor = self._actor
        if actor.is_removed or actor.hears_leader or not actor.cluster:
            return actor.is_removed
        since_s = self._loop.now_s() - 2 * self._timeout_s
        recent = [each for each in self._peer_answers.values() if each.at_s >= since_s and each.report.is_live]
        known = [each.configuration for each in recent if each.header.cluster == actor.cluster]
        return bool(known) and not any(self._settings.name in each.members for each in known)

    def _is_bound(self, configuration: Configuration) -> bool:
        """Whether a configuration gives this member's id to this disk."""
        return configuration.incarnations.get(self._settings.name) == self._actor.incarnation

    def _is_awaited(self, configuration: Configuration) -> bool:
        """Whether a configuration lists this member's id, and has not given it to any disk yet."""
        name = self._settings.name
        return name in configuration.members and name not in configuration.incarnations

    @property
    def _may_return(self) -> bool:
        """Whether this member should join again after its removal.

        If it was removed while it ran, an operator meant that, unless the leader removed it for being absent.
        """
        if self._settings.join != AUTO or self._stays_out:
            return False
        return not self._was_member or self._attendance.was_absent

    @property
    def _is_vindicated(self) -> bool:
        """Whether the cluster refuses this member for having lost entries that it does have (contract M21).

        A copy of its directory has run in its place, and lacked acknowledged entries. The leader has then bound the id
        to the incarnation XOR the acknowledged index; see `raft.leader.lost_acknowledged`.
        """
        bound = self._other_disk
        if bound == 0:
            return False
        acknowledged_index = bound ^ self._actor.incarnation
        return 0 < acknowledged_index <= self._actor.status().last_index

    @property
    def _other_disk(self) -> int:
        """The incarnation that has this member's id, if a peer has refused it for that reason; otherwise 0."""
        refused = self._parts.supervisor.status().refused
        return self._actor.replaced_by if refused is None else refused.bound

    @property
    def _is_added(self) -> bool:
        """Whether its committed configuration has this disk, and no peer has said that this is out of date."""
        if self._is_outside or self._is_vindicated:
            return False
        _, committed = self._actor.committed
        return self._is_bound(committed)

    # Joining

    async def _join(self) -> None:
        """Take the steps that are left. Each is recorded before it begins, so that a restart resumes it."""
        name = self._settings.name
        self._progress.problem = "it is joining the cluster"
        if self._step != _PROMOTE:
            await self._record(_ADD)
            was_added = await self._add()
            if self._is_leaving:
                return
            if not was_added:
                await self._record(None)
                return
            await self._record(_PROMOTE)
            logger.info("{} has been added to the cluster, and is catching up", name)
        was_promoted = await self._promote()
        self._is_held_back = False
        if was_promoted:
            await self._record(None)
            self._progress.problem = ""
            self._note_membership()
            self._is_replacing_itself = False
            part = VOTER if name in self._actor.configuration.voters else LEARNER
            logger.info("{} has joined the cluster as a {}", name, part)
        else:
            self._step = _ADD

    async def _add(self) -> bool:
        """Return True once this member has been added, or False if the cluster has vanished."""
        actor = self._actor
        name = self._settings.name
        others = self._contacts()  # it may know no leader, so it asks round robin until one is named
        target = next(others)
        self.is_newcomer = True
        while not self._is_added and not self._is_leaving:
            if self._settings.join == AUTO and not actor.configuration.cluster:
                clusters = self._find_clusters()
                have_all_answered = self.peers.keys() <= self._census.answers.keys()
                if have_all_answered and not clusters:
                    return False
            self._transport.introduce({target: "", **self.peers})
            if self._settings.replicas:
                self._find_clusters()
                self._census.ask(target)  # the question shows the leader who has this name and address now
            add = Change(name, LEARNER, self._transport.book.own, actor.incarnation, witness=actor.machine is None)
            error = await self._ask(target, add)
            if error is None:
                return True
            if self._is_vindicated and isinstance(error, (InvalidChange, TimedOut)):
                # Until the removal, answers go to the copy's address, if the cluster has recorded that.
                self.is_newcomer = False
                self._is_replacing_itself = True
                self._has_removed_itself = True
                error = await self._ask(target, Change(name, REMOVED))
                if error is not None:
                    target = next(others)
            elif isinstance(error, InvalidChange) and self._other_disk:
                # The leader sends answers to the address that it has for this id. This one has arrived here, so the
                # member that used to have the id is not running.
                logger.warning("{} replaces the member with the same name and address, whose disk is gone", name)
                self.is_newcomer = False
                self._is_replacing_itself = True
                error = await self._ask(target, Change(name, REMOVED))
            elif isinstance(error, NotLeader) and error.leader not in (None, name, target):
                target = str(error.leader)
            else:
                target = next(others)
            await self._pause(error)
        return not self._is_leaving

    def _contacts(self) -> Iterator[str]:
        """Yield the members that may know the leader, for ever. Those in an old log may all be gone."""
        name = self._settings.name
        while True:
            found = {} if self._discovery is None else self._discovery.peers
            known = found or dict.fromkeys([*self._listed, *self._actor.configuration.members])
            yield from [id for id in known if id != name] or [name]

    async def _promote(self) -> bool:
        """Return True once this member has its role, or False if it has to be added again."""
        actor = self._actor
        self._answers.clear()
        self._progress.problem = "it has been added to the cluster, and is catching up"
        while True:
            await self._loop.sleep(REFUSED_RETRY_S if actor.is_removed else self._retry_s)
            if self._is_leaving:
                return False
            if self._is_dropped() and (self._may_return or self._has_removed_itself):
                return False
            if actor.is_removed:
                self._progress.problem = self._settings.spelled(WAS_REMOVED)
                await self._record_removal()
            if actor.leader is None or not self._is_added:
                continue
            self._was_member |= actor.hears_leader
            has_role = self._has_place() if self._attendance.has_seats else await self._claim_role(actor.leader)
            if has_role:
                return True

    @property
    def _retry_s(self) -> float:
        """Other newcomers wait while this one has the turn, so the pause does not grow then."""
        return self._timeout_s / 8 if self._admission.wants_turn else self._progress.retry_s

    def _is_dropped(self) -> bool:
        """Whether it may have been removed again. A leader may forget a learner before any entry has reached it."""
        is_overdue = self._progress.waited_s > self._timeout_s
        if self._settings.replicas and is_overdue and not self._actor.hears_leader:
            self._find_clusters()
            return not self._is_added
        return self._actor.is_removed

    def _has_place(self) -> bool:
        """Whether a joining replica may report ready."""
        obstacle = self._admission.why_not_admitted(is_listed=self.is_listed)
        if obstacle:
            self._progress.note_obstacle(obstacle)
        return not obstacle

    async def _claim_role(self, leader: str) -> bool:
        """Ask the leader for this member's role, and return whether it has it.

        While a voter is absent, it stays a learner. One more voter would raise the quorum, and might not stay either.
        """
        name = self._settings.name
        if name in self._actor.configuration.voters:
            self.has_replaced |= self._is_held_back
        elif not self._is_replacing_itself and (absent := self._attendance.call_roll()):
            self._is_held_back = True
            self._progress.note_obstacle(HELD_BACK.format(", ".join(absent)))
            return False
        self._is_held_back = False
        error = await self._ask(leader, self._role)  # even if its log has the role, which may predate a removal
        await self._pause(error)
        _, committed = self._actor.committed
        return error is None and (name in committed.voters or self._role.part != VOTER)

    async def _ask(self, member: str, change: Change, wait_s: float = ANSWER_S) -> Exception | None:
        """Request a change from a member, and return its error, if any."""
        future = self._loop.future()
        connection = self._parts.forwarding.connection(member)
        connection.ask(ChangeMembership([change], future.answer))
        try:
            await self._loop.outcome(future, wait_s)
        except (QuorateError, TimedOut) as error:
            if self._step is not None:  # `leave` asks too, and raises its errors instead
                self._note(member, error)
            return error
        return None

    def _note(self, member: str, error: Exception) -> None:
        """A member has not granted a step. Keep its answer in `problem`, where a readiness check shows it."""
        self._answers[member] = "no answer" if isinstance(error, TimedOut) else str(error)
        answers = "; ".join(f"{id}: {answer}" for id, answer in sorted(self._answers.items()))
        self._progress.problem = f"it has not joined the cluster yet ({answers})"
        if self._step == _ADD and self._is_cluster_full:
            self._progress.problem = f"it waits for a member to leave: {TOO_MANY_REPLICAS}"
        elif self._step == _ADD and not isinstance(error, ChangeRefused):
            self._progress.problem += (
                "; check that a majority of the members is running, that they and this member can reach each other, "
                f"and that no member at another address is named {self._settings.name}"
            )

    @property
    def _is_cluster_full(self) -> bool:
        known = [answer.configuration.members for answer in self._peer_answers.values()]
        return any(len(members) == MAX_MEMBERS and self._settings.name not in members for members in known)

    async def _pause(self, error: Exception | None) -> None:
        """Pause after a request that has failed: for longer, and with a warning, if the leader objects to it."""
        if _is_refusal(error):
            self._progress.warn(self._progress.problem if self._is_cluster_full else str(error))
            await self._loop.sleep(REFUSED_RETRY_S)
        elif error is not None:
            await self._loop.sleep(self._progress.retry_s)

    async def _record(self, step: str | None) -> None:
        """Durably record the next step, or with None that the member has joined."""
        await self._progress.record(step)
        self._step = step
        self._progress.begin_step()

    async def _record_removal(self) -> None:
        """Record for a takeover that an operator has removed this member, or has added it again."""
        is_recorded = self._progress.has_recorded(_STAY_OUT)
        if is_recorded and self._is_added and self._actor.hears_leader:
            self._stays_out = False
            await self._record(None)
        elif not is_recorded and self._settings.join == AUTO and self._actor.is_removed and not self._may_return:
            await self._progress.record(_STAY_OUT)


def _is_refusal(error: Exception | None) -> bool:
    """Whether the leader objects to a change itself, and not just to its timing."""
    return isinstance(error, ChangeRefused) and not isinstance(error, (ChangeInProgress, TermNotCommitted))
