"""Boards that speak by radio elect a leader and commit, whatever the radio loses."""

import contextlib
import subprocess
import sys
from types import SimpleNamespace

import pytest

from quorate.micro.espnow import IN_TRANSIT, PEERS, SILENT_MS, EspNowTransport, address_of, channel_of
from quorate.micro.espnow import Radio as BoardRadio
from tests.micro.air import Air, Mesh, address, key
from tests.micro.packages import CHECKOUT
from tests.micropython.interpreters import micropython  # noqa: F401

MAC = address_of("espnow://a4:cf:12:0b:5e:01")


@pytest.mark.parametrize("seed", range(30))
def test_five_boards_elect_and_commit_under_40_percent_packet_loss(seed):
    mesh = Mesh(Air(seed, lost_percent=40))
    commands = [b"%d" % number for number in range(10)]

    assert [command for command in commands if not mesh.commit(command)] == []
    assert mesh.agree()
    assert sorted(set(mesh.members[0].applied)) == commands


@pytest.mark.parametrize("seed", range(5))
def test_commands_commit_over_a_congested_channel(seed):
    """A datagram takes up to 16 ms, and the heartbeats alone more than half of the time."""
    mesh = Mesh(Air(seed, lost_percent=5, byte_us=50))

    for number in range(10):
        assert mesh.commit(b"%d" % number + bytes(100))
    assert mesh.agree()


def test_radio_scenario_runs_the_same_on_micropython(micropython):  # noqa: F811
    command = ("-m", "tests.micro.air", "7")

    said = [
        subprocess.run([*argv, *command], cwd=CHECKOUT, capture_output=True, text=True, timeout=60, check=True).stdout
        for argv in ((sys.executable,), micropython.argv)
    ]

    assert said[0] == said[1]
    assert said[0].startswith("[True, True, True, True, True] True ")


# What stands in for the modules of an ESP32


class EspNow:
    """The methods of `espnow.ESPNow` that are used, as MicroPython documents them.

    Attributes:
        sent, reported: how many datagrams were sent, and of how many the end is known.
    """

    def __init__(self):
        self.sent = self.reported = 0
        self.peers = []
        self.arrived = []
        self.buffer_bytes = self.active_bytes = 526
        self.is_torn = False  # after reading a half-written packet
        self.has_memory = True

    def config(self, rxbuf):
        self.buffer_bytes = rxbuf

    def active(self, on):
        if not on:  # `espnow_deinit` in ports/esp32/modespnow.c
            self.peers, self.arrived, self.is_torn, self.sent = [], [], False, self.reported
        elif not self.has_memory:
            raise MemoryError
        self.active_bytes = self.buffer_bytes if on else 0  # allocated here

    def stats(self):
        return self.sent, self.reported, 0, 0, 0

    def add_peer(self, address):
        if len(self.peers) == PEERS:
            raise OSError(-12395, "ESP_ERR_ESPNOW_FULL")
        self.peers.append(address)

    def send(self, address, datagram, sync=True):
        assert not sync, "it would wait for the peer"
        if address not in self.peers:
            raise OSError(-12393, "ESP_ERR_ESPNOW_NOT_FOUND")
        self.sent += 1

    def recv(self, timeout_ms):
        assert timeout_ms == 0
        if not self.active_bytes:
            raise OSError(-12389, "ESP_ERR_ESPNOW_NOT_INIT")
        if self.is_torn:
            raise ValueError("ESPNow.recv(): buffer error")
        return self.arrived.pop(0) if self.arrived else (None, None)


class Station:
    """The methods of `network.WLAN` that are used."""

    IF_STA, PM_NONE = 0, 0

    def __init__(self, interface):
        self.said = []

    def active(self, on):
        self.said.append(on)

    def disconnect(self):
        self.said.append("disconnect")

    def config(self, **settings):
        self.said.append(settings)


@pytest.fixture
def esp32(monkeypatch):
    """The modules of an ESP32: `radio` and `station` are what they give out, `now` is the time."""
    board = SimpleNamespace(radio=EspNow(), station=Station(0), now=0)
    wlan = type("WLAN", (Station,), {"__new__": lambda *_: board.station})
    monkeypatch.setitem(sys.modules, "espnow", SimpleNamespace(ESPNow=lambda: board.radio))
    monkeypatch.setitem(sys.modules, "network", SimpleNamespace(WLAN=wlan))
    return board


