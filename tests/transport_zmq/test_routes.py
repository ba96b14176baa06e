"""How a transport finds its peers, reconnects to them, and drops them."""

import time

import gevent
import gevent.socket
import pytest

from quorate.raft.entries import COMMAND, Entry
from quorate.raft.events.observer import DEBUG, ESSENTIAL, ConfigurationChanged
from quorate.raft.messages import Append, Heartbeat, HeartbeatEcho
from quorate.transport_zmq.peers.transport import RoutingObserver
from quorate.transport_zmq.refusal import HANDSHAKE, RECEIVER
from quorate.transport_zmq.sockets import channel, connection
from quorate.transport_zmq.sockets.address import Address
from quorate.transport_zmq.sockets.network import Network
from quorate.transport_zmq.statistics import NO_PEER, NODE_DOWN
from quorate.transport_zmq.wire import probes
from quorate.transport_zmq.wire.frame import PEER, Header
from tests.support import wire
from tests.support.keyring import Keyring
from tests.support.leaks import no_descriptor_leaked
from tests.support.ports import Port, UnknownPeer, configuration, refused, reopened
from tests.support.waiting import until

BEAT = Heartbeat("n1", 1, 1)


def test_removed_members_are_forgotten_and_new_members_are_connected(closing, pair):
    n1, n2 = pair
    n3 = closing(Port("n3"))

    n1.transport.follow(configuration(n1=n1.address, n3=n3.address))
    until(lambda: n1.is_connected_to("n3"))
    n1.transport.send([("n2", BEAT), ("n3", BEAT)])
    until(lambda: n3.messages)

    assert set(n1.transport.connected) == {"n3"}
    assert n2.messages == []
    assert n1.statistics.dropped == {NO_PEER: 1}


def test_peer_is_reconnected_at_its_new_address(closing, pair):
    n1, n2 = pair
    moved = closing(Port("n2"))

    n1.transport.follow(configuration(n1=n1.address, n2=moved.address))
    gevent.sleep(0)
    assert not n1.is_connected_to("n2"), "it hangs up at once"
    until(lambda: n1.is_connected_to("n2"))
    n1.transport.send([("n2", BEAT)])
    until(lambda: moved.messages)

    assert n2.messages == []


def test_peer_is_reconnected_after_an_outage(closing, pair):
    n1, n2 = pair
    address = n2.address
    n2.transport.release()
    until(lambda: not n1.is_connected_to("n2"))
    n1.transport.send([("n2", BEAT)])

    back = closing(reopened("n2", address))
    until(lambda: n1.is_connected_to("n2"))
    n1.transport.send([("n2", HeartbeatEcho("n1", 1, 1, 1))])
    until(lambda: back.messages)

    assert back.messages == [HeartbeatEcho("n1", 1, 1, 1)], "what was sent meanwhile is forgotten"


def silent_peer(listening):
    """Takes one connection as ZeroMQ would, and then neither reads nor writes any more."""
    connection, _ = listening.accept()
    connection.sendall(b"\xff" + bytes(8) + b"\x7f\x03\x00NULL" + bytes(16 + 32))
    body = b"\x05READY\x0bSocket-Type\x00\x00\x00\x04PULL"
    connection.sendall(b"\x04" + bytes([len(body)]) + body)
    return connection


@pytest.mark.parametrize("load", [0, 900_000], ids=["idle", "full"])
def test_silent_peer_is_disconnected(closing, monkeypatch, load):
    monkeypatch.setattr(connection, "HEARTBEAT_MS", 100)
    monkeypatch.setattr(connection, "SILENCE_MS", 500)
    n1 = closing(Port("n1"))
    listening = closing(gevent.socket.socket())
    listening.bind(("127.0.0.1", 0))
    listening.listen()
    accepting = gevent.spawn(silent_peer, listening)
    n1.transport.follow(configuration(n1=n1.address, n2=f"127.0.0.1:{listening.getsockname()[1]}"))
    closing(accepting.get())
    link = n1.link_to("n2")
    until(lambda: link.channel.connected or link.snapshot_channel.connected)
    given_up = link.channel if link.channel.connected else link.snapshot_channel

    append = Append("n1", 3, 4, 3, 4, (Entry(5, 3, COMMAND, b"x" * load, 9),))
    for _ in range(50 if load else 0):
        given_up.send(wire.frame_of(Header(PEER, 0, 0, "n1", "n2"), [append]))

    until(lambda: not given_up.connected, timeout=5)


