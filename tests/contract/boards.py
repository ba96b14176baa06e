"""The cluster under test as boards: MicroPython processes on the loopback, each with its flash in a folder.

They run the board program, unchanged except for its state machine. Clients run in this process and reach any board
through its stdin, so partitions and packet loss affect only the traffic between boards.
"""

from __future__ import annotations

import json
import os
import shutil
import socket
import subprocess
from functools import partial
from itertools import count

import gevent
import gevent.os

from quorate.actors.client.deadline import Deadline
from quorate.actors.client.requester import LeaderTracker, Requester
from quorate.actors.client.session_client import SessionClient
from quorate.actors.client.stale_read import StaleRead
from quorate.actors.errors import NodeStopped, Unavailable
from quorate.actors.runtime.default_loop import GEVENT
from quorate.actors.runtime.loop import run
from quorate.raft import errors
from quorate.raft.changes import LEARNER, VOTER, Change
from quorate.raft.driver.requests import LINEARIZABLE, STALE, ChangeMembership, Propose, Read, TransferLeadership
from quorate.raft.machines import result_codec
from quorate.raft.machines.session_commands import plain
from quorate.raft.machines.session_table import Reply, SessionLimits
from quorate.transport_zmq.security.mesh import BOARD_FILE, Mesh, NewMember
from tests.contract.blocking_client import BlockingClient
from tests.contract.local import RealTime, apply_in_session, close_session, open_session
from tests.contract.port import SNAPSHOT_ENTRIES, TAIL_ENTRIES, VOTERS, Capability, Cluster, Seen, T
from tests.micropython.interpreters import find, none_found
from tests.support.boards import launch
from tests.support.daemons import free_ports
from tests.support.machines import CountingStore

SETTINGS = {
    "files": "flash",
    "capacity_bytes": 64 * 1024,
    "config": {
        "election_timeout_ms": 400,
        "heartbeat_interval_ms": 40,
        "snapshot_entries": SNAPSHOT_ENTRIES,
        "snapshot_tail_entries": TAIL_ENTRIES,
    },
}
HEAP = "heapsize=16m"  # the store of the tests is not bounded, and keeps what all have written
MAXIMUM = 12  # members of one cluster, those that are gone too
LOOK_S = 0.03  # how often a client tries again that has found no leader
STORE = CountingStore()  # for its encoding of results


class BoardCluster(RealTime, Cluster):
    """Boards on the loopback.

    Args:
        folder: where their files are.
        session_timeout_ms: how long a session lasts.
    """

    capabilities = frozenset(Capability)

    def __init__(self, folder, session_timeout_ms=3_600_000):
        super().__init__()
        self.election_timeout_s = SETTINGS["config"]["election_timeout_ms"] / 1000
        interpreter = (find() or [None])[0] or none_found()
        ids = [f"n{number}" for number in range(1, MAXIMUM + 1)]
        links = [f"udp://127.0.0.1:{port}" for port in free_ports(MAXIMUM, socket.SOCK_DGRAM)]
        mesh = Mesh(folder)
        for some in (slice(VOTERS), slice(VOTERS, None)):  # the first found the cluster
            mesh.add({id: NewMember(link, link) for id, link in zip(ids[some], links[some], strict=True)})
        self._spare = [Board(id, folder / id, interpreter.argv, session_timeout_ms) for id in ids]
        self._boards = {}
        self._cuts = set()  # (sender, receiver)
        self._loss = 0
        self._clients = 0
        for _ in range(VOTERS):
            self._start_next()
        self._admin = self._requester()

    def _start_next(self):
        board = self._spare.pop(0)
        self._boards[board.id] = board
        self.restart(board.id)
        return board

    def tidy(self):
        voters = self.leading().voters
        for id, board in self._boards.items():
            if id not in voters:
                board.kill()

    def close(self):
        """Ends it; no board may have stopped by itself, or said anything."""
        self.discard()
        said = {id: board.said for id, board in self._boards.items()}
        assert not any(said.values()), said

    def discard(self):
        """Ends it without a look."""
        for board in self._boards.values():
            board.kill()

    # Clients

    def client(self):
        self._clients += 1
        return BoardClient(self._requester(self._clients))

    def _requester(self, first=0):
        """Finds the leader, and begins at another board each time."""

        def members():
            ids = list(self._boards)
            return tuple(ids[first % len(ids) :] + ids[: first % len(ids)])

        return Requester(members, lambda id, request: self._boards[id].submit(request), Patient())

    def open_session(self):
        return open_session(self._admin)

    def apply_in_session(self, session, sequence, command):
        return apply_in_session(self._admin, session, sequence, command)

    def close_session(self, session):
        close_session(self._admin, session)

    # Members

    @property
    def members(self):
        return tuple(self._boards)

    def runs(self, id):
        return self._boards[id].runs

    def look_at(self, id):
        status = self._boards[id].status()
        return None if status is None else Seen.of(status)

    def kill(self, *ids):
        for id in ids:
            self._boards[id].kill()

    def restart(self, *ids):
        for id in ids:
            self._boards[id].start(self._loss, self._unheard_by(id))

    def stop(self, id):
        if self.leader() == id:
            self.transfer(None)
        self._boards[id].stop()

    def silence(self, *ids):
        for id in ids:
            self._cuts |= {pair for other in self._boards for pair in ((id, other), (other, id)) if id != other}
        self._tell_weather()

    def cut(self, sender, receiver):
        self._cuts.add((sender, receiver))
        self._tell_weather()

    def lose(self, percent):
        """Loses so many of all datagrams, until `heal`."""
        self._loss = percent
        self._tell_weather()

    def heal(self):
        self._cuts.clear()
        self.lose(0)

    def _unheard_by(self, id):
        return [sender for sender, receiver in self._cuts if receiver == id]

    def _tell_weather(self):
        for id, board in self._boards.items():
            if board.runs:
                board.ask("network_conditions", self._loss, self._unheard_by(id)).get(timeout=T)

    def transfer(self, to):
        return run(self._admin.ask(partial(TransferLeadership, to), Deadline(T)))

    def add(self, *, learner=False):
        board = self._start_next()
        status = self.wait_until(board.status, f"{board.id} runs")
        self.change(Change(board.id, LEARNER if learner else VOTER, None, int(status["incarnation"], 16)))
        return board.id

    def change(self, *changes):
        run(self._admin.ask(partial(ChangeMembership, changes), Deadline(T), once=True))

    def lose_disk(self, id):
        self._boards[id].lose_flash()
        self._terms.pop(id, None)


