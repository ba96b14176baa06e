"""Times reads and writes, from the node's mailbox to its reply."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from functools import partial
from time import monotonic
from typing import Any

from quorate.raft.driver.requests import Propose, ProposeAll, Read, ReadAll
from quorate.raft.errors import NotLeader

from .registry import Histogram, Sample

DURATION = "client_request_duration_seconds"


class RequestTimes:
    """Measures request latency. Requests that arrive and are answered together cost as much as one."""

    def __init__(self) -> None:
        self._writes = Histogram(DURATION)
        self._reads = Histogram(DURATION)

    def start(self, messages: Iterable[Any]) -> None:
        """Wrap the replies of the reads and writes among messages that are about to enter the mailbox."""
        now_s = monotonic()
        for message in messages:
            kind = type(message)
            if kind is Propose:
                message.reply = partial(_reply, self._writes, now_s, message.reply)
            elif kind is Read:
                message.reply = partial(_reply, self._reads, now_s, message.reply)
            elif kind is ProposeAll:
                message.reply = partial(_reply_all, self._writes, now_s, len(message.commands), message.reply)
            elif kind is ReadAll:
                message.reply = partial(_reply_all, self._reads, now_s, len(message.queries), message.reply)

    def samples(self) -> Iterator[Sample]:
        yield Sample(DURATION, self._writes, ("write",))
        yield Sample(DURATION, self._reads, ("read",))


def _reply(times: Histogram, began_s: float, reply: Callable[..., None], error: Exception | None, result: Any) -> None:
    if not isinstance(error, NotLeader):  # instant redirects would make a cluster without a leader look fast
        times.observe(monotonic() - began_s)
    reply(error, result)


def _reply_all(
    times: Histogram,
    began_s: float,
    count: int,
    reply: Callable[..., None],
    error: Exception | None,
    results: Any,
    start: int = 0,
    stop: int | None = None,
) -> None:
    if not isinstance(error, NotLeader):
        times.observe(monotonic() - began_s, (count if stop is None else stop) - start)
    reply(error, results, start, stop)
