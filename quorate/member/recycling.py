"""Postpones the recycling of a web worker until its jobs and ticks have ended (contract Q7).

A worker that has had its share of requests stops serving, and its server replaces it only once it has exited. If it
waited for a job then, the site would stall. If it cut the job off, one that outlasts every worker would never finish.
So the worker lifts its limit, and once that is reached:

1. It *drains*: it keeps serving requests, but leaves new work to other processes. When nothing runs, it exits.
2. If some work outlasts `DRAIN_S`, it takes jobs again until that work has ended, since no other process may be there
   to take them. It then drains for twice as long, so that a steady stream of long jobs cannot keep it for ever.
"""

from __future__ import annotations

import math
from collections.abc import Callable
from typing import TYPE_CHECKING

from quorate.queues import hooks

from . import request_limits

if TYPE_CHECKING:
    from quorate.client.dispatch import Workforce

    from .request_limits import RequestLimit
    from .sharing.process import Process

POLL_S = 0.1
DRAIN_S = 5.0


class Recycling:
    """One web worker's steps, from its member's start until it is replaced. It runs on the member's loop.

    Args:
        workforce: returns the workers of the member's queues, if it has any.

    Attributes:
        is_draining: whether the process should leave new work to others.
    """

    def __init__(self, process: Process, workforce: Callable[[], Workforce | None]) -> None:
        self.is_draining = False
        self._process = process
        self._workforce = workforce
        self._loop = process.launcher.loop
        self._task = self._loop.spawn(self._run)  # a forked child must keep it from being collected

    async def _run(self) -> None:
        """Return once the worker has been made to exit, or need not be. A process without work is left alone."""
        limit = await self._find_limit()
        if limit is None or not limit.is_set:
            return
        limit.lift()
        try:
            await self._until(lambda: limit.is_reached)
            await self._finish_work()
        finally:
            limit.restore()
        if self._process.is_over or self._process.editions.is_stopping:
            self.is_draining = False
        else:
            limit.enforce()

    async def _find_limit(self) -> RequestLimit | None:
        while not self._process.is_over:
            workforce = self._workforce()
            has_work = hooks.running() or (workforce is not None and workforce.served_queues)
            if has_work and (limit := request_limits.find()) is not None:
                return limit
            await self._loop.sleep(POLL_S)
        return None

    async def _finish_work(self) -> None:
        begun = hooks.running()
        drain_s = DRAIN_S
        while not self._process.is_over:
            self.is_draining = True
            await self._until(lambda: not (self._has_claims or hooks.running()), drain_s)
            # Ticks and `take` blocks begin even during a drain, so the later ones get only the grace period of an exit.
            if not self._has_claims and begun.isdisjoint(hooks.running()):
                return
            self.is_draining = False
            await self._until_ended(hooks.running())
            drain_s *= 2

    @property
    def _has_claims(self) -> bool:
        workforce = self._workforce()
        return workforce is not None and workforce.has_busy_pool

    async def _until_ended(self, work: set[object]) -> None:
        await self._until(lambda: work.isdisjoint(hooks.running()))

    async def _until(self, condition: Callable[[], bool], timeout_s: float = math.inf) -> None:
        until_s = self._loop.now_s() + timeout_s
        while not (self._process.is_over or condition()) and self._loop.now_s() < until_s:
            await self._loop.sleep(POLL_S)
