"""When a new replica may first report ready (contract M22).

A platform takes that as leave to stop another replica, which may be a voter, and may be killed. So a newcomer waits
until the cluster can spare one. It also waits for its turn, which the leader gives to one newcomer at a time: if two
became ready together, a rollout would kill two replicas together.
"""

from __future__ import annotations

import math

from quorate.raft.quorum import majority
from quorate.runtime.advice import NOT_LISTED_YET, ONE_OFF
from quorate.transport_zmq.wire.reports import Standing

from .attendance import Attendance
from .census import Census
from .origin import Parts

# In election timeouts:
TURN_GAP_TIMEOUTS = 1  # between two turns, in which the platform stops the replica that the last newcomer replaces
MAX_TURN_TIMEOUTS = 10  # after which a newcomer no longer waits for its turn, since so many are no rollout
LISTING_TIMEOUTS = 5  # after which a process that DNS does not list counts as a one-off


class Turns:
    """The leader's side: it gives the newcomers their turns."""

    def __init__(self, parts: Parts, census: Census) -> None:
        self._actor = parts.actor
        self._name = parts.settings.name
        self._census = census
        self._now_s = parts.loop.now_s
        self._timeout_s = parts.settings.election_timeout_ms / 1000
        self._holder = ""
        self._held_s = -math.inf  # when the last turn was last in use
        self._actor.signals.role.add(self._follow_role)

    def grant(self, member: str) -> bool:
        """Return whether a newcomer that asks now has the turn."""
        now_s = self._now_s()
        if self._actor.leader != self._name:
            return False
        if self._holder and self._is_waiting(self._holder):
            self._held_s = now_s
        elif now_s >= self._held_s + TURN_GAP_TIMEOUTS * self._timeout_s:
            self._holder = member
            self._held_s = now_s
        if member == self._holder:
            self._held_s = now_s
        return member == self._holder

    def _is_waiting(self, member: str) -> bool:
        heard = self._census.latest.get(member)
        if heard is None or heard.at_s < self._now_s() - self._timeout_s:
            return False
        return Standing.WANTS_TURN in heard.report.standing

    def _follow_role(self) -> None:
        """A new leader assumes that the last one has just given a turn."""
        if self._actor.leader != self._name or self._held_s == -math.inf:
            self._holder = ""
            self._held_s = self._now_s() if self._actor.leader == self._name else -math.inf


class Admission:
    """The newcomer's side.

    Attributes:
        wants_turn: whether it waits for nothing else than its turn and the voters' answers.
    """

    def __init__(self, parts: Parts, census: Census, attendance: Attendance, turns: Turns) -> None:
        self.wants_turn = False
        self._settings = parts.settings
        self._actor = parts.actor
        self._census = census
        self._attendance = attendance
        self._turns = turns
        self._now_s = parts.loop.now_s
        self._timeout_s = parts.settings.election_timeout_ms / 1000
        self._started_s = self._now_s()
        self._queued_s = math.inf  # since when it waits only for its turn
        self._granted_s = math.inf  # since when it has the turn

    def why_not_admitted(self, *, is_listed: bool) -> str:
        """Ask again, and return what this replica waits for, or "" if it may become ready."""
        attendance = self._attendance
        self.wants_turn = False
        if self._settings.discover and not is_listed:
            is_one_off = attendance.is_placed and self._now_s() > self._started_s + LISTING_TIMEOUTS * self._timeout_s
            return (ONE_OFF if is_one_off else NOT_LISTED_YET).format(self._settings.discover.host)
        self.wants_turn = attendance.is_placed and self._needs_turn
        absent = attendance.call_roll()
        if absent and not self._can_spare_another(absent):
            self._queued_s = math.inf
            return f"it waits for an answer from {', '.join(absent)}, or else until another replica has that seat"
        if not attendance.is_placed:
            return "it has been added to the cluster, and is catching up"
        if self.wants_turn and not self._has_had_turn():
            return "it waits for its turn, since new replicas become ready one at a time"
        self.wants_turn = False
        return ""

    def _can_spare_another(self, absent: list[str]) -> bool:
        """A learner waits until the seats have moved. A voter does not, if the majority is safe without that."""
        voters = self._actor.configuration.voters
        return self._settings.name in voters and len(voters) - len(absent) > majority(len(voters))

    @property
    def _needs_turn(self) -> bool:
        """Whether there are more replicas than seats, and the leader's release gives turns."""
        answer = self._census.answers.get(self._actor.leader or "")
        gives_turns = answer is None or answer.report.details is not None
        return gives_turns and len(self._actor.configuration.members) > self._settings.replicas

    def _has_had_turn(self) -> bool:
        """Whether it has the turn, and the voters have answered since it got it."""
        now_s = self._now_s()
        self._queued_s = min(self._queued_s, now_s)
        if now_s > self._queued_s + MAX_TURN_TIMEOUTS * self._timeout_s:
            return True
        self._granted_s = min(self._granted_s, now_s) if self._has_turn else math.inf
        return self._granted_s <= self._attendance.roll_s

    @property
    def _has_turn(self) -> bool:
        leader = self._actor.leader or ""
        if leader == self._settings.name:
            return self._turns.grant(leader)
        answer = self._census.answers.get(leader)
        return answer is not None and Standing.GIVES_TURN in answer.report.standing
