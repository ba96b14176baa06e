"""Reads through the real `Requester`, recorded in the history of the workload."""

from __future__ import annotations

from functools import partial

from actors.client.deadline import Deadline
from actors.client.requester import Requester
from actors.errors import Unavailable
from transport_sim.histories.operation import GET
from transport_sim.world.rng import RandomSource

from .links import Links, read
from .workload import CONSISTENCIES, MOST_OPERATIONS, READERS, Workload

ONE_MEMBER = 0.1  # share of the reads that go to one particular member, even if it is down


class KeyReader:
    """Reads the keys of a workload, several at a time.

    Args:
        client: the client.
        links: its connections to the nodes.
        rng: source of the random decisions.
        workload: the workload, whose history records the reads.

    Attributes:
        waiting: number of open reads.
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
        """Start no more reads."""
        self._stopped = True

    async def _work(self, process: int) -> None:
        for _ in range(MOST_OPERATIONS):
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
        noted = self._workload.history.begin(process, GET, key, consistency=consistency)
        deadline = Deadline(self._timeout_s, None, self._client.loop.now_s)
        try:
            value = await read(self._client, self._workload.query(key), consistency, deadline, node)
        except Unavailable:
            noted.discard()
            return
        self.served += 1
        self._workload.end_read(noted, value)
