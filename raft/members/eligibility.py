"""Whether a node may campaign, and whether it may vote for others.

- With leases, every voter that hears from its leader promises to elect nobody for a while, and does not campaign itself
  in that time (contract L2).
- A node must not lead while its disk is stalled (D4) or its state machine is being restored.
- A node without a cluster may have lost its disk, and the cluster's data with it (M12).
- Only a full voter may lead, and a member is identified by its id plus its storage (M6).
"""

from .. import const
from .bootstrap import Bootstrapper

TYPE_CHECKING = False
if TYPE_CHECKING:
    from ..messages import PreVoteRequest, VoteRequest
    from ..node import Node

_MAY_HAVE_LOST: str = const("the own disk may have been lost")
_SLOWEST_DISK = const(5)  # cap on the measured write latency, in election timeouts


class Eligibility:
    """Decides whether one node may campaign and vote.

    Args:
        now: the node's start time, in milliseconds.
        has_past: whether an earlier run may have made a lease promise. Promises are not stored, so after a restart the
            node grants nothing until any earlier promise has expired (contract E10).

    Attributes:
        promised_until_ms: until this time the node neither votes nor campaigns, except in a leadership transfer.
        bootstrapper: the bootstrap procedure while the node knows of no cluster (contract M12), else None.
    """

    def __init__(self, node: "Node", now: int, has_past: bool) -> None:
        self._node = node
        self._rival_term = 0  # the highest term for which another member was granted a pre-vote
        self._rival_until_ms = now  # until when that member may still be writing its own vote
        self.promised_until_ms = now + node.config.lease_promise_ms if has_past else 0
        self.bootstrapper = Bootstrapper.of(node, now)

    def follow_configuration(self) -> None:
        """End the bootstrap check once the configuration has a cluster id."""
        if self._node.configuration.cluster:
            self.bootstrapper = None

    @property
    def may_have_lost_disk(self) -> bool:
        """Whether this node may be a former member that lost its disk; if so, it must not vote (M12)."""
        return self.bootstrapper is not None and not self.bootstrapper.is_free

    @property
    def must_not_bootstrap(self) -> bool:
        """Whether this node has no cluster, but has heard of one; if so, it elects nobody with an empty log (M12)."""
        return self.bootstrapper is not None and self.bootstrapper.knows_of_cluster

    def abstains(self, request: "PreVoteRequest | VoteRequest") -> bool:
        """Whether to abstain because this node's disk may be new and the candidate cannot detect that (M12).

        A candidate without a cluster id counts votes from any incarnation, so a node that is waiting to join never
        votes for it.
        """
        node = self._node
        is_joining = bool(node.identity.incarnation) and not node.configuration.members
        if self.must_not_bootstrap and not request.last_index:
            return True
        return self.may_have_lost_disk or (is_joining and not request.cluster)

    def promise(self, now: int) -> int:
        """Make a lease promise (neither vote nor campaign for a while), and return its duration in milliseconds."""
        promise_ms = self._node.config.lease_promise_ms
        self.promised_until_ms = max(self.promised_until_ms, now + promise_ms)
        return promise_ms

    def pre_vote_granted(self, term: int, now: int) -> None:
        """Delay this node's campaign once per term, so the other candidate can persist its vote (contract E7).

        Otherwise, with slow disks, all members would start a campaign before the first vote request arrives.
        """
        if term > self._rival_term and self.slowest_write_ms:
            self._rival_term = term
            self.wait_for_rival(now)

    def wait_for_rival(self, now: int) -> None:
        """Delay this node's campaign while the votes for another candidate are being written."""
        self._rival_until_ms = now + 2 * self.slowest_write_ms

    @property
    def slowest_write_ms(self) -> int:
        """The recent maximum write latency, capped."""
        node = self._node
        return min(node.log.writes.slowest_ms, _SLOWEST_DISK * node.config.election_timeout_ms)

    @property
    def may_campaign(self) -> bool:
        """Whether this id and incarnation are a full voter in a configuration that may still be in force.

        A member whose removal is in its log but not yet committed may be the only one with a complete log, so it still
        campaigns, without counting its own vote (thesis section 4.2.2). The commit index is lost on restart, so any
        configuration since the snapshot may then still be in force.
        """
        node = self._node
        identity = node.identity
        newest = node.configuration
        if identity.is_witness or identity.removal.is_known:
            return False  # a witness's log has no commands, even if its id once belonged to a full voter
        if newest.may_lead(node.id):
            return newest.has(node.id, identity.incarnation)
        for configuration in reversed(node.log.configurations.since(node.log.commit_index)):
            if node.id in configuration.members:
                if configuration.incarnations.get(node.id, 0) != identity.incarnation:
                    break  # the id was rebound to another disk, so this node's removal is committed
                if configuration.may_lead(node.id):
                    return True
        return False

    def why_ignored(self, request: "VoteRequest", now: int) -> "str | None":
        """Return the reason to ignore a higher-term vote request without adopting its term, or None."""
        node = self._node
        if self.abstains(request):
            return _MAY_HAVE_LOST
        # A removed member may obey a late `TimeoutNow`; its transfer flag does not count (contract E6, L3).
        configuration = node.configuration
        is_voter = request.sender in configuration.voters and configuration.has(request.sender, request.incarnation)
        if request.transfer and is_voter:
            return None
        if node.role.hears_leader(now):
            return "leader is heard"
        return "promised to elect nobody" if now < self.promised_until_ms else None

    def why_no_vote(self, request: "VoteRequest", now: int) -> "str | None":
        """Return the reason why this node may not vote now, regardless of the candidate's log, or None."""
        if self.abstains(request):
            return _MAY_HAVE_LOST
        return "promised to elect nobody" if now < self.promised_until_ms and not request.transfer else None

    def disk_is_stalled(self, now: int) -> bool:
        """Whether a pending write has exceeded both the election timeout and twice the recent maximum latency.

        If every disk is slow, a fixed limit would depose one leader after another.
        """
        writes = self._node.log.writes
        if writes.waiting_since_ms is None:
            return False
        grace_ms = max(self._node.config.election_timeout_ms, 2 * self.slowest_write_ms)
        return now - writes.waiting_since_ms > grace_ms

    def must_wait_until(self, now: int) -> "int | None":
        """Return the time before which the node must not campaign, or None if it may campaign now."""
        node = self._node
        if now < self.promised_until_ms or now < self._rival_until_ms:
            return self.slot_after(now)
        if self.may_have_lost_disk or self.must_not_bootstrap:
            # Random, so that members that wait for the same unresponsive member do not all campaign at once.
            return now + 1 + node.prng.below(node.config.election_timeout_ms)
        if self.disk_is_stalled(now) or node.snapshots.restoring is not None:
            return now + node.config.election_timeout_ms
        return None

    def slot_after(self, earliest_ms: int) -> int:
        """Return when to campaign after a wait that ends at the same instant on several members (contract E13).

        A single broadcast starts every member's lease promise, or its wait for a rival candidate, so they all expire
        together. To avoid a split vote, members campaign one heartbeat interval apart, ordered by priority and then by
        id. The first member waits an extra half interval, because latency and clock drift may delay expiry on the
        others.
        """
        node = self._node
        configuration = node.configuration
        interval_ms = node.config.heartbeat_interval_ms
        slot_ms = max(earliest_ms, max(self.promised_until_ms, self._rival_until_ms) + interval_ms // 2)
        own = (-configuration.priority(node.id), node.id)
        for id in configuration.voters:
            if id != node.role.leader and configuration.may_lead(id) and (-configuration.priority(id), id) < own:
                slot_ms += interval_ms
        return slot_ms

    def draw_timeout(self) -> int:
        """Draw a random election timeout from [E, 2E), so that members rarely time out together (paper section 5.2).

        A lower-priority node waits up to E longer, in proportion to the number of higher-priority voters (contract
        E12). A node with a full disk waits another E, so that it leads only if no other node can (D2).
        """
        node = self._node
        configuration = node.configuration
        timeout_ms = node.config.election_timeout_ms
        own = configuration.priority(node.id)
        wanted_more = [voter for voter in configuration.voters if configuration.priority(voter) > own]
        deference_ms = timeout_ms * len(wanted_more) // max(len(configuration.voters), 1)
        if node.disk_space.is_full:
            deference_ms += timeout_ms
        return timeout_ms + node.prng.below(timeout_ms) + deference_ms