def test_names_are_re_resolved_when_a_connection_is_lost(closing):
    where = {"n2.example": ["127.0.0.2"]}
    looked_up = []

    def resolve(host):
        looked_up.append(host)
        gevent.sleep(0.01)
        return where.get(host, [])

    n1 = closing(Port("n1", resolve=resolve))
    first = closing(Port("n2", listen="127.0.0.2:0"))
    port = first.address.rpartition(":")[2]
    n1.transport.follow(configuration(n1=n1.address, n2=f"n2.example:{port}"))
    until(lambda: n1.is_connected_to("n2"))
    n1.transport.send([("n2", BEAT)])
    until(lambda: first.messages)
    assert len(looked_up) == 2, "once for each channel, and no more while they are connected"

    del where["n2.example"]
    first.transport.release()
    second = closing(Port("n2", listen=f"127.0.0.3:{port}"))
    until(lambda: len(looked_up) > 3)
    assert not n1.is_connected_to("n2")
    where["n2.example"] = ["127.0.0.3"]
    until(lambda: n1.is_connected_to("n2"))
    n1.transport.send([("n2", BEAT)])
    until(lambda: second.messages)


def test_dns_change_is_followed_although_the_old_address_still_answers(closing, monkeypatch):
    monkeypatch.setattr(channel, "RESOLVE_INTERVAL_S", 0.05)
    where = ["127.0.0.2"]
    n1 = closing(Port("n1", resolve=lambda host: where))
    old = closing(Port("n3", listen="127.0.0.2:0"))
    port = old.address.rpartition(":")[2]
    n2 = closing(Port("n2", listen=f"127.0.0.3:{port}"))
    n1.transport.follow(configuration(n1=n1.address, n2=f"n2.example:{port}"))
    until(lambda: n1.is_connected_to("n2"))
    n1.transport.send([("n2", BEAT)])
    refused(old, RECEIVER)

    where[:] = []
    gevent.sleep(0.2)
    assert n1.is_connected_to("n2"), "a name server that knows nothing is no reason to hang up"
    where[:] = ["127.0.0.3"]

    def arrived():
        n1.transport.send([("n2", BEAT)])
        gevent.sleep(0.02)
        return n2.messages

    until(arrived)


def test_connection_churn_leaks_no_descriptors(closing):
    n1, n2 = closing(Port("n1")), closing(Port("n2"))

    with no_descriptor_leaked():
        for _ in range(30):
            n1.transport.follow(configuration(n1=n1.address, n2=n2.address, n3="127.0.0.1:1"))
            until(lambda: n1.is_connected_to("n2"))
            n1.transport.follow(configuration(n1=n1.address))


def test_routing_observer_updates_the_transport_and_forwards_all_events(pair):
    class Watcher:
        level = DEBUG
        seen = ()

        def observe(self, event):
            self.seen += (event,)

    n1, _ = pair
    watcher = Watcher()
    observer = RoutingObserver(n1.transport, watcher)
    changed = ConfigurationChanged("n1", 7, configuration(n1=n1.address, n5="127.0.0.1:1"))

    observer.observe(changed)
    observer.observe("another")

    assert set(n1.transport.connected) == {"n5"}
    assert watcher.seen == (changed, "another")
    assert observer.level == DEBUG
    assert RoutingObserver(n1.transport).level == ESSENTIAL


def test_working_address_is_found_among_several_for_a_name(closing):
    n2 = closing(Port("n2", listen="127.0.0.3:0"))
    n1 = closing(Port("n1", resolve=lambda host: ["127.0.0.2", "127.0.0.3"]))

    n1.transport.follow(configuration(n1=n1.address, n2=f"n2.example:{n2.address.rpartition(':')[2]}"))

    until(lambda: n1.is_connected_to("n2"))


def test_member_not_yet_in_the_configuration_is_answered_at_its_advertised_address(closing):
    joiner = closing(Port("n9"))
    leader = closing(Port("n1", advertise="127.0.0.1:0"))
    leader.transport.follow(configuration(n1=leader.address, n9=joiner.address))
    until(lambda: leader.is_connected_to("n9"))

    leader.transport.send([("n9", BEAT)])
    until(lambda: joiner.is_connected_to("n1"))
    joiner.transport.send([("n1", HeartbeatEcho("n9", 1, 1, 0))])
    until(lambda: leader.messages)

    assert leader.messages == [HeartbeatEcho("n9", 1, 1, 0)]


