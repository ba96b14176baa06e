"""Watches of the key-value store: every change of a key, in order, none lost and none reported twice."""

from __future__ import annotations

from collections import deque
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Self

from actors.arguments import as_bytes
from actors.client.blocking_query import Waiter
from actors.client.deadline import Deadline
from actors.errors import CommandRefused, Compacted
from actors.runtime.loop import run
from raft.errors import RaftError
from raft.machines import kv_history, kv_ranges, kv_transactions
from raft.machines.kv import COMPACTED, INVALID, Result
from raft.machines.kv_commands import OutOfBounds

from .kv_access import KeyValueAccess


@dataclass(frozen=True)
class Event:
    """One change of a key.

    Attributes:
        revision: the number of the change. Each change has its own, and later changes have higher ones.
        key: the key that changed.
        value: its new value; None if the key was deleted, or its lease ended.
    """

    revision: int
    key: bytes
    value: bytes | None


MOST_AHEAD = 1000
"""Largest distance of a watch's first revision ahead of the store; beyond it, the revision is from another cluster."""

LOOK_S = 60.0
"""Time without an answer after which a watch checks that the store can still reach its revision."""

RETRY_S = 1.0
"""Time until the next check if a check got no answer."""

NO_KEYS = kv_ranges.between(b"", b"", 1)
"""A query that returns only the revision of the store."""

CHECK_S = 5.0
"""Longest time for one such query."""


class Reach:
    """Detects a watch that waits for revisions which only a lost cluster had (contract M14).

    A node cannot detect this, because it may just be behind. So the watch asks for the revision of the store by a
    linearizable read.

    Args:
        begin: the first revision that the watch wants.
        newest: the revision of the store when the watch began.
        ask: returns the current revision of the store, within a timeout in seconds.
    """

    def __init__(self, begin: int, newest: int, ask: Callable[[float], Awaitable[int]]) -> None:
        ahead = max(begin - newest - 1, 0)
        self._ask = ask
        self._allowed = ahead if ahead <= MOST_AHEAD else 0
        self._due = Deadline(LOOK_S if ahead == self._allowed else 0.0)

    @property
    def due_s(self) -> float:
        """The seconds until the next check."""
        return self._due.left_s

    def reached(self) -> None:
        """Postpone the next check, because the store has answered the watch."""
        self._due = Deadline(LOOK_S)

    async def check(self, revision: int, timeout: float | None) -> None:
        """Check that the store can reach a revision. If it does not answer in time, the next call tries again.

        Raises:
            Compacted: the store cannot reach the revision.
        """
        try:
            newest = await self._ask(CHECK_S if timeout is None else min(timeout, CHECK_S))
        except RaftError:
            return
        if revision > newest + 1 + self._allowed:
            raise Compacted(revision, newest + 1)
        self._due = Deadline(LOOK_S)


class Changes:
    """The changes of one key, or of all keys with a prefix, one at a time.

    The watch continues where it was after a lost connection, a change of leader or a restart of nodes. It reports only
    committed changes. Only one greenlet or task may wait for events at a time; any may call `close`.

    Args:
        waiter: sends the blocking queries.
        check: raises an error if the cluster is closed, or this is the wrong thread.
        key: the key or the prefix.
        is_prefix: whether `key` is a prefix.
        revision: the first revision that is wanted.
        reach: checks that the store can reach this revision.
    """

    def __init__(
        self,
        waiter: Waiter,
        check: Callable[[], object],
        key: bytes,
        is_prefix: bool,
        revision: int,
        reach: Reach,
    ) -> None:
        self._waiter = waiter
        self._check = check
        self._key = key
        self._is_prefix = is_prefix
        self._revision = revision
        self._reach = reach
        self._events: deque[Event] = deque()

    @property
    def revision(self) -> int:
        """The revision from which a later watch can continue: all events before it were taken."""
        return self._events[0].revision if self._events else self._revision

    async def take(self, timeout: float | None) -> Event | None:
        """Wait for the next event, and return it.

        Args:
            timeout: seconds, 0 or more; no limit when None.

        Returns:
            The event, or None if the time is up or the watch is closed.

        Raises:
            Compacted: the store no longer keeps the changes from `revision` on; or the cluster was restored from a
                backup and never had them.
            NotWatchable: the state machine of the nodes does not support watches.
            Overloaded, TooManyReads: every node has too many pending watches.
            InvalidConfig: the timeout is not a number of seconds.
            ClusterClosed, ClientClosed: the cluster or the client is closed.
            WrongThread: another thread created the client or cluster.
        """
        self._check()
        deadline = None if timeout is None else Deadline(timeout)
        while not self._events:
            if not self._reach.due_s:
                await self._reach.check(self._revision, None if deadline is None else deadline.left_s)
            query = kv_history.changes(self._key, self._is_prefix, self._revision)
            due_s = self._reach.due_s or RETRY_S
            left_s = due_s if deadline is None else min(deadline.left_s, due_s)
            result: Result | None = await self._waiter.answer(query, left_s)
            if result is None:
                if self._waiter.closed or (deadline is not None and not deadline.left_s):
                    return None
                continue
            self._reach.reached()
            if result.outcome == COMPACTED:
                raise Compacted(self._revision, result.value)
            if result.outcome == INVALID:
                raise CommandRefused(str(result.problem))
            self._revision, changes = result.value
            self._events.extend(Event(*change) for change in changes)
        return None if self._waiter.closed else self._events.popleft()

    def close(self) -> None:
        """End the watch. An iteration over it ends, too. It may be called again."""
        self._waiter.close()
        self._events.clear()


