"""Cluster bootstrap: the initial members first verify that no cluster exists yet (contract M12).

A member that has lost its disk looks exactly like one starting for the first time: same command, no state. Two such
members out of three are a majority, and would bootstrap an empty cluster alongside the third member, which has all the
data. A member that knows of no cluster therefore probes its peers before it votes or campaigns, using a
`PreVoteRequest`, which changes no state. A peer refuses if its cluster has bound the sender's id to another
incarnation, or does not know the id.

On a real first start, all peers respond within a round trip, long before any election timeout.
"""

from .. import const
from ..messages import PreVoteRequest

TYPE_CHECKING = False
if TYPE_CHECKING:
    from ..messages import NotMember, PreVoteReply, WrongIncarnation
    from ..node import Node

_ASKING_TIMEOUTS = const(3)  # election timeouts to wait for members that do not answer


class Bootstrapper:
    """Checks that no cluster exists yet before a member bootstraps one. Ends once the log has a cluster id.

    Args:
        now: the node's start time, in milliseconds.

    Attributes:
        is_free: whether the member may vote and, unless it `knows_of_cluster`, campaign.
        knows_of_cluster: whether a peer has shown a committed cluster id, even without refusing this member.
        deadline: when to probe again, or to stop waiting; None if there is nobody left to probe.
    """

    knows_of_cluster = False

    def __init__(self, node: "Node", now: int) -> None:
        self._node = node
        self._number = node.prng.draw()  # replies echo this number
        self._pending = [member for member in node.configuration.members if member != node.id]
        self._refusing: "list[str]" = []
        self._reported = (0, False)  # the rank of the refusal that observers were told of
        self._deadline_ms = now + _ASKING_TIMEOUTS * node.config.election_timeout_ms
        self.is_free = not self._pending
        self.deadline: "int | None" = None if self.is_free else now

    @staticmethod
    def of(node: "Node", now: int) -> "Bootstrapper | None":
        """Return a bootstrapper for a starting node, or None if it has a cluster or is waiting to join one.

        Also returns None if the storage has no incarnation, since a replaced disk could not be detected.
        """
        configuration = node.configuration
        knows_cluster = node.identity.cluster or configuration.cluster
        if knows_cluster or not configuration.members or not node.identity.incarnation:
            return None
        return Bootstrapper(node, now)

    def tick(self, now: int) -> None:
        """Probe the members that have not answered or have refused; give up on silent members at the deadline."""
        if self.deadline is None or now < self.deadline:
            return
        config = self._node.config
        if self._refusing:
            self._ask(self._refusing)
            self.deadline = now + config.election_timeout_ms
        elif now < self._deadline_ms:
            self._ask(self._pending)
            self.deadline = min(now + config.heartbeat_interval_ms, self._deadline_ms)
        else:
            self._settle()

    def _ask(self, members: "list[str]") -> None:
        node = self._node
        log = node.log
        request = PreVoteRequest(node.id, node.term + 1, self._number, log.last_index, log.last_term)
        for member in members:
            node.outbox.send(member, request)

    def answered(self, message: "PreVoteReply") -> None:
        """Record that a peer does not object to bootstrap: it knows of no cluster, or this node is in its cluster."""
        if message.campaign != self._number:
            return
        if message.sender in self._pending:
            self._pending.remove(message.sender)
        if message.sender in self._refusing:
            self._refusing.remove(message.sender)
            self._reported = (0, False)
            if not self._refusing:
                self._node.tracer.refusal_ended()
        if not self._pending and not self._refusing:
            self._settle()

    def refused(self, message: "NotMember | WrongIncarnation", commit_index: int, now: int) -> None:
        """Record that a peer objects to bootstrap: it belongs to a cluster that does not know this incarnation.

        The refusal counts even if the peer knows of no commit: the only record of one may have been on the lost disk.
        A lagging peer may give an outdated reason, so only the one with the highest commit index is reported.
        """
        rank = (commit_index, message.bound > 0)
        if rank >= self._reported:
            self._reported = rank
            self._node.tracer.refused(message.sender, message.bound)
        if message.sender not in self._refusing:
            self._refusing.append(message.sender)
        if self.is_free or self.deadline is None:
            self.is_free = False
            self.deadline = now + self._node.config.election_timeout_ms
        if self._node.role.name != "follower":
            self._node.become_follower(self._node.term, None, now, "its disk may have been lost")

    def _settle(self) -> None:
        self.is_free = True
        self.deadline = None
