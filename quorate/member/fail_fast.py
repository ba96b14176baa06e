"""Store calls for the path of a web request, where a call that waits out an outage costs a worker (contract J3).

An ordinary call waits for a leader for its whole timeout, however long there has been none. These count that wait from
the moment at which the member lost its leader. So they outlast an election, but fail at once during a longer outage.
"""

from __future__ import annotations

from typing import cast

from quorate.actors.client.deadline import Deadline
from quorate.client.core import Core
from quorate.client.dispatch import Dispatcher
from quorate.client.store.calls import AsyncKeyValueCalls
from quorate.raft.driver.requests import LINEARIZABLE
from quorate.raft.machines.kv import Result

from .links import MemberLinks


class FailFastCalls(AsyncKeyValueCalls):
    """A member's calls, which raise `Unavailable` once it has been without a leader for longer than their timeout."""

    def __init__(self, calls: AsyncKeyValueCalls) -> None:
        super().__init__(calls._dispatcher, calls.loop)

    async def until_leader(self, timeout: float) -> float:
        """Wait until the member knows a leader, and return what is left of the timeout."""
        dispatcher = cast("Dispatcher[MemberLinks]", self._dispatcher)
        if dispatcher.core.links.leader() is not None:
            return timeout
        return await dispatcher.call(_until_leader, timeout, is_read=True)

    async def _command(self, command: bytes, timeout: float) -> Result:
        return await super()._command(command, await self.until_leader(timeout))

    async def _query(self, query: bytes, timeout: float, consistency: str = LINEARIZABLE) -> Result:
        return await super()._query(query, await self.until_leader(timeout), consistency)


async def _until_leader(core: Core[MemberLinks], deadline: Deadline) -> float:
    await core.links.until_leader(deadline)
    return deadline.left_s