class Board:
    """One board; its files outlive its processes.

    Args:
        id: of the member.
        folder: its files, with `board.json`.
        interpreter: the command that starts MicroPython.
        session_timeout_ms: how long a session lasts.
    """

    def __init__(self, id, folder, interpreter, session_timeout_ms):
        self.id = id
        self._folder = folder
        self._interpreter = interpreter
        self._session_timeout_ms = session_timeout_ms
        self._process = None
        self._reader = None
        self._tickets = count()
        self._asked = {}  # by ticket: the future, how its value is read, and what it is when the process ends
        self._told = folder / "said"
        settings = json.loads((folder / BOARD_FILE).read_text(encoding="utf-8"))
        (folder / BOARD_FILE).write_text(json.dumps(settings | SETTINGS), encoding="utf-8")

    @property
    def runs(self):
        return self._process is not None and self._process.poll() is None

    @property
    def said(self):
        """What its processes have said that nobody has asked for."""
        return self._told.read_text(encoding="utf-8") if self._told.exists() else ""

    def start(self, loss, deaf_to):
        assert not self.runs
        how = {"loss": loss, "deaf_to": deaf_to, "session_timeout_ms": self._session_timeout_ms}
        program = ("-X", HEAP, "-m", "tests.contract.board_node", json.dumps(how))
        with self._told.open("ab") as said:
            self._process = launch(
                self._interpreter, self._folder, program, text=False, stdout=subprocess.PIPE, stderr=said
            )
        self._reader = gevent.spawn(self._read, self._process.stdout)

    def kill(self):
        """Ends it as a power failure does."""
        if self._process is None:
            return
        self._process.kill()
        self._end()

    def stop(self):
        """Ends it in good order."""
        self.ask("stop").get(timeout=T)
        assert self._process.wait(T) == 0
        self._end()

    def _end(self):
        self._process.wait()
        self._reader.kill()
        self._process.stdin.close()
        self._process.stdout.close()
        self._process = None
        self._abandon()

    def _abandon(self):
        asked, self._asked = self._asked, {}
        for future, _, lost in asked.values():
            future.answer(lost, None)

    def lose_flash(self):
        shutil.rmtree(self._folder / SETTINGS["files"])

    # What it can be asked

    def submit(self, request):
        """Sends a request of `raft.driver.requests`; it may say whom it is for."""
        match request(None):
            case Propose(data=data):
                return self.ask("propose", data.hex(), read=_reply)
            case Read(query=query, consistency=consistency):
                lost = errors.ReadFailed(f"{self.id} went down")
                if consistency == STALE:
                    return self.ask("read_stale", query.hex(), read=_stale, lost=lost)
                return self.ask("read", query.hex(), read=_result, lost=lost)
            case TransferLeadership(target=target):
                return self.ask("transfer", target)
            case ChangeMembership(changes=changes):
                return self.ask("change", *[(one.member, one.part, one.address, one.incarnation) for one in changes])

    def status(self):
        """What it says of itself; None when it is down."""
        if not self.runs:
            return None
        try:
            return self.ask("status").get(timeout=T)
        except errors.OutcomeUnknown, NodeStopped:
            return None

    def ask(self, name, *arguments, read=lambda value: value, lost=None):
        """Asks for one of the methods of `board_node.Member`, and returns the future of what it comes to."""
        future = GEVENT.future()
        if not self.runs:
            future.answer(NodeStopped(self.id), None)
            return future
        ticket = next(self._tickets)
        self._asked[ticket] = (future, read, lost or errors.OutcomeUnknown(f"{self.id} went down"))
        try:
            os.write(self._process.stdin.fileno(), json.dumps([ticket, name, *arguments]).encode() + b"\n")
        except BrokenPipeError:
            self._abandon()
        return future

    def _read(self, stdout):
        """Passes on what it answers, until it ends."""
        gevent.os.make_nonblocking(stdout.fileno())
        begun = b""
        while some := gevent.os.nb_read(stdout.fileno(), 1 << 16):
            *lines, begun = (begun + some).split(b"\n")
            for line in lines:
                if not line.startswith(b"["):
                    with self._told.open("ab") as said:
                        said.write(line + b"\n")
                    continue
                ticket, error, value = json.loads(line)
                future, read, _ = self._asked.pop(ticket)
                if error is None:
                    future.answer(None, read(value))
                else:
                    future.answer(self._error(*error), None)
        self._abandon()

    def _error(self, kind, text, leader):
        """The error that a board has raised."""
        if kind == "ActorDeadError":
            return NodeStopped(self.id)
        if kind in ("MailboxFull", "Refused"):
            return errors.Overloaded.received(text, {})
        error = getattr(errors, kind).received(text, {})
        if isinstance(error, errors.NotLeader):
            error.leader = leader
        return error


