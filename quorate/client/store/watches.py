"""Watches: every change to a key, in order, exactly once."""

from __future__ import annotations

from collections import deque
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from typing import Self

from quorate.actors.client.blocking_query import Waiter
from quorate.actors.client.deadline import Deadline
from quorate.actors.errors import CommandRefused, Compacted
from quorate.actors.runtime.loop import run
from quorate.raft.errors import RaftError
from quorate.raft.machines import kv_history
from quorate.raft.machines.kv import COMPACTED, INVALID, Result


@dataclass(frozen=True)
class Event:
    """A change to a key.

    Attributes:
        revision: unique to this change; later changes have higher revisions.
        value: the new value; None if the key was deleted or its lease ended.
        previous: the value before the change; None if the key was absent, or the watch was created without
            `previous=True`. A mirror always sets it.
        last: whether this is the watch's last event from one atomic step: a single write, a transaction, a batch, a
            prefix deletion or the end of a lease. None if that is unknown, because release 0.1 made the change.

    Events compare equal if their revisions, keys and values do.
    """

    revision: int
    key: bytes
    value: bytes | None
    previous: bytes | None = field(default=None, compare=False)
    last: bool | None = field(default=None, compare=False)


MAX_AHEAD = 1000
"""Largest distance of a watch's first revision ahead of the store; beyond it, the revision is from another cluster."""

LOOK_S = 60.0
"""Time without an answer after which a watch checks that the store can still reach its revision."""

RETRY_S = 1.0
"""Time until the next check if a check got no answer."""

CHECK_S = 5.0
"""Timeout of one check."""


class RestoreDetector:
    """Detects a watch that waits for revisions lost when the cluster was restored from a backup (contract M14).

    A member cannot detect this, because it may just be lagging, so the watch checks the revision with a linearizable
    read.

    Args:
        begin: the first revision that the watch wants.
        newest: the store's revision when the watch started.
        ask: returns the store's current revision, given a timeout.
    """

    def __init__(self, begin: int, newest: int, ask: Callable[[float], Awaitable[int]]) -> None:
        ahead = max(begin - newest - 1, 0)
        self._ask = ask
        self._allowed = ahead if ahead <= MAX_AHEAD else 0
        self._due = Deadline(LOOK_S if ahead == self._allowed else 0.0)
        self._is_certain = False

    @property
    def due_s(self) -> float:
        """The seconds until the next check."""
        return self._due.left_s

    def reached(self) -> None:
        """Postpone the next check, because the store has answered the watch."""
        self._due = Deadline(LOOK_S)

    def note_replacement(self) -> None:
        """Make the next check that gets an answer raise, because the watch's revisions are another cluster's."""
        self._is_certain = True
        self._due = Deadline(0.0)

    async def check(self, revision: int, timeout: float | None) -> None:
        """Check that the store can reach a revision. If it does not answer in time, the next call tries again.

        Raises:
            Compacted: the store cannot reach the revision.
        """
        try:
            newest = await self._ask(CHECK_S if timeout is None else min(timeout, CHECK_S))
        except RaftError:
            return
        if self._is_certain or revision > newest + 1 + self._allowed:
            raise Compacted(revision, newest + 1)
        self._due = Deadline(LOOK_S)


class BaseWatch:
    """The logic of `Watch` and `AsyncWatch`. `check` raises if the client is closed or used from the wrong thread."""

    def __init__(
        self,
        waiter: Waiter,
        check: Callable[[], object],
        key: bytes,
        is_prefix: bool,
        revision: int,
        detector: RestoreDetector,
        previous: bool = False,
    ) -> None:
        self._waiter = waiter
        self._check = check
        self._key = key
        self._is_prefix = is_prefix
        self._revision = revision
        self._detector = detector
        self._flags = kv_history.DETAILED | (kv_history.PREVIOUS if previous else 0)
        self._events: deque[Event] = deque()

    @property
    def revision(self) -> int:
        """The `from_revision` at which a new watch can resume: all earlier events have been returned."""
        return self._events[0].revision if self._events else self._revision

    async def take(self, timeout: float | None) -> Event | None:
        """Return the next event; None after `timeout` seconds or once the watch is closed.

        Raises:
            Compacted: the store no longer has the changes since `revision`, or was restored from an older backup.
            CommandRefused: the watch asked for previous values of changes that release 0.1 made.
            NotWatchable: the members' state machine does not support watches.
            Overloaded, TooManyReads: every member has too many watches.
        """
        self._check()
        deadline = None if timeout is None else Deadline(timeout)
        while not self._events:
            if not self._detector.due_s:
                await self._detector.check(self._revision, None if deadline is None else deadline.left_s)
            query = kv_history.changes(self._key, self._is_prefix, self._revision, self._flags)
            due_s = self._detector.due_s or RETRY_S
            left_s = due_s if deadline is None else min(deadline.left_s, due_s)
            result: Result | None = None
            try:
                result = await self._waiter.answer(query, left_s)
            except Compacted:  # see `Core.store_waiter`
                self._check()
                self._detector.note_replacement()
            if result is None:
                if self._waiter.closed or (deadline is not None and not deadline.left_s):
                    return None
                continue
            if result.outcome == INVALID:
                raise CommandRefused(str(result.problem))
            self._detector.reached()
            if result.outcome == COMPACTED:
                raise Compacted(self._revision, result.value)
            self._revision, changes = result.value
            self._events.extend(Event(*change) for change in changes)
        return None if self._waiter.closed else self._events.popleft()

    def close(self) -> None:
        """Close the watch, which ends any iteration over it. Calling it again does nothing."""
        self._waiter.close()
        self._events.clear()


class Watch(BaseWatch):
    """An iterator over the changes to a key or prefix, which ends when the watch is closed. Create one with `watch`.

    It reports each committed change once and in order, across reconnects, leader changes and restarts. Only one caller
    may wait for events at a time; any caller may call `close`.
    """

    def next(self, timeout: float | None = None) -> Event | None:
        """Return the next event; None on timeout or once the watch is closed. Raises the errors of `take`."""
        return run(self.take(timeout))

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> Event:
        event = None if self._waiter.closed else self.next()
        if event is None:
            raise StopIteration
        return event

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class AsyncWatch(BaseWatch):
    """A `Watch` for asyncio. Cancelling a waiting task loses no event: the next call returns it."""

    async def next(self, timeout: float | None = None) -> Event | None:
        """Return the next event; None on timeout or once the watch is closed. Raises the errors of `take`."""
        return await self.take(timeout)

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Event:
        event = None if self._waiter.closed else await self.take(None)
        if event is None:
            raise StopAsyncIteration
        return event

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        self.close()
