"""A cluster that began as the store adds its first machine."""

import random

import gevent
import pytest
from gevent.event import Event

from quorate import Config, KeyValue, LocalCluster, Machine, command, query
from quorate.actors.storage.bootstrap import restore
from quorate.errors import NeedsVersion
from quorate.raft.features import RELEASE_LEVEL
from tests.support.local_clusters import below_the_minimum_level, level, others
from tests.support.waiting import T, until

pytestmark = pytest.mark.contract("C12")

QUOTA = 50_000_000
SNAPSHOTS = {"snapshot_entries": 4, "snapshot_tail_entries": 1}
with_and_without_snapshots = pytest.mark.parametrize("settings", [{}, SNAPSHOTS], ids=["log", "snapshot"])


class Visits(Machine):
    years: list[int]

    @command
    def visit(self) -> int:
        self.years.append(self.now().year)
        return len(self.years)

    @query
    def all(self) -> list[int]:
        return self.years


class Misnamed(Visits):
    name = "Vistis"


class Later(Visits):
    version = 3
    oldest = 2

    def migrate(self, before: int) -> None:
        self.years = sorted(self.years)


class Deployed(LocalCluster):
    """A store, whose members each restart with a release of their own. Its client stays connected throughout."""

    def __init__(self, nodes=3, **settings):
        self.release = KeyValue
        self._has_event = Event()
        super().__init__(nodes, machine=self._make, watch=lambda event: self._has_event.set(), **settings)

    def _make(self):
        return self.release()

    def wait_for_event(self, condition):
        """Return as soon as a condition holds, before the members have taken their next steps."""
        with gevent.Timeout(T):
            while not (found := condition()):
                self._has_event.clear()
                self._has_event.wait()
        return found

    def deploy(self, release, *members):
        self.release = release
        for member in members:
            if self.status()[self.members.index(member)].raft is not None:
                self.kill(member)
        for member in members:
            self.restart(member)

    def node(self, member):
        return self._links.nodes[member].supervisor.node

    def has_machine(self):
        sessions = [self.node(member).session_machine for member in self.members]
        return any(each and each.began_as_store and not each.is_store_only for each in sessions)

    def check_replicas(self):
        until(lambda: all(each.raft and each.raft.leader and not each.raft.restoring for each in self.status()))
        until(lambda: level(self), self.status)
        sessions = [self.node(member).session_machine for member in self.members]
        assert len({b"".join(each.snapshot()) for each in sessions if each}) == 1


def fill(cluster):
    for number in range(8):
        cluster.put(f"key {number}", "value")
    cluster.put("key leased", "value", lease=cluster.grant(100))
    return cluster.prefix("key").items


@with_and_without_snapshots
@pytest.mark.parametrize(("members", "machine"), [(1, Visits), (3, Visits), (1, Later)])
def test_all_at_once(tmp_path, members, machine, settings):
    config = Config(**settings)
    with LocalCluster(members, directory=tmp_path, config=config) as cluster:
        items = fill(cluster)
        cluster.cluster.set_quota(QUOTA)
        usage = cluster.usage()

    for count in (1, 2):
        with LocalCluster(machine=machine, directory=tmp_path, config=config) as cluster:
            assert machine.on(cluster).visit(timeout=T) == count
            assert (cluster.prefix("key").items, cluster.usage()) == (items, usage)
            assert min(machine.on(cluster).all()) > 2000
            until(lambda: cluster.machine(0).version_in_force == machine.version)


@with_and_without_snapshots
@pytest.mark.parametrize("feature_level", [1, 4, 6])
def test_data_of_earlier_levels(tmp_path, feature_level, settings):
    held = Config(feature_level=feature_level, **settings)
    with below_the_minimum_level(), LocalCluster(1, directory=tmp_path, config=held) as cluster:
        items = fill(cluster)

    with LocalCluster(machine=Visits, directory=tmp_path, config=Config(feature_level=RELEASE_LEVEL)) as cluster:
        assert Visits.on(cluster).visit(timeout=T) == 1
        assert cluster.prefix("key").items == items


