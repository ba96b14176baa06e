"""Every member's part in keeping the voters present (contract M20, M22). `seats` is the leader's part.

A member reports to its leader regularly. Before it becomes a voter, it checks that the other voters answer. Before it
stops, it hands its seat to a learner.
"""

from __future__ import annotations

import math

from quorate.actors.log import logger
from quorate.raft.driver.server import PAUSED
from quorate.raft.quorum import majority
from quorate.transport_zmq.sockets.address import is_board
from quorate.transport_zmq.wire.reports import Standing

from .census import Census
from .origin import Parts
from .seats import Intent, Seats

POLL_S = 0.02
RECONNECT_S = 0.5  # for how long a stopping member waits for connections to a majority


class Attendance:
    """Reports to the leader whether this member wants a seat or is stopping, and follows the leader's answers."""

    def __init__(self, parts: Parts, census: Census, seats: Seats) -> None:
        self._settings = parts.settings
        self._name = parts.settings.name
        self._loop = parts.loop
        self._actor = parts.actor
        self._forwarding = parts.forwarding
        self._census = census
        self._seats = seats
        self._timeout_s = parts.settings.election_timeout_ms / 1000
        self._settled_s = -math.inf  # when a leader last had no plans for this member
        self._removed_s = math.inf  # when it learned of its removal
        self._willing_s = math.inf  # since when its reports ask for a seat
        if self._settings.absence_s or self._settings.bucket:
            self._actor.signals.role.add(self.check_in)

    def standing(self, receiver: str, *, may_take_seat: bool) -> Standing:
        """Return what this member's reports say about seats."""
        standing = Standing.KEEPS_SEATS if self._settings.replicas else Standing.NONE
        if self._seats.intent is Intent.LEAVING:
            standing |= Standing.STOPPING | Standing.LEAVING
        elif self._seats.intent is Intent.DRAINING:
            standing |= Standing.STOPPING
        elif may_take_seat and self._has_caught_up:
            standing |= Standing.WANTS_SEAT
        self._willing_s = min(self._willing_s, self._loop.now_s()) if Standing.WANTS_SEAT in standing else math.inf
        if self._seats.is_settled(receiver):
            standing |= Standing.SETTLED
        if self._actor.why_paused() and not self._actor.is_held:
            standing |= Standing.PAUSED
        return standing

    def why_paused(self) -> str:
        """Return why the leader refuses writes (contract M24), or ""."""
        leader = self._actor.leader
        answer = self._census.answers.get(leader or "")
        if answer is not None and Standing.PAUSED in answer.report.standing:
            return f"{PAUSED}, since {leader} leads too few replicas; start more"
        return self._actor.why_paused()

    @property
    def _has_caught_up(self) -> bool:
        actor = self._actor
        if not actor.has_state:
            return actor.hears_leader
        if actor.is_held:
            return actor.is_current  # a new cluster serves, and so replays and switches, only once it has its voters
        return actor.is_current and actor.has_replayed and not actor.why_machine_not_ready()

    def check_in(self) -> None:
        """Report to the leader. Call this twice per election timeout, if a leader may remove absent members."""
        actor = self._actor
        self._removed_s = min(self._removed_s, self._loop.now_s()) if actor.is_removed else math.inf
        if actor.leader not in (None, self._name):
            self._census.ask(actor.leader)

    def look(self) -> None:
        """Check in, and ask whether this member was removed if the leader has stopped answering.

        It must find out soon. After a long silence, it could not tell an operator's removal from one for absence.
        """
        self.check_in()
        unsettled_s = self._loop.now_s() - self.settled_s
        if self._timeout_s * 3 / 4 < unsettled_s < self._settings.absence_s and not self._actor.is_removed:
            self._actor.ask_if_removed()

    @property
    def settled_s(self) -> float:
        """The last time at which a leader heard this member, and had no change to make."""
        actor = self._actor
        if self._seats.is_settled(self._name):
            self._settled_s = self._loop.now_s() - (actor.staleness_ms() or 0) / 1000
        for answer in self._census.answers.values():
            if Standing.SETTLED in answer.report.standing and answer.header.cluster == actor.cluster:
                self._settled_s = max(self._settled_s, answer.at_s)
        return self._settled_s

    @property
    def is_placed(self) -> bool:
        """Whether the leader has heard this member ask for a seat, and has either given it one or has none to give."""
        return self.settled_s >= self._willing_s or self._seats.is_settled(self._name)

    @property
    def was_absent(self) -> bool:
        """Whether the member was out of touch before its removal, for long enough to have caused it."""
        limit_s = self._settings.absence_s / 2  # leaders may overlap, and clocks drift
        return 0 < limit_s <= min(self._removed_s, self._loop.now_s()) - self.settled_s

    @property
    def has_seats(self) -> bool:
        """Whether the leader gives out the seats. It does not before the deploy that sets `replicas` has reached it."""
        if not self._settings.replicas:
            return False
        answer = self._census.answers.get(self._actor.leader or "")
        return answer is None or Standing.KEEPS_SEATS in answer.report.standing

    def call_roll(self) -> list[str]:
        """Ask the other voters again; return those that are silent, are stopping, or do not know this member yet."""
        configuration = self._actor.configuration
        absent = []
        for id in configuration.voters:
            if id != self._name and not is_board(configuration.addresses.get(id, "")):
                self._census.ask(id)
                if not self._is_present(id):
                    absent.append(id)
        return absent

    @property
    def roll_s(self) -> float:
        """The time of the oldest answer among those of the voters that are present."""
        present = [id for id in self._actor.configuration.voters if id != self._name and self._is_present(id)]
        return min((self._census.answers[id].at_s for id in present), default=self._loop.now_s())

    def _is_present(self, voter: str) -> bool:
        answer = self._census.answers.get(voter)
        if answer is None or answer.at_s < self._loop.now_s() - self._timeout_s:
            return False
        is_genuine = self._actor.configuration.has(voter, answer.header.incarnation)
        knows_this_one = answer.configuration.has(self._name, self._actor.incarnation)  # so it would hand over
        return is_genuine and knows_this_one and Standing.STOPPING not in answer.report.standing

    async def hand_over(self, intent: Intent) -> None:
        """Refuse any seat from now on, and wait until the leader has no more change to make for this member.

        The leader moves its seat to a learner, if there is one. For a member that is leaving, it may also shrink the
        voters. The wait ends early if no majority is reachable, after `handover_timeout_s`, or with another intent.
        """
        self._seats.intent = intent
        if not (self.has_seats or self._settings.bucket):
            return
        actor = self._actor
        began_s = reached_s = self._loop.now_s()
        for member in actor.configuration.members:
            if member != self._name:
                self._census.ask(member)  # any of them may lead next
        while self._may_be_needed and self.settled_s <= began_s and not self._seats.is_settled(self._name):
            now_s = self._loop.now_s()
            if self._seats.intent is not intent:
                return
            if self._reaches_majority:
                reached_s = now_s
            if now_s > reached_s + RECONNECT_S:
                return  # all are stopping, so nothing can change
            if now_s > began_s + self._settings.handover_timeout_s:
                self._warn_of_timeout()
                return
            actor.hand_over_code()  # the last voter with the code in force keeps its seat until a switch
            self._seats.look()
            self.check_in()
            await self._loop.sleep(POLL_S)

    @property
    def _may_be_needed(self) -> bool:
        """Whether a seat could move, which may take this member's vote."""
        actor = self._actor
        configuration = actor.configuration
        if actor.actor_stopped.is_set() or actor.is_removed or self._name not in configuration.members:
            return False
        return self.has_seats and (len(configuration.members) > 1 or self._seats.expects_joiner)

    @property
    def _reaches_majority(self) -> bool:
        voters = self._actor.configuration.voters
        return sum(map(self._forwarding.is_connected, voters)) >= majority(len(voters))

    def _warn_of_timeout(self) -> None:
        if self._actor.configuration.votes(self._name):
            logger.warning(
                "{} stops as a voter, since no learner has taken its seat within {:g} s; start it again, or wait until "
                "another replica is ready before you stop the next",
                self._name,
                self._settings.handover_timeout_s,
            )
