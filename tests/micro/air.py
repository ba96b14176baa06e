"""Boards with simulated radios, in virtual time. All radios share one channel, which carries one datagram at a time; it
loses, delays and repeats them. What happens depends on the seed alone, on every interpreter:

    python3 -m tests.micro.air SEED
"""

import sys
from heapq import heappop, heappush

from micro.espnow import DATAGRAM_BYTES, IN_TRANSIT, RECEIVE_BUFFER_BYTES, EspNowTransport, address_of
from micro.flash import fitting
from micro.transport import LOOK_MS
from raft.config import Config
from raft.driver.actor import RaftActor, Tick
from raft.driver.requests import Propose
from raft.events.observer import ESSENTIAL
from raft.membership import Configuration
from raft.node import Node
from raft.prng import Prng
from raft.ready import Restored

AROUND_BYTES = 80  # what a datagram has around it in the air, and the pause after it, in bytes
HELD_BYTES = 13  # what it takes beside its own bytes in the buffer of its receiver
CONFIG = Config(**fitting(16384))  # as boards have it
TIMEOUT_MS = 120_000
AGAIN_MS = 5_000  # after which a command without a result is proposed again


class Air:
    """The channel.

    Args:
        seed: decides what is lost, delayed and repeated.
        lost_percent: how much is lost.
        byte_us: how long a byte takes; 8 is the usual rate of ESP-NOW, 1 Mbit/s.

    Attributes:
        now_us: the time.
        busy_us: for how long the channel was in use.
    """

    def __init__(self, seed, lost_percent=0, byte_us=8):
        self.prng = Prng(seed)
        self.lost_percent = lost_percent
        self.byte_us = byte_us
        self.now_us = 0
        self.busy_us = 0
        self.radios = {}
        self._free_at_us = 0
        self._events = []
        self._count = 0

    def now_ms(self):
        return self.now_us // 1000

    def random(self, count):
        return bytes([self.prng.below(256) for _ in range(count)])

    def at(self, time_us, action):
        """Call something at a time."""
        self._count += 1
        heappush(self._events, (time_us, self._count, action))

    def pass_until(self, is_reached, grace_ms=TIMEOUT_MS):
        """Let time pass until something is reached; return whether it was."""
        end_us = self.now_us + 1000 * grace_ms
        while not is_reached():
            if self._events[0][0] > end_us:
                self.now_us = end_us
                return False
            self.now_us, _, action = heappop(self._events)
            action()
        return True

    def carry(self, sender, address, datagram):
        """Carry a datagram as soon as the channel is free."""
        duration_us = self.byte_us * (AROUND_BYTES + len(datagram))
        end_us = self._free_at_us = max(self._free_at_us, self.now_us) + duration_us
        self.busy_us += duration_us
        self.at(end_us, sender.report)
        if self.prng.below(100) >= self.lost_percent:
            for _ in range(2 if self.prng.below(20) == 0 else 1):
                delay_us = self.prng.below(20_000)
                self.at(end_us + delay_us, lambda: self.radios[address].hear(sender.address, datagram))


class Radio:
    """The carrier of one member, with buffers as small as those of an ESP32."""

    def __init__(self, air, address):
        self.address = address
        self._air = air
        self._heard = []
        self._in_transit = 0
        air.radios[address] = self

    def send(self, address, datagram):
        assert len(datagram) <= DATAGRAM_BYTES
        if self._in_transit == IN_TRANSIT:
            return False
        self._in_transit += 1
        self._air.carry(self, address, datagram)
        return True

    def report(self):
        self._in_transit -= 1

    def hear(self, address, datagram):
        held = sum([HELD_BYTES + len(waiting) for _, waiting in self._heard])
        if held + HELD_BYTES + len(datagram) <= RECEIVE_BUFFER_BYTES:
            self._heard.append((address, datagram))

    def receive(self):
        return self._heard.pop(0) if self._heard else None


class Member:
    """A board, which is most of the node's ports itself."""

    level = ESSENTIAL

    def __init__(self, mesh, id):
        self.air = mesh.air
        self.now_ms = mesh.air.now_ms
        self.applied = []
        self._alarm_ms = None
        peers = {peer: {"address": address(peer), "key": key(id, peer)} for peer in mesh.ids if peer != id}
        radio = Radio(self.air, address_of(address(id)))
        self.transport = EspNowTransport(id, "espnow:6", peers, self.air.random, self.now_ms, radio)
        restored = Restored(incarnation=1 + ord(id))
        self.node = Node(id, Configuration(tuple(mesh.ids)), CONFIG, restored, self.air.prng.draw())
        self.actor = RaftActor(self.node, self, self, self.transport, self, self, self)
        self.actor.on_start()
        self.air.at(1000 * self.air.prng.below(LOOK_MS), self._turn)

    def _turn(self):
        self.transport.look(self.actor.on_receive)
        if self._alarm_ms is not None and self._alarm_ms <= self.now_ms():
            self._alarm_ms = None
            self.actor.on_receive(Tick())
        self.actor.on_drained()
        self.air.at(self.air.now_us + 1000 * LOOK_MS, self._turn)

    def set(self, deadline_ms):
        self._alarm_ms = deadline_ms

    def write(self, write):
        return True

    def apply(self, entry):
        self.applied.append(entry.data)

    def observe(self, event):
        pass


def address(id):
    return f"espnow://a4:cf:12:00:00:{ord(id):x}"


def key(one, other):
    return f"{ord(min(one, other)):x}{ord(max(one, other)):x}" * 16


class Mesh:
    """Boards that found a cluster by radio."""

    def __init__(self, air, ids="abcde"):
        self.air = air
        self.ids = ids
        self.members = [Member(self, id) for id in ids]

    def leader(self):
        """The member that leads in the highest term, or None."""
        leading = [(member.node.term, member.node.id) for member in self.members if member.node.role.name == "leader"]
        return self.members[self.ids.index(max(leading)[1])] if leading else None

    def commit(self, command):
        """Propose a command until it is applied somewhere; return whether that happened in time."""
        for _ in range(TIMEOUT_MS // AGAIN_MS):
            if self.air.pass_until(self.leader):
                self.leader().actor.on_receive(Propose(command, lambda error, result: None))
            if self.air.pass_until(lambda: any(command in member.applied for member in self.members), AGAIN_MS):
                return True
        return False

    def agree(self):
        """Let time pass until all have applied the same; return whether that happened in time."""
        return self.air.pass_until(lambda: all(member.applied == self.members[0].applied for member in self.members))


def main(seed):
    air = Air(seed, lost_percent=40)
    mesh = Mesh(air)
    committed = [mesh.commit(b"%d" % number) for number in range(5)]
    print(committed, mesh.agree(), air.now_us, air.busy_us)


if __name__ == "__main__":
    main(int(sys.argv[1]))
