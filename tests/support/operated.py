"""Three daemons run as an operator would, with the README's command lines and replaceable disks and hosts."""

import re
from contextlib import contextmanager

import gevent
from click.testing import CliRunner

from quorate.cli.main import cli
from quorate.client.client import Client
from quorate.raft.errors import RaftError
from tests.support.daemon_cluster import IDS, Daemons
from tests.support.waiting import until

ELECTION_TIMEOUT_S = 0.25
LONG_AFTER_S = 8 * ELECTION_TIMEOUT_S
QUICK = ("--election-timeout-ms", "500", "--heartbeat-interval-ms", "50", "--stop-timeout-ms", "500")
KEY, VALUE = "greeting", "hello"
LOOK_S = 0.1
DISK_LOST = "another data directory"
"""What a member says that has lost its disk, and was started as before."""


def quorate(*arguments, code=0):
    """What a command prints."""
    done = CliRunner().invoke(cli, [*map(str, arguments)], env={"COLUMNS": "200"})
    assert done.exit_code == code, f"{arguments}: {done.exit_code}, {done.output}"
    return done.output


class Cluster(Daemons):
    """Three members, and what was written to them.

    From the first write on a guard reads it at every member that says it is ready, all the time: where it is missing,
    an empty cluster has replaced the one with the data, and the scene fails.

    Args:
        folder: where data directories and logs are.
        closing: closes what is left open.
        programs: what runs the members, by id; today's program runs those that are not named.
    """

    def __init__(self, folder, closing, programs=()):
        super().__init__(folder, QUICK, programs)
        self._guard = None
        self._readers = {}  # the guard's clients, by process
        self._missing = []
        closing(self)

    # Procedures

    def wait_to_join(self, *ids):
        """Start members as before, with --join beside --peers; the released program takes only one of them."""
        for id in ids:
            self.members[id] = self.member(id, self.ports(id), "" if id in self.programs else self.peers, "--join")
            self.start(id)
        for id in ids:
            self.why_not(id, "waits to be added")

    def add(self, *ids):
        for id in ids:
            self.command("member", "add", id, "--client-endpoint", self.members[id].client_address)

    def replace(self, id):
        """Replace a member as the docs say."""
        self.command("member", "remove", id)
        self.lose_disk(id)
        self.wait_to_join(id)
        self.add(id)

    def recover(self, id):
        """Make a new cluster of the only member that has its disk, as the docs say."""
        data, old, new = self.members[id].data, self.folder / "kept until all is well", self.folder / "recovered"
        quorate("recover", data, new, "--yes")
        data.rename(old)
        (new / id).rename(data)

    # What a user sees

    def ready(self, *ids):
        """Wait until these say that they are ready, and that all is there."""
        for id in ids or IDS:
            member = self.members[id]
            with self.explaining(id):
                super().ready(id)
            assert self.read(member) == VALUE.encode(), f"{id} is ready and has not what was acknowledged"
        self.nothing_missing()

    def nobody_ready(self, *ids):
        """See that none of these takes requests."""
        assert [id for id in ids or IDS if self.members[id].is_ready] == []
        self.nothing_missing()

    @contextmanager
    def explaining(self, id):
        """Let whoever waits in vain for a member know what that says."""
        try:
            yield
        except AssertionError as error:
            raise AssertionError(f"{id}: {error}; {self.members[id].ask('/readyz')}\n{self.log(id)[-3000:]}") from None

    def why_not(self, id, pattern, logged=None):
        """Wait until a member says why it is not ready in words that match; its log does, too, in these or others."""
        member = self.members[id]
        with self.explaining(id):
            until(lambda: re.search(pattern, member.ask("/readyz")[1]), f"says {pattern!r}")
            until(lambda: re.search(logged or pattern, self.log(id)), f"logs {logged or pattern!r}")
        self.nobody_ready(id)

    def read(self, member, timeout=30):
        with Client(member.client_address, discover=False) as client:
            return client.get(KEY, timeout)

    def command(self, *arguments, code=0, timeout=30):
        """What a command prints that asks the cluster."""
        return quorate(*arguments, "--endpoints", self.endpoints, "--timeout", timeout, code=code)

    def write(self):
        """Write what must be there from now on."""
        self.command("put", KEY, VALUE)
        self._guard = self._guard or gevent.spawn(self._watch)

    # The guard

    def nothing_missing(self):
        assert self._missing == [], "an acknowledged write is missing at members that say they are ready"

    def _watch(self):
        while True:
            for member in [*self.members.values()]:
                if member.runs and member.is_ready:
                    self._check(member)
            for process in [process for process in self._readers if process.poll() is not None]:
                self._readers.pop(process).close()
            gevent.sleep(LOOK_S)

    def _check(self, member):
        # Connecting costs more than reading. But a client refuses another cluster, so each process gets its own.
        process = member.process
        if process not in self._readers:
            self._readers[process] = Client(member.client_address, discover=False)
        try:
            found = self._readers[process].get(KEY, 1)
        except RaftError:  # it has said in time that it cannot serve
            self._readers.pop(process).close()
            return
        if found != VALUE.encode():
            self._missing.append((member.id, found))

    def close(self):
        if self._guard is not None:
            self._guard.kill()
        for reader in self._readers.values():
            reader.close()
        super().close()


def has_run(member, seconds):
    until(lambda: member.status.get("uptime_s", 0) > seconds, f"has {member.id} run for {seconds} s")
