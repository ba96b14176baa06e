"""A board recovers from failed tasks, lost Wi-Fi and host names that do not resolve yet. Time is virtual."""

import asyncio
import socket
import sys
from types import SimpleNamespace

import pytest

from quorate.micro import wifi
from quorate.micro.supervisor import supervise
from quorate.micro.udp import UdpTransport
from quorate.raft.messages import Heartbeat
from tests.micro.hardware import Esp32Station, PicoStation

HOME = {"ssid": "home", "password": "open sesame"}
ROUTER = ("home", "open sesame")


class Board:
    """What the background tasks need of a board. It steps a coroutine through its sleeps."""

    def __init__(self):
        self.is_stopped = False
        self.problems = {}
        self.node = SimpleNamespace(role=SimpleNamespace(leader=None))
        self.time_ms = 0
        self.each_second = lambda: None

    def now_ms(self):
        return self.time_ms

    def run(self, coroutine, seconds):
        """Let time pass, and return whether the coroutine is still running."""
        end_ms = self.time_ms + 1000 * seconds
        try:
            while self.time_ms < end_ms:
                sleep_ms = round(1000 * coroutine.send(None))
                for _ in range((self.time_ms % 1000 + sleep_ms) // 1000):
                    self.each_second()
                self.time_ms += sleep_ms
        except StopIteration:
            return False
        return True


class Sleep:
    def __init__(self, seconds):
        self.seconds = seconds

    def __await__(self):
        yield self.seconds


@pytest.fixture
def board(monkeypatch):
    monkeypatch.setattr(asyncio, "sleep", Sleep)
    return Board()


# Supervision


@pytest.mark.contract("B6")
def test_backoff_doubles_up_to_30_seconds_and_resets_after_a_healthy_run(board):
    waits_ms = []
    failed_ms = 0

    async def job():
        nonlocal failed_ms
        assert not board.problems
        waits_ms.append(board.time_ms - failed_ms)
        if len(waits_ms) == 12:
            await asyncio.sleep(60)
        failed_ms = board.time_ms
        if len(waits_ms) < 13:
            raise MemoryError

    assert not board.run(supervise(board, "the job", job), 600)
    assert waits_ms == [0, 100, 200, 400, 800, 1600, 3200, 6400, 12800, 25600, 30000, 30000, 100]


def test_failure_is_reported_until_the_board_stops(board, capsys):
    async def job():
        raise ValueError("buffer error")

    task = supervise(board, "the job", job)
    board.run(task, 5)

    assert "the job raised ValueError('buffer error')" in board.problems["the job"]
    assert "buffer error" in capsys.readouterr().err
    board.is_stopped = True
    assert not board.run(task, 60)


@pytest.mark.contract("B6")
def test_member_fails_if_there_is_no_memory_to_restart_a_job(board):
    class UnprintableError(Exception):
        def __repr__(self):
            raise MemoryError

    async def job():
        raise UnprintableError

    failures = []
    board.on_failure = lambda kind, error, traceback: failures.append(kind)

    assert not board.run(supervise(board, "the job", job), 5)
    assert board.is_stopped
    assert failures == [MemoryError]


# Wi-Fi


@pytest.fixture(params=[PicoStation, Esp32Station])
def station(request, board, monkeypatch):
    station = request.param()
    monkeypatch.setitem(sys.modules, "network", station.module())
    board.each_second = station.pass_second
    assert wifi.activate().pm == station.PM_NONE
    return station


@pytest.mark.contract("B6")
def test_wifi_joins_a_late_router_and_rejoins_after_every_loss(board, station):
    task = wifi.stay_connected(board, station, HOME)

    for outage_s in (10, 35, 3600):
        station.router = None
        board.run(task, outage_s)
        assert "no such network" in board.problems["wifi"]
        station.router = ROUTER
        board.run(task, 26)
        assert station.isconnected()
        assert board.problems == {}


def test_wrong_password_is_reported_but_not_shown(board, station):
    station.router = ("home", "another")

    board.run(wifi.stay_connected(board, station, HOME), 100)

    assert board.problems == {"wifi": "Wi-Fi 'home': wrong password; correct it in the settings"}


def test_wifi_leaves_the_network_of_earlier_settings(board, station):
    station.router = ("old", "")
    station.connect("old", "")
    station.state = station.GOT_IP

    board.run(wifi.stay_connected(board, station, HOME), 10)

    assert "no such network" in board.problems["wifi"]


def test_attempt_that_never_ends_is_reported_and_repeated(board, station):
    station.router = ROUTER
    board.each_second = lambda: None  # as when the router hands out no address
    task = wifi.stay_connected(board, station, HOME)

    board.run(task, 30)

    assert f"not connected (status {station.CONNECTING})" in board.problems["wifi"]


# Host names


@pytest.fixture
def lookup(board, monkeypatch):
    """A transport whose peer has a host name, and a name server that is down until `is_up` is set."""
    lookup = SimpleNamespace(is_up=False, takes_ms=0, count=0, peer=socket.socket(type=socket.SOCK_DGRAM))
    lookup.peer.bind(("127.0.0.1", 0))

    def getaddrinfo(host, port, family):
        if host == "kitchen":
            lookup.count += 1
            board.time_ms += lookup.takes_ms
            if not lookup.is_up:
                raise OSError(-2)
        return [(family, 0, 0, "", ("127.0.0.1", port))]

    monkeypatch.setattr(socket, "getaddrinfo", getaddrinfo)
    peers = {"b": {"address": f"udp://kitchen:{lookup.peer.getsockname()[1]}", "key": "c5" * 32}}
    lookup.transport = UdpTransport("a", "udp://127.0.0.1:0", peers, bytes, board.now_ms)
    lookup.task = lookup.transport._resolve(board)
    with lookup.peer:
        yield lookup
    lookup.task.close()
    lookup.transport.close()


def test_peer_is_reached_once_its_host_name_resolves(board, lookup):
    lookup.transport.send([("b", Heartbeat("a", 1, 1))])
    board.run(lookup.task, 600)
    assert "kitchen does not resolve" in board.problems["peer b"]

    lookup.is_up = True
    assert not board.run(lookup.task, 3)

    assert board.problems == {}
    lookup.transport.look(None)
    lookup.peer.settimeout(20)
    assert lookup.peer.recv(2000)


def test_slow_lookups_block_the_member_for_under_two_percent_of_the_time(board, lookup):
    lookup.takes_ms = 5000

    board.run(lookup.task, 3600)

    assert 2 < lookup.count < 0.02 * 3600 / 5


def test_slow_lookup_is_not_repeated_while_the_mesh_has_a_leader(board, lookup):
    lookup.takes_ms = 7000
    board.node.role.leader = "a"

    board.run(lookup.task, 3600)
    assert lookup.count == 1

    board.node.role.leader = None
    lookup.is_up = True
    assert not board.run(lookup.task, 10)


# Memory


@pytest.mark.parametrize(("good_every_ms", "fails"), [(5000, False), (60_000, True)])
@pytest.mark.contract("B6")
def test_member_fails_if_it_lacks_the_memory_to_receive_for_ten_seconds(board, lookup, good_every_ms, fails):
    def receive():
        if board.time_ms % good_every_ms:
            raise MemoryError

    failures = []
    board.on_failure = lambda kind, error, traceback: failures.append(kind)
    lookup.transport._carrier.receive = receive

    board.run(lookup.transport._run(board, lookup.transport._rest), 30)

    assert (board.is_stopped, failures) == (fails, [MemoryError] * fails)
