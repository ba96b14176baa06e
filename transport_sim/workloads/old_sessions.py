"""Clients whose sessions predate their cluster, which was restored from another one (contract C1)."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from raft.machines import result_codec
from raft.machines.session_commands import HEADER_BYTES, in_session, numbers_in
from raft.machines.session_table import APPLIED, Reply

if TYPE_CHECKING:
    from raft.entries import Entry
    from transport_sim.cluster import Cluster

MAX_SESSIONS = 5
PAUSE_US = 100_000


class OldSessions:
    """Clients that repeat their last command and then send a new one, until both are answered.

    The checker knows which of these commands must be applied.

    Args:
        cluster: the new cluster.
        entries: the committed entries of the old cluster.
        went_on: called when a new command of an old session was applied.

    Attributes:
        acknowledged: the commands that succeeded, each with its result.
        refused: always empty.
        repeated: the commands that were repeated.
    """

    def __init__(self, cluster: Cluster, entries: Sequence[Entry], went_on: Callable[[], None]) -> None:
        self.acknowledged: list[tuple[bytes, object]] = []
        self.refused: list[bytes] = []
        self.repeated: set[bytes] = set()
        self._cluster = cluster
        self._went_on = went_on
        last: dict[int, tuple[int, bytes]] = {}  # session -> its highest sequence number and that command
        for entry in entries:
            numbers = numbers_in(entry.data)
            if numbers is not None and numbers[1] > last.get(numbers[0], (0, b""))[0]:
                last[numbers[0]] = (numbers[1], entry.data)
        for session in sorted(last)[-MAX_SESSIONS:]:
            sequence, data = last[session]
            self.repeated.add(data[HEADER_BYTES:])
            self._ask([data, in_session(session, sequence + 1, sequence + 1, b"old-%d" % session)])

    def _ask(self, commands: Sequence[bytes]) -> None:
        """Propose the commands one at a time, each after the previous one is answered."""

        def reply(error: Exception | None, reply: object) -> None:
            if error is not None:
                self._cluster.scheduler.after(PAUSE_US, self._ask, commands)
                return
            assert isinstance(reply, Reply)
            if reply.outcome == APPLIED:
                assert isinstance(reply.value, bytes)
                position = result_codec.decode(reply.value)
                if isinstance(position, int):  # otherwise the command was for the inner machine
                    self.acknowledged.append((commands[0][HEADER_BYTES:], position))
            if commands[1:]:
                self._ask(commands[1:])
            elif reply.outcome == APPLIED:
                self._went_on()

        leader = self._cluster.leader()
        if leader is None or not leader.propose(commands[0], reply):
            self._cluster.scheduler.after(PAUSE_US, self._ask, commands)
