"""Transports and the sockets between them, without nodes."""

import gevent
import gevent.socket
import pytest
import zmq

from quorate.raft.entries import COMMAND, Entry
from quorate.raft.members.leader_loss import MemberDown
from quorate.raft.messages import Append, Heartbeat, HeartbeatEcho, SnapshotChunk
from quorate.raft.snapshot import Snapshot
from quorate.transport_zmq.errors import CannotListen, InsecureBind, InvalidAddress
from quorate.transport_zmq.peers import peer
from quorate.transport_zmq.sockets.connection import ZEROMQ_FRAMES
from quorate.transport_zmq.sockets.listener import TURN_FRAMES
from quorate.transport_zmq.statistics import NO_PEER, NODE_DOWN, QUEUE_FULL, TOO_LARGE_TO_SEND, UNCONNECTED
from quorate.transport_zmq.wire.frame import PEER, Header
from quorate.transport_zmq.wire.limits import FULL_BYTES, FULL_ITEMS
from tests.support import wire
from tests.support.ports import LIMITS, Port, UnknownPeer, configuration
from tests.support.slow_link import SlowLink
from tests.support.timeouts import Stopwatch
from tests.support.waiting import until

BEAT = Heartbeat("n1", 1, 1)


def test_messages_of_one_batch_are_sent_in_one_frame(pair):
    n1, n2 = pair
    append = Append("n1", 3, 4, 2, 4, (Entry(5, 3, COMMAND, b"x", 9),))
    echo = HeartbeatEcho("n1", 3, 7, 4)
    append.incarnation = echo.incarnation = 77

    n1.transport.send([("n2", append), ("n2", echo)])
    until(lambda: len(n2.messages) == 2)

    assert n2.messages == [append, echo]
    assert n1.statistics.frames_sent == n2.statistics.frames_received == 1
    assert n1.statistics.bytes_sent == n2.statistics.bytes_received
    assert n1.statistics.messages_sent == n2.statistics.messages_received == 2


def test_oversized_batch_is_split_into_several_frames(pair):
    n1, n2 = pair
    appends = [
        Append("n1", 3, index, 3, 4, (Entry(index + 1, 3, COMMAND, b"x" * 400_000, 9),)) for index in range(4, 11)
    ]

    n1.transport.send([("n2", append) for append in appends])
    until(lambda: len(n2.messages) == len(appends))

    assert n2.messages == appends
    assert n1.statistics.frames_sent == 4
    assert n1.statistics.bytes_sent < 4 * FULL_BYTES

    n1.transport.send([("n2", BEAT)] * (FULL_ITEMS + 1))
    until(lambda: n2.messages[-1] == BEAT and len(n2.messages) == len(appends) + FULL_ITEMS + 1)
    assert n1.statistics.frames_sent == 6


def test_oversized_message_is_dropped_and_logged(pair, logged):
    n1, n2 = pair
    huge = Append("n1", 3, 4, 3, 4, (Entry(5, 3, COMMAND, b"x" * (LIMITS.frame_bytes + 1), 9),))

    n1.transport.send([("n2", huge)])
    n1.transport.send([("n2", BEAT)])
    until(lambda: n2.messages)

    assert n2.messages == [BEAT]
    assert n1.statistics.dropped == {TOO_LARGE_TO_SEND: 1}
    assert "cannot send" in logged[-1]


@pytest.mark.contract("E13")
def test_process_exit_is_reported_for_the_leader_only(closing):
    n1, n2, n3 = closing(Port("n1")), Port("n2"), Port("n3")
    n1.transport.follow(configuration(n1=n1.address, n2=n2.address, n3=n3.address))
    n1.transport.follow_leader("n2")
    until(lambda: n1.is_connected_to("n2", "n3"))

    n3.close()
    n2.close()
    until(lambda: n1.messages)
    gevent.sleep(0.25)  # so that both have refused a connection

    assert {(type(message), message.member) for message in n1.messages} == {(MemberDown, "n2")}


@pytest.mark.contract("E13")
def test_broken_connection_is_not_reported_as_a_process_exit(closing):
    n1, n2 = closing(Port("n1")), closing(Port("n2"))
    link = closing(SlowLink(n2.address, 1_000_000))
    n1.transport.follow(configuration(n1=n1.address, n2=link.address))
    n1.transport.follow_leader("n2")
    until(lambda: n1.is_connected_to("n2"))
    connections = link.connections

    link.cut()
    until(lambda: link.connections >= connections + 2 and n1.is_connected_to("n2"))

    assert n1.messages == []


