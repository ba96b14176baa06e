"""What a member does once the store has a schedule, whether or not any of its processes declares one.

A receiver may fence ticks and leader-only jobs with one field, so they need the same token. The leader therefore stores
its tenure's token before its jobs start. A process that takes over a tick raises the stored token, to fence off the
previous attempt, and the leader's jobs then follow with a new tenure.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import lru_cache, partial
from typing import TYPE_CHECKING, Any, Protocol

from quorate.actors.errors import StoreFull
from quorate.actors.log import logger
from quorate.actors.runtime.timers import SystemWall
from quorate.client.dispatch import Dispatcher
from quorate.client.store.calls import AsyncKeyValueCalls
from quorate.raft.errors import NoSpace, QuorateError
from quorate.raft.machines import kv_commands, kv_ranges
from quorate.raft.members.tenure import Tenure, token_offset
from quorate.runtime.schedules import MAX_SCHEDULES, PREFIX, Progress, as_datetime

from .board import CLAIMS, REQUEST_S, RETRY_S, TOKEN, SharedToken

if TYPE_CHECKING:
    from quorate.actors.supervision.node import NodeActor
    from quorate.client.core import Core
    from quorate.member.links import MemberLinks
    from quorate.runtime.member import MemberRuntime

SURVEY_S = 3.0
OVERDUE_SURVEYS = 3  # in a row, after which a tick has waited for longer than a takeover takes

_decode = lru_cache(2 * MAX_SCHEDULES)(Progress.decode)  # most values are the same in each survey


class Owner(Protocol):
    """What a steward needs of `sharing.owner.Owner`."""

    runtime: MemberRuntime
    node: NodeActor
    tenure: Tenure | None
    has_jobs: bool
    wake: Callable[[], object]

    @property
    def can_read_store(self) -> bool: ...
    def read_store(self, query: bytes) -> Any: ...


class Steward:
    """Keeps the stored token in step with the leader's tenure, and warns of ticks that no process claims.

    It lives as long as its `Owner`.
    """

    def __init__(self, owner: Owner, core: Core[MemberLinks]) -> None:
        self._owner = owner
        self._node = owner.node
        self._loop = owner.runtime.loop
        self._calls = AsyncKeyValueCalls(Dispatcher(core, self._loop), self._loop)
        self._is_writing = False
        self._unshared: Tenure | None = None  # the last tenure whose token the store was too full to take
        self._survey_s = 0.0
        self._overdue: dict[tuple[str, Progress], int] = {}  # for each overdue tick, how many surveys have seen it

    def is_shared(self, tenure: Tenure) -> bool:
        """Whether leader-only jobs may start: the tenure's token is stored, or the store was too full to take it."""
        if not self._owner.can_read_store:
            return False
        return tenure is self._unshared or SharedToken.decode(self._get(TOKEN)).token == tenure.token

    def share_token(self) -> None:
        """Make the stored token and the tenure's agree. Call this after each batch, and when the tenure changes."""
        owner = self._owner
        node = self._node
        tenure = owner.tenure
        if tenure is None or self._is_writing or not owner.can_read_store:
            return
        stored = self._get(TOKEN)
        found = SharedToken.decode(stored)
        if found.term == node.term and (found.token == tenure.token or not owner.has_jobs):
            return
        offset = token_offset(node.root, node.term)
        token = tenure.token
        if offset < found.token <= offset + node.applied_index:  # otherwise it is not from this cluster's log
            if owner.has_jobs and found.token > token:
                tenure.end()
                owner.wake()
                return
            if not owner.has_jobs and (found.token > token or self._list(CLAIMS)):
                token = found.token  # a greater one would only interrupt the running ticks
        self._is_writing = True
        self._loop.spawn(partial(self._write, tenure, stored, SharedToken(token, node.term)))

    def survey(self, *, is_ready: bool) -> None:
        """Warn of each tick that is due, and that no process claims. Call this often."""
        if not is_ready or not self._owner.can_read_store:
            self._overdue = {}
            return
        if self._loop.now_s() < self._survey_s:
            return
        self._survey_s = self._loop.now_s() + SURVEY_S
        now_ms = SystemWall().wall_ms()
        stored = [(name, _decode(value)) for name, value in self._list(PREFIX).items()]
        due = [(name, each) for name, each in stored if each is not None and each.next_ms <= now_ms]
        unclaimed = [(name, each) for name, each in due if self._get(CLAIMS + name.encode()) is None]
        self._overdue = {each: self._overdue.get(each, 0) + 1 for each in unclaimed}
        for (name, progress), surveys in self._overdue.items():
            if surveys == OVERDUE_SURVEYS:
                logger.warning(
                    "the schedule {0!r} was due at {1}, but no process that declares it has claimed it; check their "
                    "logs and clocks; if it was removed, delete the key {2!r}",
                    name,
                    as_datetime(progress.next_ms).isoformat(),
                    f"quorate/schedules/{name}",
                )

    async def _write(self, tenure: Tenure, stored: bytes | None, shared: SharedToken) -> None:
        try:
            await self._calls.cas(TOKEN, stored, shared.encode(), REQUEST_S)
        except QuorateError as error:
            if isinstance(error, StoreFull | NoSpace):
                self._unshared = tenure
            await self._loop.sleep(RETRY_S)
        self._is_writing = False
        self._owner.wake()

    def _get(self, key: bytes) -> bytes | None:
        value: bytes | None = self._owner.read_store(kv_commands.get(key))
        return value

    def _list(self, prefix: bytes) -> dict[str, bytes]:
        _, items, _ = self._owner.read_store(kv_ranges.between(prefix, kv_ranges.after_prefix(prefix), MAX_SCHEDULES))
        return {key.removeprefix(prefix).decode(errors="replace"): value for key, value, *_ in items}
