"""An in-memory cluster of core actors without any latency, for measuring replication alone."""

from __future__ import annotations

from collections import deque
from typing import Any

from .copies import Copy

TURN_MS = 1
ELECTED_WITHIN_MS = 60_000


class Member:
    """One actor with minimal implementations of all its ports, which only count messages, commands and events."""

    def __init__(self, copy: Copy, id: str, ids: tuple[str, ...], seed: int, level: int | None) -> None:
        self.level = level
        self.now = self.events = self.sent = self.applied = 0
        self.mailbox: deque[object] = deque()
        self.others: dict[str, Member] = {}
        self._alarm = 0
        actor = copy.module("driver.actor")
        self._persisted, self._tick = actor.Persisted, actor.Tick
        node = copy.module("node").Node(id, copy.module("membership").Configuration(ids), seed=seed)
        self.actor: Any = actor.RaftActor(node, self, self, self, self, self, self)

    def turn(self, now: int) -> None:
        """Handle all messages in the mailbox."""
        self.now = now
        if self._alarm <= now:
            self._alarm = 1 << 62
            self.mailbox.append(self._tick())
        if self.mailbox:
            receive = self.actor.on_receive
            while self.mailbox:
                receive(self.mailbox.popleft())
            self.actor.on_drained()

    # The ports

    def now_ms(self) -> int:
        return self.now

    def set(self, deadline_ms: int) -> None:
        self._alarm = deadline_ms

    def send(self, messages: list[tuple[str, object]]) -> None:
        self.sent += len(messages)
        for receiver, message in messages:
            self.others[receiver].mailbox.append(message)

    def write(self, write: Any) -> None:
        self.mailbox.append(self._persisted(write.number))

    def apply(self, entry: object) -> None:
        self.applied += 1

    def observe(self, event: object) -> None:
        self.events += 1


class Replication:
    """A cluster of the core `copy` that has elected a leader, with observers at event level `level`."""

    def __init__(self, copy: Copy, nodes: int, level: int | None) -> None:
        ids = tuple(f"n{number}" for number in range(nodes))
        self._members = [Member(copy, id, ids, seed, level) for seed, id in enumerate(ids)]
        self._propose = copy.module("driver.actor").Propose
        self._now = 0
        self._answers = 0
        for member in self._members:
            member.others = dict(zip(ids, self._members, strict=True))
            member.actor.on_start()
        while not any(member.actor.node.role.name == "leader" for member in self._members):
            self._turn()
            assert self._now < ELECTED_WITHIN_MS, "no leader was elected"
        self._leader = next(member for member in self._members if member.actor.node.role.name == "leader")
        while self._leader.actor.node.log.applied_index == 0:
            self._turn()

    def run(self, commands: int, in_flight: int) -> None:
        """Replicate `commands` commands, `in_flight` at a time."""
        for first in range(0, commands, in_flight):
            last = min(commands, first + in_flight)
            for _ in range(first, last):
                self._leader.mailbox.append(self._propose(b"command", self._answered))
            while self._answers < last:
                self._turn()

    @property
    def work(self) -> tuple[int, int, int]:
        """The work of the cluster: elapsed milliseconds, sent messages, applied commands."""
        members = self._members
        return self._now, sum(member.sent for member in members), sum(member.applied for member in members)

    @property
    def events(self) -> int:
        return sum(member.events for member in self._members)

    def _answered(self, error: Exception | None, result: object) -> None:
        assert error is None, error
        self._answers += 1

    def _turn(self) -> None:
        self._now += TURN_MS
        for member in self._members:
            member.turn(self._now)
