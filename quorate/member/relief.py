"""Moves the leadership away from a process whose jobs starve its member of the GIL (contract Q6).

An owner without siblings has to run the jobs. On a follower, those slow only that host, but on the leader all hosts.

A member cannot tell whether the others are better off. So it hands over only once for as long as it stays starved. If
every host is busy, the leadership thus comes to rest.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

from quorate.actors.client.deadline import Deadline
from quorate.actors.log import logger
from quorate.actors.supervision.supervisor import transfer_leadership

if TYPE_CHECKING:
    from quorate.client.dispatch import Workforce
    from quorate.runtime.member import MemberRuntime

    from .leadership import BaseJobs
    from .sharing.process import Process

POLL_S = 0.25
STARVED_S = 1.0  # a shorter spell is not worth an election
TRANSFER_S = 5.0
REST_S = 60.0  # at least, between two handovers of one process


class Relief:
    """Watches one process, for as long as it has a member. It runs on the member's loop.

    Args:
        workforce: returns the workers of the member's queues, if it has any.
    """

    def __init__(self, process: Process, jobs: BaseJobs, workforce: Callable[[], Workforce | None]) -> None:
        self._process = process
        self._jobs = jobs
        self._workforce = workforce
        self._loop = process.launcher.loop
        self._rest_until_s: float | None = None  # after a handover, until the member has recovered
        self._task = self._loop.spawn(self._run)  # a forked child must keep it from being collected

    async def _run(self) -> None:
        while not self._process.is_over:
            if self._process.owner is not None:
                await self._look(self._process.owner.runtime)
            await self._loop.sleep(POLL_S)

    async def _look(self, runtime: MemberRuntime) -> None:
        starved_s = runtime.diagnostics.starved_s
        if self._rest_until_s is not None:
            if not starved_s and self._loop.now_s() >= self._rest_until_s:
                self._rest_until_s = None
        elif starved_s >= STARVED_S and self._may_hand_over:
            self._rest_until_s = self._loop.now_s() + REST_S
            await transfer_leadership(runtime.loop, runtime.supervisor, Deadline(TRANSFER_S))
            if not self._jobs.is_leader:
                logger.info("handed the leadership over, since the jobs of this process keep the GIL busy")

    @property
    def _may_hand_over(self) -> bool:
        """A leader-only job would start over elsewhere. If that is what starves the member, it would never finish."""
        workforce = self._workforce()
        return workforce is not None and workforce.has_busy_pool and self._jobs.is_leader and not self._jobs.is_busy
