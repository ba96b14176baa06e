"""The scenario API does exactly what the script says, and prints the event history when an expectation fails."""

import pytest
from pykka import ActorRegistry

from quorate.raft.errors import NotLeader
from quorate.raft.messages import Append, Heartbeat, PreVoteRequest
from quorate.transport_sim.world.checker_state import InvariantError
from tests.support.scenario import Scenario, ScenarioError


def story(seed):
    with Scenario(seed=seed, spares=1) as cluster:
        cluster.elect("n1")
        cluster.expect_success(cluster.add("n4"), cluster.propose())
        cluster.stall_disk("n2", 500)
        cluster.crash("n1")
        cluster.elect()
    return cluster.digest(), cluster.story


def test_scenario_is_deterministic():
    assert story(1) == story(1)
    assert story(1) != story(2)


def test_scenario_injects_no_unscripted_faults_or_commands():
    with Scenario() as cluster:
        leader = cluster.elect()
        cluster.run(60_000)

        assert cluster.leader() == leader
        assert cluster.elections == 1
        assert cluster.acknowledged == []


def test_held_messages_arrive_on_release_and_dropped_messages_never_arrive():
    with Scenario() as cluster:
        cluster.elect("n1")
        lost = cluster.drop(Append, receiver="n2", matches=lambda append: bool(append.entries))
        held = cluster.hold(Append, sender="n1", receiver="n3")
        write = cluster.propose()
        cluster.run(50)
        assert not write.settled
        assert [receiver for _, receiver, _ in lost.taken + held.taken] == ["n2", "n3"]
        arrived = cluster.delivered

        cluster.release(lost)
        cluster.run(5)
        assert not write.settled

        cluster.release(held)
        cluster.run(20)
        assert write.succeeded
        assert cluster.delivered > arrived


def test_links_can_be_cut_one_way_and_healed():
    with Scenario() as cluster:
        cluster.elect("n1")
        cluster.cut(("n1", "n2"))
        beats = cluster.node("n2").role.heard_ms
        cluster.run(500)
        assert cluster.node("n2").role.heard_ms == beats

        cluster.heal()
        cluster.run(500)
        assert cluster.node("n2").role.heard_ms > beats


def test_scenario_can_step_by_event_or_by_message():
    with Scenario() as cluster:
        cluster.elect("n1")
        arrived = cluster.delivered
        cluster.run_deliveries(7)
        assert cluster.delivered == arrived + 7

        now_ms = cluster.now_ms
        cluster.run_events(1)
        assert cluster.now_ms < now_ms + 200


def test_messages_are_counted_by_type():
    with Scenario() as cluster:
        cluster.elect("n1")
        assert cluster.traffic.sent[PreVoteRequest.__name__] == 3 * 2 + 2  # founders ask first
        beats = cluster.traffic.sent[Heartbeat.__name__]
        cluster.run(1000)
        assert cluster.traffic.sent[Heartbeat.__name__] == beats + 2 * 10


def test_permanently_lost_member_is_not_restarted():
    with Scenario() as cluster:
        cluster.elect("n1")
        cluster.lose("n3")
    assert not cluster.runs("n3")


def test_failed_expectation_includes_the_event_history():
    with pytest.raises(ScenarioError) as caught, Scenario() as cluster:
        cluster.elect("n1")
        cluster.expect_success(cluster.propose("n2"))
    assert "command 1 at n2: NotLeader('this node is not the leader; propose to n1')" in str(caught.value)
    assert "n1 is leader of term" in str(caught.value)


def test_unexpected_error_type_fails_the_scenario():
    with pytest.raises(ScenarioError, match="; expected ZeroDivisionError"), Scenario() as cluster:
        cluster.elect("n1")
        cluster.expect_error(cluster.propose("n2"), ZeroDivisionError)


def test_an_expected_error_is_returned():
    with Scenario() as cluster:
        cluster.elect("n1")
        assert cluster.expect_error(cluster.propose("n2"), NotLeader).leader == "n1"


def test_request_to_a_stopped_node_is_a_script_error():
    with pytest.raises(ScenarioError, match="the target node is not running"), Scenario() as cluster:
        cluster.elect("n1")
        cluster.crash("n2")
        cluster.propose("n2")


def test_final_check_detects_a_lost_acknowledged_write():
    with (
        pytest.raises(InvariantError, match="S5: the acknowledged command b'never proposed'") as caught,
        Scenario() as cluster,
    ):
        cluster.elect("n1")
        cluster.acknowledged.append((b"never proposed", 1))
    assert "n1 is leader of term" in caught.value.__notes__[0]


def test_final_check_detects_a_cluster_without_a_leader():
    with pytest.raises(InvariantError, match="E4: no leader within 20 election timeouts"), Scenario() as cluster:
        cluster.elect("n1")
        cluster.lose("n2", "n3")


def test_data_loss_from_a_wiped_quorum_is_detected():
    """Two of three have forgotten what was acknowledged, and elect a leader that never had it."""
    with pytest.raises(InvariantError), Scenario() as cluster:
        cluster.elect("n1")
        cluster.expect_success(cluster.propose())
        for id in ("n2", "n3"):
            cluster.lose_disk(id, joins=False)
        cluster.crash("n1")
        cluster.restart("n2", "n3")
        cluster.elect()
        cluster.expect_success(cluster.propose())


def test_scenario_leaks_no_actors():
    before = len(ActorRegistry.get_all())
    with Scenario() as cluster:
        cluster.elect()
    assert len(ActorRegistry.get_all()) == before
