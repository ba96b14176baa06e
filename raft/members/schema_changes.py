"""How a leader finds out which schema the members' classes share (contract T4).

A member whose class differs from the schema in force says so, and the leader then polls all members. As in
`machine_versions.py`, a response is valid for one poll only. The state machine reads the responses and writes the
entry; to this module both are opaque. See `quorate.typed.safety` for that side.
"""

from ..errors import ProposalRefused
from ..features import SCHEMA_LEVEL
from ..machines.session_commands import set_schema
from ..messages import Message
from .machine_versions import MAX_PAUSE, other_replicas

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
        self._wishes: "dict[str, bytes]" = {}  # responses to the last poll
        self._round: object = None  # the term and generation that the times below belong to
        self._began_ms = self._due_ms = self._pause_ms = 0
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
        if self._round != (self._node.term, schema.generation):
            self._round = (self._node.term, schema.generation)
            self._began_ms = self._due_ms = now
            self._pause_ms = self._node.config.heartbeat_interval_ms
            self._wishes = {}
        return self._due_ms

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
        self._pause_ms = min(2 * self._pause_ms, MAX_PAUSE * node.config.election_timeout_ms)
        self._due_ms = now + self._pause_ms
        if node.leading is None:
            self._is_requested = False
            self._send(node.role.leader, b"")
        elif not self._decide(now):
            self._wishes = {}
            for member in other_replicas(node):
                if node.leading.hears(member, now):
                    self._send(member, b"")

    def on_schema_note(self, note: SchemaNote, now: int) -> None:
        """Respond to a poll, begin one, or record a response."""
        node = self._node
        if not self._can_report():
            return
        if node.leading is None:
            self._send(note.sender, self._typed.schema.wish())
        elif note.wish:
            if self.deadline(now) is not None and note.sender in other_replicas(node):
                self._wishes[note.sender] = note.wish
                self._decide(now)
        else:
            if not self._is_requested and self._typed.schema.is_settled:
                self._round = None
            self._is_requested = True
            self.deadline(now)
            self._due_ms = now

    def _decide(self, now: int) -> bool:
        """Propose the entry that the responses so far call for; return whether there was one."""
        node, machine = self._node, self._machine
        others = other_replicas(node)
        silent = [member for member in others if member not in self._wishes]
        is_replaying = any(node.role.hears(member, now) for member in silent)  # type: ignore[attr-defined]  # it leads
        is_absent = bool(silent) and not is_replaying
        grace_ms = (ABSENT_GRACE if is_absent else REPLAYING_GRACE) * node.config.election_timeout_ms
        is_early = now - self._began_ms < grace_ms
        may_wait = bool(silent) and is_early
        wishes = [self._wishes[member] for member in others if member in self._wishes]
        # A member that has responded may be worth waiting for too: a switch of code outdates its wish.
        decision = self._typed.schema.decide(wishes, not silent, is_early)
        if not may_wait and (wishes or not is_replaying):
            self._is_requested = False
        if decision is None:
            return False
        payload, adopts = decision
        commands = [set_schema(payload)]
        if adopts and machine.version.newest > machine.version.in_force:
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
        self._wishes = {}
        try:
            for command in commands:
                node.propose(command, now)
        except ProposalRefused:
            pass  # the next poll comes soon
        return True

    def _send(self, member: "str | None", wish: bytes) -> None:
        assert member is not None
        self._node.outbox.send_in_term(member, SchemaNote(self._node.id, self._node.term, wish))