@pytest.mark.contract("E13")
@pytest.mark.parametrize(("own_leader", "reported"), [(None, ["n2"]), ("n2", [])])
def test_leader_that_connects_is_reported_only_if_it_has_restarted(closing, own_leader, reported):
    n1, n2 = closing(Port("n1")), closing(Port("n2"))
    members = configuration(n1=n1.address, n2=n2.address)
    n1.transport.follow(members)
    n1.transport.follow_leader("n2")
    n2.transport.signature = lambda: (7, 77)
    n2.transport.follow_leader(own_leader)

    n2.transport.follow(members)
    until(lambda: n2.is_connected_to("n1"))
    n2.transport.send([("n1", HeartbeatEcho("n2", 3, 7, 4))])  # follows all that it sent on connecting
    until(lambda: HeartbeatEcho in map(type, n1.messages))

    assert [message.member for message in n1.messages if type(message) is MemberDown] == reported


def test_messages_to_unconnected_or_unknown_peers_are_dropped_immediately(closing):
    n1 = closing(Port("n1"))
    n1.transport.follow(configuration(n1=n1.address, n2="127.0.0.1:1", n3=""))
    gevent.sleep(0.1)

    stopwatch = Stopwatch()
    for _ in range(1000):
        n1.transport.send([("n2", BEAT), ("n3", BEAT), ("n4", BEAT)])

    assert stopwatch.seconds < 1
    assert n1.statistics.dropped == {UNCONNECTED: 1000, NO_PEER: 2000}
    assert n1.statistics.frames_sent == 0
    assert n1.transport.connected == {"n2": False, "n3": False}


def test_peer_that_never_reads_uses_bounded_memory_and_does_not_block_the_sender(closing):
    n1 = closing(Port("n1"))
    slow = closing(UnknownPeer("127.0.0.1:1", kind=zmq.PULL)).socket
    slow.set(zmq.RCVHWM, 1)
    port = slow.bind_to_random_port("tcp://127.0.0.1")
    n1.transport.follow(configuration(n1=n1.address, n2=f"127.0.0.1:{port}"))
    until(lambda: n1.is_connected_to("n2"))
    append = Append("n1", 3, 4, 3, 4, (Entry(5, 3, COMMAND, b"x" * 900_000, 9),))

    stopwatch = Stopwatch()
    for _ in range(100):
        n1.transport.send([("n2", append)])
        gevent.sleep(0)
    assert stopwatch.seconds < 5

    # 100 frames are 90 MB; what is not dropped is in the sockets of the kernel, in ZeroMQ, and in the queue.
    kept = 100 - n1.statistics.dropped[QUEUE_FULL]
    queued = LIMITS.queue_bytes // 900_000
    assert queued + ZEROMQ_FRAMES <= kept <= queued + ZEROMQ_FRAMES + 30
    received = []
    while len(received) < kept:
        until(lambda: slow.get(zmq.EVENTS) & zmq.POLLIN)
        received.append(slow.recv())
    n1.transport.send([("n2", BEAT)])
    until(lambda: slow.get(zmq.EVENTS) & zmq.POLLIN)
    assert slow.recv()[-len(wire.frame_of(Header(PEER, 0, 0, "", "", ""), [BEAT])) :]
    assert n1.statistics.frames_sent == kept + 1


@pytest.mark.contract("W5")
@pytest.mark.parametrize(
    ("files", "host", "channels"),
    [(256, "127.0.0.1", 1), (256, "far.invalid", 2), (1024, "127.0.0.1", 2), (None, "127.0.0.1", 2)],
)
def test_only_a_loopback_peer_gets_one_channel_when_descriptors_are_scarce(closing, monkeypatch, files, host, channels):
    monkeypatch.setattr(peer, "open_file_limit", lambda: files)
    n1 = closing(Port("n1", resolve=lambda _: ["127.0.0.1"]))
    n2 = closing(Port("n2"))
    n1.transport.follow(configuration(n1=n1.address, n2=n2.address.replace("127.0.0.1", host)))
    link = n1.link_to("n2")
    until(lambda: link.channel.connected and link.snapshot_channel.connected)
    chunk = SnapshotChunk("n1", 3, Snapshot(5, 3, 0, configuration(n1="")), 5, 0, b"x" * 900_000, False)

    n1.transport.send([("n2", BEAT), ("n2", chunk)])

    until(lambda: len(n2.messages) == 2)
    assert len({link.channel, link.snapshot_channel}) == channels


