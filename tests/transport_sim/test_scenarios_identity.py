"""A member is an id together with its disk: scripted runs in which counting by id alone fails (contract M6, M17)."""

import pytest

from quorate.raft.changes import LEARNER, REMOVED, VOTER, Change
from quorate.raft.errors import InvalidChange, SilentVoters, TransferFailed, WrongKind
from quorate.raft.messages import Append, HeartbeatEcho, PreVoteRequest, SnapshotChunk, TimeoutNow
from tests.support.scenario import Scenario
from tests.transport_sim.drills.drill import NOTICED_MS, PROMPT_MS, START_MS, TIMEOUT_MS, Drill
from tests.transport_sim.drills.steps import stall

pytestmark = pytest.mark.parametrize("seed", range(3))


def is_bound(cluster, id, at):
    return cluster.node(at).configuration.incarnations.get(id) == cluster.host(id).disk.incarnation


@pytest.mark.contract("M8", "S4")
def test_witness_reusing_a_full_members_id_never_leads(seed):
    with Scenario(seed=seed, snapshot_entries=20, snapshot_tail_entries=0) as cluster:
        cluster.elect("n1")
        while cluster.node("n1").snapshots.newest is None:
            cluster.expect_success(cluster.propose())
        cluster.expect_success(cluster.remove("n3"))
        cluster.lose_disk("n3", witness=True)
        cluster.expect_success(cluster.add("n3"))
        assert cluster.node("n3").snapshots.newest.configuration.may_lead("n3")
        cluster.crash("n2")
        cluster.expect_success(cluster.propose())  # only n1 has the command

        cluster.crash("n1")
        cluster.restart("n2", "n3")

        assert not cluster.runs_into(lambda: cluster.leader() is not None)


@pytest.mark.contract("M8", "S3", "S5")
@pytest.mark.parametrize("was_witness", [True, False])
@pytest.mark.parametrize("kind", [Append, SnapshotChunk])
def test_new_disk_stores_no_data_meant_for_the_other_member_kind(seed, kind, was_witness):
    settings = {"snapshot_entries": 5, "snapshot_tail_entries": 0} if kind is SnapshotChunk else {}
    with Scenario(spares=1, witnesses=["n4"] * was_witness, seed=seed, **settings) as cluster:
        cluster.elect("n1")
        cluster.expect_success(*[cluster.propose() for _ in range(10)])
        cluster.run(100)
        late = cluster.hold(kind, receiver="n4", matches=lambda message: not getattr(message, "prev_index", 0))
        cluster.expect_success(cluster.add_learner("n4"))
        cluster.run_until(lambda: bool(late.taken))
        cluster.expect_success(cluster.remove("n4"))
        cluster.lose_disk("n4", witness=not was_witness)
        cluster.restart("n4")

        cluster.release(late)
        cluster.run(100)

        disk = cluster.host("n4").disk
        assert not any(content for _, content in disk.snapshots)
        cluster.expect_success(cluster.add("n4"))


@pytest.mark.contract("S1", "M6")
def test_wiped_member_cannot_elect_a_candidate_with_outdated_bindings(seed):
    with Scenario(seed=seed) as cluster:
        cluster.isolate("n3")  # or the first leader would hear its pre-vote, and bind it
        cluster.crash("n3")
        cluster.elect("n1")
        cluster.heal()
        cluster.isolate("n2")
        cluster.restart("n3")
        cluster.run_until(lambda: is_bound(cluster, "n3", at="n1"))
        cluster.expect_success(cluster.propose())  # on n1 and n3

        cluster.lose_disk("n3")
        cluster.heal()
        cluster.isolate("n1")
        cluster.restart("n3")

        assert not cluster.runs_into(lambda: cluster.leader() == "n2")
        cluster.heal()
        cluster.elect(without=["n3"])
        cluster.expect_success(cluster.remove("n3"))


@pytest.mark.contract("E5", "M6")
def test_replaced_member_is_elected_by_a_voter_that_missed_the_replacement(seed):
    with Scenario(nodes=5, seed=seed) as cluster:
        cluster.elect("n1")
        cluster.crash("n4")
        cluster.lose_disk("n5")
        cluster.expect_success(cluster.remove("n5"))
        cluster.expect_success(cluster.add("n5"))
        cluster.isolate("n3")
        cluster.expect_success(cluster.propose())  # only n5 can lead after n1 and n2

        cluster.crash("n1", "n2")
        cluster.heal()
        cluster.restart("n4")

        cluster.expect_leader("n5")


@pytest.mark.contract("M5")
def test_self_removal_of_a_joined_leader_completes_after_a_restart(seed):
    with Scenario(nodes=1, spares=1, seed=seed) as cluster:
        cluster.elect()
        cluster.expect_success(cluster.add("n2"))
        cluster.elect("n2")
        cluster.drop(TimeoutNow)
        cluster.remove("n2")
        cluster.run_until(lambda: cluster.node("n2").transfer is not None)
        appends = cluster.drop(Append)
        log = cluster.node("n2").log
        cluster.run_until(lambda: cluster.node("n2").configuration.members == ("n1",))
        cluster.run_until(lambda: log.durable_index == log.last_index)

        cluster.restart("n2")  # n1 is still joint and needs its vote, but has the shorter log
        cluster.release(appends)

        cluster.expect_leader("n1")


