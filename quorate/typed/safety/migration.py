"""Runs `migrate` on a copy before a version takes effect, because that cannot be undone (contract T4).

A member tries it once it has replayed its log, and refuses to start if it fails. Data that arrives later may still
break it, so the leader tries again just before it proposes the version. Its copy first applies the rest of its log: if
the new entry is ever committed, so are those, and the copy has met the very state that every replica will. Writes need
no fence, and a failure leaves nothing in the log that the previous release, or a corrected one, would have to replay.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import TYPE_CHECKING

from quorate.actors.errors import SchemaDiffers
from quorate.actors.log import logger
from quorate.actors.logging.stack import raised_at, users_calls
from quorate.actors.text import text_of
from quorate.raft.entries import COMMAND, Entry
from quorate.raft.machines.sessions import SessionMachine, SnapshotSessionMachine

from ..errors import WrongState
from .second_replay import isolate

if TYPE_CHECKING:
    from quorate.raft.driver.ports import Clock
    from quorate.raft.node import Node

RETRY_PAUSE = 10  # election timeouts after a failed trial; a command may have corrected the data by then
RETRY_RATIO = 100  # a trial blocks the leader, so it waits this many times as long on top of that


def migration_problem(copy: SessionMachine) -> str:
    """Move a disposable replica to its class's version; return why that fails, or ""."""
    typed, version = copy.typed, copy.version
    assert typed is not None

    def migrate() -> None:
        if typed.schema.schema is not None:
            typed.change_schema(typed.schema.adoption([]))
        version.in_force = version.newest
        version.tell()

    return _problem_of(migrate, copy) if _is_ahead(copy) else ""


def _is_ahead(sessions: SessionMachine) -> bool:
    """Whether the class has a `migrate` that is still to run."""
    assert sessions.typed is not None
    return sessions.version.in_force < sessions.version.newest and sessions.typed.migrates


def _problem_of(migrate: Callable[[], None], copy: SessionMachine) -> str:
    assert copy.typed is not None
    call = f"migrate from version {copy.version.in_force}"
    try:
        migrate()
        for _ in copy.typed.trial():
            pass
    except WrongState as error:
        return f"{call} leaves a state that cannot be saved: {str(error).rsplit(';', 1)[0]}; correct migrate"
    except Exception as error:
        calls = users_calls(error.__traceback__)
        where = raised_at(calls[0] if calls else error.__traceback__)
        return f"{call} raises {type(error).__name__}: {text_of(error)} ({where}); correct migrate, or the data"
    return ""


class Migration:
    """The trials of one member.

    Args:
        make_spare: returns a replica that has applied nothing, and that reads the log as `sessions` does.
    """

    def __init__(self, node: Node, sessions: SessionMachine, make_spare: Callable[[], SnapshotSessionMachine]) -> None:
        self._node = node
        self._sessions = sessions
        self._make_spare = make_spare
        self._is_checked = not node.log.last_index  # a new member has no state to try
        self._problem = ""  # of the last trial as leader
        self._retry_ms: int | None = None
        self._is_too_slow = False

    @property
    def is_unchecked(self) -> bool:
        """Whether `check` may yet refuse the class."""
        return not self._is_checked and _is_ahead(self._sessions)

    def check(self) -> None:
        """Try `migrate` on the state that the member has replayed; raise `SchemaDiffers` if it fails."""
        typed = self._sessions.typed
        assert typed is not None
        if self.is_unchecked and not typed.schema.accepts_any:
            copy = self._copy()
            if copy is not None and (problem := migration_problem(copy)):
                raise SchemaDiffers(typed.name, [problem])
        self._is_checked = True

    def allows(self, clock: Clock, commands: Sequence[bytes], now: int) -> bool:
        """Whether the leader may raise the version with these commands. It must propose them at once."""
        if self._is_too_slow or not _is_ahead(self._sessions):
            return True
        if self._retry_ms is not None and now < self._retry_ms:
            return False
        began_ms = clock.now_ms()
        problem = self._rehearse(commands, now)
        lasted_ms = clock.now_ms() - began_ms
        timeout_ms = self._node.config.election_timeout_ms
        if not problem:
            # Such a trial may cost the leadership, and the entry with it. If every leader tried again, none would last.
            self._is_too_slow = 2 * lasted_ms > timeout_ms
            return True
        self._retry_ms = now + RETRY_PAUSE * timeout_ms + RETRY_RATIO * lasted_ms
        if problem != self._problem:
            self._problem = problem
            version = self._sessions.version
            logger.error("{} stays at version {}, and nothing was lost: {}", version.name, version.in_force, problem)
        return False

    def _rehearse(self, commands: Sequence[bytes], now: int) -> str:
        node, log = self._node, self._node.log
        assert node.leading is not None
        copy = self._copy()
        if copy is None:
            return ""
        entries = [log.entry(index) for index in range(log.applied_index + 1, log.last_index + 1)]
        stamp_ms = node.leading.log_time_ms(now)
        for index, command in enumerate(commands, log.last_index + 1):
            entries.append(Entry(index, node.term, COMMAND, command, stamp_ms))
        return _problem_of(lambda: _apply(copy, entries), copy)

    def _copy(self) -> SessionMachine | None:
        """Return a copy of the replica; None if its state cannot be saved, which `migrate` may be meant to repair."""
        sessions = self._sessions
        assert isinstance(sessions, SnapshotSessionMachine)
        copy = self._make_spare()
        isolate(copy)
        try:
            copy.restore(sessions.snapshot())
        except Exception as error:
            logger.warning("migrate will run without a trial, because the state cannot be copied: {}", error)
            return None
        return copy


def _apply(copy: SessionMachine, entries: Iterable[Entry]) -> None:
    for entry in entries:
        if entry.kind == COMMAND:
            copy.apply(entry)
