"""Inbound connections: the connection limit, eviction, and disconnection of abusive senders (contract C4)."""

import socket

import gevent
import pytest
import zmq

from quorate.raft.messages import Heartbeat
from quorate.transport_zmq.refusal import FLOOD, HANDSHAKE, NOT_OURS, PARTS, REVOKED, TOO_MANY_CONNECTIONS, UNFINISHED
from quorate.transport_zmq.sockets import inbound, listener
from quorate.transport_zmq.sockets.inbound import Inbound
from quorate.transport_zmq.statistics import Statistics
from quorate.transport_zmq.wire.frame import PEER, Header
from quorate.transport_zmq.wire.limits import Limits
from tests.support import wire
from tests.support.keyring import Keyring
from tests.support.ports import LIMITS, Port, UnknownPeer, refused
from tests.support.raw_connections import MEBIBYTE, greeted, half_open
from tests.support.waiting import until

pytestmark = pytest.mark.contract("C4")

FRAME = wire.frame_of(Header(PEER, 0, 0, "n2", "n1"), [Heartbeat("n2", 1, 1)])
FEW = Limits(LIMITS.frame_bytes, LIMITS.frame_items, LIMITS.queue_bytes, connections=5)


def speaking(port, closing, *keys):
    """Somebody who has brought a frame."""
    stranger = closing(UnknownPeer(port.address, *keys))
    before = len(port.messages)
    stranger.send(FRAME)
    until(lambda: len(port.messages) > before)
    return stranger


def test_connection_limit_evicts_the_oldest_silent_connection(closing):
    n1 = closing(Port("n1", limits=FEW))
    first = speaking(n1, closing)
    silent = [closing(half_open(n1.address)) for _ in range(4)]
    until(lambda: n1.statistics.connections == 5)

    second = speaking(n1, closing)

    refused(n1, TOO_MANY_CONNECTIONS)
    silent[0].settimeout(5)
    while silent[0].recv(100):
        pass  # the greeting, and then its end
    assert n1.statistics.refused[TOO_MANY_CONNECTIONS] == 1
    for stranger in (first, second):
        before = len(n1.messages)
        stranger.send(FRAME)
        until(lambda before=before: len(n1.messages) > before)
    assert n1.statistics.handshakes == 2, "neither had to connect again"


def test_connection_limit_rejects_the_newest_connection_if_all_are_active(closing):
    n1 = closing(Port("n1", limits=FEW))
    strangers = [speaking(n1, closing) for _ in range(5)]

    closing(half_open(n1.address))

    refused(n1, TOO_MANY_CONNECTIONS)
    for stranger in strangers:
        stranger.send(FRAME)
    until(lambda: len(n1.messages) == 10)


def test_every_connection_is_eventually_inspected(closing, monkeypatch):
    monkeypatch.setattr(inbound, "CONNECTIONS_PER_CHECK", 2)
    n1 = closing(Port("n1"))
    for _ in range(5):
        speaking(n1, closing)
    attacker = closing(UnknownPeer(n1.address))
    until(lambda: n1.statistics.handshakes == 6)

    attacker.socket.send_multipart([bytes(1 << 20)] * 200)

    refused(n1, PARTS)


PARTS_OF_NOTHING = b"\x01\x00" * 600_000  # 1.2 MB, for which ZeroMQ takes 32 MiB


@pytest.mark.contract("A3")
def test_total_size_of_unfinished_messages_is_bounded_across_connections(closing, monkeypatch):
    monkeypatch.setattr(inbound, "HELD_BYTES", 64 * MEBIBYTE)
    n1 = closing(Port("n1"))
    quiet = speaking(n1, closing)

    for attacker in [closing(greeted(n1.address, b"PUSH")) for _ in range(7)]:  # none of them beyond its own bound
        attacker.sendall(PARTS_OF_NOTHING)

    refused(n1, UNFINISHED)
    quiet.send(FRAME)
    until(lambda: len(n1.messages) == 2)
    assert n1.statistics.refused[PARTS] == 0


