"""The product's key-value calls on top of a test's own way to send commands and queries."""

from functools import cached_property

from actors.runtime.default_loop import GEVENT
from quorate.client.dispatch import Dispatcher, Runner
from quorate.client.kv_calls import AsyncKeyValueCalls, KeyValueCalls


class BlockingClient(KeyValueCalls):
    """Subclasses define blocking `propose`, `read` and `read_stale`, and inherit `put`, `get` and the rest."""

    @cached_property
    def _async(self):
        return AsyncKeyValueCalls(Dispatcher(Runner(_Core(self))), GEVENT)


class _Core:
    def __init__(self, client):
        self._client = client

    def check_open(self):
        pass

    async def propose(self, command, deadline, session, store):
        return self._client.propose(command, deadline.timeout_s)

    async def read(self, query, deadline, consistency, node, store):
        return self._client.read(query, deadline.timeout_s, consistency=consistency)

    async def read_stale(self, query, deadline, node, store):
        return self._client.read_stale(query, deadline.timeout_s, node=node)
