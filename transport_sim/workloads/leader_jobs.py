"""A user's `while_leader` jobs: client processes that an embedded member starts in each of its tenures."""

from __future__ import annotations

from collections.abc import Callable, Generator
from typing import Any

from quorate.member.leadership import Lead
from quorate.transport_sim.cluster import Cluster

from .embedded import EmbeddedMembers, Program
from .member_ports import JobFailed
from .processes import Process
from .requests import SimClient


class LeaderJobs:
    """Adds a user's jobs to the members. The shipped supervisor decides when each runs, and restarts one that fails.

    Args:
        processes: gets each run of a job, so that the end of the simulation stops and checks it like a client.
        shared: see `SimClient`.
    """

    def __init__(self, members: EmbeddedMembers, processes: list[Process], shared: dict[Any, Any]) -> None:
        self._members = members
        self._processes = processes
        self._shared = shared

    def add(self, job: Callable[[SimClient, Lead], Generator[Any, Any, Any]]) -> None:
        async def run(program: Program, lead: Lead) -> None:
            if self._members.is_stopped:
                return
            name = f"{getattr(job, '__name__', 'job')}{len(self._processes) + 1}@{program.host.id}"
            process = _JobRun(name, lambda client: job(client, lead), self._members.cluster, self._shared, program)
            self._processes.append(process)
            try:
                await program.loop.wait(process.has_ended, None)
            finally:
                process.stop()  # also if its host has crashed
            if process.has_failed:
                raise JobFailed

        self._members.jobs.append(run)


class _JobRun(Process):
    """One call of a job. It pauses with its host, so it can outlast its tenure, as a real one can."""

    def __init__(
        self,
        name: str,
        function: Callable[[SimClient], Generator[Any, Any, Any]],
        cluster: Cluster,
        shared: dict[Any, Any],
        program: Program,
    ) -> None:
        super().__init__(name, function, cluster, shared)
        self.has_ended = program.loop.event()
        self.has_failed = False
        self._loop = program.loop

    def _resume(self, error: Exception | None = None, value: Any = None) -> None:
        resume = super()._resume
        self._loop.call_next(lambda: resume(error, value))

    def _restart(self, error: Exception) -> None:
        self.has_failed = True
        self._close()

    def _end(self) -> None:
        super()._end()
        self.has_ended.set()

    def _close(self) -> None:
        super()._close()
        self.has_ended.set()