@pytest.mark.contract("A3")
def test_slow_large_frames_are_not_mistaken_for_multipart_messages(closing, monkeypatch):
    monkeypatch.setattr(inbound, "HELD_BYTES", 64 * MEBIBYTE)
    n1 = closing(Port("n1"))
    size = LIMITS.frame_bytes - 1000
    clients = [closing(greeted(n1.address, b"PUSH")) for _ in range(7)]
    for client in clients:
        client.sendall(b"\x02" + size.to_bytes(8, "big") + bytes(size - 1))
    until(lambda: n1.transport._listener._inbound._unfinished > 7 * (size - 1))
    gevent.sleep(3 * inbound.LOOK_S)

    for client in clients:
        client.sendall(bytes(1) + bytes([0, len(FRAME)]) + FRAME)

    until(lambda: len(n1.messages) == 7)
    assert n1.statistics.refused == {NOT_OURS: 7}, "the large ones have come"


@pytest.mark.contract("A3")
def test_evicted_connection_is_not_read_any_further(closing):
    port = closing(socket.create_server(("127.0.0.1", 0)))
    ends = []
    connections = Inbound(Statistics(), 1, 1000, lambda: False)
    for _ in range(2):
        client = closing(socket.create_connection(port.getsockname()))
        client.sendall(bytes(100_000))
        ends.append(closing(port.accept()[0]))
        until(lambda: ends[-1].recv(100_000, socket.MSG_PEEK | socket.MSG_DONTWAIT) == bytes(100_000))
        connections.accept(ends[-1].fileno())
    connections.close()

    assert ends[0].recv(1) == b"", "it had to go"
    assert ends[1].recv(1) == bytes(1)


def test_slow_frame_is_not_mistaken_for_an_endless_message(closing):
    n1 = closing(Port("n1"))
    raw = closing(half_open(n1.address, b"\xff" + bytes(8) + b"\x7f\x03\x00NULL" + bytes(16) + bytes(32)))
    ready = b"\x05READY\x0bSocket-Type\x00\x00\x00\x04PUSH"
    large = bytes(LIMITS.frame_bytes)
    raw.sendall(bytes([4, len(ready)]) + ready + b"\x02" + len(large).to_bytes(8, "big"))

    for begin in range(0, len(large), 200_000):
        raw.sendall(large[begin : begin + 200_000])
        gevent.sleep(0.05)
    size = len(FRAME)
    raw.sendall(bytes([0, size]) + FRAME)

    until(lambda: n1.messages)
    assert n1.statistics.refused[PARTS] == 0


@pytest.mark.parametrize("host", ["127.0.0.1", "[::1]"], ids=["IPv4", "IPv6"])
def test_key_reload_disconnects_revoked_peers_and_reauthenticates_silent_peers(tmp_path, closing, host):
    ring = Keyring(tmp_path, ["n1", "n2", "n3"])
    n1 = closing(Port("n1", listen=f"{host}:0", security=ring.security("n1")))
    server = ring.keys["n1"].public
    gone = speaking(n1, closing, ring.keys["n2"], server)
    silent = closing(UnknownPeer(n1.address, ring.keys["n3"], server))
    until(lambda: n1.statistics.handshakes == 2)

    del ring.lines["n2"]
    ring.write()
    n1.network.security.allow_list.reload()
    n1.transport.keys_changed()

    assert n1.statistics.refused == {REVOKED: 1}
    until(lambda: n1.statistics.handshakes == 3, timeout=10)  # n3's, and never again n2's
    gone.send_unless_refused(FRAME)
    silent.send(wire.frame_of(Header(PEER, 0, 0, "n3", "n1"), [Heartbeat("n3", 1, 1)]))
    until(lambda: Heartbeat("n3", 1, 1) in n1.messages)
    assert n1.messages.count(Heartbeat("n2", 1, 1)) == 1
    assert n1.statistics.refused[HANDSHAKE] == 0


@pytest.mark.extended
def test_inspecting_connections_consumes_no_socket_wakeup(closing, monkeypatch):
    monkeypatch.setattr(inbound, "LOOK_S", 0.0001)
    n1 = closing(Port("n1"))
    stranger = speaking(n1, closing)
    for count in range(2, 1500):
        stranger.send(FRAME)
        until(lambda count=count: len(n1.messages) == count)


