"""How a removed member learns of its removal (contract M13).

A leader sends nothing to non-members, so a member that was down or partitioned during its removal never receives the
entry that removed it. It would campaign forever, waking a quiescent cluster each time. Any member therefore responds to
it with `NotMember`: "as of this committed entry you are not a member".

The removed member accepts this only if the entry belongs to its own cluster and is not older than the newest
configuration in its log. Entries are compared by term and index, like logs (paper section 5.4.1): an entry committed in
a later term either follows the older configuration, or has permanently replaced it. A late response therefore cannot
silence a member that was re-added. Nothing is persisted: after a restart the node asks again. It keeps listening, in
case it is re-added.

Voters find out when they campaign. Learners and witnesses never campaign, so after a long time without a leader they
send a `PreVoteRequest` for a past term, which nobody grants.
"""

from .. import const
from ..messages import NotMember, PreVoteRequest, ReadRequest, VoteRequest

TYPE_CHECKING = False
if TYPE_CHECKING:
    from ..messages import Message
    from ..node import Node

NOT_MEMBER_LEVEL = 2
"""The feature level from which members understand `NotMember`."""

GRACE_TIMEOUTS = 5  # election timeouts without a leader before a non-voter asks whether it was removed
_MAX_ASKING_TIMEOUTS = const(100)  # upper bound of the back-off between requests
_PAST_TERM = const(1)


class Removal:
    """Notifies removed members, and tracks whether this node has been removed.

    Attributes:
        was_notified: whether this node has ever accepted a `NotMember` response.
        bound: the incarnation to which the last accepted response bound this node's id; 0 for none.
    """

    bound = 0

    def __init__(self, node: "Node") -> None:
        self._node = node
        self.was_notified = False
        self._told = (0, 0)  # (term, index) of the newest entry cited in a `NotMember`

    def answer(self, message: "Message") -> bool:
        """Answer a request with `NotMember` if the sender is certainly not a member; return whether it was answered.

        Args:
            message: a message whose sender is missing from the newest configuration, or is bound to another
                incarnation.
        """
        node = self._node
        cluster = node.identity.cluster
        is_request = isinstance(message, (PreVoteRequest, VoteRequest, ReadRequest))
        if not is_request or node.features.level < NOT_MEMBER_LEVEL or not cluster:
            return False
        if message.cluster not in (0, cluster) or message.sender == node.id:
            return False
        log = node.log
        index = log.commit_index
        committed = log.configurations.at(index)
        bound = committed.incarnations.get(message.sender, 0)
        if message.sender in committed.members and bound in (0, message.incarnation):
            return False
        term = log.term_at(index) or 0
        if isinstance(message, (PreVoteRequest, VoteRequest)) and (message.last_term, message.last_index) > (
            term,
            index,
        ):
            return False  # the sender may know a later configuration
        node.drop("no member", message.sender)
        node.outbox.send(message.sender, NotMember(node.id, max(node.term, 1), term, index, bound))
        return True

    def refuse_bootstrap(self, message: "Message") -> None:
        """Keep an unlisted, empty disk from bootstrapping, even if a restart has erased the commit index (M12).

        The response cites no entry, so a node with a log never takes it for a notice of removal.
        """
        node = self._node
        if message.cluster or type(message) is not PreVoteRequest or message.sender == node.id:
            return
        # If the sender's removal is not committed after all, a candidate may need its vote.
        bound = [each.incarnations.get(message.sender) for each in node.log.configurations.since(node.log.commit_index)]
        if message.incarnation not in bound and node.configuration.feature_level >= NOT_MEMBER_LEVEL:
            node.outbox.send(message.sender, NotMember(node.id, max(node.term, 1), 0, 0, 0))

    def grace_ms(self, leader: "str | None") -> "int | None":
        """Return how long to wait for a leader before checking for removal; None if no check is needed or possible.

        Args:
            leader: the leader that the node follows, if any.
        """
        if not self._node.identity.cluster or (leader is None and self.is_known):
            return None
        return GRACE_TIMEOUTS * self._node.config.election_timeout_ms

    def ask(self, alone_ms: int) -> int:
        """Ask all other members whether this node was removed; return the delay before asking again.

        Args:
            alone_ms: the time without a leader.
        """
        node = self._node
        request = PreVoteRequest(node.id, _PAST_TERM, 0, node.log.last_index, node.log.last_term)
        for member in node.configuration.members:
            if member != node.id:
                node.outbox.send(member, request)
        return min(alone_ms, _MAX_ASKING_TIMEOUTS * node.config.election_timeout_ms)

    def told(self, message: NotMember, now: int) -> None:
        """Record that this node was removed, if the committed entry in a `NotMember` message is recent enough."""
        node = self._node
        cluster = node.identity.cluster or node.configuration.cluster
        entry = (message.commit_term, message.commit_index)
        if not cluster or message.cluster != cluster or entry < self._newest_configuration():
            node.drop("outdated", message.sender)
            return
        was_removed = self.is_known
        self.was_notified = True
        self.bound = message.bound
        self._told = max(self._told, entry)
        if node.role.name != "follower" or node.role.leader is not None or node.role.deadline is not None:
            node.become_follower(node.term, None, now, "it was removed")
        if not was_removed:
            node.tracer.removed(message.sender)

    @property
    def is_known(self) -> bool:
        """Whether the node has been notified of its removal, and its log has no newer configuration."""
        return self.was_notified and self._told >= self._newest_configuration()

    @property
    def is_removed(self) -> bool:
        """Whether the node is removed and has no leader. Contact from a leader means that it is being re-added."""
        return self.is_known and self._node.role.leader is None

    def _newest_configuration(self) -> "tuple[int, int]":
        """Return the term and index of the newest configuration entry, or of the log's base if that is later."""
        log = self._node.log
        index = max(log.configurations.newest_index, log.base_index)
        return log.term_at(index) or 0, index
