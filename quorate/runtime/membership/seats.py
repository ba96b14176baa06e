"""The leader's part in keeping `replicas` voters (contract M22). `attendance` is every member's part.

Nothing here is replicated. Each change follows from the configuration and the members' latest reports, so any leader
can make the next. A seat moves in two changes, and the learner is promoted first, so there are never too few voters.

If a voter's stop would end the majority, all seats but one are given up instead (M24). The replica with that seat can
then fill the others again by itself. It accepts no writes until it has, and the cluster waits for it if it stops too.
"""

from __future__ import annotations

import math
from enum import Enum, auto

from quorate.actors.log import logger
from quorate.raft.changes import LEARNER, REMOVED, VOTER, Change
from quorate.raft.driver.requests import ChangeMembership
from quorate.raft.quorum import majority
from quorate.transport_zmq.wire.reports import Standing

from .census import Census, Heard
from .origin import Parts

MIN_VOTERS = 3  # with which a cluster can lose one
PRESENT_TIMEOUTS = 2  # for how long a report or a heartbeat response shows that its sender is there
EXIT_TIMEOUTS = 1 / 4  # after which a silent voter whose port is closed loses its seat to a learner
SHRINK_TIMEOUTS = 1 / 8  # for which a shrink waits, since the replica that seems to stay may be about to stop too


class Intent(Enum):
    """What a member is about to do."""

    STAYING = auto()
    DRAINING = auto()  # its host is stopping, and may still have calls to serve
    LEAVING = auto()  # it stops as soon as the cluster can do without it


