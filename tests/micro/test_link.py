"""The link between two members, in virtual time."""

import hashlib
import hmac

import pytest

from quorate.micro import link as links
from quorate.micro.link import HELLO_MS, Link, sender_of
from quorate.micro.requests import Request
from quorate.raft.entries import COMMAND, Entry
from quorate.raft.errors import InvalidConfig
from quorate.raft.messages import Append, Heartbeat, VoteReply
from tests.micro.network import KEY, SIGNATURE, Network, other, state_of
from tests.micro.scripts import run


def numbers(messages):
    return [message.number for message in messages]


@pytest.mark.contract("M6", "S1")
@pytest.mark.parametrize("peer", ["the candidate", "another disk", "silent in a new session"])
def test_vote_is_sent_only_to_the_requesting_incarnation(peer):
    network = Network(1)
    network.run(100)
    network.send("b", Heartbeat("b", 1, 1))
    network.run(200)
    if peer == "silent in a new session":
        network.restart("b")
        network.run(1000)
    vote = VoteReply("a", 2, True)
    vote.candidate = SIGNATURE[0] + (peer == "another disk")

    network.send("a", vote, Heartbeat("a", 2, 1))
    network.run(2000)

    kinds = {type(message) for message in network.received["b"]}
    assert kinds == ({VoteReply, Heartbeat} if peer == "the candidate" else {Heartbeat})


def test_messages_arrive_unchanged():
    network = Network(1)
    network.run(100)
    assert network.connected
    sent = [Heartbeat("a", 1, 1), Heartbeat("a", 1, 2)]
    for message in sent:
        message.incarnation, message.cluster = SIGNATURE

    network.send("a", *sent)
    network.run(200)

    assert network.received == {"a": [], "b": sent}
    assert network.links["a"].deadline is None, "a link at rest needs nobody"


@pytest.mark.parametrize("seed", range(80))
def test_no_message_is_delivered_twice_under_network_faults_and_restarts(seed):
    network = Network(seed, loss=0.3, repeats=0.3, delay_ms=700, datagram_bytes=300)
    random = network.random
    for step in range(1, 300):
        member = random.choice("ab")
        if random.random() < 0.03:
            network.restart(member)
            if random.random() < 0.5:
                network.restart(other(member))
        network.send(member, Request(member, step, bytes(random.choice((1, 1, 1, 900)))))
        network.run(network.now + random.randrange(100))
        if network.arrived[member]:
            replayed = random.choice(network.arrived[member])
            before = state_of(network.links[member])
            answers = network.deliver(member, replayed)
            assert state_of(network.links[member]) == before
            assert sum(map(len, answers)) <= len(replayed)
            network.transmit(member, answers)
    for member in "ab":
        assert len(numbers(network.received[member])) == len(set(numbers(network.received[member])))

    # Once the network works, both are connected soon.
    network.loss = network.repeats = 0
    network.delay_ms = 50
    network.run(network.now + 2000)
    assert network.connected
    for member in "ab":
        network.send(member, Request(member, 1000, b""))
    network.run(network.now + 100)
    assert all(numbers(network.received[member])[-1] == 1000 for member in "ab")


def test_datagrams_from_before_a_restart_are_rejected():
    network = Network(1)
    network.run(100)
    network.send("a", Request("a", 1, b"once"))
    network.run(200)
    recorded = network.arrived["b"]

    for restarted in ("b", "ab", "a"):
        for member in restarted:
            network.restart(member)
        for datagram in recorded:
            network.transmit("b", network.deliver("b", datagram))
        network.run(network.now + 2 * HELLO_MS)
        for datagram in recorded:
            network.transmit("b", network.deliver("b", datagram))
        assert network.connected
        assert numbers(network.received["b"]) == [1]


def test_late_welcome_datagram_does_not_end_a_session():
    a, b = (Link(member, other(member), KEY, Network(ord(member)).random.randbytes) for member in "ab")
    (hello,) = a.tick(0)
    _, (welcome,) = b.receive(hello, 50)
    _, (first,) = a.receive(welcome, 100)
    assert a.tick(50 + HELLO_MS) == []
    (hello,) = a.tick(100 + HELLO_MS)
    _, (late,) = b.receive(hello, 400)
    _, (answer,) = b.receive(first, 410)
    a.receive(answer, 420)
    assert a.connected

    assert a.receive(late, 500) == ([], [])

    assert a.connected
    assert numbers(a.receive(*b.send([Request("b", 1, b"")], SIGNATURE, 600), 600)[0]) == [1]


def test_datagram_kind_from_a_newer_version_is_rejected():
    network = Network(1)
    network.run(100)

    assert network.deliver("b", network.links["a"]._data(9, b"")) == []

    assert network.links["b"].refused[links.MALFORMED] == 1


