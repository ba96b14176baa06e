"""The product's key-value calls on top of a test's own way to send commands and queries."""

from functools import cached_property

from quorate.actors.runtime.default_loop import GEVENT
from quorate.client.dispatch import Dispatcher
from quorate.client.store.calls import AsyncKeyValueCalls, KeyValueCalls
from quorate.raft.driver.requests import STALE


class BlockingClient(KeyValueCalls):
    """Subclasses define blocking `propose`, `read` and `read_stale`, and inherit `put`, `get` and the rest."""

    @cached_property
    def _async(self):
        return AsyncKeyValueCalls(Dispatcher(_Core(self)), GEVENT)


class _Core:
    def __init__(self, client):
        self._client = client

    def check_open(self):
        pass

    async def propose(self, command, deadline, session):
        return self._client.propose(bytes(command), deadline.timeout_s)

    async def read(self, query, deadline, consistency, node):
        if consistency == STALE:
            return self._client.read_stale(bytes(query), deadline.timeout_s, node=node)
        return self._client.read(bytes(query), deadline.timeout_s, consistency=consistency)
