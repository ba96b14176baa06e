"""Three emulated boards that run `micro.main.run`, set up as the manual says."""

import hashlib
import json
from contextlib import contextmanager

from tests.firmware import build
from tests.firmware.emulator import PICO_W_STACK_BYTES, Network

IDS = "a", "b", "c"
PORT = 7400
PROBE_PORT = 1  # of board/modules/probe.py
BOOT = b"import probe\nprobe.start()\n"
MAIN = b"import micro.main\n\nmicro.main.run()\n"
TIMEOUT_S = 60  # of virtual time


class BoardError(Exception):
    """A call raised an exception on the board. The arguments are its type's name and its text."""


class Mesh:
    """The boards by id, and calls to their members."""

    def __init__(self, network, boards):
        self.network = network
        self.boards = boards

    def running(self):
        """List the boards that are switched on and not cut off."""
        return [id for id, board in self.boards.items() if board.is_on and not board.is_cut_off]

    def call(self, id, name, *arguments):
        """Call a method of a member, such as `put` or `local.get`, and return its result.

        The test fails here if any board has run out of memory so far, even if its program caught the error.
        """
        board = self.boards[id]
        network = self.network
        replies = network.received[PROBE_PORT] = []
        network.run(TIMEOUT_S, until=lambda: board.due_us > network.now_us)  # a starting board has no socket yet
        request = json.dumps([name, *arguments]).encode()
        network.send(network.now_us, Network.HOST, board.address, PROBE_PORT << 16 | PROBE_PORT, request)
        network.run(TIMEOUT_S, until=lambda: replies or not board.is_on or self.memory_errors())
        assert not self.memory_errors(), self.describe()
        if board.halted == "power cut":
            raise BoardError("PowerCut", id)
        assert replies, f"{id} does not answer {name}\n{self.describe()}"
        error, result = json.loads(replies[0][1])
        if error:
            raise BoardError(error, result)
        return result

    def enter(self, id, line):
        """Type a line at a board's prompt, and return what it prints before the next prompt."""
        board = self.boards[id]
        start = len(board.console)
        board.type(line + "\r")
        self.wait_until(lambda: "\n--> " in board.console[start:], f"the prompt of {id}")
        return board.console[start:].partition("\n--> ")[0].removeprefix(line).strip()

    def wait_until(self, condition, what):
        for _ in range(TIMEOUT_S * 4):
            self.network.run(0.25)
            if result := condition():
                return result
        raise AssertionError(f"timed out waiting for {what}\n{self.describe()}")

    def start(self, *ids):
        for id in ids:
            self.boards[id].power_on()
        self.network.run(2)

    def leader(self):
        """Wait until all running boards follow one of them, and return its id."""

        def agreed():
            leaders = {self.call(id, "status")["leader"] for id in self.running()}
            return len(leaders) == 1 and leaders <= set(self.running()) and leaders.pop()

        return self.wait_until(agreed, "a leader")

    def catch_up(self, id):
        """Wait until a board has applied all that is committed now."""
        index = self.call(self.leader(), "status")["commit_index"]
        self.wait_until(lambda: self.call(id, "status")["applied_index"] >= index, f"{id} to catch up")

    def memory_errors(self):
        return [f"{id}: {error}" for id in IDS for error in self.boards[id].memory_errors]

    def stack_peak_bytes(self):
        return max(board.stack_peak_bytes for board in self.boards.values())

    def describe(self):
        consoles = [
            f"--- {id} ({board.halted or 'running'})\n{board.console[-1500:]}" for id, board in self.boards.items()
        ]
        return "\n".join([*consoles, *self.memory_errors()[:3]])


def settings_of(id, **more):
    """Return a board.json as `quorate boards create` writes it, but with keys that are the same in every run."""
    peers = {
        peer: {
            "address": f"udp://192.168.1.{11 + IDS.index(peer)}:{PORT}",
            "key": hashlib.sha256("".join(sorted(id + peer)).encode()).hexdigest(),
        }
        for peer in IDS
        if peer != id
    }
    return json.dumps({"id": id, "link": f"udp://0.0.0.0:{PORT}", "peers": peers, **more}, indent=1).encode()


def installation(route, checkout=build.CHECKOUT):
    """Return the firmware and the files for a route: "mpy", for compiled files on a stock firmware, or "frozen"."""
    if route == "frozen":
        return build.firmware(checkout), {}
    return build.firmware(), build.library(build.modules(checkout=checkout))


@contextmanager
def mesh_of(route, free_bytes, main=MAIN, seed=0, stack_bytes=PICO_W_STACK_BYTES, checkout=build.CHECKOUT, **settings):
    """Start three boards, each with so much free heap before its main.py runs."""
    image, library = installation(route, checkout)
    files = {"boot.py": BOOT, "main.py": main, **library}
    with Network(seed) as network:
        boards = {
            id: network.add(image, {**files, "board.json": settings_of(id, **settings)}, free_bytes, stack_bytes)
            for id in IDS
        }
        mesh = Mesh(network, boards)
        mesh.start(*IDS)
        yield mesh