@pytest.mark.contract("M6")
def test_first_leader_binds_every_member_that_answered(seed):
    with Scenario(nodes=5, seed=seed) as cluster:
        leader = cluster.elect()

        assert sorted(cluster.configurations(leader)[0].incarnations) == ["n1", "n2", "n3", "n4", "n5"]


@pytest.mark.contract("M12", "S4")
@pytest.mark.parametrize("joins", [False, True])
def test_first_write_survives_disk_loss_on_the_only_member_aware_of_the_commit(seed, joins):
    with Scenario(seed=seed, feature_level=1) as cluster:  # otherwise the command would wait for the first commit
        cluster.slow_disk("n1", 100)  # so that n2 has the command before anything is committed
        cluster.drop(PreVoteRequest, sender="n2")
        rules = [
            cluster.drop(PreVoteRequest, sender="n3"),
            cluster.drop(Append, receiver="n3"),
            cluster.drop(Append, matches=lambda append: append.commit > 0),
        ]
        cluster.run_until(lambda: cluster.leader() == "n1")
        cluster.expect_success(cluster.propose())
        assert cluster.node("n2").identity.cluster == 0

        cluster.lose_disk("n1", joins=joins)
        for rule in rules:
            cluster.release(rule)
        cluster.restart("n1")

        assert not cluster.runs_into(lambda: cluster.leader() is not None), "n1 and n3 have no entries"
        cluster.traffic.end_all()
        assert cluster.elect(without=["n1"]) == "n2"
        cluster.expect_success(cluster.remove("n1"))


@pytest.mark.contract("M17")
def test_removing_a_healthy_member_is_rejected_while_another_is_dead(seed):
    with Scenario(seed=seed) as cluster:
        cluster.elect("n2")
        cluster.crash("n1")  # just now: its last echo is still recent

        error = cluster.expect_error(cluster.remove("n3"), InvalidChange)

        assert "the voters would be n1, n2, and these do not answer or cannot store entries: n1;" in str(error)
        assert cluster.configuration().voters == ("n1", "n2", "n3")
        cluster.expect_success(cluster.propose())
        cluster.expect_success(cluster.remove("n1"))
        cluster.expect_success(cluster.remove("n3"))


@pytest.mark.contract("M17")
@pytest.mark.parametrize("fault", ["full", "stalled"])
def test_removal_is_rejected_if_a_remaining_voter_answers_but_cannot_store(seed, fault):
    with Scenario(seed=seed, reserve_bytes=1000) as cluster:
        cluster.elect("n1")
        cluster.fill_disk("n2") if fault == "full" else cluster.stall_disk("n2", 10_000)
        for _ in range(10):
            cluster.expect_success(cluster.propose(size=200))
        cluster.run(2 * cluster.election_timeout_ms)

        assert cluster.expect_error(cluster.remove("n3"), InvalidChange).member == "n2"

        cluster.expect_success(cluster.propose())


@pytest.mark.contract("M17")
def test_removal_is_rejected_if_the_leader_itself_cannot_store(seed):
    with Scenario(seed=seed, reserve_bytes=1000) as cluster:
        cluster.elect("n1")
        cluster.fill_disk("n1")
        while not cluster.node("n1").disk_space.is_full:
            cluster.propose(size=200)
            cluster.run(5)

        removal = cluster.remove("n3")
        cluster.run_until(lambda: cluster.leader() not in (None, "n1"))

        cluster.expect_success(cluster.propose(size=200))
        assert removal.error is not None
        assert cluster.node("n2").configuration.voters == ("n1", "n2", "n3")


@pytest.mark.contract("M17")
def test_learner_can_be_added_while_a_voter_is_dead(seed):
    with Scenario(spares=1, seed=seed) as cluster:
        cluster.elect("n2")
        cluster.crash("n1")
        cluster.isolate("n4")

        cluster.expect_success(cluster.add_learner("n4"))


@pytest.mark.contract("M17")
def test_change_rechecks_the_new_quorum_after_catch_up(seed):
    with Scenario(spares=1, seed=seed) as cluster:
        cluster.elect("n1")
        cluster.isolate("n4")
        replaced = cluster.change(cluster.joining("n4"), Change("n1", REMOVED), Change("n2", REMOVED))
        cluster.run(2 * cluster.election_timeout_ms)
        cluster.crash("n3")
        cluster.heal()

        assert cluster.expect_error(replaced, InvalidChange).member == "n3"
        assert cluster.configuration().learners == ("n4",)


@pytest.mark.contract("L3", "P2", "E12")
def test_leader_stays_if_the_preferred_member_cannot_reach_a_majority(seed):
    with Scenario(nodes=5, seed=seed, priorities={"n1": 5, "n2": 4}) as cluster:
        cluster.cut(*[link for id in ("n3", "n4", "n5") for link in (("n1", id), (id, "n1"))])
        cluster.run_until(lambda: cluster.leader() == "n2")
        term = cluster.node("n2").term

        cluster.run(40 * cluster.election_timeout_ms)
        cluster.run_until(lambda: cluster.node("n2").transfer is None)
        cluster.expect_error(cluster.transfer("n1"), TransferFailed)

        assert (cluster.leader(), cluster.node("n2").term) == ("n2", term)


