"""Incarnations and cluster ids: an id may return with another disk behind it, and a cluster with other members.

Each storage draws a random *incarnation* when it is created, and a member is the pair of an id and an incarnation. A
node that returns under its old id with an empty disk has forgotten its votes and its entries, so it is a different
member (contract M6). A cluster draws its id when its first leader binds the members, and a new one when it is recovered
after losing its quorum; from then on members of the old cluster are refused (M9).

One rule decides which messages a node handles (`Identity.knows`, and docs/adr/0060 for why it is safe):

- A *response* counts towards a quorum, so its sender must be a member by the newest configuration in the log.
- A *request* is handled whoever in the cluster sends it: the receiver's log may lack the entry that added the sender
  (thesis section 4.1). The request is judged by its term and its log.
"""

from .. import errors
from ..messages import WrongIncarnation
from .removal import Removal

TYPE_CHECKING = False
if TYPE_CHECKING:
    from ..membership import Configuration
    from ..messages import Message
    from ..node import Node


class Identity:
    """The identity of one node, and its check on the identity of others.

    Args:
        incarnation: that of its storage, 0 for none.
        is_witness: whether its storage was created for a witness; None if unknown.
        cluster: the cluster id in its storage, 0 for none.

    Attributes:
        unbound: the incarnation that was last heard under each id that is not bound yet; a leader binds them.
        cluster: the cluster id once it is committed, 0 before: an uncommitted one may be truncated, and two leaders may
            have drawn different ones. It is stored, because a restarted node does not know what was committed, and it
            never changes while the node runs.
        removal: whether this node was removed from that cluster (M13).
    """

    def __init__(self, node: "Node", incarnation: int, is_witness: "bool | None", cluster: int) -> None:
        self._node = node
        self.is_witness = is_witness
        self.incarnation = incarnation
        self.cluster = self._stored = cluster
        self.unbound: "dict[str, int]" = {}
        self.removal = Removal(node)
        self._known_index = -1  # committed configurations up to here have been examined
        self.follow_commit()
        self.check_kind()

    def check_kind(self) -> None:
        """Stop the node if a witness has the storage of a full member, or the other way round (M8).

        A witness's storage has no payloads: as a full member it would lead with empty commands. A configuration in the
        log may also be about an earlier incarnation of this id, which had different storage.

        Raises:
            WrongKind: the node must be stopped.
        """
        node = self._node
        bound = node.configuration.incarnations.get(node.id, 0)
        is_first = not node.log.configurations.newest_index  # binds nobody, and was given to this node itself
        if bound != self.incarnation and not is_first:
            return
        is_witness = node.id in node.configuration.witnesses
        if self.is_witness is not None and node.id in node.configuration.members and is_witness != self.is_witness:
            raise errors.WrongKind(node.id, is_witness)

    def follow_commit(self) -> None:
        """Adopt the cluster id once the configuration with it is committed."""
        log = self._node.log
        if not self.cluster and log.commit_index > self._known_index:
            self._known_index = log.commit_index
            self.cluster = log.configurations.at(log.commit_index).cluster

    def take_over(self, configurations: "list[Configuration]", leader_cluster: int) -> None:
        """Adopt the leader's cluster id if the leader's log names another cluster.

        A recovered cluster continues the log of the old cluster, whose id must not be taken for this node's (M9).
        """
        if not self.cluster and leader_cluster:
            for configuration in configurations:
                if configuration.cluster not in (0, leader_cluster):
                    self.cluster = leader_cluster

    @property
    def has_unstaged(self) -> bool:
        """Whether the cluster id is known, but no write carries it yet.

        It does not wait for the next entry: others may ask this member whether a cluster exists (M12).
        """
        return self._stored != self.cluster

    def stage(self) -> int:
        """Return the cluster id for a write to carry, 0 if it is stored already."""
        if self._stored == self.cluster:
            return 0
        self._stored = self.cluster
        return self.cluster

    def sign(self, message: "Message") -> None:
        if self.incarnation:
            message.incarnation = self.incarnation
            message.cluster = self.cluster

    def knows(self, message: "Message") -> bool:
        """Whether to handle a message; if not, count it, and notify a sender that will never be accepted."""
        node = self._node
        configuration = node.configuration
        sender = message.sender
        is_listed = sender in configuration.members
        is_member = configuration.has(sender, message.incarnation)
        bound = configuration.incarnations.get(sender, 0)
        # An empty disk names no cluster. A member that is unknown here joined later, and names the same as this node.
        is_ours = message.cluster == (self.cluster or configuration.cluster)
        if is_listed and not bound and message.incarnation and (is_ours or not message.cluster):
            self.unbound[sender] = message.incarnation
        if not is_member and self.removal.answer(message):
            return False
        if self.cluster and not is_ours and (message.cluster or not is_listed):
            node.drop("another cluster", sender)
        elif sender == node.id or not (is_listed or message.from_anyone):
            node.drop("stranger", sender)
        elif is_member or (message.from_anyone and (not bound or (is_ours and message.cluster))):
            return True
        elif bound:
            node.drop("wrong incarnation", sender)
            if not isinstance(message, WrongIncarnation):
                node.outbox.send(sender, WrongIncarnation(node.id, max(node.term, 1), bound))
        else:
            node.drop("not bound yet", sender)
        return False

    def bind(self, configuration: "Configuration") -> "Configuration | None":
        """Return the configuration with a cluster id and all ids heard from bound; None if that binds nobody."""
        heard, self.unbound = self.unbound, {}
        bound = dict(configuration.incarnations)
        for member in sorted(heard):
            if heard[member] and member in configuration.members:
                bound.setdefault(member, heard[member])
        if len(bound) == len(configuration.incarnations):
            return None
        return configuration.replaced(incarnations=bound, cluster=configuration.cluster or self.draw())

    def draw(self) -> int:
        """Draw a new cluster id: 64 bits, never 0."""
        prng = self._node.prng
        return (prng.draw() << 34 | prng.draw() << 4 | prng.below(16)) or 1
