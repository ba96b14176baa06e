"""A running cluster of 0.4.0 upgrades member by member, under load from both versions, and loses nothing."""

import signal

import pytest

from quorate import Client, Queue, Unavailable
from quorate.raft.features import FEATURE_LEVEL
from quorate.transport_zmq.security.secret import generate
from tests.daemon.load import refused_messages
from tests.support.daemon_cluster import IDS, Daemons, hand_over
from tests.support.tokens import token
from tests.support.waiting import T, until
from tests.upgrade.journal import Journal
from tests.upgrade.programs.catalog import Catalog
from tests.upgrade.releases import PREVIOUS, PREVIOUS_LEVEL, TODAYS, released

pytestmark = pytest.mark.contract("M10")

OPTIONS = ("--machine", "catalog:Catalog", "--snapshot-entries", 100, "--snapshot-tail-entries", 10)
STEADY = ("--election-timeout-ms", 4000)  # the test chooses the leaders, and a stall should not depose them
PINNED = ("--feature-level", PREVIOUS_LEVEL)
SECRET = generate()
TOKEN = token(role="admin", secrets=SECRET)
DAEMONS, SERVICES = "quorate", "service"  # only services have ticks, and calls of their own


class Loaded(Daemons):
    """Three members of 0.4.0 with a shared secret, and a client of each version, all at work."""

    def __init__(self, folder, main):
        super().__init__(folder, (*OPTIONS, *STEADY))
        self.journal = Journal(folder)
        self._main = main
        self._clients = []
        variables = {**self.journal.environment, "QUORATE_SECRET": SECRET}
        self.old = released(PREVIOUS).with_environment(variables | {"OWN_QUEUE": "old"})
        self.new = TODAYS.with_environment(variables | {"OWN_QUEUE": "new"})

    def begin(self):
        for id in IDS:
            self.launch(id, self.old)
        self.ready()
        self._clients += [program.start_file("workload.py", self.endpoints, TOKEN) for program in (self.old, self.new)]
        self.work()

    def launch(self, id, program, *options):
        self.members[id].start(options=options, **program._replace(main=self._main).launch)

    def restart(self, id, program, *options):
        """Restart a member as the manual says. The others work meanwhile, and all do afterwards."""
        self.stop(id)
        self.journal.wait_for([("wrote", client) for client in self._clients], more=1)
        self.launch(id, program, *options)
        self.ready(id)
        self.work()

    def lead(self, id):
        with Client(self.endpoints, token=TOKEN) as client:
            hand_over(client, self.members.values(), self.members[id])
        self.work()

    def work(self):
        """Wait until every process has written, there have been ticks, and all jobs so far have run."""
        wanted = [("wrote", client) for client in self._clients]
        if self._main == SERVICES:
            wanted += [("ticked",), *(("wrote", member.process) for member in self.members.values())]
        self.journal.wait_for(wanted)
        written = set(self.journal.values("wrote"))
        until(lambda: written.issubset(self.journal.values("ran")), "have the jobs run")

    def levels(self):
        return {member.status["feature_level"] for member in self.members.values() if member.runs}

    def assert_held_back_by(self, id):
        until(lambda: until(self.leader).status.get("upgrade_waits_for") == [id], f"does only {id} hold the level")
        self.work()
        assert self.levels() == {PREVIOUS_LEVEL}

    def check(self):
        """End the load, and compare what is stored with what was acknowledged."""
        assert [refused_messages(self.members[id]) for id in IDS] == [{}, {}, {}]
        for client in self._clients:
            client.send_signal(signal.SIGTERM)
        until(lambda: all(client.poll() is not None for client in self._clients), "have the clients ended")
        assert [client.returncode for client in self._clients] == [0, 0]
        if self._main == SERVICES:
            assert self.journal.missing_ticks() == set()
            self._main = DAEMONS
            for id in IDS:  # one at a time, since each needs a majority to end its last call
                self.stop(id)
                self.launch(id, self.new)
                self.ready(id)

        written = self.journal.values("wrote")
        assert sorted(map(int, self.journal.values("counted"))) == list(range(1, len(written) + 1))
        with Client(self.endpoints, token=TOKEN) as client, Catalog.client(self.endpoints, token=TOKEN) as catalog:
            items, history = catalog.contents(timeout=T)
            assert (sorted(items), len(history)) == (sorted(written), len(written))
            assert int(client.get("total", T)) == len(written)
            ran = set(self.journal.values("ran"))
            for jobs in (Queue(client, name, str) for name in ("shared", "old", "new")):
                while jobs.length(T):
                    with jobs.take(T) as job:
                        ran.add(job.value)
            assert ran == set(written)
        assert until(self.leader).status["diverged"] == []
        assert [id for id, member in self.members.items() if "Traceback" in member.logged] == []

    def close(self):
        for client in self._clients:
            client.kill()
            client.wait()
        super().close()


