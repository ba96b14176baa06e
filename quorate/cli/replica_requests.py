"""Sends the requests of `quorate init`, `recover` and `restore` to single replicas, on the gevent loop."""

from __future__ import annotations

from contextlib import ExitStack
from typing import Any

import msgpack

from quorate.actors.client.deadline import Deadline
from quorate.actors.runtime.default_loop import GEVENT
from quorate.client.connections.replicas import ReplicaConnection, security_of
from quorate.raft.errors import RaftError
from quorate.runtime.membership.founding import NoAnswer
from quorate.transport_zmq.security.secret import Secrets
from quorate.transport_zmq.sockets.address import Address
from quorate.transport_zmq.sockets.network import Network

REACH_S = 2.0  # for the knock, the connection and the hello
ANSWER_S = 30.0  # for a replica that is alive, and may have to write to its disk first


class ReplicaRequests:
    """Keeps a connection to each replica that has answered."""

    def __init__(self, secrets: Secrets | None) -> None:
        self._network = Network(security_of(secrets))
        self._connections: dict[str, ReplicaConnection] = {}

    async def ask(self, peer_address: str, request: dict[str, Any]) -> dict[str, Any]:
        """Return a replica's answer; raise `NoAnswer`. The request may then have taken effect nevertheless."""
        connection = await self._connect(peer_address)
        outcome = GEVENT.future()
        connection.manage(msgpack.packb(request), ANSWER_S, outcome.answer)
        try:
            answer: dict[str, Any] = msgpack.unpackb(await GEVENT.outcome(outcome, None))
        except RaftError as error:
            raise NoAnswer(str(error)) from None
        return answer

    def close(self) -> None:
        while self._connections:
            _, connection = self._connections.popitem()
            connection.close()
        self._network.close()

    async def _connect(self, peer_address: str) -> ReplicaConnection:
        connection = self._connections.pop(peer_address, None)
        if connection is not None and connection.problem is not None:
            connection.close()  # a new one does not wait for its turn to reconnect
            connection = None
        if connection is None:
            connection = await self._open(Address.parse(peer_address))
        if self._connections.setdefault(peer_address, connection) is not connection:
            connection.close()  # another task has connected meanwhile
        return self._connections[peer_address]

    async def _open(self, address: Address) -> ReplicaConnection:
        changed = GEVENT.event()
        deadline = Deadline(REACH_S)
        connection = ReplicaConnection(self._network, address, lambda *_: 0, changed.set)
        with ExitStack() as stack:
            stack.callback(connection.close)
            while not connection.has_outcome and await GEVENT.wait(changed, deadline.left_s):
                changed.clear()
            if connection.problem is not None:
                raise NoAnswer(connection.problem)
            stack.pop_all()
        return connection
