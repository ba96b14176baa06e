"""Reads through the real `Requester`, recorded in the history of the workload."""

from __future__ import annotations

from functools import partial

from actors.client.deadline import Deadline
from actors.client.requester import Requester
from actors.errors import Unavailable
from transport_sim.histories.operation import GET
from transport_sim.world.rng import RandomSource

from .links import Links, read
from .workload import CONSISTENCIES, MAX_OPERATIONS, READERS, Workload

ONE_MEMBER = 0.1  # share of the reads that go to one particular member, even if it is down


class KeyReader:
    """Reads the keys of a workload, several at a time.

    Attributes:
        waiting: number of reads in flight.
        served: number of answered reads.
    """

    def __init__(self, client: Requester, links: Links, rng: RandomSource, workload: Workload) -> None:
        self.waiting = 0
        self.served = 0
        self._client = client
        self._links = links
        self._rng = rng
        self._workload = workload
        self._timeout_s = rng.pick((0.3, 1.0, 3.0))
        self._stopped = False
        for process in READERS:
            client.loop.spawn(partial(self._work, process))

    def stop(self) -> None:
        """Start no new reads."""
        self._stopped = True

    async def _work(self, process: int) -> None:
        for _ in range(MAX_OPERATIONS):
            await self._client.loop.sleep(self._rng.unit() * 2 * self._workload.pause_s)
            if self._stopped:
                return
            if not self._links.paused and self._rng.acts("read"):
                self.waiting += 1
                await self._read(process)
                self.waiting -= 1

    async def _read(self, process: int) -> None:
        rng, links = self._rng, self._links
        key = rng.pick(self._workload.keys)
        consistency = rng.pick(CONSISTENCIES)
        node = rng.pick(links.members) if rng.happens(ONE_MEMBER) else None
        operation = self._workload.history.begin(process, GET, key, consistency=consistency)
        deadline = Deadline(self._timeout_s, None, self._client.loop.now_s)
        try:
            value = await read(self._client, self._workload.query(key), consistency, deadline, node)
        except Unavailable:
            operation.discard()
            return
        self.served += 1
        self._workload.end_read(operation, value)
