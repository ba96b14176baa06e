"""An idle cluster does little more than its heartbeats."""

import gevent

from tests.support.local_clusters import level
from tests.support.waiting import T, until


def leader_of(cluster):
    return cluster._nodes[cluster.wait_for_leader(T)].supervisor._actor


def test_idle_leader_runs_one_batch_per_heartbeat_round(cluster):
    cluster.put("key", "1", timeout=T)
    until(lambda: level(cluster))
    leader = leader_of(cluster)
    turns = []
    leader.signals.batch.add(lambda: turns.append(leader._node.leading.round))

    def is_idle():
        turns.clear()
        gevent.sleep(0.5)
        return len(turns) <= 1.2 * (turns[-1] - turns[0] + 1)

    until(is_idle)
    assert leader._node.leading.hears(leader._node.other_voters[0], leader._clock.now_ms())


def test_read_does_not_wait_for_the_next_heartbeat(cluster):
    cluster.put("key", "1", timeout=T)
    leader = leader_of(cluster)
    gevent.sleep(0.2)
    before = leader._node.leading.round
    for _ in range(20):
        assert cluster.get("key", T) == b"1"
    assert leader._node.leading.round >= before + 20, "each has confirmed the leader"
    assert leader.actor_inbox.empty()
