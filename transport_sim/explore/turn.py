"""A `Turn` is one iteration of a member's actor loop (`raft/driver/actor.py`): one input, on a copy of its node.

The outcome depends only on the member and the input. So it is computed once for all worlds with this member and input.
"""

from __future__ import annotations

from dataclasses import dataclass, replace

from quorate.raft.config import Config
from quorate.raft.entries import Entry
from quorate.raft.errors import ProposalRefused
from quorate.raft.messages import Message
from quorate.raft.node import Node

from .canonical import Log
from .clone import clone
from .member import Disk, Draws, Member, started

# Inputs that are not messages. Messages have larger numbers.
MOMENT = 0  # + an index into `Member.moments`
DURABLE = 16  # the oldest pending write becomes durable
START = 17
CRASH = 32  # + the number of pending writes that are kept
COMMAND = 64  # + the number of the proposed command
SMALLEST_MESSAGE = 128


@dataclass(frozen=True)
class Turn:
    """The outcome of one member handling one input.

    Attributes:
        before, after: the member before and after the input.
        sent: the sent messages, each with its receiver.
        applied: the applied entries, in order.
    """

    before: Member
    after: Member
    sent: tuple[tuple[str, Message], ...] = ()
    applied: tuple[Entry, ...] = ()

    @property
    def won(self) -> tuple[int, Log] | None:
        """Return the term and the log at election time if the member was elected, otherwise None."""
        before, after = self.before.node, self.after.node
        if after is None or after.leading is None or (before is not None and before.leads(after.term)):
            return None
        log = self.after.log
        own = 0  # entries that the new leader has already appended
        while own < len(log) and log[-1 - own][0] == after.term:
            own += 1
        return after.term, log[: len(log) - own]

    @property
    def committed(self) -> tuple[Log, int | None] | None:
        """Return (committed log, leader's term) if the member's commit index advanced, otherwise None.

        The term is None for a follower.
        """
        before, after = self.before.node, self.after.node
        if before is None or after is None or after.log.commit_index <= before.log.commit_index:
            return None
        return self.after.log[: after.log.commit_index], after.term if after.leading is not None else None


def take_turn(
    member: Member, members: tuple[str, ...], config: Config, code: int, message: Message | None = None
) -> Turn:
    """Apply one input to a member. `code` is one of this module's input constants, or the number of `message`.

    Exceptions from the core, which would stop a real node, propagate.
    """
    if code == START:
        first = started(member.id, members, config, member.disk, member.drawn)
        assert first.node is not None
        first.node.tick(first.node.now)
        return _end(member, first.node, member.disk)
    if CRASH <= code < COMMAND:
        return Turn(member, Member(member.id, None, member.disk.after_crash(code - CRASH), member.drawn))
    assert member.node is not None, "a member that is down can only start"
    node = clone(member.node)
    disk = member.disk
    now = node.now
    if message is not None:
        node.step(message, now)
    elif code == DURABLE:
        node.persisted(disk.pending[0].number, now)
        disk = disk.after_oldest()
    elif code >= COMMAND:
        try:
            node.propose(b"%d" % (code - COMMAND), now)
        except ProposalRefused:
            return Turn(member, member)
    else:
        now = member.moments[code - MOMENT][1]
    node.tick(now)
    return _end(member, node, disk)


def _end(before: Member, node: Node, disk: Disk) -> Turn:
    """Carry out the node's output, and return the resulting `Turn`."""
    sent: list[tuple[str, Message]] = []
    applied: list[Entry] = []
    while True:
        ready = node.ready()
        if ready is None:
            break
        if ready.write is not None:
            disk = replace(disk, pending=(*disk.pending, ready.write))
        sent += ready.messages
        if ready.committed:
            applied += ready.committed
            node.applied(ready.committed[-1].index)
        if not node.has_work:
            break
    drawn = node.prng.drawn if isinstance(node.prng, Draws) else 0
    return Turn(before, Member(before.id, node, disk, drawn), tuple(sent), tuple(applied))
