"""A client waits only briefly for a member to accept a backup, but long for the content."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any

from gevent.event import AsyncResult

from quorate.raft.driver.requests import Backup
from quorate.raft.snapshot import Snapshot


def prompt_backup(reply: Callable[[Exception | None, Any], object]) -> Backup:
    """Return a request that is answered once it is announced. Reading the content then waits for the capture."""
    outcome: AsyncResult[Any] | None = None

    def announce(snapshot: Snapshot) -> None:
        nonlocal outcome
        outcome = AsyncResult()
        reply(None, (snapshot, _awaited(outcome)))

    def finish(error: Exception | None, result: Any) -> None:
        if outcome is None:
            reply(error, result)
        elif error is None:
            _, chunks = result
            outcome.set(chunks)
        else:
            outcome.set_exception(error)

    return Backup(finish, announce)


def _awaited(outcome: AsyncResult[Any]) -> Iterator[bytes]:
    chunks: Any = outcome.get()
    yield from chunks