@with_and_without_snapshots
def test_rollback_works_until_every_replica_has_the_machine(settings):
    with Deployed(config=Config(**settings), seed=0) as cluster:
        items = fill(cluster)
        for third in (KeyValue, Misnamed):
            cluster.deploy(Visits, "n1", "n2")
            cluster.deploy(third, "n3")
            cluster.cluster.transfer_leadership("n1", T)
            with pytest.raises(NeedsVersion):
                Visits.on(cluster).visit()
            cluster.sleep(8)  # long enough for a comparison of the states
            cluster.check_replicas()
            assert not cluster.node("n2").why_machine_not_ready()
            cluster.deploy(KeyValue, *cluster.members)
            assert cluster.prefix("key", timeout=T).items == items

        cluster.deploy(Visits, *cluster.members)
        until(cluster.has_machine)
        cluster.deploy(KeyValue, "n3")
        assert "cannot return to the store" in str(until(lambda: cluster.status()[2].failure))
        cluster.deploy(Visits, "n3")
        cluster.check_replicas()


def test_watches_and_leases_continue_beside_a_witness():
    with Deployed(witnesses=1, seed=0) as cluster:
        cluster.put("key", "leased", lease=cluster.grant(20))
        with cluster.watch("key") as watch:
            deletion = gevent.spawn(next, watch)
            cluster.deploy(Visits, "n1", "n2")
            until(cluster.has_machine)
            assert cluster.get("key") == b"leased"
            assert deletion.get(timeout=60).value is None


def test_new_members_join_before_and_after():
    with Deployed(1, seed=0) as cluster:
        fill(cluster)
        cluster.release = Visits
        cluster.cluster.add_member("n2", timeout=T)
        cluster.check_replicas()
        cluster.deploy(Visits, "n1")
        until(cluster.has_machine)
        cluster.sleep(1)
        cluster.cluster.add_member("n3", timeout=T)
        fill(cluster)
        cluster.check_replicas()


@pytest.mark.parametrize("seed", range(12))
def test_each_write_applies_once_despite_crashes_around_the_entry(seed):
    rng = random.Random(seed)
    with Deployed(config=Config(**rng.choice([{}, SNAPSHOTS])), seed=seed) as cluster:
        items = fill(cluster)
        revisions = []
        is_done = False

        def write():
            while not is_done:
                revisions.append(cluster.put_item("count", "value", timeout=60).revision)
                gevent.sleep(0.1)

        def has_entry(member):
            log = cluster.node(member).parts.behaviour.node.log
            stored = map(log.entry, range(log.base_index + 1, log.last_index + 1))
            return cluster.has_machine() or any(entry.data.endswith(b"Visits") for entry in stored)

        writer = gevent.spawn(write)
        for member in rng.sample(cluster.members, 3):
            cluster.sleep(2 * rng.random())
            cluster.deploy(Visits, member)
        first = cluster.wait_for_event(lambda: next(filter(has_entry, cluster.members), None))
        cluster.deploy(Visits, *rng.choice([[first], others(cluster, first), cluster.members]))
        for _ in range(3):
            cluster.sleep(rng.random())
            cluster.deploy(Visits, rng.choice(cluster.members))
        until(cluster.has_machine)
        assert Visits.on(cluster).visit(timeout=T) == 1
        cluster.sleep(1)
        is_done = True
        writer.get()

        assert revisions == list(range(revisions[0], revisions[0] + len(revisions)))
        assert cluster.prefix("key").items == items
        cluster.check_replicas()


@pytest.mark.parametrize("named", [None, Visits])
@pytest.mark.parametrize("is_added", [False, True])
def test_restore_advances_the_revisions(tmp_path, is_added, named):
    with Deployed(1) as cluster:
        items = fill(cluster)
        if is_added:
            cluster.deploy(Visits, "n1")
            until(cluster.has_machine)
        cluster.cluster.backup(tmp_path / "backup")
        lost = cluster.put_item("lost", "value")

    restore(tmp_path / "backup", tmp_path / "data", {"n1": ""}, machine=named)

    with LocalCluster(machine=Visits, directory=tmp_path / "data") as cluster:
        assert Visits.on(cluster).visit(timeout=T) == 1
        assert cluster.prefix("key").items == items
        assert cluster.put_item("new", "value").revision > lost.revision
