"""Runs `migrate` on a copy before a version takes effect, because that cannot be undone (contract T4).

A member tries it once it has replayed its log, or else fetched a state, and refuses to start if it fails. Data that
arrives later may still break it, so it tries again at the switch, and the leader just before it proposes the version.

The leader's copy first applies the rest of its log: if the new entry is ever committed, so are those, and the copy has
met the very state that every replica will. Writes need no fence, and a failure leaves nothing in the log that the
previous release, or a corrected one, would have to replay.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from typing import TYPE_CHECKING

from quorate.actors.errors import SchemaDiffers
from quorate.actors.log import logger
from quorate.actors.logging.stack import raised_at, users_calls
from quorate.actors.text import text_of
from quorate.raft.entries import COMMAND, Entry
from quorate.raft.machines.sessions import SessionMachine, SnapshotSessionMachine
from quorate.raft.members.machine_versions import MAX_PAUSE

from ..errors import WrongState
from .replica_copy import ReplicaCopy

if TYPE_CHECKING:
    from quorate.raft.driver.ports import Clock
    from quorate.raft.node import Node

RETRY_PAUSE = 10  # election timeouts after a failed trial; a command may have corrected the data by then
RETRY_RATIO = 20  # a trial slows the leader down, so it waits this many times as long on top of that
STEP_MS = 20  # of copying, between other work

NEVER_RUNS = "migrate never runs, because the class is at version 1; set version = 2 to convert the state"


def migration_problem(copy: SessionMachine) -> str:
    """Move a disposable replica to its class's version; return why that fails, or ""."""
    typed = copy.typed
    version = copy.version
    assert typed is not None

    def migrate() -> None:
        if typed.schema.schema is not None:
            typed.switch(typed.offer())
            typed.change_schema(typed.schema.adoption([]))
        version.in_force = version.newest
        version.tell()

    return _problem_of(migrate, copy) if _is_ahead(copy) else ""


def _is_ahead(sessions: SessionMachine) -> bool:
    """Whether the class has a `migrate` that is still to run."""
    assert sessions.typed is not None
    return sessions.version.in_force < sessions.version.newest and sessions.typed.migrates


def _problem_of(migrate: Callable[[], None], copy: SessionMachine, is_late: Callable[[], bool] = lambda: False) -> str:
    assert copy.typed is not None
    call = f"migrate from version {copy.version.in_force}"
    try:
        migrate()
        for _ in copy.typed.trial():
            if is_late():
                break  # the trials at the start of the rollout have saved all of it
    except WrongState as error:
        return f"{call} leaves a state that cannot be saved: {str(error).rsplit(';', 1)[0]}; correct migrate"
    except Exception as error:
        calls = users_calls(error.__traceback__)
        where = raised_at(calls[0] if calls else error.__traceback__)
        return f"{call} raises {type(error).__name__}: {text_of(error)} ({where}); correct migrate, or the data"
    return ""


@dataclass
class _Trial:
    """A leader's copy, and when a poll first and last called for it."""

    copy: ReplicaCopy
    clock: Clock
    term: int
    began_ms: int
    asked_ms: int