def test_heartbeats_are_not_queued_behind_a_snapshot(closing, monkeypatch):
    monkeypatch.setattr(peer, "FEW_FILES", 0)
    n1 = closing(Port("n1"))
    slow = closing(UnknownPeer("127.0.0.1:1", kind=zmq.PULL)).socket
    slow.set(zmq.RCVHWM, 1)
    port = slow.bind_to_random_port("tcp://127.0.0.1")
    n1.transport.follow(configuration(n1=n1.address, n2=f"127.0.0.1:{port}"))
    chunk = SnapshotChunk("n1", 3, Snapshot(5, 3, 0, configuration(n1="")), 5, 0, b"x" * 900_000, False)
    channel = n1.link_to("n2").snapshot_channel
    until(lambda: n1.is_connected_to("n2") and channel.connected)
    while not n1.statistics.dropped[QUEUE_FULL]:
        channel.send(wire.frame_of(Header(PEER, 0, 0, "n1", "n2"), [chunk]))

    n1.transport.send([("n2", BEAT), ("n2", chunk)])
    gevent.sleep(0.1)
    sizes = []
    for _ in range(4):
        until(lambda: slow.get(zmq.EVENTS) & zmq.POLLIN)
        sizes.append(len(slow.recv()))

    assert min(sizes) < 100, "it is one of the next few, though dozens of chunks were there first"


def test_flooded_port_yields_to_other_greenlets(closing):
    n1 = closing(Port("n1"))
    stranger = closing(UnknownPeer(n1.address))
    frame = wire.frame_of(Header(PEER, 0, 0, "n2", "n1"), [Heartbeat("n2", 1, 1)])
    seen = []

    def watch():
        while len(n1.messages) < 5000:
            seen.append(len(n1.messages))
            gevent.sleep(0)

    watching = gevent.spawn(watch)
    sent = 0
    while sent < 5000:
        try:
            stranger.send(frame)
            sent += 1
        except zmq.Again:
            gevent.sleep(0)
    watching.join(10)

    steps = [after - before for before, after in zip(seen, seen[1:], strict=False)]
    assert len(n1.messages) == 5000
    assert max(steps) <= TURN_FRAMES


def test_port_without_keys_binds_only_to_loopback_by_default(closing, logged):
    for address in ("0.0.0.0:0", "[::]:0"):
        with pytest.raises(InsecureBind, match="insecure_bind=True"):
            Port("n1", listen=address)

    closing(Port("n1", listen="0.0.0.0:0", insecure=True))

    assert [line for line in logged if line.startswith("WARNING INSECURE")]


def test_listen_errors_name_the_address(closing):
    n1 = closing(Port("n1"))

    with pytest.raises(CannotListen, match=rf"cannot listen on {n1.address}: Address already in use"):
        Port("n2", listen=n1.address)
    with pytest.raises(CannotListen, match="the name localhost does not resolve; correct it"):
        Port("n2", listen="localhost:0", resolve=lambda host: [])
    with pytest.raises(InvalidAddress):
        Port("n2", listen="nowhere")


def test_port_can_listen_on_a_host_name_or_an_ipv6_address(closing):
    for listen in ("localhost:0", "[::1]:0"):
        n1 = closing(Port("n1", listen=listen))
        n2 = closing(Port("n2"))
        n2.transport.follow(configuration(n1=n1.address, n2=n2.address))
        until(lambda n2=n2: n2.is_connected_to("n1"))


def test_messages_are_dropped_while_the_node_is_down(pair):
    n1, n2 = pair
    n2.transport.close()
    n2.transport.close()

    n1.transport.send([("n2", BEAT)])
    until(lambda: n2.statistics.dropped[NODE_DOWN])
    n2.transport.open(n2.inbox)
    n1.transport.send([("n2", BEAT)])
    until(lambda: n2.messages)

    assert len(n2.messages) == 1
