"""Clusters of daemons and a real MicroPython process as their witness, for tests."""

import json
import subprocess

from quorate.client.client import Client
from raft.errors import RaftError
from tests.support.boards import MAIN, launch
from tests.support.daemons import CHECKOUT, Daemon, free_ports, leader_of, quorate
from tests.support.operated import QUICK
from tests.support.waiting import until

TIMES = {"election_timeout_ms": 250, "heartbeat_interval_ms": 50}


class Board:
    """A board, whose flash outlives its processes.

    Args:
        folder: where its `board.json` is.
        interpreter: that runs it.
    """

    def __init__(self, folder, interpreter):
        self.folder = folder
        self._interpreter = interpreter
        self._process = None
        self.edit(config=TIMES)

    @property
    def settings(self):
        return json.loads((self.folder / "board.json").read_text())

    def edit(self, **changes):
        (self.folder / "board.json").write_text(json.dumps(self.settings | changes))

    def start(self, modules=CHECKOUT, program=MAIN):
        with open(self.folder / "log", "a") as log:
            self._process = launch(
                self._interpreter.argv, self.folder, program, modules=modules, stdout=log, stderr=log
            )
        return self

    def ask(self, what):
        """What the prompt of the board answers."""
        before = len(self.logged)
        self._process.stdin.write(f"{what}\n")
        self._process.stdin.flush()
        until(lambda: "\n" in self.logged[before:], what)  # MicroPython writes a line in pieces
        return self.logged[before:].partition("\n")[0]

    @property
    def logged(self):
        return (self.folder / "log").read_text()

    def signal(self, number):
        self._process.send_signal(number)

    def kill(self):
        self._process.kill()
        self._process.wait()
        self._process.stdin.close()

    def close(self):
        self.kill()


class Writer:
    """Writes one key after the other, and remembers those that were acknowledged."""

    def __init__(self, daemons):
        self._client = Client(",".join(daemon.client_address for daemon in daemons))
        self._count = 0
        self.acknowledged = []

    def write(self, count=20):
        """Writes until so many are acknowledged."""
        wanted = len(self.acknowledged) + count
        while len(self.acknowledged) < wanted:
            self._count += 1
            key = f"k{self._count}"
            try:
                self._client.put(key, key, timeout=30)
            except RaftError:
                continue  # the leader is gone, and nobody knows
            self.acknowledged.append(key)

    def missing(self):
        return [key for key in self.acknowledged if self._client.get(key, 30) != key.encode()]

    def close(self):
        self._client.close()


def create(folder, *arguments):
    process = quorate("boards", "create", "--directory", folder, *arguments, stdout=subprocess.PIPE)
    assert process.communicate()[1:] == (None,)
    assert process.returncode == 0


def mesh_of_three(folder, interpreter, **settings):
    """Three boards on the loopback, not started."""
    ports = dict(zip("abc", free_ports(3), strict=True))
    create(folder, *[f"{id}=127.0.0.1:{port}" for id, port in ports.items()])
    boards = [Board(folder / id, interpreter) for id in ports]
    for board in boards:
        board.edit(link=board.settings["link"].replace("0.0.0.0", "127.0.0.1"), **settings)
    return boards


def servers(folder, ports, peers, *options):
    """Two daemons, not started, with their keys; the ports are those for members, clients, HTTP and boards."""
    found = []
    for id, own in (("n1", ports[:4]), ("n2", ports[4:8])):
        keys = folder / "mesh" / id / "board-keys"
        more = (*QUICK, "--listen-udp", f"127.0.0.1:{own[3]}", "--board-keys", keys, *options)
        found.append(Daemon(id, folder, own[:3], peers, more))
    return found


def addresses(ports):
    """The addresses of the servers for boards, as `quorate boards create` takes them."""
    return ["--server", f"n1=127.0.0.1:{ports[3]}", "--server", f"n2=127.0.0.1:{ports[7]}"]


def leader_that_hears_the_board(daemons):
    leader = leader_of(daemons)
    followers = leader.status.get("followers", ()) if leader else ()
    return leader if any(follower["id"] == "b" and follower["heard"] for follower in followers) else None
