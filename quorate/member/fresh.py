"""Gives a program's own member an empty state for one test; the pytest fixture `quorate_member` uses it."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any
from weakref import WeakSet

from quorate.raft.errors import UsageError
from quorate.transport_zmq.errors import WrongLoop

from .async_member import AsyncMember
from .member import Member
from .settings import temporary_settings

# The members that the program itself has started. They stay closed between tests, since starting them again would open
# the real data directory.
_started: WeakSet[Member | AsyncMember] = WeakSet()


@contextmanager
def fresh_state(member: Member | AsyncMember) -> Iterator[None]:
    """Make a member a new cluster of one in a temporary directory, and start it again if it was running."""
    lifecycle = member._lifecycle
    real = lifecycle.settings
    with TemporaryDirectory(prefix="quorate-") as directory:
        if lifecycle.is_open:
            _complete(member, member.close)
            _started.add(member)
        lifecycle.settings = temporary_settings(real.machine_class, Path(directory), is_guest=real.is_guest)
        try:
            if real.is_guest:
                member._defer()
            elif member in _started:
                _complete(member, member.start)
            yield
        finally:
            if lifecycle.is_open:
                _complete(member, member.close)
            lifecycle.cancel_start()  # or a guest that the test has not used could still reach the real cluster
            lifecycle.settings = real


def _complete(member: Member | AsyncMember, step: Callable[[], Any]) -> None:
    """Call `start` or `close`: for an `AsyncMember`, on the loop that has started it."""
    if isinstance(member, Member):
        step()
        return

    async def on_new_loop() -> None:
        member._loop.bind()
        await step()

    try:
        loop = member._loop._loop
    except WrongLoop:  # a guest that has only read locally has no loop yet
        asyncio.run(on_new_loop())
        return
    if asyncio._get_running_loop() is not None:
        raise UsageError("this AsyncMember is already started, so call quorate_member from a fixture that is not async")
    if loop.is_running():
        asyncio.run_coroutine_threadsafe(step(), loop).result()
    elif loop.is_closed():
        with suppress(RuntimeError):  # `close` cannot wait for the closed loop's tasks, but does everything else
            asyncio.run(on_new_loop())
    else:
        loop.run_until_complete(step())
