"""A rolling upgrade from each release, under load from clients of both versions."""

import signal
from pathlib import Path

import pytest

from quorate.raft.features import FEATURE_LEVEL
from quorate.transport_sim.histories import KV, check, read_history
from quorate.transport_zmq.refusal import VERSION
from tests.daemon.load import refused
from tests.support.daemon_cluster import IDS, Daemons
from tests.support.daemons import leader_of
from tests.support.waiting import until
from tests.upgrade import programs
from tests.upgrade.programs import LEVELS, TODAYS

OPTIONS = ("--log-format", "json", "--snapshot-entries", "100", "--snapshot-tail-entries", "10")
STEADY = ("--election-timeout-ms", "4000")  # the test chooses the leaders, and a stall must not depose them
CLIENTS = Path(__file__).with_name("clients.py")
CHECK_S = 120.0


class Clients:
    """A process of clients of one program."""

    def __init__(self, program, first, folder, endpoints, keys):
        self.history = folder / f"{first}.ndjson"
        self._log = folder / f"clients-{first}.log"
        server_keys = " ".join(keys.public[id] for id in IDS)
        arguments = (endpoints, keys.folder / "ann", server_keys, first, self.history)
        with open(self._log, "w", encoding="utf-8") as log:
            self._process = program.start_file(CLIENTS, *arguments, stdout=log, stderr=log)

    @property
    def writes(self):
        """How many were acknowledged."""
        return self._log.read_bytes().count(b"\n")

    def end(self):
        """What they did."""
        self._process.send_signal(signal.SIGTERM)
        until(lambda: self._process.poll() is not None, "have the clients ended")
        assert self._process.returncode == 0, self._log.read_text(encoding="utf-8")[-3000:]
        return read_history(self.history, KV)

    def close(self):
        if self._process.poll() is None:
            self._process.kill()
            self._process.wait()


class Cluster(Daemons):
    """Members of two programs, and clients of both."""

    def __init__(self, folder, closing, released, keys):
        super().__init__(folder, lambda id: (*OPTIONS, *STEADY, *keys.of_member(id)), dict.fromkeys(IDS, released))
        closing(self)
        self.initial_members = list(self.members.values())
        self._closing = closing
        self._keys = keys
        self._endpoints = self.endpoints  # without the members that join for a while
        self.start()
        self.ready()
        self.clients = []
        self.connect(released, 100)
        self.connect(TODAYS, 200)

    def connect(self, program, first):
        """Begin to write and read with more clients, numbered from `first` on."""
        self.clients.append(self._closing(Clients(program, first, self.folder, self._endpoints, self._keys)))

    def restart(self, member, program):
        """Give a member a program, in good order."""
        self.stop(member.id)
        self.programs[member.id] = program
        self.start(member.id)
        self.ready(member.id)

    def command(self, program, *arguments):
        """Let somebody who may do so change the cluster."""
        asked = ("--endpoints", self._endpoints, *self._keys.of_client("root", IDS), "--timeout", "30")
        program.run(*arguments, *asked)

    def go_on(self, writes=30):
        """Clients of either program write so much more."""
        wanted = [clients.writes + writes for clients in self.clients]
        until(lambda: all(clients.writes >= least for clients, least in zip(self.clients, wanted, strict=True)))

    def serve_under(self, leader, id, joining):
        """See that all works while this member leads others of both programs.

        Args:
            leader: the member.
            id: of a member that joins, and is removed.
            joining: its program.
        """
        program = self.programs[leader.id]
        if until(lambda: leader_of(self.initial_members)) is not leader:
            self.command(joining, "transfer", leader.id)
        until(lambda: leader_of(self.initial_members) is leader, f"does {leader.id} lead")
        first = {member.id: member.status["first_index"] for member in self.initial_members}
        self.go_on(100)
        until(
            lambda: all(member.status["first_index"] > first[member.id] for member in self.initial_members), "snapshots"
        )

        self.programs[id] = joining
        new = self.joiner(id)
        self.start(id)
        until(lambda: "waits to be added" in new.ask("/readyz")[1], f"does {id} wait")
        self.command(
            program, "member", "add", id, "--client-endpoint", new.client_address, "--node-key", self._keys.public[id]
        )
        self.ready(id)
        assert new.status["first_index"] > 1, "it was sent a snapshot"
        assert leader_of(self.initial_members) is leader
        self.command(joining, "member", "remove", id)
        new.kill()

        leader.kill()
        until(lambda: leader_of(self.initial_members), "does another lead")
        self.go_on()
        self.start(leader.id)
        self.ready(leader.id)


@pytest.mark.contract("M10", "C3", "N6", "M4")
@pytest.mark.parametrize("commit", LEVELS, ids=lambda commit: commit[:7])
def test_cluster_keeps_serving_during_a_rolling_upgrade(commit, keys, tmp_path, closing):
    released = programs.released(commit)
    cluster = Cluster(tmp_path, closing, released, keys)
    cluster.go_on()
    last = until(cluster.leader)
    first, second = (member for member in cluster.initial_members if member is not last)

    # One member has today's program, has the released one again, and then today's for good.
    for program in (TODAYS, released, TODAYS):
        cluster.restart(first, program)
        cluster.go_on()
    cluster.serve_under(last, "n4", joining=TODAYS)
    cluster.restart(second, TODAYS)
    cluster.serve_under(first, "n5", joining=released)
    assert {member.status["feature_level"] for member in cluster.initial_members} == {LEVELS[commit]}

    cluster.restart(last, TODAYS)
    until(
        lambda: {member.status["feature_level"] for member in cluster.initial_members} == {FEATURE_LEVEL}, "the level"
    )
    assert until(cluster.leader).status["upgrade_waits_for"] == []
    cluster.connect(released, 300)
    cluster.go_on()

    history = [operation for clients in cluster.clients for operation in clients.end()]
    verdict = check(history, KV, CHECK_S)
    assert verdict.linearizable, (verdict.violated, verdict.undecided)
    for member in cluster.initial_members:
        assert refused(member).get(VERSION, 0) == 0, "nobody was sent what it cannot read"
        assert "Traceback" not in member.logged