def test_unauthenticated_senders_are_ignored():
    network = Network(1)
    network.run(100)
    network.send("b", Request("b", 1, b""))
    datagram = network.flying[0][3]
    link = network.links["a"]
    link.refused.clear()
    before = state_of(link)

    names = 7
    for at in range(names, len(datagram)):
        for bit in (1, 128):
            forged = datagram[:at] + bytes([datagram[at] ^ bit]) + datagram[at + 1 :]
            assert link.receive(forged, 0) == ([], [])
    assert link.refused == {links.FORGED: 2 * (len(datagram) - names)}
    link.refused.clear()
    for strange in (b"", datagram[:20], b"QUOR" + bytes(100), network.arrived["b"][0]):  # the last one is its own
        assert link.receive(strange, 0) == ([], [])
    stranger = Link("b", "a", bytes(32), network.random.randbytes)
    for hello in stranger.tick(0):
        assert link.receive(hello, 0) == ([], [])

    assert link.refused == {links.FORGED: 1, links.OTHER: 4}
    assert state_of(link) == before


def test_datagram_ends_with_the_hmac_of_the_preceding_bytes():
    (hello,) = Link("a", "b", KEY, bytes, 1200).tick(0)

    assert hello[-16:] == hmac.new(KEY, hello[:-16], hashlib.sha256).digest()[:16]


def test_datagram_exposes_its_claimed_sender():
    (hello,) = Link("é" * 64, "b", KEY, bytes, 1200).tick(0)

    assert sender_of(hello) == "é" * 64
    for strange in (b"", b"QB", b"QB\x01", b"QB\x02\x00a", b"QB\x01\x00\xff"):
        assert not sender_of(strange)


@pytest.mark.parametrize("seed", range(20))
def test_large_message_arrives_despite_50_percent_fragment_loss(seed):
    network = Network(seed, datagram_bytes=250)
    network.run(200)
    network.loss = 0.5
    append = Append("a", 1, 0, 0, 0, (Entry(1, 1, COMMAND, network.random.randbytes(3900)),))

    network.send("a", append)
    network.run(4000)

    assert [message.entries for message in network.received["b"]] == [append.entries]


def test_only_lost_parts_are_retransmitted():
    network = Network(1, datagram_bytes=250)
    network.run(200)
    network.send("a", Request("a", 1, bytes(1000)))
    network.flying.pop(2)
    before = network.bytes

    network.run(1000)

    assert numbers(network.received["b"]) == [1]
    answers = 6 * 100
    assert network.bytes - before < 250 + answers


def test_large_messages_are_queued_and_the_excess_is_dropped():
    network = Network(1, datagram_bytes=250)
    network.run(200)
    link = network.links["a"]
    link.refused.clear()

    network.send("a", *[Request("a", number, bytes(1000)) for number in range(3)])
    network.send("a", Request("a", 3, bytes(5000)))
    assert link.refused == {links.QUEUE: 1, links.TOO_LARGE: 1}
    network.run(1000)

    assert numbers(network.received["b"]) == [0, 1]
    assert link.deadline is None


def test_retransmission_to_a_departed_member_eventually_stops():
    network = Network(1, datagram_bytes=250)
    network.run(200)
    network.loss = 1

    network.send("a", Request("a", 1, bytes(1000)))
    network.run(10_000)

    assert network.links["a"].deadline is None


def test_message_that_does_not_fit_in_memory_is_dropped(monkeypatch):
    network = Network(1)
    network.run(100)
    network.send("b", Request("b", 1, b""))

    def fail(*_):
        raise MemoryError

    monkeypatch.setattr(links, "pack", fail)
    monkeypatch.setattr(links, "unpack", fail)
    network.send("a", Request("a", 1, b""))
    network.run(200)

    assert network.received == {"a": [], "b": []}
    assert network.links["a"].refused[links.MEMORY] == 2


def test_session_is_renewed_before_its_counter_overflows(monkeypatch):
    monkeypatch.setattr(links, "_MAX_FRAMES", 50)
    network = Network(1)
    for number in range(200):
        network.run(network.now + 100)
        network.send("a", Request("a", number, b""))

    assert len(network.received["b"]) > 190


def test_invalid_settings_error_states_the_requirement():
    with pytest.raises(InvalidConfig, match="key for b is 31; it must be 32 bytes long"):
        Link("a", "b", bytes(31), bytes)
    with pytest.raises(InvalidConfig, match="datagram_bytes is 100; it must be at least"):
        Link("a", "b", KEY, bytes, 100)


def test_a_board_that_starts_late_gets_a_snapshot_larger_than_a_datagram(micropython, tmp_path):
    assert run((*micropython.argv, "-X", "heapsize=16m"), "late_board", str(tmp_path)) == "30 keys\n"
