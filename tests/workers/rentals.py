"""Commands that fail halfway and queries that edit, in whichever machine the service runs (contract T2)."""

from contextlib import suppress
from functools import partial

from quorate import QuorateError
from quorate.actors.client.deadline import Deadline
from quorate.raft.driver.requests import LINEARIZABLE, STALE
from quorate.transport_sim.workloads.ledger import Ledger
from quorate.transport_sim.workloads.vault import draw_command, draw_query
from tests.service.workload import Workload

CALL_S = 10
QUERY_SHARE = 0.3
THINK_US = 200_000  # between two calls, in the whole service


async def call_vault(worker, ledger):
    """Make a random call of the part that all typed machines have. `CheckedVault` checks it where it runs."""
    core, rng = worker.process.core, worker.rng
    if rng.happens(QUERY_SHARE):
        await core.read(draw_query(rng), Deadline(CALL_S), rng.pick((LINEARIZABLE, STALE)))
    else:
        command = ledger.new_command(draw_command(rng))
        position, _ = await core.propose(command, Deadline(CALL_S))
        ledger._acknowledge(command, position)


class Rentals(Workload):
    """Goes with `Workers`. The workloads that deploy make such calls themselves."""

    def __init__(self, service):
        super().__init__(service)
        self._ledger = Ledger("rentals")
        service.ledgers.append(self._ledger)

    def begin(self, worker):
        worker.loop.spawn(partial(self._work, worker))

    async def _work(self, worker):
        service = self.service
        while not service.is_ending:
            if worker.rng.acts("command"):
                with suppress(QuorateError):
                    await call_vault(worker, self._ledger)
            await worker.loop.sleep(worker.rng.long_tailed(1000, THINK_US * len(service.workers)) / 1e6)
