"""The client of the commands that talk to servers."""

from __future__ import annotations

from quorate.actors.runtime.poll_loop import PollLoop
from quorate.client.client import Client, NewCore
from quorate.client.connections.cluster import ClusterConnections
from quorate.client.dispatch import Dispatcher
from quorate.transport_zmq.sockets.address import look_up


class PlainClient(Client):
    """A client without gevent, because importing gevent takes longer than a command takes to run."""

    def _connect(self, new_core: NewCore) -> Dispatcher[ClusterConnections]:
        return Dispatcher(new_core(PollLoop(), look_up))
