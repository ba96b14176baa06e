"""Backpressure for clients that do not read their answers: retries, and a limit on what is queued."""

from __future__ import annotations

from collections.abc import Callable

from quorate.actors.runtime.alarm import Alarm
from quorate.actors.runtime.default_loop import GEVENT
from quorate.actors.runtime.loop import Loop

from .client_session import Caller

RETRY_S = 0.01  # pause before retrying a client that is not reading


class Unread:
    """Retries sending queued responses to slow clients.

    Args:
        max_bytes: the limit on the bytes queued for all slow clients. Above it, the clients that have been stalled
            longest are disconnected until the total is down to half the limit.
        look_after: called with each client after a retry; it may add the client again.
        cut: closes a client's connection, with a reason.
    """

    def __init__(
        self,
        max_bytes: int,
        look_after: Callable[[Caller], None],
        cut: Callable[[Caller, str], None],
        loop: Loop = GEVENT,
    ) -> None:
        self._max_bytes = max_bytes
        self._retry_or_forget = look_after
        self._cut = cut
        self._callers: dict[Caller, None] = {}
        self._alarm = Alarm(RETRY_S, self._retry, loop)
        self._now_s = loop.now_s

    def __len__(self) -> int:
        return len(self._callers)

    def add(self, caller: Caller) -> None:
        self._callers[caller] = None
        self._alarm.set()

    def clear(self) -> None:
        self._alarm.cancel()
        self._callers.clear()

    def _retry(self) -> None:
        callers, self._callers = self._callers, {}
        now_s = self._now_s()
        for caller in callers:
            caller.retry(now_s)
            self._retry_or_forget(caller)
        held = sum(caller.held_bytes for caller in self._callers)
        if held > self._max_bytes:
            self._free_space(held)

    def _free_space(self, held: int) -> None:
        why = f"{held:,} bytes are queued for clients that do not read"
        for caller in sorted(self._callers, key=lambda each: each.stuck_since_s):
            if held <= self._max_bytes // 2:
                break
            held -= caller.held_bytes
            self._cut(caller, why)