@pytest.mark.contract("P1", "D2")
def test_leader_with_a_full_disk_skips_successors_that_cannot_reach_a_majority(seed):
    with Scenario(nodes=7, seed=seed, reserve_bytes=1000) as cluster:
        cluster.elect("n4")
        cluster.run(cluster.election_timeout_ms)
        others = [f"n{number}" for number in (1, 2, 3, 5, 6, 7)]
        cluster.cut(*[link for a in others[:3] for b in others if a != b for link in ((a, b), (b, a))])
        cluster.fill_disk("n4")
        while not cluster.node("n4").disk_space.is_full:
            cluster.propose(size=200)
            cluster.run(20)

        assert cluster.runs_into(lambda: cluster.leader() in others[3:], 5 * cluster.election_timeout_ms)


@pytest.mark.contract("L3")
def test_a_second_transfer_without_a_target_tries_another_member(seed):
    with Scenario(nodes=5, seed=seed) as cluster:
        cluster.elect("n2")
        cluster.run(cluster.election_timeout_ms)
        cluster.cut(*[link for id in ("n3", "n4", "n5") for link in (("n1", id), (id, "n1"))])
        cluster.expect_error(cluster.transfer(), TransferFailed)

        cluster.expect_success(cluster.transfer())


@pytest.mark.contract("M8")
def test_full_member_started_on_a_witness_disk_stops_and_can_be_replaced(seed):
    stopped = []
    with Scenario(seed=seed) as cluster:
        cluster._cluster.world.broke = lambda id, error: stopped.append((id, type(error)))
        cluster.isolate("n3")
        cluster.crash("n3")
        cluster.elect("n1")
        cluster.heal()
        late = cluster.host("n3")
        late.lose_disk(witness=True)
        late.start()
        cluster.run_until(lambda: stopped)
        assert stopped == [("n3", WrongKind)]
        cluster.expect_success(cluster.propose())

        cluster.expect_success(cluster.remove("n3"))
        late.disk.crash()
        late.lose_disk(witness=True)
        cluster.expect_success(cluster.add("n3"))

    assert len(stopped) == 1


@pytest.mark.contract("M17")
def test_change_that_needs_a_stalled_voter_is_rejected_until_it_recovers(seed):
    """A voter that answers heartbeats but stores nothing does not count towards a new majority until it recovers."""
    with Drill(seed, nodes=3) as drill:
        drill.start()
        victim, other = drill.rng.shuffle(drill.followers)
        stall(drill, victim, NOTICED_MS)
        change = drill.change(other, drill.rng.pick((LEARNER, REMOVED)))
        drill.refused([change], SilentVoters, "M17", "a change that needs a stalled disk", NOTICED_MS)
        drill.require(vars(change.error)["member"] == victim.host.id, "M17", f"{change.error!r} blames a healthy voter")
        drill.start()
        drill.succeeded([drill.change(other, REMOVED)], "M17", "a change after the disk has recovered")


@pytest.mark.contract("M6", "M17")
def test_change_keeps_the_binding_of_a_voter_that_first_starts_meanwhile(seed):
    """A voter first starts while a change waits for it. That change must not undo the binding of its disk."""
    with Drill(seed, nodes=3) as drill:
        late, *early = drill.rng.shuffle(drill.servers)
        for server in early:
            server.host.start()
        drill.expect(lambda: drill.cluster.leader() is not None, "M12", "a bootstrap without one voter", START_MS)
        drill.run(NOTICED_MS)
        (follower,) = (server for server in drill.followers if server is not late)
        demotion = drill.change(follower, LEARNER)
        drill.run(PROMPT_MS)
        late.host.start()
        drill.succeeded([demotion], "M17", "a change that needs a late voter", NOTICED_MS)
        bound = drill.leader.host.node.log.configurations.at(demotion.result).incarnations
        drill.require(late.host.id in bound, "M6", "a change forgets the disk of a voter")
        drill.start()
        drill.succeeded([drill.change(follower, VOTER)], "M4", "a promotion", NOTICED_MS)


@pytest.mark.contract("M17")
def test_change_survives_a_pause_of_the_leader(seed):
    """A leader that reads a voter's response only after the deadline of a change asks again."""
    with Drill(seed, nodes=3) as drill:
        drill.start()
        needed, follower = drill.rng.shuffle(drill.followers)
        leader = drill.leader.host
        network = drill.cluster.network
        hold = network.hold([(needed.host.id, leader.id)], (HeartbeatEcho,))
        demotion = drill.change(follower, LEARNER)
        drill.run(TIMEOUT_MS - PROMPT_MS)
        leader.pause(1000 * 2 * PROMPT_MS)
        network.release(hold)
        drill.succeeded([demotion], "M17", "a change across a pause of the leader", NOTICED_MS)
        drill.succeeded([drill.change(follower, VOTER)], "M4", "a promotion", NOTICED_MS)
