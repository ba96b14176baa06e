"""One `RaftActor` with in-memory ports, driven by hand."""

from quorate.raft.config import Config
from quorate.raft.driver.actor import Persisted, RaftActor, Tick
from quorate.raft.driver.requests import Propose
from quorate.raft.events.observer import ESSENTIAL
from quorate.raft.features import MIN_LEVEL
from quorate.raft.membership import Configuration
from quorate.raft.messages import AppendAccepted, PreVoteReply, VoteReply
from quorate.raft.node import Node


class Surroundings:
    """All six ports at once, in memory; they record what the actor did with them, in order.

    Attributes:
        late: whether every turn has lasted long enough before it has done anything.
    """

    level = ESSENTIAL
    late = False

    def __init__(self):
        self.now = 0
        self.readings = 0
        self.alarms = []
        self.sent = []
        self.batches = 0
        self.writes = []
        self.applied = []
        self.events = []
        self.calls = []

    def now_ms(self):
        self.readings += 1
        return self.now

    def set(self, deadline_ms):
        self.alarms.append(deadline_ms)

    def send(self, messages):
        self.calls.append("send")
        self.batches += 1
        self.sent += messages

    def write(self, write):
        self.calls.append("write")
        self.writes.append(write)

    def apply(self, entry):
        command = entry.data
        self.calls.append("apply")
        self.applied.append(command)
        if command == b"explode":
            raise ZeroDivisionError
        return b"done: " + command

    def observe(self, event):
        self.events.append(event)


class Stage:
    """An actor and its surroundings; `turn` is what a runtime does with one mailbox full of messages."""

    def __init__(self, voters="abc", restored=None, ports=None, witnesses=(), **settings):
        self.ports = Surroundings() if ports is None else ports
        config = Config(**{"commit_delay_ms": 0, **settings})
        first = Configuration(tuple(voters), witnesses=witnesses, feature_level=MIN_LEVEL)
        self.node = Node("a", first, config, restored, seed=1)
        ports = self.ports
        self.actor = RaftActor(self.node, *[ports] * 6, is_late=lambda: ports.late)
        self.replies = []
        self.actor.on_start()

    def turn(self, *messages):
        for message in messages:
            self.actor.on_receive(message)
        self.actor.on_drained()

    def propose(self, data):
        return Propose(data, lambda error, result: self.replies.append((data, error, result)))

    def persist(self):
        self.turn(*[Persisted(write.number) for write in self.ports.writes])

    def tick_when_due(self):
        self.ports.now = self.ports.alarms[-1]
        self.turn(Tick())

    def lead(self):
        """Win an election by the votes of the others, and have everything so far on disk and acknowledged."""
        while self.node.role.name == "follower":
            self.tick_when_due()
        if self.node.role.name == "pre-candidate":
            self.turn(PreVoteReply("b", self.node.term, self.node.role.pre_vote.campaign, True))
        self.persist()
        if self.node.role.name == "candidate":
            self.turn(VoteReply("b", self.node.term, True))
        self.persist()
        if len(self.node.configuration.members) > 1:
            self.acknowledge()

    def acknowledge(self):
        last = self.node.log.last_index
        self.turn(AppendAccepted("b", self.node.term, last), AppendAccepted("c", self.node.term, last))


class Told(Surroundings):
    """Whose state machine tells how many commands it has seen, to whoever waits for more than some number."""

    def watcher(self, more_than):
        if more_than is None:
            raise ValueError("more than what?")

        def tell():
            if b"explode when asked" in self.applied:
                raise ZeroDivisionError
            return len(self.applied) if len(self.applied) > more_than else None

        return tell


def leading(ports, **settings):
    stage = Stage(ports=ports, **settings)
    stage.lead()
    return stage
