"""A cluster that was bootstrapped by accident *yields*, or stops serving, when it meets the real one (contract M19).

Taking down a healthy cluster would be worse than serving from two. So a member decides this only for a cluster whose
bootstrap it took part in, and only in favour of one that is known to be older. The node keeps running, so that a member
can still be removed, and a backup taken.
"""

from __future__ import annotations

from quorate.actors.address_book import MAX_PEERS
from quorate.actors.log import logger
from quorate.raft.membership import Configuration
from quorate.transport_zmq.wire.frame import Header
from quorate.transport_zmq.wire.reports import Report

from .census import Census
from .origin import Origin, Parts

YOUNG_S = 600  # up to this age, a cluster yields to an initial member that belongs to an older one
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
        self._actor = parts.actor
        self._census = census
        self._origin = origin
        self._spelled = parts.settings.spelled
        self._now_s = parts.loop.now_s
        self._name = parts.settings.name
        self._timeout_s = parts.settings.election_timeout_ms / 1000
        self._hold_s = HOLD_TIMEOUTS * self._timeout_s
        self._confirmed_s = self._now_s()  # when another cluster last confirmed the origin's reason
        self._is_fresh = False  # whether that was in this run
        self._relayed = ""  # the reason that a member of this cluster gave
        self._relayed_until_s = 0.0  # until when that counts
        self._log_at_s: dict[int, float] = {}  # by cluster id
        self._apply()

    def look(self) -> None:
        """Drop a reason whose cause has gone, and repeat any other to the members. Call this every election timeout."""
        origin = self._origin
        if not self._has_cause:
            origin.set_reason("")
        # A reason that rests on another cluster's reports is repeated only once one has confirmed it in this run.
        if origin.reason and (origin.holder or self._is_fresh):
            for member in self._actor.configuration.members:
                if member not in (self._name, origin.holder):
                    self._census.send(member)
        self._apply()

    @property
    def _has_cause(self) -> bool:
        """Whether the origin's reason still holds: its holder has not joined, or it was confirmed recently."""
        if self._origin.holder:
            return _never_joined(self._origin.holder, self._actor.configuration)
        return self._now_s() < self._confirmed_s + self._hold_s

    def judge(self, header: Header, report: Report) -> None:
        """Draw conclusions from a report, if both members have a cluster."""
        if not header.cluster or not self._actor.cluster:
            return
        if header.cluster == self._actor.cluster:
            self._adopt_reason(report)
            return
        self._compare(header.sender, report)
        if not self._actor.yield_reason:
            self._log_meeting(header, _OTHER_YIELDS if report.reason else self._spelled(_BOTH_SERVE))

    def _adopt_reason(self, report: Report) -> None:
        """A member of this cluster has reported. Only some can decide to yield, and the others follow them."""
        is_up_to_date = report.configuration == self._actor.configuration  # or it may not know that the cause is gone
        if report.reason and is_up_to_date:
            self._relayed = report.reason
            self._relayed_until_s = self._now_s() + self._hold_s
            self._apply()

    def _compare(self, sender: str, report: Report) -> None:
        """A member of another cluster has reported. Yield in the two cases of contract M19, if that one is older."""
        origin = self._origin
        own = self._actor.configuration
        other = report.configuration
        age_s = origin.age_s
        # The report has a lower bound of that cluster's age, and the origin an upper bound of this one's.
        if age_s is None or report.age_ms < 1000 * age_s:
            return
        if origin.holder:
            return  # that reason needs no confirmation, so it must not be replaced by one that expires
        if age_s <= YOUNG_S and _never_joined(sender, own):
            cause = f"its initial member {sender} holds the data of an older cluster"
            remedy = f"remove {sender} from it with remove_member"
            origin.set_reason(self._spelled(_YIELDS).format(cause, remedy), holder=sender)
        elif report.is_live and other is not None and _is_displaced(own, other):
            cause = f"an older cluster has a leader, and has other data directories for {', '.join(own.voters)}"
            origin.set_reason(self._spelled(_YIELDS).format(cause, "stop the other cluster"))
            self._confirmed_s = self._now_s()
            self._is_fresh = True
        self._apply()

    def _apply(self) -> None:
        """Make the node yield if this member has a reason, or another has relayed one; otherwise let it serve."""
        reason = self._origin.reason
        if not reason and self._now_s() < self._relayed_until_s:
            reason = self._relayed
        if reason == self._actor.yield_reason:
            return
        self._actor.set_yield_reason(reason)
        if reason:
            logger.error("{}", reason)
        else:
            logger.warning(
                "this cluster no longer yields, and serves again: the conflict was resolved, or the older cluster has "
                "stopped reporting. If that cluster still runs, both now accept writes"
            )

    def _log_meeting(self, header: Header, outcome: str) -> None:
        """Log that two clusters have met, once the other has had time to yield, and then every `RELOG_S`."""
        now_s = self._now_s()
        if len(self._log_at_s) > MAX_PEERS:
            self._log_at_s.clear()  # the ids come from the network, so their number needs a limit
        if header.cluster not in self._log_at_s:
            self._log_at_s[header.cluster] = now_s + DECISION_TIMEOUTS * self._timeout_s
        if now_s >= self._log_at_s[header.cluster]:
            self._log_at_s[header.cluster] = now_s + RELOG_S
            clusters = f"{header.cluster:x}, not {self._actor.cluster:x}"
            logger.error(
                "{} at {} belongs to another cluster ({}). {}", header.sender, header.address, clusters, outcome
            )


def _never_joined(member: str, configuration: Configuration) -> bool:
    """Whether a member is listed, but bound to no disk. Only an initial member can be."""
    return member in configuration.members and member not in configuration.incarnations


def _is_displaced(own: Configuration, other: Configuration) -> bool:
    """Whether all voters of one cluster are a minority of another, which binds their ids to other disks."""
    voters = {*own.voters, *own.outgoing}
    is_minority = all(2 * len(voters.intersection(each)) < len(each) for each in other.voter_sets)
    has_other_disks = all(other.incarnations.get(id) not in (None, own.incarnations.get(id)) for id in voters)
    return is_minority and has_other_disks
