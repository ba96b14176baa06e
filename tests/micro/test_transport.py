"""A board's transport, independent of its carrier."""

import asyncio
from random import Random

from quorate.micro.link import FORGED
from quorate.micro.transport import AT_ONCE, WAITING, DatagramTransport
from quorate.raft.messages import Heartbeat, HigherTerm

KEY = "5e" * 32


class Wire:
    """Carriers that reach each other by address; each datagram arrives at once.

    Attributes:
        room: how many datagrams the carriers still take.
    """

    def __init__(self):
        self.arrived = {}
        self.room = 1000

    def carrier(self, address):
        return Carrier(self, address)


class Carrier:
    def __init__(self, wire, address):
        self.wire, self.address = wire, address
        wire.arrived[address] = []

    def send(self, address, datagram):
        if not self.wire.room:
            return False
        self.wire.room -= 1
        if address in self.wire.arrived:
            self.wire.arrived[address].append((self.address, datagram))
        return True

    def receive(self):
        arrived = self.wire.arrived[self.address]
        return arrived.pop(0) if arrived else None


class End:
    """One member with its transport, and what it was told."""

    def __init__(self, wire, id, peer, address, address_of_peer):
        self.now = 0
        self.told = []
        peers = {peer: {"address": address_of_peer, "key": KEY}}
        random = Random(address).randbytes
        self.transport = DatagramTransport(id, peers, str, wire.carrier(address), 250, random, lambda: self.now)

    def look(self):
        return self.transport.look(self.told.append)


def meet(*ends):
    """Let both ends agree on a session."""
    for _ in range(4):
        for end in ends:
            end.look()


def test_transport_delivers_messages():
    wire = Wire()
    a, b = End(wire, "a", "b", "at a", "at b"), End(wire, "b", "a", "at b", "at a")
    meet(a, b)

    a.transport.send([("b", Heartbeat("a", 3, 1)), ("nobody", HigherTerm("a", 3)), ("b", HigherTerm("a", 3))])
    b.look()

    assert b.told == [Heartbeat("a", 3, 1), HigherTerm("a", 3)]


def test_moved_peer_is_answered_at_its_new_address():
    wire = Wire()
    a, b = End(wire, "a", "b", "at a", "at b"), End(wire, "b", "a", "at b", "at a")
    meet(a, b)

    a = End(wire, "a", "b", "elsewhere", "at b")
    meet(a, b)
    b.transport.send([("a", HigherTerm("b", 3))])
    a.look()

    assert a.told == [HigherTerm("b", 3)]


def test_datagrams_from_unknown_peers_change_nothing():
    wire = Wire()
    a, b = End(wire, "a", "b", "at a", "at b"), End(wire, "b", "a", "at b", "at a")
    meet(a, b)
    stranger = wire.carrier("stranger")
    a.transport.send([("b", HigherTerm("a", 3))])
    _, datagram = wire.arrived["at b"].pop()

    for forged in (b"", b"x", datagram[:-1], datagram[:4] + b"c" + datagram[5:], datagram[:-1] + b"?"):
        stranger.send("at b", forged)
    b.look()
    b.transport.send([("a", HigherTerm("b", 3))])

    assert b.told == []
    assert wire.arrived["stranger"] == []
    assert len(wire.arrived["at a"]) == 1


def test_newest_messages_are_sent_when_congestion_clears():
    wire = Wire()
    a, b = End(wire, "a", "b", "at a", "at b"), End(wire, "b", "a", "at b", "at a")
    meet(a, b)

    wire.room = 0
    for round in range(1, WAITING + 4):
        a.transport.send([("b", Heartbeat("a", 1, round))])
    wire.room = 1000
    a.look()
    while b.look():
        pass

    assert [message.round for message in b.told] == list(range(4, WAITING + 4))


def test_leader_reaches_more_followers_than_the_send_queue_holds():
    ids = [f"{number:02}" for number in range(3 * WAITING)]
    wire = Wire()
    leader = DatagramTransport(
        "a",
        {id: {"address": id, "key": KEY} for id in ids},
        str,
        wire.carrier("at a"),
        250,
        Random(1).randbytes,
        lambda: 0,
    )
    followers = [End(wire, id, "a", id, "at a") for id in ids]
    for _ in range(4):
        while leader.look(None):
            pass
        for follower in followers:
            follower.look()

    leader.send([(id, Heartbeat("a", 1, 1)) for id in ids])
    for follower in followers:
        follower.look()

    assert [len(follower.told) for follower in followers] == [1] * len(ids)


def test_member_receives_again_after_running_out_of_memory():
    wire = Wire()
    a, b = End(wire, "a", "b", "at a", "at b"), End(wire, "b", "a", "at b", "at a")
    meet(a, b)
    receive = b.transport._carrier.receive
    a.transport.send([("b", HigherTerm("a", 3))])

    def fails_once():
        b.transport._carrier.receive = receive
        raise MemoryError

    class Board:
        is_stopped = False

        @property
        def actor_ref(self):
            return self

        def tell(self, message):
            b.told.append(message)
            self.is_stopped = True

    async def main():
        b.transport._carrier.receive = fails_once
        board = Board()
        await asyncio.wait_for(b.transport._run(board, b.transport._rest), 10)

    asyncio.run(main())
    assert b.told == [HigherTerm("a", 3)]


def test_flood_does_not_starve_other_tasks():
    wire = Wire()
    a = End(wire, "a", "b", "at a", "at b")
    wire.arrived["at a"] = [("stranger", b"x")] * (AT_ONCE + 1)

    assert a.look()
    assert len(wire.arrived["at a"]) == 1
    assert not a.look()


def test_transport_reports_rejections_with_their_reasons():
    wire = Wire()
    a, b = End(wire, "a", "b", "at a", "at b"), End(wire, "b", "a", "at b", "at a")
    stranger = End(wire, "c", "a", "at c", "at a")
    other_key = DatagramTransport(
        "b",
        {"a": {"address": "at a", "key": "77" * 32}},
        str,
        wire.carrier("at d"),
        250,
        Random(1).randbytes,
        lambda: 0,
    )

    stranger.look()
    other_key.look(None)
    a.look()

    assert a.transport.refused() == {"b": {FORGED: 1}, "strangers": 1}
    assert b.transport.refused() == {"a": {}, "strangers": 0}