def test_connections_are_rarely_inspected_while_the_process_is_idle(closing, monkeypatch):
    looks = []
    look = inbound.tcp.progress_of
    monkeypatch.setattr(inbound.tcp, "progress_of", lambda descriptor: looks.append(descriptor) or look(descriptor))
    monkeypatch.setattr(inbound, "IDLE_CPU_S", 100)
    n1 = closing(Port("n1"))
    speaking(n1, closing)
    looks.clear()

    gevent.sleep(3 * inbound.LOOK_S)
    assert len(looks) <= 1
    monkeypatch.setattr(inbound, "IDLE_CPU_S", 0)
    looks.clear()
    until(lambda: len(looks) >= 3)


def test_heartbeats_never_count_as_an_unfinished_message(closing, monkeypatch):
    monkeypatch.setattr(inbound, "IDLE_CHECK_S", 0.2)
    monkeypatch.setattr(inbound, "HEARTBEAT_BYTES_S", 3000)  # they come fifty times as often here
    n1 = closing(Port("n1"))
    stranger = speaking(n1, closing)
    stranger.socket.set(zmq.HEARTBEAT_IVL, 10)  # for the next connection
    stranger.socket.connect(f"tcp://{n1.address}")
    until(lambda: n1.statistics.handshakes == 2)
    connections = n1.transport._listener._inbound._connections
    gevent.sleep(3 * inbound.IDLE_CHECK_S)
    assert [each.unfinished for each in connections.values()] == [0, 0]


def test_flooding_sender_is_disconnected_and_others_stay_connected(closing, monkeypatch):
    monkeypatch.setattr(inbound, "BACKLOG_BYTES", 200_000)
    n1 = closing(Port("n1", limits=Limits(frame_bytes=50_000, frame_items=1000, queue_bytes=100_000)))
    quiet, loud = speaking(n1, closing), closing(UnknownPeer(n1.address))
    loud.socket.set(zmq.SNDHWM, 0)

    for _ in range(100_000):
        loud.socket.send(FRAME)

    refused(n1, FLOOD)
    loud.close()
    quiet.send(wire.frame_of(Header(PEER, 0, 0, "n3", "n1"), [Heartbeat("n3", 7, 1)]))
    until(lambda: any(message.term == 7 for message in n1.messages), timeout=30)
    assert n1.statistics.refused[FLOOD] == 1, "the quiet one was not cut off"


def test_heavy_sender_is_not_disconnected_while_the_receiver_keeps_up(closing, monkeypatch):
    monkeypatch.setattr(inbound, "BACKLOG_BYTES", 200_000)
    monkeypatch.setattr(inbound, "LOOK_S", 0.001)
    n1 = closing(Port("n1", limits=Limits(frame_bytes=50_000, frame_items=1000, queue_bytes=100_000)))
    stranger = speaking(n1, closing)
    for count in range(2, 300):
        for _ in range(100):
            stranger.send(FRAME)
        until(lambda count=count: len(n1.messages) == 100 * (count - 1) + 1)
    assert n1.statistics.refused[FLOOD] == 0


def test_connection_to_a_hung_process_is_closed_and_others_stay_open(closing, monkeypatch):
    monkeypatch.setattr(listener, "SILENCE_MS", 400)
    n1 = closing(Port("n1"))
    stranger = closing(UnknownPeer(n1.address))  # it answers heartbeats, as ZeroMQ does
    stranger.send(FRAME)
    until(lambda: n1.messages)

    hanging = closing(greeted(n1.address, b"PUSH"))
    until(lambda: n1.transport._listener.connections == 2)
    until(lambda: n1.transport._listener.connections == 1)
    hanging.settimeout(5)
    while hanging.recv(1000):
        pass  # heartbeats, and then its end

    stranger.send(FRAME)
    until(lambda: len(n1.messages) == 2)
    assert n1.statistics.connections == 2
