"""A cluster of boards in virtual time: real actors over real `Flash`, and a network that loses messages."""

import random

from micro.flash import Flash, fitting
from raft.config import Config
from raft.driver.actor import RaftActor, Tick
from raft.driver.requests import Propose
from raft.members.witness import WitnessMachine
from raft.membership import Configuration
from raft.node import Node

HOP_MS = 10


class Log:
    """A state machine that remembers how much was applied, and a digest of it."""

    def __init__(self):
        self.state = (0, 0)

    def apply(self, entry):
        count, digest = self.state
        self.state = (count + 1, (digest * 31 + len(entry.data) + entry.index) % 1_000_003)
        return count

    def snapshot(self):
        return [b"%d %d" % self.state, b" " * 300]

    def restore(self, chunks):
        count, digest = b"".join(chunks).split()
        self.state = (int(count), int(digest))


class Board:
    """One running member. It is its own clock, timer, transport and observer."""

    level = None

    def __init__(self, boards, member, folder, capacity_bytes):
        is_witness = member in boards.witnesses
        self._boards = boards
        self.id = member
        self.inbox = []
        self.deadline = None
        self.machine = WitnessMachine() if is_witness else Log()
        self.flash = Flash(folder, capacity_bytes, self.inbox.append, member, is_witness)
        restored = self.flash.load()
        self.log = restored.entries
        configuration = Configuration(boards.members, witnesses=boards.witnesses)
        boards.starts += 1
        config = Config(**fitting(capacity_bytes, True)) if is_witness else boards.config
        self.node = Node(member, configuration, config, restored, boards.starts, boards.now)
        self.actor = RaftActor(self.node, self, self, self, self.flash, self.machine, self)
        self.actor.on_start()

    def now_ms(self):
        return self._boards.now

    def set(self, deadline):
        self.deadline = deadline

    def send(self, messages):
        self._boards.carry(self.id, messages)

    def turn(self):
        if self.deadline is not None and self.deadline <= self.now_ms():
            self.deadline = None
            self.inbox.append(Tick())
            self.flash.go_on()
        while self.inbox:
            waiting, self.inbox[:] = self.inbox[:], []
            for message in waiting:
                self.actor.on_receive(message)
            self.actor.on_drained()


class Boards:
    """The cluster.

    Attributes:
        loss: the share of messages that are lost.
        cut: pairs (sender, receiver) that hear nothing.
        outcomes: how often proposals ended in each way; None for success.
    """

    def __init__(self, folder, members="abc", witnesses="", capacity_bytes=4096, seed=1, **settings):
        self.now = 0
        self.starts = seed * 1000
        self.members = tuple(members)
        self.witnesses = tuple(witnesses)
        self.capacity_bytes = capacity_bytes
        self.config = Config(**{**fitting(capacity_bytes), **settings})
        self.random = random.Random(seed)
        self.loss = 0.0
        self.cut = set()
        self.outcomes = {}
        self._folder = folder
        self._in_flight = []  # (due, receiver, message)
        self.running = {}
        for member in self.members:
            self.start(member)

    def start(self, member, capacity_bytes=0):
        self.running[member] = Board(self, member, f"{self._folder}/{member}", capacity_bytes or self.capacity_bytes)

    def stop(self, member):
        self.running.pop(member).flash.close()

    def carry(self, sender, messages):
        for receiver, message in messages:
            if (sender, receiver) not in self.cut and self.random.random() >= self.loss:
                self._in_flight.append((self.now + HOP_MS, receiver, message))

    def run(self, duration_ms, load=None):
        """Let time pass; `load` is called after each hop."""
        end = self.now + duration_ms
        while self.now < end:
            self.now += HOP_MS
            arriving = [sent for sent in self._in_flight if sent[0] <= self.now]
            self._in_flight = [sent for sent in self._in_flight if sent[0] > self.now]
            for _, receiver, message in arriving:
                if receiver in self.running:
                    self.running[receiver].inbox.append(message)
            for member in sorted(self.running):
                self.running[member].turn()
            if load:
                load()

    def leader(self):
        leaders = [board for board in self.running.values() if board.node.role.name == "leader"]
        return max(leaders, key=lambda board: board.node.term, default=None)

    def propose(self, size, board=None):
        """Ask a board, the leader if none is named, to replicate a command."""
        board = board or self.leader()
        if board is not None:
            board.inbox.append(Propose(bytes(size), self._count))

    def _count(self, error, result):
        kind = type(error).__name__ if error else None
        self.outcomes[kind] = self.outcomes.get(kind, 0) + 1
