"""However a member of a typed machine stops, it leaves little or nothing for the next release to replay."""

from itertools import permutations

import pytest

from quorate import LocalCluster, Machine, command
from quorate.actors.client.deadline import Deadline
from quorate.raft.driver.idle_snapshots import MIN_REST_MS
from quorate.raft.features import FEATURE_LEVEL
from quorate.raft.follower import Follower
from quorate.raft.messages import TimeoutNow
from quorate.transport_sim.workloads.ledger import Ledger
from tests.deploys.releases import Releases
from tests.support.logs import captured_log
from tests.support.scenario import Scenario
from tests.support.waiting import until
from tests.workers.scripts import result, scripted, start, until_ready

pytestmark = pytest.mark.contract("T5")

IDS = ("n1", "n2", "n3")


class Tally(Machine):
    count: int

    @command
    def add(self) -> None:
        self.count += 1

    @command
    def add_later(self, after_ms: int) -> None:
        self.alarm(after_ms, self.add)


@pytest.fixture
def cluster():
    with Scenario(3, machine=Releases(Tally), snapshot_entries=10_000) as cluster:
        cluster.elect("n1")
        cluster.run(2_000)  # the feature level rises
        yield cluster


def send(cluster, name="add", *args):
    return cluster.propose(payload=Tally._typed.calls[name].encode(args, {}))


def write(cluster, *call):
    """Have a command acknowledged, and return its index."""
    cluster.expect_success(send(cluster, *call))
    return cluster.node(cluster.leader()).log.applied_index


def covered(cluster):
    return [host.snapshot_index for host in cluster.hosts]


def test_idle_machine_is_saved_once_within_a_second(cluster):
    index = write(cluster)
    cluster.run(1_000)
    saved = covered(cluster)
    assert min(saved) >= index

    cluster.expect_success(cluster.transfer("n2"))  # its entries run none of the machine's code
    cluster.run(2 * MIN_REST_MS)
    assert covered(cluster) == saved


def test_effect_of_an_alarm_is_saved(cluster):
    write(cluster, "add_later", MIN_REST_MS + 1_000)
    cluster.run_until(lambda: cluster.host("n1").machine.inner.count == 1, 2 * MIN_REST_MS)
    index = cluster.node("n1").log.applied_index
    cluster.run(1_000)
    assert min(covered(cluster)) >= index


@pytest.mark.parametrize(("pause_ms", "snapshots"), [(300, 0), (1_000, 2)])
def test_steady_writes_cause_few_snapshots(cluster, pause_ms, snapshots):
    seen = {covered(cluster)[0]}
    for _ in range(2 * MIN_REST_MS // pause_ms):
        write(cluster)
        cluster.run(pause_ms)
        seen.add(covered(cluster)[0])
    assert len(seen) - 1 == snapshots


def test_slow_idle_snapshots_cost_no_leadership(cluster):
    stall_ms = 2 * cluster.election_timeout_ms
    for id in IDS:
        cluster.slow_snapshots(id, stall_ms)
    term = cluster.node("n1").term
    write(cluster)
    cluster.run(2_000)  # the members learn how slow a snapshot is
    index = write(cluster)
    cluster.run_until(lambda: min(covered(cluster)) >= index, 100 * stall_ms)
    assert cluster.node("n1").leads(term)


@pytest.mark.parametrize("gap_ms", [0, 4])
@pytest.mark.parametrize("order", list(permutations(IDS))[::2] + [IDS[::-1]], ids="-".join)
def test_majority_has_saved_every_acknowledged_command_after_clean_stops_under_load(cluster, order, gap_ms):
    writes = []
    counts = []
    for now_ms in range(-30, 1_000):
        if cluster.leader() is not None and now_ms < 100:
            writes.append(send(cluster))
        cluster.run(1)
        for position, host in enumerate(map(cluster.host, order)):
            if now_ms >= position * gap_ms and cluster.runs(host.id) and not host.take_last_snapshot():
                host.stop()
    for id in IDS:  # alone, a member applies nothing beyond its snapshot
        cluster.restart(id)
        cluster.run(100)
        counts.append(cluster.host(id).machine.inner.count)
        cluster.kill(id)
    assert sorted(counts)[1] >= sum(each.succeeded for each in writes) > 0


def add(worker):
    call = Tally._typed.calls["add"].encode((), {})
    result(worker, worker.process.core.propose(Ledger(str(worker)).new_command(call), Deadline(10)))


@pytest.mark.usefixtures("no_idle_snapshots")
def test_idle_leader_saves_what_it_acknowledges_while_its_transfers_fail():
    with scripted(2, machine=Tally) as service:
        workers = [start(site, Tally) for site in service.sites.values()]
        until_ready(service)
        leader, follower = sorted(workers, key=lambda each: each.site.host.node.leading is None)
        service.network.filter = lambda sender, receiver, message: not isinstance(message, TimeoutNow)

        leader.close()
        add(follower)
        index = follower.site.host.node.log.applied_index
        service.expect("H2", lambda: leader.is_alive)

        assert leader.site.host.snapshot_index >= index


@pytest.mark.system
@pytest.mark.usefixtures("no_idle_snapshots")
def test_local_cluster_keeps_time_for_the_last_snapshot_of_a_leader(tmp_path, monkeypatch):
    with LocalCluster(3, machine=Tally, directory=tmp_path) as cluster, captured_log() as lines:
        until(lambda: {status.raft.feature_level for status in cluster.status()} == {FEATURE_LEVEL})
        Tally.on(cluster).add(timeout=30)
        monkeypatch.setattr(Follower, "on_timeout_now", lambda *_: None)

        cluster.stop(cluster.wait_for_leader(), timeout=9)

    assert not [line for line in lines if "stops without a snapshot" in line]


def test_sole_member_ends_its_session_and_stops_at_once():
    with scripted(1, machine=Tally) as service:
        site = service.sites["n1"]
        worker = start(site, Tally)
        until_ready(service)
        add(worker)

        worker.close()
        service.expect("H2", lambda: worker.is_alive and "it has not stopped", 0.2)

        start(site, Tally)
        until_ready(service)
        assert site.runtime.supervisor.status().sessions == 0
