"""Takes snapshots that are discarded, to show early whether a real one would fail (contract T5).

The feature level does not rise before one has succeeded, nor while anything else would make the next level fail.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

from quorate.actors.log import logger

if TYPE_CHECKING:
    from quorate.raft.driver.sliced_work import SlicedWork
    from quorate.raft.driver.snapshot_schedule import SnapshotScheduler
    from quorate.raft.machines.sessions import SessionMachine
    from quorate.raft.node import Node

    from ..releases.rollout import Rollout
    from .replay_check import ReplayCheck
    from .unsaveable import Unsaveable

TRIAL_MS = 2000  # from a write until the next trial
TRIAL_BYTES = 1 << 16  # the pause grows by `TRIAL_MS` for this much state, which keeps the cost near 0.1 % of a core


class TrialSnapshots:
    """One member's trials. It is a duty; see `raft.driver.log_timer`.

    Args:
        oversize: why the class's schema does not fit into an entry, or "".
    """

    def __init__(
        self,
        node: Node,
        sessions: SessionMachine,
        scheduler: SnapshotScheduler,
        work: SlicedWork,
        replay: ReplayCheck,
        rollout: Rollout,
        unsaveable: Unsaveable,
        oversize: str,
    ) -> None:
        assert sessions.typed is not None
        self._node = node
        self._typed = sessions.typed
        self._state = sessions.state
        self._scheduler = scheduler
        self._work = work
        self._replay = replay
        self._rollout = rollout
        self._unsaveable = unsaveable
        self._oversize = oversize
        self._trial: Iterator[bytes] | None = None
        self._due_ms: int | None = None
        self._size_bytes = 0
        self._tried_index = 0
        self._is_saveable = None if node.log.last_index else True  # None until the first trial
        self._hold_level()

    @property
    def is_running(self) -> bool:
        """Whether a trial has begun and not ended."""
        return self._trial is not None

    @property
    def level_problem(self) -> str:
        """What keeps the feature level from rising until the user acts, or ""."""
        if self._replay.has_skipped:
            return f"the replay of {self._typed.name} has skipped a call that its class cannot run"
        if self._is_saveable is False:
            return self._unsaveable.problem or f"the state of {self._typed.name} cannot be saved"
        return self._oversize

    def begin(self) -> None:
        """Begin the trials, because the replay has ended. The first is due at once if the level waits for it."""
        self._due_ms = self._node.now if self._node.features.is_held else None

    def abandon(self) -> None:
        """Drop the trial in progress, because the state is replaced."""
        self._trial = None

    def deadline(self, now: int) -> int | None:
        """Return when to begin a trial, or to encode its next piece."""
        if self._replay.is_replaying:
            return None
        if self._scheduler.failure is not None:
            self._unsaveable.record(self._scheduler.failure)
        if self._due_ms is None and self._node.log.applied_index != self._tried_index:
            size_bytes = max(self._size_bytes, self._scheduler.size_bytes)
            self._due_ms = now + TRIAL_MS * (1 + size_bytes // TRIAL_BYTES)
        return None if self._work.is_busy else self._due_ms

    def settle(self, now: int) -> None:
        """Begin a trial, or encode its next piece. If a switch or a stop is pressed, drop the checks of the state."""
        has_checks = self._due_ms is not None or self._state.is_running
        if has_checks and self._rollout.is_pressed and not self._work.is_busy:
            self._state.cancel()
            self._trial = self._due_ms = None
            self._tried_index = 0
        if self._due_ms is None or self._due_ms > now or self._work.is_busy:
            return
        if self._trial is not None:
            self._advance()
            return
        self._tried_index = self._node.log.applied_index
        self._due_ms = None
        if self._node.snapshots.restoring is None and self._typed.release.trust.is_certain:
            self._trial = self._typed.trial()
            self._size_bytes = 0
            self._due_ms = now
            self._work.begin(self._advance)  # the first step captures the state

    def _advance(self) -> None:
        assert self._trial is not None
        try:
            self._size_bytes += len(next(self._trial))
            return
        except StopIteration:
            self._is_saveable = True
        except Exception as error:
            if self._is_saveable is not False:
                logger.error("the state cannot be saved, so backups fail and the feature level cannot rise: {}", error)
            self._is_saveable = False
            self._unsaveable.record(error)
        self._trial = self._due_ms = None
        self._hold_level()

    def _hold_level(self) -> None:
        node = self._node
        can_rise = node.configuration.feature_level < node.config.feature_level
        node.features.is_held = can_rise and (node.is_stand_in or bool(self.level_problem) or self._is_saveable is None)