class Watch(Changes):
    """The changes of one key, or of all keys with a prefix, as an iterator that ends when the watch is closed.

    `WatchCalls.watch` returns it. It continues after a lost connection, a change of leader or a restart of nodes, and
    reports each committed change once. Only one greenlet may wait for events at a time; any may call `close`.
    """

    def next(self, timeout: float | None = None) -> Event | None:
        """Wait for the next event, and return it; None if the time is up or the watch is closed. See `Changes.take`."""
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


class WatchCalls(KeyValueAccess):
    """The call that watches keys."""

    def watch(
        self,
        key: bytes | str | None = None,
        *,
        prefix: bytes | str | None = None,
        from_revision: int | None = None,
        timeout: float = 5.0,
    ) -> Watch:
        """Return an iterator over the changes of one key, or of all keys with a prefix.

            with client.watch(prefix="jobs/") as watch:
                for event in watch:
                    print(event.revision, event.key, event.value)

        The iterator waits for each change, without a limit; `Watch.next` takes a timeout. The store counts revisions
        only from its first watch, transaction or lease on. Earlier changes have no revision of their own.

        Args:
            key: the key to watch, 1 to 1024 bytes. Give either `key` or `prefix`.
            prefix: the first bytes of the keys to watch, 0 to 1024 bytes.
            from_revision: the first revision that is wanted, 1 or more; only changes after this call when None.
            timeout: seconds, 0 or more, to find out the current revision. It does not limit the watch.

        Raises:
            OutOfBounds: neither or both of `key` and `prefix` are given, or an argument is out of its bounds.
            InvalidConfig, Unavailable, OutcomeUnknown, NotKeyValue, ClusterClosed, ClientClosed: as for `put`; there is
                no watch.
        """
        wanted, is_prefix = wanted_of(key, prefix, from_revision)
        deadline = Deadline(timeout)
        newest = run(self._newest(deadline.left_s))
        if not newest:  # the store counts no revisions yet; any transaction makes it begin
            _, newest, _ = self._command(kv_transactions.encode([], [], []), deadline.left_s).value
        begin = newest + 1 if from_revision is None else from_revision
        reach = Reach(begin, newest, self._newest)
        return Watch(self.waiter(deadline.left_s), self._check_key_value, wanted, is_prefix, begin, reach)

    async def _newest(self, timeout: float) -> int:
        """Return the revision of the store; 0 if it counts no revisions yet."""
        revision: int = self._query(NO_KEYS, timeout).value[0]
        return revision


def wanted_of(key: bytes | str | None, prefix: bytes | str | None, from_revision: int | None) -> tuple[bytes, bool]:
    """Return the key or prefix to watch, and whether it is a prefix; raise `OutOfBounds` as `WatchCalls.watch` does."""
    if (key is None) == (prefix is None):
        raise OutOfBounds("key", "given twice" if key is not None else "not given", "given, or else a prefix")
    is_prefix = key is None
    wanted = as_bytes("key", prefix if key is None else key)
    kv_history.changes(wanted, is_prefix, 1 if from_revision is None else from_revision)  # raises if one is invalid
    return wanted, is_prefix