def test_leader_address_learned_before_the_node_starts_is_used_later(closing):
    joiner, leader = closing(Port("n9")), closing(Port("n1", advertise="127.0.0.1:0"))
    joiner.transport.close()
    leader.transport.follow(configuration(n1=leader.address, n9=joiner.address))
    until(lambda: leader.is_connected_to("n9"))
    leader.transport.send([("n9", BEAT)])
    until(lambda: joiner.statistics.dropped[NODE_DOWN])

    joiner.transport.open(joiner.inbox)
    leader.transport.send([("n9", BEAT)])
    until(lambda: joiner.messages)

    until(lambda: joiner.is_connected_to("n1"))


BOUND = {"incarnations": {"n1": 1, "n2": 2, "n3": 3}, "cluster": 7}


@pytest.mark.contract("M11")
def test_advertised_address_is_used_although_the_old_address_still_answers(closing):
    n1, n2, n3 = (closing(Port(name)) for name in ("n1", "n2", "n3"))
    swapped = configuration(n1=n1.address, n2=n3.address, n3=n2.address).replaced(**BOUND)
    n1.transport.follow(swapped)
    until(lambda: n1.is_connected_to("n2", "n3"))
    n1.transport.send([("n2", BEAT)])
    refused(n3, RECEIVER)

    stranger = closing(UnknownPeer(n1.address))
    stranger.send(wire.frame_of(Header(PEER, 7, 99, "n2", "n1", "127.0.0.1:1"), []))
    stranger.send(wire.frame_of(Header(PEER, 7, 2, "n2", "n1", n2.address), []))
    stranger.send(wire.frame_of(Header(PEER, 7, 3, "n3", "n1", n3.address), []))
    until(lambda: n1.transport.send([("n2", BEAT)]) or n2.messages)


@pytest.mark.contract("M11")
def test_moved_member_announces_its_address_without_other_traffic(closing):
    n1, n2 = closing(Port("n1")), closing(Port("n2", advertise="127.0.0.1:0"))
    n1.transport.close()  # its node is not there yet
    before = configuration(n1=n1.address, n2="127.0.0.1:1").replaced(**BOUND)
    n2.transport.signature = lambda: (7, 2)

    n2.transport.follow(before)
    until(lambda: n1.statistics.dropped[NODE_DOWN])
    n1.transport.follow(before)
    until(lambda: n1.is_connected_to("n2"))
    until(lambda: n2.transport.reached("n2") == n2.address)

    n2.transport.follow(configuration(n1=n1.address, n2=n2.address).replaced(**BOUND))
    assert n2.transport.reached("n2") == "", "it need not look for itself any more"


def member(closing, name, advertise="127.0.0.1:0"):
    """A transport that signs its frames, so that it probes and answers."""
    port = closing(Port(name, advertise=advertise))
    port.transport.signature = lambda: (BOUND["cluster"], BOUND["incarnations"][name])
    port.transport.probe_s = 0.05
    return port


def run_until(ports, condition):
    """Let the transports probe, as they do when their nodes send."""

    def holds():
        for port in ports:
            port.transport.send([])
        return condition()

    until(holds)


@pytest.mark.contract("M11")
def test_reported_address_is_not_used_if_another_process_listens_there(closing):
    bystander = closing(Port("n9"))
    n1, n2 = member(closing, "n1"), member(closing, "n2", advertise=bystander.address)
    for port in (n1, n2):
        port.transport.follow(configuration(n1=n1.address, n2=n2.address, n3="").replaced(**BOUND))

    run_until([n1, n2], lambda: n1.transport.book.proven() and bystander.statistics.refused[RECEIVER])

    assert n1.transport.book.hints("n2") == [bystander.address, n2.address]
    assert n1.transport.book.addresses("n2") == [n2.address]
    assert [port.transport.book.moved(port.transport.reached).changes for port in (n1, n2)] == [[], []]


