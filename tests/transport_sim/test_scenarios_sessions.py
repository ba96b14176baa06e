"""Replicated session limits and short-lived clients, under the simulator's checks (C5)."""

import pytest

from quorate import Simulation
from quorate.raft.machines.session_commands import close, in_session, register, set_limits
from quorate.raft.machines.session_table import APPLIED, EXPIRED, INVALID, SessionLimits
from tests.support.scenario import Scenario
from tests.support.seeds import reach_all

pytestmark = pytest.mark.contract("C5")

THREE = ("n1", "n2", "n3")
TWO = dict.fromkeys(THREE, 2)
ONE = dict.fromkeys(THREE, 1)
LIMITS = set_limits(b"")
OWN = {id: SessionLimits(sessions=number) for number, id in enumerate(THREE, start=101)}


def in_force(cluster):
    """How many sessions each member allows."""
    return [cluster.host(id).actor.behaviour._machine.limits.sessions for id in THREE]


def told(cluster, id="n1"):
    """The terms in which limits came into the log of a member."""
    log = cluster.node(id).log
    entries = [log.entry(index) for index in range(log.base_index + 1, log.last_index + 1)]
    return [entry.term for entry in entries if entry.data[:1] == LIMITS]


def ask(cluster, data):
    answers = []
    cluster.host(cluster.leader()).propose(data, lambda error, reply: answers.append(reply))
    cluster.run_until(lambda: answers, what="an answer")
    return answers[0]


def test_each_leader_replicates_its_session_limits_once_per_term():
    with Scenario(3, programs=TWO, wanted_limits=OWN) as cluster:
        for id, sessions in (("n1", 101), ("n3", 103), ("n2", 102)):
            cluster.elect(id)
            cluster.run_until(lambda sessions=sessions: in_force(cluster) == [sessions] * 3, what=f"limits of {id}")
            cluster.run(20 * cluster.election_timeout_ms)
            assert in_force(cluster) == [sessions] * 3

        terms = told(cluster)
        assert len(set(terms)) == len(terms)
        assert terms[-1] == cluster.node("n2").term


def test_new_leader_does_not_repeat_unchanged_session_limits():
    with Scenario(3, programs=TWO) as cluster:
        cluster.elect("n1")
        cluster.run_until(lambda: told(cluster))
        cluster.elect("n2")
        cluster.run(20 * cluster.election_timeout_ms)

        assert len(told(cluster)) == 1


def test_session_limits_are_replicated_only_after_the_last_member_is_upgraded():
    with Scenario(3, programs=ONE, wanted_limits=OWN) as cluster:
        cluster.elect()
        session = ask(cluster, register()).value
        for id in THREE:
            cluster.run(5 * cluster.election_timeout_ms)
            assert not told(cluster)
            assert in_force(cluster) == [SessionLimits().sessions] * 3
            cluster.upgrade(id)
            cluster.elect()

        cluster.run_until(lambda: told(cluster), what="limits in the log")
        assert ask(cluster, in_session(session, 1, 1, b"before")).outcome == APPLIED
        ask(cluster, close(session))
        assert ask(cluster, in_session(session, 2, 2, b"after")).outcome == EXPIRED


def test_client_cannot_set_session_limits_through_an_older_leader():
    with Scenario(3, programs={"n1": 1, "n2": 2, "n3": 2}) as cluster:
        cluster.elect("n1")

        assert ask(cluster, set_limits(SessionLimits(sessions=1).encode())).outcome == INVALID

        cluster.run(5 * cluster.election_timeout_ms)
        assert in_force(cluster) == [SessionLimits().sessions] * 3


@pytest.mark.contract("C1")
@pytest.mark.long
@pytest.mark.recorded_seed
def test_exactly_once_holds_with_closed_and_evicted_sessions_and_lost_replies():
    wanted = {"session-closed", "session-expired", "reply-dropped", "command-repeated"}

    def situations_of(seed):
        return Simulation(seed, seconds=5).run().check().situations

    reach_all(wanted, situations_of, range(100, 300), record="every end of a session")
