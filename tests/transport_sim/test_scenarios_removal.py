"""Members that were removed while away are notified on return, and do not disrupt the cluster (contract M13)."""

from random import Random

import pytest

from quorate.raft.changes import REMOVED, VOTER, Change
from quorate.raft.driver.requests import LINEARIZABLE, Read
from quorate.raft.errors import MemberRemoved, ReadFailed
from quorate.raft.events.observer import Removed
from quorate.raft.messages import NotMember, TimeoutNow
from tests.support.drills import SEEDS
from tests.support.scenario import Scenario
from tests.transport_sim.drills.drill import NOTICED_MS, START_MS, Drill

ALL_NEW = {f"n{number}": 3 for number in range(1, 7)}


@pytest.mark.contract("M13", "L4")
@pytest.mark.parametrize("away", ["down", "cut off"])
@pytest.mark.parametrize("quiescent", [0, 10], ids=["beating", "quiescent"])
@pytest.mark.long
def test_member_removed_while_down_is_notified_on_return(away, quiescent):
    with Scenario(4, programs=ALL_NEW, quiescent_timeouts=quiescent) as cluster:
        cluster.elect("n1")
        cluster.expect_success(cluster.propose())
        cluster.run(5 * cluster.election_timeout_ms)
        cluster.crash("n4") if away == "down" else cluster.isolate("n4")
        cluster.expect_success(cluster.remove("n4"))
        cluster.run(60 * cluster.election_timeout_ms)
        term = cluster.node("n1").term

        cluster.restart("n4") if away == "down" else cluster.heal()
        cluster.run_until(lambda: cluster.node("n4").status().removed)
        before = cluster.delivered
        cluster.run(100 * cluster.election_timeout_ms)

        assert (cluster.leader(), cluster.node("n1").term) == ("n1", term)
        assert cluster.delivered - before < (120 if quiescent else 5000)
        cluster.expect_error(cluster.propose("n4"), MemberRemoved)

        cluster.expect_success(cluster.change(Change("n4", VOTER, "n4:7000", cluster.host("n4").disk.incarnation)))
        cluster.expect_success(cluster.propose())
        assert not cluster.node("n4").status().removed


@pytest.mark.contract("M13")
def test_no_removal_notice_is_sent_while_a_member_runs_an_older_release():
    with Scenario(4, programs={**ALL_NEW, "n2": 1}) as cluster:
        cluster.elect("n1")
        told = cluster.drop(NotMember)
        cluster.crash("n4")
        cluster.expect_success(cluster.remove("n4"))
        cluster.restart("n4")
        cluster.run(20 * cluster.election_timeout_ms)

        assert not told.taken
        assert not cluster.node("n4").status().removed
        cluster.release(told)
        cluster.upgrade("n2")
        cluster.run_until(lambda: cluster.node("n4").status().removed)


def play(seed):
    """Remove and add members at random while some are away, and answers are late; no member is silenced."""
    rng = Random(seed)
    levels = {id: rng.choice([2, 3]) for id in ALL_NEW} if rng.random() < 0.7 else {**ALL_NEW, "n3": 1}
    with Scenario(5, programs=levels, seed=seed, quiescent_timeouts=rng.choice([0, 5])) as cluster:
        ids = [f"n{number}" for number in range(1, 6)]
        cluster.elect()
        cluster.run(3 * cluster.election_timeout_ms)
        for _ in range(4):
            id = rng.choice([id for id in ids if id != cluster.leader()])
            late = cluster.hold(NotMember, receiver=id) if rng.random() < 0.5 else None
            is_down = rng.random() < 0.5
            cluster.crash(id) if is_down else cluster.isolate(id)
            cluster.expect_success(cluster.remove(id))
            cluster.run(rng.choice([100, 10_000]))
            cluster.restart(id) if is_down else cluster.heal()
            cluster.run(rng.choice([100, 3000, 10_000]))
            if rng.random() < 0.3:
                cluster.restart(id)
            cluster.elect(without=[id])
            if cluster.node(id).config.feature_level < cluster.configuration().feature_level:
                cluster.upgrade(id, level=3)
            cluster.expect_success(cluster.change(Change(id, VOTER, f"{id}:7000", cluster.host(id).disk.incarnation)))
            if late is not None:
                cluster.release(late)
            cluster.run(rng.choice([100, 3000]))
            if rng.random() < 0.5:
                cluster.restart(id)
            cluster.elect()
            cluster.run(3 * cluster.election_timeout_ms)
            members = cluster.configuration().members
            assert id in members
            assert not [member for member in members if cluster.node(member).status().removed]
            # Without two others it is needed, as a voter and to lead.
            others = [other for other in ids if other != id]
            gone = rng.sample(others, 2)
            cluster.crash(*gone)
            cluster.elect()
            cluster.expect_success(cluster.propose())
            cluster.restart(*gone)
            cluster.elect()


@pytest.mark.contract("M13")
@pytest.mark.parametrize("seed", range(30))
def test_current_member_is_never_marked_as_removed(seed):
    play(seed)


@pytest.mark.contract("M5", "M13")
@pytest.mark.parametrize("seed", SEEDS)
def test_leader_that_removes_itself_without_a_transfer_learns_of_it_and_refuses_reads(seed):
    """A leader completes its own removal if nobody takes over, and then refuses reads."""
    with Drill(seed, nodes=2) as drill:
        drill.start()
        leader = drill.leader
        drill.cluster.network.filter = lambda sender, receiver, message: type(message) is not TimeoutNow
        drill.succeeded([drill.change(leader, REMOVED)], "M5", "a leader's removal without a transfer", NOTICED_MS)
        drill.expect(lambda: bool(leader.events_of(Removed)), "M13", "learning of a removal", START_MS)
        drill.refused([drill.ask(leader, Read, None, LINEARIZABLE)], ReadFailed, "M13", "a read at a removed member")
