"""What a replica does when its state differs from the majority's (contract M16)."""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING

from quorate.actors.log import logger
from quorate.raft.snapshot import Snapshot

if TYPE_CHECKING:
    from quorate.actors.ports import Notes
    from quorate.raft.machines.sessions import SnapshotSessionMachine
    from quorate.raft.node import Node

    from ..safety.replay_check import ReplayCheck

MAX_HEALS = 3  # within `PERIOD_MS`; then the member stops, or healing would hide a non-deterministic machine
PERIOD_MS = 3_600_000


class Healing:
    """Gives up a diverged state, so that the `Rollout` fetches the majority's.

    Attributes:
        count: how often this replica has healed.
        owes_copy: whether `keep_copy` must run before the state is replaced.
    """

    def __init__(self, node: Node, sessions: SnapshotSessionMachine, notes: Notes | None, replay: ReplayCheck) -> None:
        assert sessions.typed is not None
        self.count = 0
        self.owes_copy = False
        self._node = node
        self._sessions = sessions
        self._typed = sessions.typed
        self._notes = notes
        self._replay = replay
        self._healed_ms: deque[int] = deque(maxlen=MAX_HEALS)

    def begin(self, index: int, where: str) -> bool:
        """Start healing a state that differs at entry `index`, in the fields that `where` names.

        Return False if the replica has healed too often recently, and the member must stop instead.
        """
        now = self._node.now
        if len(self._healed_ms) == MAX_HEALS and now - self._healed_ms[0] < PERIOD_MS:
            return False
        self._healed_ms.append(now)
        self.count += 1
        self.owes_copy = self._notes is not None
        self._typed.release.diverge(index, where)
        self._replay.forget_state()
        logger.error(
            "{} has diverged from the majority as of entry {}, in {}, and takes the majority's state. Make the "
            "machine deterministic, or check this host: see Healed replica in docs/runbook.md",
            self._typed.name,
            index,
            where,
        )
        return True

    def keep_copy(self) -> None:
        """Write the diverged state to a file, for the user to examine. This runs in slices."""
        assert self._notes is not None
        name = self._typed.name
        entry = self._typed.checksums.entry
        snapshot = Snapshot(entry.index, entry.term, entry.stamp_ms, self._node.configuration)
        self.owes_copy = False
        if self._typed.release.trust.is_certain:
            return  # the leader's snapshot has replaced it already
        try:
            file = self._notes.keep_state(snapshot, self._sessions.snapshot())
        except Exception as error:  # a full disk, or a state that cannot be saved
            logger.warning("could not save the diverged state of {} for inspection; healing continues: {}", name, error)
        else:
            logger.warning("the diverged state of {} is in {}", name, file)
