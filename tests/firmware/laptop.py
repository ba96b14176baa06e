"""The client behind `quorate put --mesh`, on the network of the emulated boards."""

from quorate.transport_zmq.peers.mesh_caller import MeshCaller
from quorate.transport_zmq.security.client_file import BoardAccess, ClientFile
from tests.firmware.emulator import Network
from tests.firmware.mesh import PORT

KEY = bytes(range(32))
CLIENTS = {"laptop": {"key": KEY.hex()}}  # for board.json


class Connection:
    """Implements `mesh_caller.Network`. The boards run while the client waits."""

    def __init__(self, mesh):
        self._mesh = mesh
        self._network = mesh.network
        self._addresses = {id: board.address for id, board in mesh.boards.items()}

    def now_ms(self):
        return self._network.now_us // 1000

    def send(self, board, datagram):
        self._network.send(self._network.now_us, Network.HOST, self._addresses[board], PORT << 16 | PORT, datagram)

    def receive(self, timeout_ms):
        self._network.run(timeout_ms / 1000, until=lambda: self._network.received[PORT])
        assert not self._mesh.memory_errors(), self._mesh.describe()
        ids = {address: id for id, address in self._addresses.items()}
        return [(ids[sender], datagram) for sender, datagram in self._network.received.pop(PORT)]


def laptop_of(mesh):
    file = ClientFile("laptop", {id: BoardAccess("", KEY) for id in mesh.boards})
    return MeshCaller(file, Connection(mesh), mesh.network.random.randbytes)
