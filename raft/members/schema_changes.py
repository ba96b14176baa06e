"""How a leader finds out which schema the members' classes share (contract T4).

A member whose class differs from the schema in force says so, and the leader then polls all members. The state machine
reads the responses and writes the entry; to this module both are opaque. See `quorate.typed.safety` for that side.

Only this poll can tell that *every* replica has a class, which ends the chance to roll back: calls may then use its
additions, and dropped fields are erased. A switch of code needs only a quorum, and its reports carry no classes.
"""

from ..errors import ProposalRefused
from ..features import RELEASE_LEVEL, SCHEMA_LEVEL
from ..machines.session_commands import set_schema
from ..messages import Message
from .poll import Poll, other_replicas

TYPE_CHECKING = False
if TYPE_CHECKING:
    from ..machines.sessions import SessionMachine
    from ..node import Node

# How long to wait, in election timeouts, for members that may be restarting with the same class.
ABSENT_GRACE = 2
REPLAYING_GRACE = 10


class SchemaNote(Message):
    """A leader's poll, a member's response, or a member's request for a poll.

    Attributes:
        wish: how the sender's class differs from the schema in force; empty in a poll and in a request.
    """

    __slots__ = FIELDS = ("sender", "term", "wish")
    handler = "on_schema_note"

    def __init__(self, sender: str, term: int, wish: bytes) -> None:
        self.sender = sender
        self.term = term
        self.wish = wish

    def _body_problem(self) -> "str | None":
        return None if type(self.wish) is bytes else "the wish must be bytes"


class SchemaChanges:
    """Changes the schema as leader, and reports this member's class as follower.

    Args:
        machine: the `SessionMachine` of a typed machine.
        is_verified: returns whether the class has passed the checks of its replay.
        may_raise: see `MachineVersions`.
    """

    def __init__(self, node: "Node", machine: "SessionMachine", is_verified, may_raise) -> None:
        assert machine.typed is not None
        node.extensions[SchemaNote] = self
        self._node = node
        self._machine = machine
        self._typed = machine.typed
        self._is_verified = is_verified
        self._may_raise = may_raise
        self._poll = Poll(node)
        self._polled_generation = -1
        self._is_requested = False
        self._settled_generation = -1

    def deadline(self, now: int) -> "int | None":
        """Return when to poll, or to request a poll; None if there is nothing to change."""
        schema = self._typed.schema
        if schema.generation == self._settled_generation and not self._is_requested:
            return None  # most batches end here
        if schema.is_settled and not self._is_requested:
            self._settled_generation = schema.generation
            return None
        if not self._can_report():
            return None
        if self._polled_generation != schema.generation:
            self._polled_generation = schema.generation
            self._poll.restart()
        return self._poll.deadline(now)

    def _can_report(self) -> bool:
        node = self._node
        log = node.log
        if node.role.leader is None or node.snapshots.restoring is not None or not self._is_verified():
            return False
        is_current = log.term_at(log.applied_index) == node.term
        return is_current and log.configurations.at(log.applied_index).feature_level >= SCHEMA_LEVEL

    def settle(self, now: int) -> None:
        """Poll the members, or request a poll, if that is due."""
        deadline = self.deadline(now)
        if deadline is None or deadline > now:
            return
        node = self._node
        self._poll.back_off(now)
        if node.leading is None:
            self._is_requested = False
            self._send(node.role.leader, b"")
        elif not self._decide(now):
            self._poll.ask(SchemaNote(node.id, node.term, b""), now)

    def on_schema_note(self, note: SchemaNote, now: int) -> None:
        """Respond to a poll, begin one, or record a response."""
        node = self._node
        if not self._can_report():
            return
        if node.leading is None:
            self._send(note.sender, self._typed.schema.wish())
        elif note.wish:
            if self.deadline(now) is not None and note.sender in other_replicas(node):
                self._poll.record(note.sender, note.wish)
                self._decide(now)
        else:
            if not self._is_requested and self._typed.schema.is_settled:
                self._poll.restart()
            self._is_requested = True
            self.deadline(now)
            self._poll.due_ms = now

    def _decide(self, now: int) -> bool:
        """Propose the entry that the responses so far call for; return whether there was one."""
        node, machine = self._node, self._machine
        silent = self._poll.silent()
        is_replaying = any(node.role.hears(member, now) for member in silent)  # type: ignore[attr-defined]  # it leads
        is_absent = bool(silent) and not is_replaying
        grace_ms = (ABSENT_GRACE if is_absent else REPLAYING_GRACE) * node.config.election_timeout_ms
        is_early = now - self._poll.began_ms < grace_ms
        may_wait = bool(silent) and is_early
        wishes = self._poll.responses()
        # A member that has responded may be worth waiting for too: a switch of code outdates its wish.
        is_complete = not silent or (self._is_first_due() and (is_absent or not is_early))
        decision = self._typed.schema.decide(wishes, is_complete, is_early)
        if not may_wait and (wishes or not is_replaying):
            self._is_requested = False
        if decision is None:
            return False
        payload, adopts = decision
        commands = [set_schema(payload)]
        if adopts and not silent and machine.version.newest > machine.version.in_force:
            commands.append(machine.version.command(machine.version.newest))  # all members have this version
            is_allowed = self._may_raise(commands, now)
            if is_allowed is None:
                return False
            if not is_allowed:
                # Act as if a member still lacked the class, so that it can be rolled back.
                decision = self._typed.schema.decide(wishes, False, False)
                if decision is None:
                    return False
                commands = [set_schema(decision[0])]
        self._poll.discard()
        try:
            for command in commands:
                node.propose(command, now)
        except ProposalRefused:
            pass  # the next poll comes soon
        return True

    def _is_first_due(self) -> bool:
        """Whether commands wait for the first schema, so that it must not wait for a member that is down or stuck."""
        return self._typed.schema.schema is None and self._node.configuration.feature_level >= RELEASE_LEVEL

    def _send(self, member: "str | None", wish: bytes) -> None:
        assert member is not None
        self._node.outbox.send_in_term(member, SchemaNote(self._node.id, self._node.term, wish))
