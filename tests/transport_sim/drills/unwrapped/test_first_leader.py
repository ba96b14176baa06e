"""A cluster's first leader runs the store by mistake, or cannot log its first commands."""

import pytest

from quorate.raft.driver.requests import Propose, TransferLeadership
from quorate.raft.errors import MachineDiffers
from quorate.raft.machines import kv_commands, kv_quota
from quorate.raft.machines.kv import KeyValue
from quorate.raft.machines.session_commands import plain
from quorate.raft.members.machine_versions import MachineNote
from quorate.raft.messages import TimeoutNow
from quorate.transport_sim.world.rng import RandomSource
from tests.raft.member import signed
from tests.transport_sim.drills.unwrapped.client import encoded
from tests.transport_sim.drills.unwrapped.cluster import UnwrappedCluster
from tests.transport_sim.drills.unwrapped.machines import Visits, tally
from tests.transport_sim.drills.unwrapped.operator import Operator

pytestmark = [pytest.mark.contract("C12", "M15"), pytest.mark.long]

PUT = kv_commands.put(b"key", b"value")


class LossyCluster(UnwrappedCluster):
    """Loses all messages of one type, and has no other faults."""

    def __init__(self, lost):
        super().__init__(RandomSource(0), 3, has_witness=False)
        self.lost = lost
        self.config = self.config.replaced(snapshot_entries=10_000)
        self.calm_down()

    def _deliver(self, receiver, message):
        return type(message) is self.lost or super()._deliver(receiver, message)


def mistaken_cluster(level, *commands):
    """Run an earlier Quorate with a machine, on a log that the store has begun. The members cannot agree yet."""
    operator = Operator(LossyCluster(MachineNote))
    for host in operator.cluster.replicas:
        host.can_add = False
    operator.bootstrap(KeyValue, level)
    for command in commands:
        operator.client.call(command)
    operator.deploy(Visits, operator.cluster.replicas)
    operator.settle()
    return operator


@pytest.mark.parametrize(("level", "idle_timeouts"), [(3, 0), (5, 0), (5, 8), (6, 0)])
def test_upgrade_before_the_agreement_keeps_acknowledged_calls(level, idle_timeouts):
    operator = mistaken_cluster(level)
    operator.cluster.run(idle_timeouts)
    operator.client.visit()

    operator.cluster.lost = None
    operator.upgrade_quorate()

    operator.client.retry()
    operator.client.visit()


def test_upgraded_leader_does_not_count_members_that_run_the_machine_for_the_store():
    operator = mistaken_cluster(5)
    cluster = operator.cluster
    follower = next(host for host in cluster.replicas if host is not cluster.leader())
    follower.can_add = True
    follower.restart()
    cluster.run(1)
    operator.elect(follower)
    cluster.run(1)
    assert cluster.leader() is follower

    cluster.lost = None
    cluster.run(10)

    operator.client.visit()


def test_leader_proposes_no_agreement_on_the_store_behind_a_typed_call():
    operator = Operator(LossyCluster(MachineNote))
    cluster = operator.cluster
    operator.bootstrap(KeyValue, 5)
    operator.deploy(Visits, cluster.replicas)
    operator.settle()
    leader = cluster.leader()

    leader.tell(Propose(plain(encoded("visit")), lambda *_: None))
    for id in sorted(cluster.hosts.keys() - {leader.id}):
        note = MachineNote(id, leader.node.term, b"KeyValue", 1, 1, False)
        leader.tell(signed(note, cluster=leader.node.identity.cluster, incarnation=cluster.hosts[id].disk.incarnation))
    cluster.run(1)

    assert [host.machine.total for host in cluster.running] == [1, 1, 1]


@pytest.mark.parametrize("commands", [[], [PUT]], ids=["unused", "used"])
def test_member_that_is_upgraded_before_the_first_call_saves_no_snapshot_of_the_store(commands):
    operator = mistaken_cluster(5, *commands)
    cluster = operator.cluster
    follower = next(host for host in cluster.replicas if host is not cluster.leader())
    cluster.config = cluster.config.replaced(snapshot_entries=2)
    follower.can_add = True
    for _ in range(2):
        follower.restart()
        cluster.run(8)

    operator.client.visit()
    cluster.lost = None
    cluster.run(10)

    assert follower.machine.total == 1


def test_log_with_calls_for_both_is_refused_until_the_previous_release_has_agreed():
    operator = mistaken_cluster(5, PUT)
    operator.client.visit()
    operator.settle()
    with pytest.raises(MachineDiffers, match="start the previous release, let it serve for ten election timeouts"):
        operator.upgrade_quorate()

    refused = operator.cluster.replicas[0]
    refused.level = 5
    refused.can_add = False
    refused.restart()
    operator.cluster.lost = None
    operator.cluster.run(10)
    operator.upgrade_quorate()

    operator.client.visit()


def stalled_cluster(release):
    """Have the first leader refuse its own first proposals, during a transfer that will time out."""
    cluster = LossyCluster(TimeoutNow)
    operator = Operator(cluster)
    for host in cluster.replicas:
        host.release = release
        host.restart()
    cluster.run(10, lambda: cluster.leader() is not None)
    leader = cluster.leader()
    target = next(host for host in cluster.replicas if host is not leader)
    leader.tell(TransferLeadership(target.id, lambda *_: None))
    return operator


def test_new_store_gets_its_quota_despite_a_transfer():
    operator = stalled_cluster(KeyValue)
    operator.cluster.run(3)

    assert operator.cluster.leader().store.quota_bytes == kv_quota.DEFAULT_BYTES


def test_new_cluster_begins_at_the_newest_version_despite_a_transfer():
    operator = stalled_cluster(tally(1, 2))

    assert operator.client.add() == 2
    assert not operator.cluster.leader().sessions.version.raised_index
