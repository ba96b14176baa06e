"""A cluster whose directories a release fills, and which this version then opens."""

import json
import select
from contextlib import closing
from functools import partial
from itertools import count
from subprocess import PIPE

import pytest

from quorate import Client, Queue, QueueEmpty, QueueFull
from quorate.raft.machines import kv_commands, kv_ranges
from quorate.raft.machines.kv_updates import Increment
from quorate.raft.machines.session_commands import StoreBytes, in_session, plain, register
from quorate.transport_zmq.wire.client_answers import OUTCOMES
from quorate.transport_zmq.wire.client_codec import PROPOSE
from tests.support.daemon_cluster import IDS, Daemons
from tests.support.daemons import free_ports
from tests.support.raw_client import RawClient
from tests.support.waiting import T, until
from tests.upgrade.programs.catalog import ITEM, Catalog, Taken
from tests.upgrade.programs.user import QUEUE
from tests.upgrade.releases import LEVELS, PREVIOUS_LEVEL, TODAYS, V0_4, released

STORE, TYPED = "store", "typed"
SIDE_STORE_LEVEL, JOBS_LEVEL = 5, 6
LATER_COMMANDS = {5: kv_ranges.delete_between(b"", None), 7: Increment(b"never counted", 1).encode()}
"""By the level that introduces them. An earlier release logs them and rejects them, so a replay must reject them."""
OPTIONS = ("--heartbeat-interval-ms", 100, "--stop-timeout-ms", 500)
OFTEN = ("--snapshot-entries", 10, "--snapshot-tail-entries", 0)


class User:
    """A process of `programs/user.py`, with the methods of its class."""

    def __init__(self, program, endpoints, *parts):
        self._process = program.start_file("user.py", endpoints, *parts, stdin=PIPE, stdout=PIPE)

    def __enter__(self):
        return self

    def __getattr__(self, method):
        return partial(self._call, method)

    def begin(self, *request):
        """Make a call, and do not wait for it."""
        print(json.dumps(request), file=self._process.stdin, flush=True)

    def __exit__(self, *_):
        """Kill it, so that its session stays open and its jobs stay taken."""
        with self._process:
            self._process.kill()

    def _call(self, *request):
        self.begin(*request)
        until(lambda: select.select([self._process.stdout], [], [], 0)[0], f"does {request} return")
        answer = self._process.stdout.readline()
        assert answer, f"{request} has failed; see the standard error"
        return json.loads(answer)


