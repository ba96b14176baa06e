"""Tries `migrate` on a copy of the state before a version takes effect, because that cannot be undone (contract T4).

There are three such *trials*, because data that arrives after one of them may still break `migrate`:

1. Each member runs one when it has replayed its log or fetched a state, and refuses to start if that fails.
2. It runs another at the switch to its code.
3. The leader runs the last one just before it proposes the new version.

For the last trial, the leader's copy first applies the rest of the log, including uncommitted entries. If the version's
entry is ever committed, so are those, and the copy has seen exactly the state that every replica will migrate. So
writes need not stop during the trial. A failure leaves nothing in the log that the previous release, or a corrected
one, would have to replay.

The copies are made and freed in slices. `migrate` itself cannot pause, because other work would see a half-changed
state.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import closing
from dataclasses import dataclass
from typing import TYPE_CHECKING

from quorate.actors.errors import SchemaDiffers
from quorate.actors.log import logger
from quorate.actors.logging.stack import raised_at, users_calls
from quorate.actors.runtime import slices
from quorate.actors.text import text_of
from quorate.raft.entries import COMMAND, Entry
from quorate.raft.machines.sessions import SessionMachine, SnapshotSessionMachine
from quorate.raft.members.poll import MAX_PAUSE

from ..errors import WrongState
from .replica_copy import ReplicaCopy
from .spare_work import SpareWork

if TYPE_CHECKING:
    from quorate.raft.driver.ports import Clock
    from quorate.raft.driver.sliced_work import SlicedWork
    from quorate.raft.node import Node

RETRY_PAUSE = 10  # election timeouts after a failed trial; a command may have corrected the data by then
RETRY_RATIO = 20  # a trial slows the leader down, so it waits this many times as long on top of that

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
        _try_to_save(copy)

    return _problem_of(migrate, copy) if _is_ahead(copy) else ""


def _is_ahead(sessions: SessionMachine) -> bool:
    """Whether the class has a `migrate` that is still to run."""
    assert sessions.typed is not None
    return sessions.version.in_force < sessions.version.newest and sessions.typed.migrates


def _try_to_save(copy: SessionMachine) -> None:
    assert copy.typed is not None
    for _ in copy.typed.trial():
        pass


def _problem_of(migrate: Callable[[], None], copy: SessionMachine) -> str:
    call = f"migrate from version {copy.version.in_force}"
    try:
        migrate()
    except WrongState as error:
        return f"{call} leaves a state that cannot be saved: {str(error).rsplit(';', 1)[0]}; correct migrate"
    except Exception as error:
        calls = users_calls(error.__traceback__)
        where = raised_at(calls[0] if calls else error.__traceback__)
        return f"{call} raises {type(error).__name__}: {text_of(error)} ({where}); correct migrate, or the data"
    return ""


@dataclass
class _Trial:
    """The leader's copy of the state, with the times at which `Migration.allows` first and last asked for it."""

    copy: ReplicaCopy
    term: int
    began_ms: int
    asked_ms: int


