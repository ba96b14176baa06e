"""Locks behave alike on every loop. The simulator's are those of `PollLoop`."""

import asyncio

import pytest

from quorate.actors.runtime.gevent_loop import GeventLoop
from quorate.actors.runtime.loop import run
from quorate.actors.runtime.poll_loop import PollLoop
from quorate.client.dispatch.asyncio_loop import AsyncioLoop
from tests.support.waiting import T

pytestmark = pytest.mark.real_time


@pytest.mark.parametrize(("new_loop", "drive"), [(PollLoop, run), (GeventLoop, run), (AsyncioLoop, asyncio.run)])
@pytest.mark.parametrize("is_its_turn", [False, True], ids=["while it waits", "just as its turn comes"])
def test_task_that_is_stopped_does_not_keep_the_lock(new_loop, drive, is_its_turn):
    async def scenario():
        loop = new_loop()
        lock, is_waiting = loop.lock(), loop.event()

        async def use_lock():
            is_waiting.set()
            if await loop.acquire(lock, T):
                lock.release()

        assert await loop.acquire(lock, 0)
        stop = loop.spawn(use_lock)
        assert await loop.wait(is_waiting, T)
        for step in [lock.release, stop] if is_its_turn else [stop, lock.release]:
            step()

        assert await loop.acquire(lock, T)
        assert not await loop.acquire(lock, 0)

    drive(scenario())