class Patient(LeaderTracker):
    """Knows nothing, and lets clients try again soon."""

    def leader(self):
        return None

    async def wait(self, seen, timeout):
        await self.loop.sleep(min(timeout, LOOK_S))
        return True


class BoardClient(BlockingClient):
    """A client that asks boards.

    Args:
        requester: finds who can answer.
    """

    def __init__(self, requester):
        self._requester = requester
        self._session = SessionClient(requester, SessionLimits(), STORE.decode_result)

    def propose(self, command, timeout=T):
        return self._session.call(command, timeout)

    def read(self, query, timeout=T, *, consistency=LINEARIZABLE, node=None):
        return run(self._requester.read(partial(Read, query, consistency), Deadline(timeout), node))

    def read_stale(self, query, timeout=T, *, node=None):
        value, staleness_ms = self.read(query, timeout, consistency=STALE, node=node)
        return StaleRead(value, None if staleness_ms is None else staleness_ms / 1000)

    def waiter(self, timeout=5.0):
        raise AssertionError("no test here waits for changes")


class UsersOfBoards(BoardCluster):
    """The same boards, used as people do: each client is at one board, which sends commands to the leader."""

    def client(self):
        self._clients += 1
        return User(list(self._boards.values())[self._clients % len(self._boards)])


class User(BlockingClient):
    """Somebody at a board, who does one thing at a time.

    Args:
        board: which one.
    """

    def __init__(self, board):
        self._board = board

    def propose(self, command, timeout=T):
        """Sends a command without a session, so that it must be the boards who see to it that it takes effect once."""
        asked = self._board.ask("send", plain(command).hex(), read=_reply)
        return STORE.decode_result(self._told(asked).value)

    def read(self, query, timeout=T, *, consistency=LINEARIZABLE):
        return self._told(self._board.submit(partial(Read, query, consistency)))

    def read_stale(self, query, timeout=T, *, node=None):
        value, staleness_ms = self.read(query, timeout, consistency=STALE)
        return StaleRead(value, None if staleness_ms is None else staleness_ms / 1000)

    def waiter(self, timeout=5.0):
        raise AssertionError("boards have no watches")

    def _told(self, asked):
        try:
            return asked.get(timeout=T)
        except (errors.Overloaded, errors.ReadFailed, NodeStopped) as refusal:
            gevent.sleep(LOOK_S)
            raise Unavailable("the board refused it", T, {self._board.id: str(refusal)}) from None


def _reply(value):
    return Reply(*result_codec.decode(bytes.fromhex(value)))


def _result(value):
    return STORE.decode_result(bytes.fromhex(value))


def _stale(value):
    result, staleness_ms = value
    return _result(result), staleness_ms