class Migration:
    """Runs one member's trials of `migrate`. It is a duty; see `raft.driver.log_timer`.

    Args:
        make_spare: returns a replica that has applied nothing, and that reads the log as `sessions` does.
    """

    def __init__(
        self, node: Node, sessions: SessionMachine, make_spare: Callable[[], SnapshotSessionMachine], work: SlicedWork
    ) -> None:
        self._work = work
        self._node = node
        self._sessions = sessions
        self._make_spare = make_spare
        self._is_checked = not node.log.last_index  # a new member has no state to try
        self._is_tried = False
        self._timeout_ms: int = node.config.election_timeout_ms
        self._trial: _Trial | None = None
        self._spare_work = SpareWork()  # on the leader's copy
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
        """Whether `migrate` needs a trial, and has not had one yet."""
        return not self._is_tried and self._needs_trial()

    def check(self) -> None:
        """Try `migrate` on the state that the member has replayed; raise `SchemaDiffers` if it fails."""
        if self.is_unchecked and (problem := self.problem()):
            raise SchemaDiffers(self._sessions.version.name, [problem])
        self._is_checked = True

    def problem(self) -> str:
        """Try `migrate` on a copy of the state, unless that is known to be wrong; return why it fails, or "".

        This and `check` must run in `work`.
        """
        assert self._sessions.typed is not None
        release = self._sessions.typed.release
        if not self._needs_trial() or release.trust.is_lost:
            return ""
        copy = self._copy()
        try:
            copy.capture()
            copy.catch_up()
            problem = migration_problem(copy.replica) if _is_usable(copy) else ""
        finally:
            copy.discard()
        if problem and self._sessions.typed.release.trust.is_lost:
            return ""  # the state was contradicted during a pause
        self._is_tried = True
        return problem

    def _needs_trial(self) -> bool:
        typed = self._sessions.typed
        assert typed is not None
        # Never refuse the code in force: it must start, so that it can hand its state to a corrected release.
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
        if self._has_stalled and not self._problem:
            # The previous trial blocked this member long enough to cost it the leadership. If every leader tried again,
            # each would be deposed before it could propose the version.
            logger.warning(
                "migrate runs without a last trial on the latest state, because the previous trial blocked the leader "
                "for too long; in later releases keep migrate short, and convert many records with a command instead, "
                "a few thousand at each call"
            )
            return True
        trial = self._ready_trial(now)
        if trial is None:
            return None
        problem = self._rehearse(trial.copy, clock, commands, now) if _is_usable(trial.copy) else ""
        self._end_trial()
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

    def _ready_trial(self, now: int) -> _Trial | None:
        """Begin or continue the leader's trial, and return it if its copy has caught up."""
        if self._trial is None:
            if self._work.is_busy or self._spare_work.is_busy:
                return None
            self._trial = _Trial(self._copy(), self._node.term, now, now)
            self._work.begin(self._trial.copy.capture)
        self._trial.asked_ms = now
        self.settle(now)
        return None if self._work.is_busy or self._spare_work.is_busy else self._trial

    def _rehearse(self, copy: ReplicaCopy, clock: Clock, commands: Sequence[bytes], now: int) -> str:
        """Apply the rest of the log and then `commands` to the copy; return why that fails, or "".

        This must not pause, or the leader could append entries that the copy has not seen before it proposes the
        commands.
        """
        node = self._node
        assert node.leading is not None
        stamp_ms = node.leading.log_time_ms(now)
        began_ms = clock.now_ms()
        has_followers = len(node.configuration.members) > 1  # a lone member has no leadership to lose

        def begin_slice() -> Callable[[], bool]:
            until_ms = clock.now_ms() + self._timeout_ms // 4
            return lambda: has_followers and clock.now_ms() > until_ms

        def migrate() -> None:
            assert copy.replica.typed is not None
            copy.collect(node.log.last_index)
            copy.catch_up()
            copy.replica.typed.keep_dropped_data()
            for index, command in enumerate(commands, node.log.last_index + 1):
                copy.replica.apply(Entry(index, node.term, COMMAND, command, stamp_ms))
            with closing(slices.steps(lambda: _try_to_save(copy.replica), begin_slice)) as steps:
                next(steps, None)  # one slice must do; the trial at the seal has saved the whole state

        problem = _problem_of(migrate, copy.replica)
        self._has_stalled |= has_followers and clock.now_ms() - began_ms > self._timeout_ms // 2
        return problem

    def _end_trial(self) -> None:
        self._spare_work.cancel()
        if self._trial is not None:
            self._spare_work.begin(self._trial.copy.discard, self._work.slicer)
            self._trial = None

    def close(self) -> None:
        """Free the leader's copy at once, because the node stops."""
        trial = self._trial
        self._end_trial()
        if trial is not None:
            trial.copy.discard()

    def _copy(self) -> ReplicaCopy:
        assert isinstance(self._sessions, SnapshotSessionMachine)
        return ReplicaCopy(self._sessions, self._make_spare(), self._node.log)

    # As a duty

    def deadline(self, now: int) -> int | None:
        """Return when to continue the leader's copy."""
        if self._trial is not None:
            self._follow(now)
        if self._spare_work.is_busy:
            return self._spare_work.deadline(now)
        return now if self._trial is not None and self._trial.copy.is_behind else None

    def settle(self, now: int) -> None:
        """Work on the leader's copy for one slice."""
        if not self._spare_work.is_busy and self._trial is not None and self._trial.copy.is_behind:
            self._spare_work.begin(self._trial.copy.catch_up, self._work.slicer)
        self._spare_work.advance(now)

    def _follow(self, now: int) -> None:
        """Queue the newly applied entries for the leader's copy, or end the trial if its result is no longer needed."""
        trial = self._trial
        if trial is None:
            return
        assert self._sessions.typed is not None
        may_decide = self._node.leads(trial.term) and self._sessions.typed.release.trust.is_authoritative
        if may_decide and now - trial.asked_ms <= 2 * MAX_PAUSE * self._timeout_ms:
            trial.copy.collect(self._node.log.applied_index)
        else:
            self._end_trial()


def _is_usable(copy: ReplicaCopy) -> bool:
    """Whether the state could be copied; log a warning if not.

    The caller then skips the trial rather than refuse the release, because `migrate` may be meant to repair that state.
    """
    if copy.error is not None:
        logger.warning("migrate will run without a trial, because the state cannot be copied: {}", copy.error)
    return copy.error is None
