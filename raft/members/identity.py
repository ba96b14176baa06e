"""Incarnations and cluster ids, which detect an id reused with a new disk, and members of another cluster.

Each storage draws a random *incarnation* when it is created, and a member is identified by its id and incarnation. A
node that returns under its old id with an empty disk has forgotten its votes and its entries, so it is a different
member (contract M6). A cluster gets a random id when its first leader binds the members to their incarnations, and a
new id when it is recovered from quorum loss; from then on members of the old cluster are refused (M9).

One rule decides which messages a node handles (`Identity.knows`, and docs/adr/0005 for why it is safe):

- A *response* counts towards a quorum, so its sender must be in the log's newest configuration.
- A *request* is accepted from any node of the cluster, because the receiver's log may lack the entry that added the
  sender (thesis section 4.1). The request is judged by its term and log position.
- A *leader* must also name the cluster, since a node that names none may be bootstrapping another (M12).
"""

from .. import const, errors
from ..messages import WrongIncarnation
from .removal import Removal

TYPE_CHECKING = False
if TYPE_CHECKING:
    from ..membership import Configuration
    from ..messages import Message
    from ..node import Node

_NAMING_LEVEL = const(6)  # the feature level from which every candidate learns the cluster id from its voters


class Identity:
    """Holds one node's identity, and verifies the identity of message senders.

    Args:
        incarnation: the storage's incarnation, 0 for none.
        is_witness: whether its storage was created for a witness; None if unknown.
        cluster: the cluster id in its storage, 0 for none.

    Attributes:
        unbound: the last incarnation seen for each id that is not bound yet; a leader binds these ids.
        cluster: the cluster id once it is committed, 0 before: an uncommitted id may be truncated, and two leaders may
            have drawn different ids. It is persisted, because a restarted node does not know what was committed, and it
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
        """Stop the node if its storage was created for a witness and it is a full member, or vice versa (M8).

        A witness's storage has no payloads, so as a full member it would replicate empty commands. Configurations that
        refer to an earlier incarnation of this id, which had different storage, are not checked.

        Raises:
            WrongKind: the node must be stopped.
        """
        node = self._node
        bound = node.configuration.incarnations.get(node.id, 0)
        is_first = not node.log.configurations.newest_index  # the initial configuration: local, with no bindings
        if bound != self.incarnation and not is_first:
            return
        is_witness = node.id in node.configuration.witnesses
        if self.is_witness is not None and node.id in node.configuration.members and is_witness != self.is_witness:
            raise errors.WrongKind(node.id, is_witness)

    def follow_commit(self) -> None:
        """Adopt the cluster id once the configuration that contains it is committed."""
        log = self._node.log
        if not self.cluster and log.commit_index > self._known_index:
            self._known_index = log.commit_index
            self.cluster = log.configurations.at(log.commit_index).cluster

    def take_over(self, configurations: "list[Configuration]", leader_cluster: int) -> None:
        """Adopt the leader's cluster id if the leader's log contains a different one.

        A recovered cluster continues the old cluster's log, and this node must not adopt the old id from it (M9).
        """
        if not self.cluster and leader_cluster:
            for configuration in configurations:
                if configuration.cluster not in (0, leader_cluster):
                    self.cluster = leader_cluster

    @property
    def has_unstaged(self) -> bool:
        """Whether the cluster id is known but not yet included in a write.

        The id is written without waiting for the next entry, because peers may ask whether a cluster exists (M12).
        """
        return self._stored != self.cluster

    def stage(self) -> int:
        """Return the cluster id to include in the next write, or 0 if it is already stored."""
        if self._stored == self.cluster:
            return 0
        self._stored = self.cluster
        return self.cluster

    def sign(self, message: "Message") -> None:
        if self.incarnation:
            message.incarnation = self.incarnation
            message.cluster = self.cluster

    def knows(self, message: "Message") -> bool:
        """Verify a message's sender, and return whether to handle the message.

        A rejected message is counted as dropped, and a sender that will never be accepted is notified.
        """
        node = self._node
        configuration = node.configuration
        sender = message.sender
        is_listed = sender in configuration.members
        is_member = configuration.has(sender, message.incarnation)
        bound = configuration.incarnations.get(sender, 0)
        # A sender with an empty disk has no cluster id. A member that joined later may be unknown here, but has this
        # node's cluster id.
        is_ours = message.cluster == (self.cluster or configuration.cluster)
        if is_ours and not message.from_leader:
            self.cluster = message.cluster  # peers send only a committed id, so the one in this log is final
        if not is_ours and message.cluster and node.eligibility.bootstrapper is not None:
            node.eligibility.bootstrapper.knows_of_cluster = True
        if is_listed and sender != node.id and not bound and message.incarnation and (is_ours or not message.cluster):
            self.unbound[sender] = message.incarnation
        if not is_member and self.removal.answer(message):
            return False
        if self.cluster and not is_ours and (message.cluster or not is_listed):
            node.drop("another cluster", sender)
            self.removal.refuse_bootstrap(message)
        elif sender == node.id or not (is_listed or message.from_anyone):
            node.drop("stranger", sender)
        elif is_member or (message.from_anyone and (not bound or (is_ours and message.cluster))):
            if is_ours or not self._may_lead_another_cluster(message):
                return True
            node.drop("stranger", sender)
        elif bound:
            node.drop("wrong incarnation", sender)
            if not isinstance(message, WrongIncarnation):
                node.outbox.send(sender, WrongIncarnation(node.id, max(node.term, 1), bound))
        else:
            node.drop("not bound yet", sender)
        return False

    def _may_lead_another_cluster(self, message: "Message") -> bool:
        """Whether a message without this node's cluster id comes from a leader that it must not begin to follow."""
        node = self._node
        if not (self.cluster and message.from_leader) or node.configuration.feature_level < _NAMING_LEVEL:
            return False
        return message.term > node.term or (message.term == node.term and message.sender != node.role.leader)

    def bind(self, configuration: "Configuration") -> "Configuration | None":
        """Return the configuration with a cluster id and newly seen ids bound to incarnations; None if no id is new."""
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
