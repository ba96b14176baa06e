"""A cluster that arose by accident stops serving when it meets the real one (contract M19).

Taking down a healthy cluster would be worse than serving from two. So a member decides this only for a cluster whose
bootstrap it took part in, and only in favour of one that is known to be older. The node keeps running, so that a member
can still be removed, and a backup taken.
"""

from __future__ import annotations

from actors.address_book import MAX_PEERS
from actors.log import logger
from raft.membership import Configuration
from transport_zmq.wire.frame import Header
from transport_zmq.wire.reports import Report

from .census import Census
from .origin import Origin, Parts

YOUNG_S = 600
HOLD_TIMEOUTS = 15  # how long a report counts; this outlasts an election or a restart in the other cluster
DECISION_TIMEOUTS = 3  # how long the other cluster may take to yield, before the meeting is logged
RELOG_S = 600

_YIELDS = (
    "this cluster was bootstrapped by accident, and has stopped serving: {}. To join the other cluster, stop all "
    "members of this one, move their data directories aside, and start them with QUORATE_JOIN=auto and peers that "
    "include its members. To keep this one instead, {}"
)
_OTHER_YIELDS = "That one has stopped serving; see the log of its members"
_BOTH_SERVE = (
    "Both keep serving, each with its own data. Stop the members of the one that is not wanted; to add them to the "
    "other, move their data directories aside, and start them with QUORATE_JOIN=auto"
)


class Yielding:
    """Judges the reports of other clusters, and shares its finding with the members of its own."""

    def __init__(self, parts: Parts, census: Census, origin: Origin) -> None:
        self._actor, self._census, self._origin, self._now_s = parts.actor, census, origin, parts.loop.now_s
        self._name = parts.settings.name
        self._timeout_s = parts.settings.election_timeout_ms / 1000
        self._hold_s = HOLD_TIMEOUTS * self._timeout_s
        self._confirmed_s = self._now_s()  # when another cluster last confirmed the origin's reason
        self._is_fresh = False  # whether that was in this run
        self._relayed = ("", 0.0)  # the reason that a member of this cluster gave, and until when it counts
        self._log_at_s: dict[int, float] = {}  # by cluster id
        self._apply()

    def look(self) -> None:
        """Drop a reason whose cause has gone, and repeat any other to the members. Call this every election timeout."""
        origin, configuration = self._origin, self._actor.configuration
        if not (_never_joined(origin.holder, configuration) if origin.holder else self._is_confirmed):
            origin.set_reason("")
        for member in configuration.members if origin.reason and (origin.holder or self._is_fresh) else ():
            if member not in (self._name, origin.holder):
                self._census.send(member)
        self._apply()

    @property
    def _is_confirmed(self) -> bool:
        return self._now_s() < self._confirmed_s + self._hold_s

    def judge(self, header: Header, report: Report) -> None:
        """Draw conclusions from a report, if both members have a cluster."""
        if not (header.cluster and self._actor.cluster):
            return
        origin, own, sender = self._origin, self._actor.configuration, header.sender
        if header.cluster == self._actor.cluster:
            if report.reason and report.configuration == own:  # an outdated member may not know that the cause is gone
                self._relayed = (report.reason, self._now_s() + self._hold_s)
                self._apply()
            return
        age_s, other = origin.age_s, report.configuration
        if age_s is not None and report.age_ms >= 1000 * age_s and not origin.holder:
            if age_s <= YOUNG_S and _never_joined(sender, own):
                cause = f"its initial member {sender} holds the data of an older cluster"
                origin.set_reason(_YIELDS.format(cause, f"remove {sender} from it with remove_member"), sender)
            elif report.is_live and other is not None and _is_displaced(own, other):
                cause = f"an older cluster has a leader, and has other data directories for {', '.join(own.voters)}"
                origin.set_reason(_YIELDS.format(cause, "stop the other cluster"))
                self._confirmed_s, self._is_fresh = self._now_s(), True
            self._apply()
        if not self._actor.yield_reason:
            self._log_meeting(header, _OTHER_YIELDS if report.reason else _BOTH_SERVE)

    def _apply(self) -> None:
        relayed, until_s = self._relayed
        reason = self._origin.reason or (relayed if self._now_s() < until_s else "")
        if reason != self._actor.yield_reason:
            self._actor.set_yield_reason(reason)
            logger.log("ERROR" if reason else "WARNING", "{}", reason or "this cluster no longer yields to another")

    def _log_meeting(self, header: Header, outcome: str) -> None:
        now_s = self._now_s()
        if len(self._log_at_s) > MAX_PEERS:
            self._log_at_s.clear()
        if now_s >= self._log_at_s.setdefault(header.cluster, now_s + DECISION_TIMEOUTS * self._timeout_s):
            self._log_at_s[header.cluster] = now_s + RELOG_S
            clusters = f"{header.cluster:x}, not {self._actor.cluster:x}"
            logger.error(
                "{} at {} belongs to another cluster ({}). {}", header.sender, header.address, clusters, outcome
            )


def _never_joined(member: str, configuration: Configuration) -> bool:
    return member in configuration.members and member not in configuration.incarnations


def _is_displaced(own: Configuration, other: Configuration) -> bool:
    """Whether all voters of one cluster are a minority of another, which binds their ids to other disks."""
    voters = {*own.voters, *own.outgoing}
    is_minority = all(2 * len(voters.intersection(each)) < len(each) for each in other.voter_sets)
    return is_minority and all(other.incarnations.get(id) not in (None, own.incarnations.get(id)) for id in voters)
