"""What a mesh goes through to show that it fits its heap and its stack."""

from tests.firmware.build import CHECKOUT
from tests.firmware.laptop import CLIENTS, laptop_of
from tests.firmware.mesh import IDS, TIMEOUT_S, BoardError

EXAMPLE = CHECKOUT / "examples/boards/main.py"
PUMP = "15"  # its pin
SETTINGS = {
    "wifi": {"ssid": "home", "password": "password"},
    "pins": {"led": "LED", "button": 0},
    "watchdog": True,
    "clients": CLIENTS,
}
MAX_STACK_BYTES = 7168  # of the RP2040's 8,192; interrupts need the rest
VALUE_BYTES = 64
LARGE_VALUE_BYTES = 400


class Workload:
    """Puts through every board in turn, and remembers what was acknowledged."""

    def __init__(self, mesh):
        self.mesh = mesh
        self.puts = 0
        self.stored = {}

    def put(self, key, length):
        running = self.mesh.running()
        value = f"{self.puts}:".ljust(length, "v")
        self.mesh.call(running[self.puts % len(running)], "put", key, value)
        self.stored[key] = value
        self.puts += 1

    def fill_map(self):
        """Add keys until the map refuses one."""
        self.put("large", LARGE_VALUE_BYTES)
        try:
            while True:
                self.put(f"key-{len(self.stored)}", VALUE_BYTES)
        except BoardError as error:
            if error.args[0] != "Refused" or "full" not in error.args[1]:
                raise

    def overwrite(self):
        """Replace a value, so that the map stays full. One in four is large."""
        key = "large" if self.puts % 4 == 0 else self.mesh.network.random.choice(list(self.stored))
        self.put(key, len(self.stored[key]))

    def outrun(self, id, restart=False):
        """Cut a board off until the others have dropped entries that it needs, so it must install a snapshot."""
        mesh = self.mesh
        board = mesh.boards[id]
        board.is_cut_off = True
        mesh.leader()
        last_index = mesh.call(id, "status")["last_index"]
        if restart:
            board.power_off()
        while min(mesh.call(other, "node.log.base_index") for other in mesh.running()) <= last_index:
            for _ in range(5):
                self.overwrite()
        board.is_cut_off = False
        if restart:
            mesh.start(id)
        mesh.catch_up(id)

    def check(self, id):
        assert {key: self.mesh.call(id, "get", key) for key in self.stored} == self.stored

    def use_client(self):
        """Do what `quorate put`, `get --prefix` and `status` do, and keep a watch's session open meanwhile."""
        watcher, laptop = laptop_of(self.mesh), laptop_of(self.mesh)
        index = watcher.read("large", TIMEOUT_S, index=1).index
        value = self.stored["large"] = f"client {self.puts}:".ljust(LARGE_VALUE_BYTES, "v")
        laptop.write("large", value, TIMEOUT_S)
        assert watcher.read("large", TIMEOUT_S, index=index + 1).values == {"large": value}
        for id in IDS:
            assert laptop.read("", TIMEOUT_S, start="", board=id).has_more
        assert all(type(status) is dict for status in laptop.status(TIMEOUT_S).values())
        watcher.close()

    def run(self, puts):
        """Do at least so many puts on a full map. One leader installs a snapshot on a fresh heap, one on a worn one."""
        leader = self.mesh.leader()
        self.fill_map()
        self.outrun(leader, restart=True)
        while self.puts < puts:
            self.overwrite()
            if self.puts % 10 == 0:
                self.use_client()
        self.outrun(self.mesh.leader())
        self.use_client()
        for id in IDS:
            self.check(id)
