"""Real nodes with a port for clients."""

from quorate.raft.config import Config
from quorate.transport_zmq.server.client_port import ClientPort
from quorate.transport_zmq.wire.limits import ClientLimits
from tests.support.nodes import CONFIG, Node, configuration_of, leader_of
from tests.support.waiting import until

TRIO = Config(election_timeout_ms=400, heartbeat_interval_ms=50)
ALONE = Config(election_timeout_ms=50, heartbeat_interval_ms=10)  # nobody is there to depose it


class ServedNode(Node):
    """One member with both ports.

    Args:
        addresses: by member, where clients reach it; shared by the nodes of a test, each of which adds itself.
    """

    def __init__(self, id, folder, addresses, *, limits=None, listen_to_clients="127.0.0.1:0", **settings):
        super().__init__(id, folder, **settings)
        limits = ClientLimits.of(CONFIG) if limits is None else limits
        self.port = ClientPort(self.network, id, listen_to_clients, limits, self.session_limits, addresses)
        self.port.listen()
        addresses[id] = self.port.address

    def start(self, configuration):
        super().start(configuration)
        self.port.open(self.actor, self.machine)

    def stop(self):
        self.port.close()
        super().stop()

    def close(self):
        self.stop()
        self.port.release()
        super().close()


def cluster(closing, folder, *, ids=("n1", "n2", "n3"), ring=None, **settings):
    """Nodes that run as one cluster."""
    addresses = {}
    settings = {"config": TRIO if len(ids) > 1 else ALONE, **settings}
    nodes = [
        closing(
            ServedNode(id, folder, addresses, security=ring and ring.security(id), advertise="127.0.0.1:0", **settings)
        )
        for id in ids
    ]
    everybody = configuration_of(nodes)
    for node in nodes:
        node.start(everybody)
    return nodes


def leading(nodes):
    """The node that leads, once one does."""
    until(lambda: leader_of(nodes) is not None)
    return leader_of(nodes)


def endpoints_of(nodes):
    return [node.port.address for node in nodes]


def other_cluster(address, id, folder, closing):
    """Start an unrelated cluster of one member, with its client port at `address`."""
    folder = folder / f"other-{id}"
    folder.mkdir()
    node = closing(ServedNode(id, folder, {}, listen_to_clients=address, seed=1000))
    node.start(configuration_of([node]))
    until(lambda: node.actor.cluster)
    return node
