"""Bootstrapping a cluster: the initial members make sure that none exists yet (contract M12).

A member that has lost its disk starts with the same command as on its first start, and with as little state. Two such
members of three are a majority, and would bootstrap an empty cluster alongside the third member, which has all the
data. So a member that knows of no cluster asks the others before it votes or campaigns. It sends a `PreVoteRequest`,
which changes nothing. A member of a cluster that has bound this id to another incarnation, or does not know the id,
refuses.

On a real first start everybody answers within a round trip, long before anybody campaigns.
"""

from .. import const
from ..messages import PreVoteRequest

TYPE_CHECKING = False
if TYPE_CHECKING:
    from ..messages import Message, PreVoteReply
    from ..node import Node

_ASKING_TIMEOUTS = const(3)  # election timeouts to wait for members that do not answer


class Bootstrapper:
    """The bootstrap procedure of a member that knows of no cluster. It ends when the log names the cluster.

    Args:
        now: milliseconds, when the node started.

    Attributes:
        is_free: whether the member may vote and campaign.
        deadline: when to ask next, or to stop waiting; None if there is nobody to ask.
    """

    def __init__(self, node: "Node", now: int) -> None:
        self._node = node
        self._number = node.prng.draw()  # replies repeat this number
        self._pending = [member for member in node.configuration.members if member != node.id]
        self._refusing: "list[str]" = []
        self._deadline_ms = now + _ASKING_TIMEOUTS * node.config.election_timeout_ms
        self.is_free = not self._pending
        self.deadline: "int | None" = None if self.is_free else now

    @staticmethod
    def of(node: "Node", now: int) -> "Bootstrapper | None":
        """Return the procedure for a node that starts; None if it knows a cluster, or waits to be added to one.

        Without incarnations a member cannot be distinguished from its predecessor, so that also gives None.
        """
        configuration = node.configuration
        knows_cluster = node.identity.cluster or configuration.cluster
        if knows_cluster or not configuration.members or not node.identity.incarnation:
            return None
        return Bootstrapper(node, now)

    def tick(self, now: int) -> None:
        """Ask the members that have not answered, or that refuse; stop waiting for those that stay silent."""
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
        """Record that a member does not refuse: it knows of no cluster, or of one that this node belongs to."""
        if message.campaign != self._number:
            return
        if message.sender in self._pending:
            self._pending.remove(message.sender)
        if message.sender in self._refusing:
            self._refusing.remove(message.sender)
            if not self._refusing:
                self._node.tracer.refusal_ended()
        if not self._pending and not self._refusing:
            self._settle()

    def refused(self, message: "Message", now: int) -> None:
        """Record that a member belongs to a cluster that does not know this incarnation.

        That counts even if the member knows of no commit: this node's lost disk may have been the only one that did.
        """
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
