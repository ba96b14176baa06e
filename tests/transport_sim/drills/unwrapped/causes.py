"""Holds in every story: what members append and ask of their own accord has a cause (contract M16, T4)."""

from collections.abc import Sequence

from quorate.raft.entries import COMMAND, Entry
from quorate.raft.machines.session_commands import COMPARE, EXPECT, SCHEMA, VERDICT
from quorate.raft.members.schema_changes import SchemaNote
from quorate.raft.members.state_comparison import REQUEST, DigestReport
from quorate.raft.messages import Message
from quorate.raft.node import Node
from quorate.transport_sim.world.checker_state import InvariantError

# The figures of the contract.
FIRST_LEVELS = {COMPARE: 4, EXPECT: 4, VERDICT: 6, SCHEMA: 6}
REQUEST_LEVEL = 5


def check_last_entry(committed: Sequence[tuple[Entry, int]]) -> None:
    """Judge the newest entry by its feature level, and by the earlier ones of its leader."""
    entry, level = committed[-1]
    if entry.kind != COMMAND or (kind := entry.data[0]) not in FIRST_LEVELS:
        return
    if level < FIRST_LEVELS[kind]:
        raise InvariantError("M16", f"entry {entry.index} is of kind {kind}, which level {level} lacks")
    same = [each for each, _ in committed[:-1] if (each.term, each.data) == (entry.term, entry.data)]
    if kind in (EXPECT, VERDICT) and same:
        raise InvariantError("M16", f"entry {entry.index} repeats a verdict")


def check_sent(node: Node, message: Message) -> None:
    """Each request needs its feature level, and only a member that has caught up knows the schema in force."""
    log = node.log
    if type(message) is SchemaNote:
        is_behind = (log.term_at(log.applied_index) or message.term) < message.term
        if is_behind or not log.applied_index or node.features.offered < FIRST_LEVELS[SCHEMA]:
            raise InvariantError("T4", f"{node.id} discusses the schema too early")
    elif type(message) is DigestReport and message.digest == REQUEST and node.features.offered < REQUEST_LEVEL:
        raise InvariantError("M16", f"{node.id} asks for a comparison too early")
