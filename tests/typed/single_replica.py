"""A real replica, log and sliced work, under a node whose role and time the test sets."""

from types import SimpleNamespace

from quorate.actors.machine import with_sessions
from quorate.actors.runtime import slices
from quorate.raft.driver.sliced_work import SlicedWork
from quorate.raft.entries import COMMAND, CONFIGURATION
from quorate.raft.features import FEATURE_LEVEL, RELEASE_LEVEL
from quorate.raft.log import Log
from quorate.raft.machines.session_commands import plain, set_schema
from quorate.raft.machines.session_table import SessionLimits
from quorate.raft.membership import Configuration, Configurations
from tests.typed.rollouts import compiled

TIMEOUT_MS = 1000

SHOP = """
from quorate import Machine, command

class Shop(Machine):
    payments: list[int]
    notes: list[str]
    total: int

    @command
    def pay(self, cents: int) -> None:
        self.payments.append(cents)
        self.total += cents

    @command
    def note(self, text: str) -> None:
        self.notes.append(text)

    @command
    def fail(self) -> None:
        self.total += 1
        raise KeyError
"""


class Slicer:
    """Runs each job in one slice, by default.

    Attributes:
        idle_slices: how many slices pass before a job does anything.
        is_eager: whether each `pause` ends a slice.
    """

    def __init__(self):
        self.idle_slices = 0
        self.is_eager = False

    def steps(self, job):
        yield from [None] * self.idle_slices
        yield from slices.steps(job, lambda: lambda: self.is_eager)

    def rest_ms(self):
        return 0


class StillNode:
    """What the guards read of a node. It leads until `leading` is set to None."""

    is_stand_in = False

    def __init__(self, members, level):
        self.configuration = Configuration(("n1", "n2", "n3")[:members], feature_level=level)
        self.log = Log(configurations=Configurations(0, self.configuration))
        self.config = SimpleNamespace(election_timeout_ms=TIMEOUT_MS, feature_level=FEATURE_LEVEL)
        self.snapshots = SimpleNamespace(newest=None, restoring=None, installing=None)
        self.disk_space = SimpleNamespace(is_full=False)
        self.features = SimpleNamespace(is_held=False)
        self.leading = SimpleNamespace(log_time_ms=lambda now: 0)
        self.term = 1
        self.now = 0
        self.is_switching = False

    def leads(self, term):
        return self.term == term and self.leading is not None

    def may_propose(self):
        return not self.is_switching


class Member:
    """A member whose log has put `SHOP` in force, at version 1.

    Attributes:
        spares: the replicas that `make_spare` has returned.
    """

    def __init__(self, members=3, level=FEATURE_LEVEL):
        self.node = StillNode(members, level)
        self.slicer = Slicer()
        self.work = SlicedWork(self.node, self.slicer)
        self.spares = []
        self._start(SHOP)
        self.run(self.sessions.version.command(1))
        self.run(set_schema(self.typed.schema.decide([], is_complete=True, may_wait=False)[0]))
        if level >= RELEASE_LEVEL:
            self.switch()

    def _start(self, source):
        self._class = compiled(source)
        self.machine = self._class()
        self.sessions = self._wrapped(self.machine)
        self.typed = self.sessions.typed

    def _wrapped(self, machine):
        sessions = with_sessions(machine, SessionLimits())
        sessions.follow_levels(lambda index: self.node.log.configurations.at(index).feature_level)
        return sessions

    def make_spare(self):
        self.spares.append(self._wrapped(self.typed.blank()))
        return self.spares[-1]

    def restart(self, source):
        """Continue from a snapshot with another release, which is not yet in force."""
        chunks = list(self.sessions.snapshot())
        self._start(source)
        self.sessions.restore(chunks)

    def switch(self):
        self.run(self.typed.switch_command())

    def append(self, command):
        return self.node.log.append(self.node.term, COMMAND, command)

    def run(self, command):
        """Append a command, apply it, and return its index."""
        entry = self.append(command)
        self.sessions.apply(entry)
        self.node.log.applied_index = entry.index
        return entry.index

    def call(self, name, *args):
        return self.run(plain(self._class._typed.calls[name].encode(args, {})))

    def raise_level(self, level):
        node = self.node
        node.configuration = Configuration(node.configuration.voters, feature_level=level)
        node.log.applied_index = node.log.append(node.term, CONFIGURATION, node.configuration.encode()).index


def machine_of(replica):
    return replica.typed._machine


def is_freed(replica):
    return "payments" not in vars(machine_of(replica))


def applied_index(replica):
    entry = replica.typed.checksums.entry
    return 0 if entry is None else entry.index
