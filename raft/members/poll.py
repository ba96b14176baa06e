"""How a leader asks the other replicas about their state machines, until it can decide something for all of them."""

TYPE_CHECKING = False
if TYPE_CHECKING:
    from ..messages import Message
    from ..node import Node

MAX_PAUSE = 8  # the default for the maximum time between two rounds, in election timeouts


def other_replicas(node: "Node") -> "list[str]":
    """Return the members that a leader polls: the others that have a state machine, and have joined."""
    configuration = node.configuration
    others = [one for one in configuration.members if one != node.id and one not in configuration.witnesses]
    return [one for one in others if configuration.has_joined(one)]


class Poll:
    """A question that is repeated in *rounds*, with pauses that double.

    A response is valid for one round only, because the member may be running another release a moment later.

    Attributes:
        began_ms, due_ms: when the poll began, and when the next round is due.
    """

    def __init__(self, node: "Node", max_pause_ms: "int | None" = None) -> None:
        self.began_ms = 0
        self.due_ms = 0
        self._node = node
        self._max_pause_ms = MAX_PAUSE * node.config.election_timeout_ms if max_pause_ms is None else max_pause_ms
        self._term = 0
        self._pause_ms = 0
        self._responses: "dict[str, object]" = {}

    @property
    def has_begun(self) -> bool:
        """Whether the poll has begun in this term. If not, a response is from an earlier one."""
        return self._term == self._node.term

    def restart(self) -> None:
        """Have the poll begin again at the next `deadline`, because its subject has changed."""
        self._term = 0

    def deadline(self, now: int) -> int:
        """Return when the next round is due. The poll begins again in each term."""
        if not self.has_begun:
            self._term = self._node.term
            self.began_ms = self.due_ms = now
            self._pause_ms = self._node.config.heartbeat_interval_ms
            self._responses = {}
        return self.due_ms

    def back_off(self, now: int) -> None:
        """Set the time of the next round."""
        self._pause_ms = min(2 * self._pause_ms, self._max_pause_ms)
        self.due_ms = now + self._pause_ms

    def ask(self, question: "Message", now: int) -> None:
        """Begin a round, among the replicas that this leader hears."""
        node = self._node
        assert node.leading is not None
        self._responses = {}
        for member in other_replicas(node):
            if node.leading.hears(member, now):
                node.outbox.send_in_term(member, question)

    def record(self, member: str, response: object) -> None:
        """Record a response to the current round."""
        self._responses[member] = response

    def discard(self) -> None:
        """Drop the responses, once they have led to a decision."""
        self._responses = {}

    def responses(self):
        """Return what the other replicas have responded in this round."""
        return [self._responses[member] for member in other_replicas(self._node) if member in self._responses]

    def silent(self) -> "list[str]":
        """Return the other replicas that have not responded in this round."""
        return [member for member in other_replicas(self._node) if member not in self._responses]
