"""The checker distinguishes valid from false reports that a follower is stuck."""

from types import SimpleNamespace as Object

import pytest

from quorate.raft.events.observer import FollowerHealth
from quorate.raft.membership import Configuration
from quorate.raft.messages import AppendAccepted
from quorate.transport_sim.checks.health import Health
from quorate.transport_sim.world.checker_state import InvariantError
from tests.support.scenario import Scenario

NOW_MS = 1000


def report_after_an_answer(advanced_ms, followers=("n2",), is_bound=True, cluster=1):
    """A leader takes an answer of n2 with new entries, and reports followers as stuck, all in one turn."""
    leading = Object(round=0, progress=dict.fromkeys(followers, Object(has_lost=False, advanced_ms=advanced_ms)))
    configuration = Configuration(("n1", *followers), incarnations={"n2": 7} if is_bound else {"n1": 3}, cluster=1)
    host = Object(id="n1", node=Object(now=NOW_MS, term=1, leading=leading, configuration=configuration))
    health = Health([host], 150, 0)
    health.turn_ended(host)
    health.answers(host, Object(sender="n2", term=1, match_index=5, incarnation=7, cluster=cluster))
    for id in followers:
        health.reported(host, FollowerHealth("n1", id, True))


def test_checker_accepts_a_response_just_after_a_stuck_follower_report():
    report_after_an_answer(advanced_ms=NOW_MS)


def test_checker_accepts_a_response_just_after_several_stuck_follower_reports():
    # Seed 26200414: the first report took all answers, so the second one seemed wrong.
    report_after_an_answer(advanced_ms=NOW_MS, followers=("n3", "n2"))


def test_response_of_an_unbound_follower_is_not_progress():
    # Seed 58001573: the leader bound the follower because of this response, and had to drop the response itself.
    report_after_an_answer(advanced_ms=0, is_bound=False)


def test_response_from_another_cluster_is_not_progress():
    report_after_an_answer(advanced_ms=0, cluster=2)


def test_follower_with_every_entry_is_stuck_until_it_is_bound():
    # Seeds 900009 and 900255: the checker counted acknowledgements that the leader must drop (M6).
    with Scenario(3) as cluster:
        cluster.cut(("n3", "n1"), ("n3", "n2"))
        uncommitted = cluster.drop(AppendAccepted, matches=lambda message: message.sender != "n3")
        cluster.run_until(lambda: cluster.leader() is not None)
        leader = cluster.node(cluster.leader())
        cluster.heal()
        cluster.run(3 * cluster.election_timeout_ms)

        assert cluster.node("n3").log.durable_index == leader.log.last_index
        assert "n3" not in leader.configuration.incarnations
        assert leader.leading.follower_statuses()[-1].stuck

        cluster.release(uncommitted)
        cluster.run_until(lambda: not leader.leading.follower_statuses()[-1].stuck)


def test_leader_that_ignores_responses_is_detected():
    with pytest.raises(InvariantError, match="made progress 0 ms ago"):
        report_after_an_answer(advanced_ms=0)