class Seats:
    """Promotes, demotes and forgets members, while this one leads."""

    def __init__(self, parts: Parts, census: Census) -> None:
        self.intent = Intent.STAYING
        self._settings = parts.settings
        self._actor = parts.actor
        self._forwarding = parts.forwarding
        self._census = census
        self._now_s = parts.loop.now_s
        self._timeout_s = parts.settings.election_timeout_ms / 1000
        self._led_s = math.inf  # since when this member leads
        self._asked_s: float | None = None  # when it asked for the change that is in flight
        self._shrink_s = math.inf  # when the shrink that has become necessary is due
        self._failed = ""  # the last change that has failed
        self._queue: list[str] = []  # the learners, in the order in which they get seats
        self._actor.signals.role.add(self._follow_role)

    def look(self) -> None:
        """Make the next change, if one is due."""
        if self._asked_s is not None and self._now_s() > self._asked_s + self._timeout_s:
            self._actor.withdraw_promotion()  # the node would wait for a dead learner for longer than a handover lasts
        if self._settings.replicas and self.may_change and (changes := self._plan()):
            self.change(changes)

    @property
    def is_stopping(self) -> bool:
        return self.intent is not Intent.STAYING

    @property
    def may_change(self) -> bool:
        """Whether this member leads, and no change is in flight."""
        actor = self._actor
        if actor.leader != self._settings.name or not actor.is_current or self._asked_s is not None:
            return False
        _, committed = actor.committed
        return actor.configuration == committed and not committed.joint

    def is_settled(self, member: str) -> bool:
        """Whether the leader has no change planned for a member, so that the member may become ready, or stop."""
        configuration = self._actor.configuration
        if not self.may_change or member not in configuration.members or self._silence_s(member) > self._timeout_s:
            return False
        if not self._settings.replicas:
            return True
        if self._reseat():
            return False
        if member not in configuration.voters or not self._is_stopping(member):
            return True
        if self.expects_joiner or any(map(self._is_eligible, configuration.learners)):
            return False  # a successor is still joining, or catching up
        if self._intent(member) is Intent.DRAINING:
            return True
        staying = [id for id in configuration.voters if self._is_staying(id)]
        return self._is_majority(staying) or not any(map(self._may_inherit, configuration.voters))

    @property
    def expects_joiner(self) -> bool:
        """Whether a seat is vacant, and a replica that is no member yet has been heard."""
        configuration = self._actor.configuration
        if len(configuration.voters) >= self._settings.replicas:
            return False
        since_s = self._now_s() - self._timeout_s
        recent = [heard for heard in self._census.latest.values() if heard.at_s >= since_s]
        others = [heard for heard in recent if heard.header.sender not in configuration.members]
        return any(not heard.report.standing & (Standing.STOPPING | Standing.UNLISTED) for heard in others)

    # For the last stop of a cluster with a bucket

    @property
    def has_staying_majority(self) -> bool:
        """Whether this member leads, and a majority of the voters is there and is not stopping."""
        voters = self._actor.configuration.voters
        staying = [id for id in voters if self._is_staying(id) and not self._is_stopping(id)]
        return self._actor.leader == self._settings.name and self._is_majority(staying)

    @property
    def is_ending(self) -> bool:
        """Whether this member leads, and graceful stops are about to end the majority."""
        is_any_stopping = any(map(self._is_stopping, self._actor.configuration.voters))
        return self._actor.leader == self._settings.name and is_any_stopping and not self.has_staying_majority

    @property
    def are_all_stopping(self) -> bool:
        return all(map(self._is_stopping, self._actor.configuration.members))

    @property
    def is_draining(self) -> bool:
        """Whether a member that is stopping still has calls to serve."""
        name = self._settings.name
        present = [id for id in self._actor.configuration.members if id == name or self._is_reachable(id)]
        return any(self._intent(id) in (Intent.DRAINING, None) for id in present)

    @property
    def has_successor(self) -> bool:
        """Whether a replica that stays could get a seat, or the only one."""
        configuration = self._actor.configuration
        has_learner = self.expects_joiner or any(map(self._is_eligible, configuration.learners))
        return bool(self._settings.replicas) and (has_learner or bool(self._heir()))

    def candidates(self) -> list[str]:
        """Return the learners that ask for a seat, best first.

        Those that are new, or not among their own `peers`, may be one-off processes, and come last.
        """
        learners = self._actor.configuration.learners
        self._queue = [id for id in dict.fromkeys([*self._queue, *learners]) if id in learners]
        # An offer from before this term may have been withdrawn at the last leader.
        since_s = max(self._led_s, self._now_s() - PRESENT_TIMEOUTS * self._timeout_s)
        offers = {id: self._said(id, Standing.WANTS_SEAT) for id in self._queue if self._is_eligible(id)}
        willing = [id for id, offer in offers.items() if offer is not None and offer.at_s >= since_s]
        return sorted(willing, key=lambda id: (self._is_unlisted(id), self._actor.has_other_code(id)))

    def change(self, changes: list[Change], warning: str = "") -> None:
        """Ask the node for a change, and log its success, as a warning if one is given. A failure is planned afresh."""
        described = ", ".join(f"{each.member} ({each.part})" for each in changes)

        def done(error: Exception | None, _: object) -> None:
            self._asked_s = None
            if error is not None:
                tried = {each.member for each in changes}
                self._queue.sort(key=tried.__contains__)
                if described != self._failed:
                    logger.info("could not change the members yet, and will retry: {}: {}", described, error)
                self._failed = described
            elif warning:
                logger.warning("{}", warning)
            else:
                logger.info("changed the members: {}", described)

        self._asked_s = self._now_s()
        self._actor.actor_ref.tell(ChangeMembership(changes, done))

    # Which change

    def _plan(self) -> list[Change]:
        return self._reseat() or self._shrink() or self._forget()

    def _reseat(self) -> list[Change]:
        """Return the next change of the voters, if any."""
        voters = self._actor.configuration.voters
        wanted = self._settings.replicas
        going = [id for id in voters if self._is_stopping(id) or self._has_exited(id) or self._is_gone(id)]
        vacant = wanted - (len(voters) - len(going))
        # A voter that is gone goes first, as it only adds to the quorum; the leader goes last.
        ranked = sorted(voters, key=lambda id: (id not in going, id == self._settings.name, -self._silence_s(id)))
        if len(voters) > wanted:
            return [Change(id, LEARNER) for id in ranked[: len(voters) - wanted]]
        successors = self.candidates()[:vacant]
        if not going and len(voters) + len(successors) < majority(wanted):
            return []  # writes would stay paused, and the cluster would depend on more replicas
        return [Change(id, VOTER) for id in successors]

    def _shrink(self) -> list[Change]:
        """Return the change that leaves a single voter, if those that are leaving would end the majority."""
        voters = self._actor.configuration.voters
        leaving = [id for id in voters if self._intent(id) is Intent.LEAVING]
        remaining = [id for id in voters if id not in leaving and self._is_reachable(id)]
        heir = self._heir() if leaving and not self._is_majority(remaining) else ""
        self._shrink_s = min(self._shrink_s, self._now_s() + SHRINK_TIMEOUTS * self._timeout_s) if heir else math.inf
        if self._now_s() < self._shrink_s:
            return []
        return [Change(id, LEARNER) for id in voters if id != heir]

    def _heir(self) -> str:
        """Return the voter that should keep its seat in a shrink, or "" if none stays."""
        name = self._settings.name
        staying = [id for id in self._actor.configuration.voters if self._is_staying(id) and self._may_inherit(id)]
        able = [id for id in staying if id == name or self._said(id, Standing.READS_DETAILS)]
        return min(able, key=lambda id: (self._actor.has_other_code(id), id != name), default="")

    def _may_inherit(self, voter: str) -> bool:
        """Whether a voter is not known to be unfit as the heir. It may be passing to another worker just now."""
        heard = self._census.latest.get(voter)
        is_old = heard is not None and Standing.READS_DETAILS not in heard.report.standing  # it would answer at once
        return not (is_old or self._is_stopping(voter) or self._is_gone(voter))

    def _is_majority(self, voters: list[str]) -> bool:
        return len(voters) >= majority(len(self._actor.configuration.voters))

    def _forget(self) -> list[Change]:
        """Return the next change that cleans up after members that are gone, if any.

        Learners that are gone are removed. A voter that is gone gives up its name or address if a newcomer has it.
        """
        configuration = self._actor.configuration
        if gone := [id for id in configuration.learners if self._is_gone(id)]:
            return [Change(id, REMOVED) for id in gone]
        since_s = self._now_s() - self._timeout_s
        newcomers = [heard.header for heard in self._census.latest.values() if heard.at_s >= since_s]
        addresses = {each.sender: each.address for each in newcomers}
        addresses[self._settings.name] = self._forwarding.transport.book.own  # the leader may have moved too
        for id in filter(self._is_gone, configuration.voters):
            for newcomer in newcomers:
                if newcomer.sender == id and configuration.incarnations.get(id) not in (None, newcomer.incarnation):
                    return [Change(id, REMOVED)]
            taken = {address for user, address in addresses.items() if address and user != id}
            if configuration.addresses.get(id) in taken:
                return [Change(id, VOTER, address="")]  # it keeps its seat, and may return at another address
        return []

    # Who is there

    def _is_eligible(self, learner: str) -> bool:
        """Whether a learner may get a seat once it asks for one."""
        if self._settings.replicas and self._is_unlisted(learner):
            return False
        return self._silence_s(learner) < PRESENT_TIMEOUTS * self._timeout_s and not self._is_stopping(learner)

    def _is_unlisted(self, member: str) -> bool:
        return self._said(member, Standing.UNLISTED) is not None

    def _is_stopping(self, member: str) -> bool:
        if member == self._settings.name:
            return self.is_stopping
        notice = self._said(member, Standing.STOPPING)
        # Only a leader hears of every restart, so an earlier notice counts only while the port stays closed.
        return notice is not None and (notice.at_s >= self._led_s or not self._forwarding.is_connected(member))

    def _intent(self, member: str) -> Intent | None:
        """Return a member's intent, or None if its notice of a stop lacks the details."""
        if member == self._settings.name:
            return self.intent
        if not self._is_stopping(member):
            return Intent.STAYING
        report = self._census.latest[member].report
        if Standing.LEAVING in report.standing or Standing.READS_DETAILS not in report.standing:
            return Intent.LEAVING
        return None if report.details is None else Intent.DRAINING

    def _is_reachable(self, member: str) -> bool:
        return self._forwarding.is_connected(member) and self._silence_s(member) <= self._timeout_s

    def _is_staying(self, voter: str) -> bool:
        """Whether a voter is known to be there, and has to ask the leader before it leaves."""
        if voter == self._settings.name:
            return self.intent is not Intent.LEAVING
        if self._said(voter, Standing.STOPPING) and self._intent(voter) is not Intent.DRAINING:
            return False  # also after a notice to an earlier leader, which may have let it go
        heard = self._census.latest.get(voter)
        bound = self._actor.configuration.incarnations.get(voter)
        if heard is not None and bound not in (None, heard.header.incarnation):
            return False  # a replica with another disk has its name, and the port that answers
        return self._is_reachable(voter) and self._actor.has_acknowledged(voter)

    def _has_exited(self, voter: str) -> bool:
        """Whether a voter seems to have been killed. Its seat must move before the platform kills the next."""
        if self._settings.remove_absent_after_ms or self._forwarding.is_connected(voter):
            return False
        return self._silence_s(voter) >= EXIT_TIMEOUTS * self._timeout_s

    def _is_gone(self, member: str) -> bool:
        """Whether a member has been absent for too long, or has stopped, and no other process has taken it over."""
        notice = self._said(member, Standing.STOPPING)
        if notice is not None and not self._forwarding.is_connected(member):
            return self._now_s() > notice.at_s + self._timeout_s
        return self._silence_s(member) >= self._settings.absence_s

    def _silence_s(self, member: str) -> float:
        return self._actor.silence_ms(member) / 1000

    def _said(self, member: str, standing: Standing) -> Heard | None:
        """Return a member's latest report, if it has this standing."""
        heard = self._census.latest.get(member)
        if heard is None or not self._actor.configuration.has(member, heard.header.incarnation):
            return None
        return heard if standing in heard.report.standing else None

    def _follow_role(self) -> None:
        is_leader = self._actor.leader == self._settings.name
        self._led_s = min(self._led_s, self._now_s()) if is_leader else math.inf