@pytest.mark.contract("M11")
def test_third_member_relays_every_address_change(closing):
    n1, n2 = member(closing, "n1"), member(closing, "n2")
    for port in (n1, n2):
        port.transport.follow(configuration(n1=n1.address, n2=n2.address, n3="").replaced(**BOUND))

    for _ in range(2):
        n3 = member(closing, "n3")
        n3.transport.follow(configuration(n2=n2.address, n3=n3.address))  # it does not look for n1
        run_until([n1, n2, n3], lambda n3=n3: n1.transport.book.proven().get("n3") == (3, n3.address))
        n1.transport.send([("n3", BEAT)])
        until(lambda n3=n3: n3.messages)
        n3.transport.release()


@pytest.mark.contract("M11")
def test_reply_to_another_probe_is_ignored(closing):
    n1, n2 = member(closing, "n1"), closing(Port("n2"))
    n1.transport.follow(configuration(n1=n1.address, n2=n2.address, n3="").replaced(**BOUND))
    until(lambda: n1.is_connected_to("n2"))
    header, nonce = Header(probes.ANSWER, 7, 2, "n2", "n1", n2.address), n1.link_to("n2").nonce
    probe = Header(PEER, 7, nonce, "n1", "n2")
    sender = closing(UnknownPeer(n1.address))

    sender.send(probes.answer(header, probe._replace(incarnation=nonce ^ 1), {"n3": (3, n2.address)}))
    until(lambda: n1.statistics.frames_received == 1)
    assert (n1.transport.book.proven(), n1.transport.book.hints("n3")) == ({}, [])

    sender.send(probes.answer(header, probe, {"n3": (3, n2.address)}))
    until(lambda: n1.transport.book.proven() == {"n2": (2, n2.address)})
    assert n1.transport.book.hints("n3") == [n2.address]


def test_peer_is_reconnected_after_a_very_long_outage(closing, monkeypatch):
    monkeypatch.setattr(channel, "FIRST_TIMEOUT_S", 0.0001)
    monkeypatch.setattr(channel, "MAX_TIMEOUT_S", 0.0001)
    network = closing(Network())
    away = Port("n2")
    address = Address.parse(away.address)
    away.close()
    attempts = []

    def connect(route, on_change):
        attempts.append(route)
        return connection.Connection(network, route, 1000, on_change)

    way = closing(channel.Channel(address, network.resolve, lambda: [None], connect))
    until(lambda: len(attempts) > 1100)  # the pause between them doubles, but not for ever
    monkeypatch.setattr(channel, "MAX_TIMEOUT_S", 1.0)
    closing(Port("n2", listen=str(address)))

    until(lambda: way.connected)


def test_rejected_peer_limits_its_reconnect_rate(closing, tmp_path):
    """A member without keys, at the port of one with keys: each attempt fails at once; the next one has its time."""
    ring = Keyring(tmp_path, ["n1", "n2"])
    n2 = closing(Port("n2", security=ring.security("n2")))
    n1 = closing(Port("n1"))

    n1.transport.follow(configuration(n1=n1.address, n2=n2.address))
    refused(n2, HANDSHAKE, 2)
    gevent.sleep(1.5)

    assert n2.statistics.connections < 50


def test_pending_connection_to_a_busy_peer_is_not_restarted(closing, monkeypatch):
    monkeypatch.setattr(channel, "FIRST_TIMEOUT_S", 0.01)
    n1 = closing(Port("n1"))
    listening = closing(gevent.socket.socket())
    listening.bind(("127.0.0.1", 0))
    listening.listen()
    n1.transport.follow(configuration(n1=n1.address, n2=f"127.0.0.1:{listening.getsockname()[1]}"))
    taken = [closing(listening.accept()[0]) for _ in range(2)]  # one is for snapshots
    listening.settimeout(0.3)
    with pytest.raises(TimeoutError):
        listening.accept()
    assert all(each.recv(100) for each in taken), "both are still open"


def test_busy_process_checks_for_a_completed_connection_before_reconnecting(closing, monkeypatch):
    monkeypatch.setattr(channel, "FIRST_TIMEOUT_S", 0.3)
    n1, n2 = closing(Port("n1")), closing(Port("n2"))
    n1.transport.follow(configuration(n1=n1.address, n2=n2.address))
    gevent.sleep(0.001)
    time.sleep(0.5)
    until(lambda: n1.is_connected_to("n2") and n1.link_to("n2").snapshot_channel.connected)
    until(lambda: n2.statistics.connections >= 2)  # the listener may learn of them later
    assert n2.statistics.connections == 2