class Stored(Daemons):
    """Members that run a release until `upgrade` is called.

    Args:
        commit: the release.
        machine: `STORE` or `TYPED`.
        has_snapshot: whether what `fill` stores is to be in a snapshot, or in the log alone.
        ids: the members; one, or all three.

    Attributes:
        parts: what this release can store with this machine; see `programs/user.py`.
        steady: a member with an election timeout of an hour, which thus keeps leading when it is alone.
        expected: what the release's client read last.
    """

    def __init__(self, folder, commit, machine, has_snapshot, ids=IDS):
        self.ids = ids
        self.release = released(commit)
        self._level = LEVELS[commit]
        self.parts = ["catalog"] * (machine == TYPED)
        self.parts += ["store"] * (machine == STORE or self._level >= SIDE_STORE_LEVEL)
        self.parts += ["jobs"] * (self._level >= JOBS_LEVEL)
        self.steady = None
        self.expected = None
        self._has_snapshot = has_snapshot
        options = (*OPTIONS, *OFTEN * has_snapshot, *("--machine", "catalog:Catalog") * (machine == TYPED))
        program = self.release._replace(main="never_idle") if commit == V0_4 and not has_snapshot else self.release
        super().__init__(folder, options, dict.fromkeys(ids, program))

    def move(self):
        for id in self.ids:
            self.members[id] = self.member(id, free_ports(3))
        for member in self.members.values():
            member.arguments += ["--peers", ",".join(f"{id}={self.members[id].address}" for id in self.ids)]

    def start(self, *ids):
        for id in ids:
            options = ("--election-timeout-ms", 3_600_000 if id == self.steady else 1000)
            self.members[id].start(options=options, **self.programs[id].launch)

    def user(self, program):
        return User(program, self.endpoints, *self.parts)

    # With the release

    def fill(self, user):
        """Store something of every kind that the release has."""
        self._ids = user.fill()
        if "store" in self.parts:
            self._session = self._propose(register()).value
            self._reply = self._swap_once()
            for level, command in LATER_COMMANDS.items():
                if level > self._level:
                    self._propose(plain(self._for_store(command)))
        if self._has_snapshot:
            filled = max(member.status["last_index"] for member in self.members.values())
            numbers = count()

            def is_compacted():
                user.write(f"filler {next(numbers)}")
                return all(member.status["first_index"] > filled for member in self.members.values())

            until(is_compacted, "have snapshots replaced the entries")
        user.write("last")

    def end(self, how, *ids):
        """Close or kill members, and check where their data is."""
        {"closed": self.stop, "killed": self.kill}[how](*ids)
        for id in ids:
            assert any(self.members[id].data.glob("*.snap")) == self._has_snapshot

    def holds(self, id, name):
        """Whether a member's log or snapshot holds the write of this name."""
        files = [*self.members[id].data.glob("*.wal"), *self.members[id].data.glob("*.snap")]
        return any(name.encode() in file.read_bytes() for file in files)

    # With this version

    def upgrade(self, *ids):
        """Start members with this version, and wait until they are ready."""
        self.steady = None
        self.programs |= dict.fromkeys(ids, TODAYS)
        self.start(*ids)
        self.ready(*ids)

    def check_contents(self):
        with self.user(TODAYS) as user:
            assert user.contents() == self.expected

    def check_all(self):
        """Check all that `fill` has stored, and use it with this version's features. This changes it."""
        self.check_contents()
        with Client(self.endpoints) as client:
            if "store" in self.parts:
                self._check_store(client)
            if "jobs" in self.parts:
                self._check_jobs(client)
            self._check_new_features(client)
        if "catalog" in self.parts:
            self._check_catalog()
        with self.user(TODAYS) as user:
            self.expected = user.contents()

    def _check_store(self, client):
        assert self._swap_once() == self._reply, "a retry in the release's session gets the first reply"
        assert client.revoke(self._ids["lease"], T)
        assert client.get("leased", T) is None

    def _check_jobs(self, client):
        mail = Queue(client, "mail", str, **QUEUE)
        assert mail.length(T) == 5
        with pytest.raises(QueueFull):
            mail.put("one too many", timeout=T)
        [letter] = mail.dead_letters(T)
        assert (letter.id, letter.value, letter.error) == (self._ids["dead"], "dead", "ValueError: on purpose")
        assert mail.requeue(timeout=T) == 1

        attempts = {}
        for _ in range(3):
            with mail.take(T) as job:
                assert job.id == self._ids[job.value]
                attempts[job.value] = job.attempt
        assert attempts == {"dead": 1, "abandoned": 1, "waiting": 1}  # its crash is free
        with pytest.raises(QueueEmpty), mail.take(0):
            pass
        cancelled = [state for state in ("retried", "delayed", "running") if mail.cancel(self._ids[state], timeout=T)]
        assert (cancelled, mail.length(T)) == (["retried", "delayed"], 1)

    def _check_new_features(self, client):
        assert client.incr("counter", 2, timeout=T) == 2
        queue = Queue(client, "new", int)
        assert queue.put(1, key="once", timeout=T) == queue.put(2, key="once", timeout=T)
        running = [member for member in self.members.values() if member.runs]
        until(lambda: all(member.status["feature_level"] >= PREVIOUS_LEVEL for member in running), "the level")

    def _check_catalog(self):
        with Catalog.client(self.endpoints) as catalog:
            with pytest.raises(Taken):
                catalog.add("item 0", ITEM, timeout=T)
            assert catalog.add("new", ITEM, timeout=T) == ITEM

    # A session that outlives the release. Its own clients cannot show one, since this version refuses most of them.

    def _swap_once(self):
        """Send the first command of the session, which would fail if it ran a second time."""
        swap = kv_commands.cas(b"once", None, b"swapped")
        return self._propose(in_session(self._session, 1, 1, self._for_store(swap)))

    def _for_store(self, command):
        return StoreBytes(command) if "catalog" in self.parts else command

    def _propose(self, command):
        def answer_of_leader():
            with closing(RawClient(until(self.leader).client_address)) as client:
                client.ask((PROPOSE, command))
                [answer] = client.answers(1)
            return answer.code in OUTCOMES and answer

        return until(answer_of_leader, "does a leader answer")
