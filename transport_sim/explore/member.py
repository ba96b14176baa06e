"""A member of an explored cluster: the real node, and a disk on which writes become durable one by one.

A member is immutable: each input produces a new `Member` (see `turn.py`).
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from quorate.raft.config import Config
from quorate.raft.entries import Entry
from quorate.raft.follower import Follower
from quorate.raft.leader import Leader
from quorate.raft.membership import Configuration
from quorate.raft.node import Node
from quorate.raft.prng import Prng
from quorate.raft.ready import Restored, Write

from .canonical import Log, Names, item_of, node_value


class Draws(Prng):
    """A deterministic stand-in for the random number generator: all timeouts are equal, and campaign numbers unique.

    A node depends only on the order of times, and on distinguishing responses to different campaigns. So no behaviour
    is lost, and equivalent states become equal.

    Args:
        drawn: the count of numbers drawn so far. It survives restarts, so that a restarted node never repeats a number.
    """

    __slots__ = ()

    def __init__(self, drawn: int) -> None:
        self._state = drawn

    @property
    def drawn(self) -> int:
        """The count of random numbers drawn so far."""
        return self._state

    def below(self, bound: int) -> int:
        """Return the middle of the range, so that timeouts are longer than the minimum."""
        return bound // 2

    def draw(self) -> int:
        """Return a unique number."""
        self._state += 1
        return self._state


@dataclass(frozen=True)
class Disk:
    """A member's disk in an exploration, with its pending writes.

    Attributes:
        term, vote, entries: the durable state.
        pending: the pending writes, oldest first. They become durable in this order.
    """

    term: int = 0
    vote: str | None = None
    entries: tuple[Entry, ...] = ()
    pending: tuple[Write, ...] = ()

    def after_oldest(self) -> Disk:
        """Return the disk after the oldest pending write has become durable."""
        write = self.pending[0]
        term, vote = (self.term, self.vote) if write.term is None else (write.term, write.vote)
        entries = self.entries
        if write.entries:
            entries = entries[: write.entries[0].index - 1] + write.entries
        return Disk(term, vote, entries, self.pending[1:])

    def after_crash(self, kept: int) -> Disk:
        """Return the disk after a crash that kept the first `kept` pending writes."""
        disk = self
        for _ in range(kept):
            disk = disk.after_oldest()
        return Disk(disk.term, disk.vote, disk.entries)

    def value(self, names: Names) -> object:
        """Return the disk's state in canonical form, without write numbers: the order of the writes implies them."""
        pending = [
            (write.term, names.get(write.vote or ""), [(entry.index, *item_of(entry)) for entry in write.entries])
            for write in self.pending
        ]
        return self.term, names.get(self.vote or ""), items(self.entries), pending


def items(entries: Sequence[Entry]) -> Log:
    """Return a log's entries, reduced to the fields that affect the core's behaviour."""
    return tuple([item_of(entry) for entry in entries])


class Member:
    """One member's state in an exploration.

    Args:
        id: the member's id.
        node: the running node, or None while the member is down. The node is never shared or mutated.
        disk: the member's disk.
        drawn: see `Draws`.

    Attributes:
        log: a summary of the node's log; the same as `stored` while the member is down.
        stored: a summary of the log on disk.
        moments: the upcoming timer deadlines that affect the node's behaviour; see `_moments`.
    """

    __slots__ = ("disk", "drawn", "id", "log", "moments", "node", "stored")

    def __init__(self, id: str, node: Node | None, disk: Disk, drawn: int) -> None:
        self.id = id
        self.node = node
        self.disk = disk
        self.drawn = drawn
        if node is not None:
            node.log.writes.slowest_ms = 0  # never defer to rival candidates, so that more worlds are reachable
        self.stored = items(disk.entries)
        self.log = self.stored if node is None else items(node.log._entries)
        self.moments = [] if node is None else _moments(node)

    @property
    def leads(self) -> bool:
        return self.node is not None and self.node.leading is not None

    def value(self, names: Names) -> object:
        """Return the member's state in canonical form, with members renamed."""
        node = None if self.node is None else node_value(self.node, names)
        return names[self.id], node, self.disk.value(names), self.drawn


def started(id: str, members: tuple[str, ...], config: Config, disk: Disk, drawn: int) -> Member:
    """Return a member whose node has just started from a disk without pending writes. Its clock starts at 0.

    Raises:
        RaftError: the node rejects the content of the disk.
    """
    restored = Restored(disk.term, disk.vote, disk.entries)
    node = Node(id, Configuration(members), config, restored)
    draws = Draws(drawn)
    node.prng = draws
    node.role = Follower(node, None, node.now, node.eligibility.draw_timeout())  # same timeout on every node
    return Member(id, node, disk, draws.drawn)


def _moments(node: Node) -> list[tuple[str, int]]:
    """Return the next times at which a timer affects the node, each with the bound it counts against, if any.

    Clocks may run at any speed between inputs: a node only sees which of its timers have expired. Every node has its
    deadline. A follower also has the end of leader stickiness. A leader has two more times: when it starts granting
    votes, because it has not heard from a quorum for an election timeout, and when it steps down. The timer for a
    stalled local disk is omitted: see docs/adr/0026.
    """
    now, role, timeout_ms = node.now, node.role, node.config.election_timeout_ms
    deadline = role.deadline
    assert deadline is not None
    if isinstance(role, Leader):
        silent = max(role.quorum_heard_ms(now), role._woke_ms) + timeout_ms
        stalled = node.log.writes.waiting_since_ms
        latest = silent if stalled is None else min(silent, stalled + timeout_ms)
        moments = [("heartbeats" if at >= deadline else "", at) for at in sorted({deadline, silent})]
        moments = [moment for moment in moments if now < moment[1] <= latest]
        return [*moments, ("heartbeats", max(silent + 1, deadline))]
    moments = [("timeouts", deadline)]
    if isinstance(role, Follower) and now < role.timer_start_ms + timeout_ms < deadline:
        moments.append(("", role.timer_start_ms + timeout_ms))
    return moments
