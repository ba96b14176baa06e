"""Lets tasks on any asyncio loop await the calls of a `Member`, which otherwise block their thread.

An `AsyncMember` belongs to one loop. Under Django, one member serves threads and any number of short-lived loops.
"""

from __future__ import annotations

import asyncio
from contextlib import closing
from typing import Any

from quorate.actors.runtime.background import Work
from quorate.client.core import L
from quorate.client.dispatch.asyncio_loop import AsyncioLoop
from quorate.client.dispatch.background import BackgroundDispatcher
from quorate.client.store.calls import AsyncKeyValueCalls

from .async_dispatch import Waits
from .dispatch import MemberDispatcher
from .links import MemberLinks
from .member import Member


async def awaitable_calls(member: Member[Any]) -> AsyncKeyValueCalls:
    """Return the member's calls as coroutines for the running loop. They occupy no thread while they wait."""
    lifecycle = member._lifecycle
    if not lifecycle.is_here:
        await asyncio.to_thread(lifecycle.started)  # the first use in a process blocks while it connects
    dispatcher = _RunningLoopDispatcher(lifecycle)
    dispatcher.caller_loop = AsyncioLoop()
    return AsyncKeyValueCalls(dispatcher, dispatcher.caller_loop)


class AwaitingDispatcher(BackgroundDispatcher[L]):
    """Suspends the calling task, on whichever loop it runs, instead of blocking its thread."""

    async def _cross(self, work: Work, timeout: float | None) -> bool:
        with closing(Waits()) as waits:
            return await waits.run(work, timeout)


class _RunningLoopDispatcher(MemberDispatcher, AwaitingDispatcher[MemberLinks]):
    pass