class Migration:
    """The trials of one member. It is a duty; see `raft.driver.log_timer`.

    Args:
        make_spare: returns a replica that has applied nothing, and that reads the log as `sessions` does.
    """

    def __init__(self, node: Node, sessions: SessionMachine, make_spare: Callable[[], SnapshotSessionMachine]) -> None:
        self._node = node
        self._sessions = sessions
        self._make_spare = make_spare
        self._is_checked = not node.log.last_index  # a new member has no state to try
        self._is_tried = False
        self._timeout_ms: int = node.config.election_timeout_ms
        self._trial: _Trial | None = None
        self._problem = ""  # of the last trial as leader
        self._retry_ms: int | None = None
        self._has_stalled = False
        self._allowed = (0, 0)  # the term and the last index of the entries that the last trial has allowed
        assert sessions.typed is not None
        if sessions.typed.migrates and sessions.version.newest == 1:
            logger.warning("{}: {}", sessions.version.name, NEVER_RUNS)

    @property
    def has_failed(self) -> bool:
        """Whether this member leads, and keeps the version in force because its last trial has failed."""
        return bool(self._problem) and self._node.leading is not None and _is_ahead(self._sessions)

    @property
    def is_unchecked(self) -> bool:
        """Whether `check` may yet refuse the class."""
        return not self._is_checked and _is_ahead(self._sessions)

    @property
    def is_untried(self) -> bool:
        """Whether the class has yet to meet a state on which to try `migrate`."""
        return not self._is_tried and self._needs_trial()

    def check(self) -> None:
        """Try `migrate` on the state that the member has replayed; raise `SchemaDiffers` if it fails."""
        if self.is_unchecked and (problem := self.problem()):
            raise SchemaDiffers(self._sessions.version.name, [problem])
        self._is_checked = True

    def problem(self) -> str:
        """Try `migrate` on a copy of the state, unless that is known to be wrong; return why it fails, or ""."""
        assert self._sessions.typed is not None
        if not self._needs_trial() or self._sessions.typed.release.is_lost:
            return ""
        self._is_tried = True
        copy = self._copy()
        copy.advance()
        return migration_problem(copy.replica) if _is_usable(copy) else ""

    def _needs_trial(self) -> bool:
        typed = self._sessions.typed
        assert typed is not None
        # The code in force must start, or it could not hand its state over.
        is_exempt = (typed.release.code and not typed.release.is_foreign) or typed.schema.accepts_any
        return not is_exempt and _is_ahead(self._sessions)

    def allows(self, clock: Clock, commands: Sequence[bytes], now: int) -> bool | None:
        """Whether the leader may raise the version, by proposing these commands at once; None if it cannot say yet."""
        if not _is_ahead(self._sessions):
            return True
        if self._retry_ms is not None and now < self._retry_ms:
            return False
        if not self._node.may_propose():
            return None  # a switch comes first
        term, index = self._allowed
        if self._node.leads(term) and self._node.log.applied_index < index <= self._node.log.last_index:
            return None  # the entries of the last trial are in flight
        self._follow(now)
        if self._has_stalled and self._trial is None and not self._problem:
            # The last trial has cost the leadership. If leaders kept trying, none would last.
            logger.warning("migrate runs without a last trial, because that blocks the leader for too long")
            return True
        trial = self._trial = self._trial or _Trial(self._copy(), clock, self._node.term, now, now)
        trial.asked_ms = now
        self.settle(now)
        if trial.copy.has_work:
            return None
        self._trial = None
        with self._timed(clock):
            problem = self._rehearse(trial, commands, now) if _is_usable(trial.copy) else ""
        if not problem:
            self._problem = ""
            self._allowed = self._node.term, self._node.log.last_index + len(commands)
            return True
        self._retry_ms = now + RETRY_PAUSE * self._timeout_ms + RETRY_RATIO * (clock.now_ms() - trial.began_ms)
        if problem != self._problem:
            self._problem = problem
            version = self._sessions.version
            logger.error("{} stays at version {}, and nothing was lost: {}", version.name, version.in_force, problem)
        return False

    def _rehearse(self, trial: _Trial, commands: Sequence[bytes], now: int) -> str:
        node = self._node
        copy = trial.copy
        assert node.leading is not None
        stamp_ms = node.leading.log_time_ms(now)

        def migrate() -> None:
            copy.collect(node.log.last_index)
            copy.advance()
            for index, command in enumerate(commands, node.log.last_index + 1):
                copy.replica.apply(Entry(index, node.term, COMMAND, command, stamp_ms))

        return _problem_of(migrate, copy.replica, self._budget(trial.clock, self._timeout_ms // 4))

    def _copy(self) -> ReplicaCopy:
        assert isinstance(self._sessions, SnapshotSessionMachine)
        return ReplicaCopy(self._sessions, self._make_spare(), self._node.log)

    def _budget(self, clock: Clock, duration_ms: int) -> Callable[[], bool]:
        """Return a function that says whether the time is up. A lone member has no leadership to lose."""
        until_ms = clock.now_ms() + duration_ms
        return lambda: len(self._node.configuration.members) > 1 and clock.now_ms() > until_ms

    @contextmanager
    def _timed(self, clock: Clock) -> Iterator[None]:
        is_late = self._budget(clock, self._timeout_ms // 2)
        yield
        if is_late():
            self._has_stalled = True

    # As a duty

    def deadline(self, now: int) -> int | None:
        """Return when to continue the leader's copy."""
        if self._trial is not None:
            self._follow(now)
        return now if self._trial is not None and self._trial.copy.has_work else None

    def settle(self, now: int) -> None:
        """Take a step of the leader's copy."""
        if self._trial is not None:
            with self._timed(self._trial.clock):
                self._trial.copy.advance(self._budget(self._trial.clock, STEP_MS))

    def _follow(self, now: int) -> None:
        """Pass the applied entries on to the copy, or drop it if no poll is going to need it."""
        trial = self._trial
        if trial is None:
            return
        assert self._sessions.typed is not None
        may_decide = self._node.leads(trial.term) and self._sessions.typed.release.is_authoritative
        if may_decide and now - trial.asked_ms <= 2 * MAX_PAUSE * self._timeout_ms:
            trial.copy.collect(self._node.log.applied_index)
        else:
            trial.copy.close()
            self._trial = None


def _is_usable(copy: ReplicaCopy) -> bool:
    """A state that cannot be saved is no reason to refuse `migrate`, which may be meant to repair it."""
    if copy.error is not None:
        logger.warning("migrate will run without a trial, because the state cannot be copied: {}", copy.error)
    return copy.error is None