def test_transport_takes_exclusive_control_of_the_radio(esp32):
    peers = {"b": {"address": address("b"), "key": key("a", "b")}}

    EspNowTransport("a", "espnow:11", peers, bytes, lambda: 0)

    assert esp32.station.said == [False, True, "disconnect", {"channel": 11, "pm": Station.PM_NONE}]
    assert esp32.radio.active_bytes > 15 * 263


def test_radio_send_queue_is_bounded(esp32):
    radio = BoardRadio(6, lambda: esp32.now)

    assert [radio.send(MAC, b"x") for _ in range(IN_TRANSIT + 1)] == [True] * IN_TRANSIT + [False]
    assert esp32.radio.peers == [MAC]

    esp32.radio.reported = 2
    assert [radio.send(MAC, b"x") for _ in range(3)] == [True, True, False]


def test_radio_keeps_sending_when_delivery_reports_are_missing(esp32):
    radio = BoardRadio(6, lambda: esp32.now)
    while radio.send(MAC, b"x"):
        pass

    esp32.now = SILENT_MS
    assert [radio.send(MAC, b"x") for _ in range(IN_TRANSIT + 1)] == [True] * IN_TRANSIT + [False]

    esp32.radio.reported += IN_TRANSIT  # of the later ones
    assert [radio.send(MAC, b"x") for _ in range(IN_TRANSIT + 1)] == [True] * IN_TRANSIT + [False]

    esp32.radio.reported = esp32.radio.sent  # the missing ones have come after all
    assert [radio.send(MAC, b"x") for _ in range(IN_TRANSIT + 1)] == [True] * IN_TRANSIT + [False]


def test_frame_rejected_by_the_radio_is_dropped(esp32):
    radio = BoardRadio(6, lambda: esp32.now)
    esp32.radio.peers = [bytes(6)] * PEERS

    assert radio.send(MAC, b"x")
    assert esp32.radio.sent == 0


def test_radio_delivers_received_frames(esp32):
    radio = BoardRadio(6, lambda: esp32.now)
    esp32.radio.arrived = [[MAC, b"one"], [MAC, b"two"]]

    assert [radio.receive() for _ in range(3)] == [(MAC, b"one"), (MAC, b"two"), None]


@pytest.mark.parametrize("has_memory", [True, False])
@pytest.mark.contract("B6")
def test_radio_hears_and_sends_again_after_a_buffer_error(esp32, has_memory):
    radio = BoardRadio(6, lambda: esp32.now)
    radio.send(MAC, b"x")
    esp32.radio.is_torn, esp32.radio.has_memory = True, has_memory

    with contextlib.suppress(MemoryError):
        assert radio.receive() is None
    esp32.radio.has_memory = True
    assert radio.receive() is None

    esp32.radio.arrived = [[MAC, b"one"]]
    assert radio.receive() == (MAC, b"one")
    assert radio.send(MAC, b"x")
    assert esp32.radio.sent == 1


# Settings


def test_channel_is_parsed_and_validated():
    assert channel_of("espnow:13") == 13
    for wrong in ("espnow", "espnow:", "espnow:0", "espnow:14", "espnow:x", "udp:6"):
        with pytest.raises(ValueError, match="espnow:6, with a channel from 1 to 13"):
            channel_of(wrong)


def test_mac_address_is_parsed_and_validated():
    assert MAC == b"\xa4\xcf\x12\x0b\x5e\x01"
    for wrong in (
        "a4:cf:12:0b:5e:01",
        "espnow://a4:cf:12:0b:5e",
        "espnow://a4:cf:12:0b:5e:xy",
        "espnow://a4:cf:12:0b:5e:101",
    ):
        with pytest.raises(ValueError, match="a4:cf:12:0b:5e:01"):
            address_of(wrong)


def test_too_many_peers_are_rejected():
    peers = {f"b{number}": {"address": address("b"), "key": key("a", "b")} for number in range(PEERS + 1)}

    with pytest.raises(ValueError, match="20 peers, not 21"):
        EspNowTransport("a", "espnow:6", peers, bytes, lambda: 0)
