"""The keys through which processes share their schedules. Any client can write them, so invalid values count as absent.

quorate/schedules/NAME          a `Progress`
quorate/scheduler/claims/NAME   the `holder` of the running tick, under its lease
quorate/scheduler/offers/ID     an `Offer`
quorate/scheduler/token         the `SharedToken`
"""

from __future__ import annotations

import json
from collections.abc import Callable
from contextlib import suppress
from typing import NamedTuple

from quorate.actors.log import logger
from quorate.client.store.calls import AsyncKeyValueCalls
from quorate.client.store.transactions import AsyncTransaction
from quorate.raft.errors import QuorateError
from quorate.raft.machines.kv_commands import SCHEDULE_CLAIMS
from quorate.runtime.schedules import PREFIX, Progress

ALL = b"quorate/schedule"
CLAIMS = SCHEDULE_CLAIMS
OFFERS = b"quorate/scheduler/offers/"
TOKEN = b"quorate/scheduler/token"

REQUEST_S = 5.0
RETRY_S = 0.5
MAX_TOKEN = 2**53


class SharedToken(NamedTuple):
    """The fencing token of all ticks. While there are leader-only jobs, it is theirs.

    Attributes:
        term: the term whose leader has confirmed it, or 0.
    """

    token: int = 0
    term: int = 0

    def encode(self) -> bytes:
        return b"%020d %020d" % self  # fixed width, so that even a full store accepts an update

    @classmethod
    def decode(cls, value: bytes | None) -> SharedToken:
        with suppress(ValueError):
            token, term = map(int, (value or b"").split()[:2])
            if 0 <= token < MAX_TOKEN:
                return cls(token, term)
        return cls()


class Offer(NamedTuple):
    """A process's offer to run schedules. Of two offers, the greater is preferred.

    Attributes:
        is_eager: False if the process should run them only when no other does.
    """

    is_eager: bool
    started_ms: int
    key: bytes
    names: frozenset[str]

    def encode(self) -> bytes:
        fields = {"is_eager": self.is_eager, "started_ms": self.started_ms, "names": sorted(self.names)}
        return json.dumps(fields, separators=(",", ":"), ensure_ascii=False).encode()

    @classmethod
    def decode(cls, key: bytes, value: bytes | None) -> Offer | None:
        with suppress(ValueError, TypeError, KeyError, OverflowError, RecursionError):
            fields = json.loads(value or b"")
            return cls(bool(fields["is_eager"]), int(fields["started_ms"]), key, frozenset(fields["names"]))
        return None


class Board:
    """A process's copy of the schedules' keys, which one watch keeps current.

    The copy may lag, so each write that relies on it is a transaction that checks the keys first.

    Attributes:
        withdrawn: the offers that were deleted or replaced, and when. `Ranking` removes them.
        shared: the stored fencing token. Any thread may read this.
    """

    def __init__(self, calls: AsyncKeyValueCalls, on_change: Callable[[], object]) -> None:
        self.calls = calls
        self.is_loaded = False
        self.values: dict[bytes, bytes] = {}
        self.progress: dict[str, Progress] = {}
        self.offers: dict[bytes, Offer] = {}
        self.withdrawn: dict[Offer, float] = {}
        self.shared = SharedToken()
        self._on_change = on_change
        self._problem = ""

    def token(self) -> int:
        """Return the shared token.

        Only an embedded leader stores it, so it is missing if only daemons have led since the upgrade from release 0.3.
        The highest token of any tick then stands in for it.
        """
        return self.shared.token or max([1, *(each.token for each in self.progress.values())])

    async def follow(self) -> None:
        """Keep the copy current until the task is stopped."""
        while True:
            try:
                await self._load_and_watch()
            except QuorateError as error:
                self.is_loaded = False
                self.note_failure(error)
            await self.calls.loop.sleep(RETRY_S)

    def note_failure(self, error: QuorateError) -> None:
        """Log a failed request to the store. The same kind of error is not logged again until a key changes."""
        if self._problem != type(error).__name__ and not self.calls._dispatcher.core.closed:
            self._problem = type(error).__name__
            logger.warning("schedules are paused until they can read and store their progress: {}", error)

    async def _load_and_watch(self) -> None:
        scan = await self.calls.scan(ALL)
        values = {item.key: item.value async for item in scan}
        for key in [*self.values, *values]:
            self._update(key, values.get(key))
        self.is_loaded = True
        self._on_change()
        async with await self.calls.watch(prefix=ALL, from_revision=scan.revision + 1) as watch:
            async for event in watch:
                self._update(event.key, event.value)
                self._problem = ""
                self._on_change()

    def _update(self, key: bytes, value: bytes | None) -> None:
        if self.values.get(key) == value:
            return
        if value is None:
            del self.values[key]
        else:
            self.values[key] = value
        if key == TOKEN:
            self.shared = SharedToken.decode(value)
        elif key.startswith(PREFIX):
            name = key.removeprefix(PREFIX).decode(errors="replace")
            self.progress.pop(name, None)
            if progress := Progress.decode(value):
                self.progress[name] = progress
        elif key.startswith(OFFERS):
            if previous := self.offers.pop(key, None):
                self.withdrawn[previous] = self.calls.loop.now_s()
            if offer := Offer.decode(key, value):
                self.offers[key] = offer

    def if_unchanged(self, *keys: bytes) -> AsyncTransaction:
        """Return a transaction on the condition that these keys are as in the copy."""
        change = self.calls.txn()
        for key in keys:
            if key in self.values:
                change.if_value(key, self.values[key])
            else:
                change.if_absent(key)
        return change