@pytest.mark.contract("C3", "T1", "H13")
@pytest.mark.parametrize(
    "main", [SERVICES, pytest.param(DAEMONS, marks=pytest.mark.extended)], ids=["services", "daemons"]
)
def test_cluster_upgrades_under_load_and_can_roll_back_while_pinned(main, tmp_path, closing):
    cluster = closing(Loaded(tmp_path, main))
    cluster.begin()
    cluster.lead("n3")

    # With one member pinned, all can upgrade, and still go back.
    cluster.restart("n1", cluster.new, *PINNED)
    cluster.lead("n1")
    cluster.restart("n2", cluster.new)
    cluster.restart("n3", cluster.new)
    cluster.lead("n3")
    cluster.assert_held_back_by("n1")
    cluster.restart("n3", cluster.old)
    cluster.lead("n3")

    # Without the pin, the level waits for the last member.
    cluster.restart("n1", cluster.new)
    cluster.lead("n1")
    cluster.assert_held_back_by("n3")
    cluster.restart("n3", cluster.new)
    until(lambda: cluster.levels() == {FEATURE_LEVEL}, "has the level risen")
    cluster.work()

    cluster.check()


@pytest.mark.extended
@pytest.mark.contract("N6", "M4")
@pytest.mark.parametrize("leader", ["n1", "n2"], ids=["this version leads", "0.4.0 leads"])
def test_mixed_cluster_adds_and_removes_a_member_and_survives_a_crash(leader, tmp_path, closing):
    cluster = closing(Loaded(tmp_path, DAEMONS))
    leading, joining = (cluster.new, cluster.old) if leader == "n1" else (cluster.old, cluster.new)
    cluster.begin()
    cluster.restart("n1", cluster.new)
    cluster.lead(leader)
    until(lambda: cluster.members[leader].status["first_index"] > 1, "has the leader compacted its log")

    def command(*arguments):
        joining.run("member", *arguments, "--endpoints", cluster.endpoints, "--timeout", 600)

    new = cluster.joiner("n4")
    cluster.launch("n4", joining)
    until(lambda: "waits to be added" in new.ask("/readyz")[1], "does n4 wait")
    command("add", "n4", "--client-endpoint", new.client_address)
    cluster.ready("n4")
    assert new.status["first_index"] > 1, "it was sent a snapshot"
    cluster.lead("n4")
    command("remove", "n4")
    cluster.members.pop("n4").close()

    cluster.lead(leader)
    cluster.kill(leader)
    cluster.work()
    cluster.launch(leader, leading)
    cluster.ready()
    cluster.check()


@pytest.mark.extended
def test_member_cannot_roll_back_once_the_level_has_risen(tmp_path, closing):
    cluster = closing(Daemons(tmp_path))
    cluster.start()
    cluster.ready()
    client = closing(Client(cluster.endpoints))
    member = cluster.members["n1"]
    until(lambda: member.status["feature_level"] == FEATURE_LEVEL, "has the level risen")
    client.put("key", "kept", timeout=T)
    cluster.stop("n1")

    member.start(**released(PREVIOUS).launch)

    assert member.wait() == 3
    assert f"level {FEATURE_LEVEL}" in member.logged.splitlines()[-1]
    cluster.start("n1")
    cluster.ready("n1")
    cluster.hand_over("n1")
    assert client.get("key", T) == b"kept"


@pytest.mark.parametrize(
    "alone", ["n1", pytest.param("n2", marks=pytest.mark.extended)], ids=["0.4.0 is first", "this version is first"]
)
def test_member_of_0_4_that_restarts_at_level_1_is_not_refused(alone, tmp_path, closing):
    """Without a snapshot and a leader, it does not know that the entry which raised the level is committed."""
    cluster = closing(Daemons(tmp_path, programs={"n1": released(PREVIOUS), "n2": TODAYS}))
    cluster.never_join()
    cluster.start("n1", "n2")  # which also bootstrap together
    cluster.ready("n1", "n2")
    with Client(cluster.endpoints) as client:
        client.put("key", "before", timeout=T)
    cluster.kill("n1", "n2")

    cluster.start(alone)
    status = until(lambda: cluster.members[alone].status, "does it answer")
    if alone == "n1":
        assert (status["feature_level"], status["transport"]["wire_version"]) == (1, 1)
    client = closing(Client(cluster.members[alone].client_address))
    with pytest.raises(Unavailable):  # and is not refused
        client.get("key", 1)
    cluster.start(*{"n1", "n2"} - {alone})

    assert client.cas("key", "before", "after", 600), "each of the two needs the other's vote"
    cluster.ready("n1", "n2")
    assert [refused_messages(cluster.members[id]) for id in ("n1", "n2")] == [{}, {}]
    assert {cluster.members[id].status["feature_level"] for id in ("n1", "n2")} == {PREVIOUS_LEVEL}
