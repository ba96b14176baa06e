"""Slow commands lead to refusals and early snapshots, not to a backlog or a long replay."""

import pytest

from quorate import Machine, command
from quorate.raft.driver.actor import Tick
from quorate.raft.driver.backlog import FIRST_WINDOW
from quorate.raft.driver.requests import ProposeAll
from quorate.raft.errors import NotLeader, OutcomeUnknown, Overloaded
from quorate.raft.machines import kv_commands
from quorate.raft.machines.session_commands import StoreBytes, plain
from tests.deploys.releases import Releases
from tests.support.scenario import Scenario


def slow_down(cluster, id, milliseconds):
    """Make each command stall a member, and use up its batch. Return a function that undoes this."""
    host = cluster.host(id)
    apply = host.machine.apply

    def slow_apply(command):
        host.spend(1000 * milliseconds)
        return apply(command)

    def undo():
        host.machine.apply = apply
        host.is_overloaded = False

    host.machine.apply = slow_apply
    host.is_overloaded = True
    return undo


def flood(cluster, milliseconds, size=0):
    """Propose a command every 5 ms; return the requests."""
    requests = []
    for _ in range(milliseconds // 5):
        requests.append(cluster.propose(size=size))
        cluster.run(5)
    return requests


@pytest.mark.contract("R7")
def test_leader_refuses_at_once_what_it_could_not_answer_in_time():
    with Scenario(3, election_timeout_ms=1000) as cluster:
        cluster.elect("n1")
        speed_up = slow_down(cluster, "n1", 20)

        requests = flood(cluster, 2000)
        cluster.run(40)

        log = cluster.node("n1").log
        refusals = [each.error for each in requests if each.error]
        assert 120 <= log.last_index - log.applied_index <= 125
        assert len(refusals) > 165
        assert {type(each) for each in refusals} == {Overloaded}
        assert "commands of about 20.00 ms each wait to be applied" in str(refusals[-1])

        cluster.expect_settled(*requests)
        cluster.expect_success(*[cluster.propose() for _ in range(100)])  # fewer at once
        speed_up()
        cluster.expect_success(*flood(cluster, 500))
        cluster.expect_success(*[cluster.propose() for _ in range(200)])


@pytest.mark.contract("R7")
def test_store_is_served_even_in_a_batch_with_commands_that_are_refused():
    with Scenario(3, election_timeout_ms=1000) as cluster:
        cluster.elect("n1")
        slow_down(cluster, "n1", 200)
        flood(cluster, 1000)
        put = plain(StoreBytes(kv_commands.put(b"key", b"value")))
        errors = {}

        def reply(error, results, start, stop):
            errors[start, stop] = error and type(error)

        cluster.host("n1")._ask(ProposeAll([plain(b"a"), put, put, plain(b"b"), plain(b"c")], reply))
        cluster.run_until(lambda: sum(stop - start for start, stop in errors) == 5, 60_000)

        assert errors == {(0, 1): Overloaded, (1, 2): None, (2, 3): None, (3, 5): Overloaded}


@pytest.mark.contract("R7")
def test_leader_counts_the_bytes_that_are_committed_but_not_applied():
    with Scenario(3, election_timeout_ms=1000, max_uncommitted_bytes=20_000) as cluster:
        cluster.elect("n1")
        speed_up = slow_down(cluster, "n1", 10)

        requests = flood(cluster, 1000, size=1000)

        log = cluster.node("n1").log
        assert log.last_index - log.applied_index < 30
        assert any("bytes of committed commands wait to be applied" in str(each.error) for each in requests)
        speed_up()


@pytest.mark.contract("R7")
def test_slow_follower_takes_no_more_entries_than_it_can_apply():
    limits = {"max_uncommitted_bytes": 20_000, "max_append_bytes": 5000, "window_bytes": 5000}
    with Scenario(3, election_timeout_ms=1000, snapshot_entries=10_000, **limits) as cluster:
        cluster.elect("n1")
        speed_up = slow_down(cluster, "n3", 20)

        cluster.expect_success(*flood(cluster, 2000, size=1000))

        log = cluster.node("n3").log
        assert log.last_index - log.applied_index < 40
        speed_up()
        cluster.run_until(lambda: log.applied_index == cluster.node("n1").log.applied_index)


class Journal(Machine):
    numbers: list[int]

    @command
    def add(self, number: int) -> None:
        self.numbers.append(number)


@pytest.fixture
def typed():
    with Scenario(3, machine=Releases(Journal), election_timeout_ms=1000, snapshot_entries=10_000) as cluster:
        cluster.elect("n1")
        cluster.run(5000)  # the feature level rises
        yield cluster


def burst(cluster, numbers):
    return [cluster.propose(payload=Journal._typed.calls["add"].encode((each,), {})) for each in numbers]


@pytest.mark.contract("R7")
def test_first_burst_of_slow_commands_is_refused_as_soon_as_their_pace_is_known(typed):
    slow_down(typed, "n1", 50)

    requests = burst(typed, range(400))
    typed.run(500)

    assert {type(each.error) for each in requests[60:]} == {Overloaded}
    typed.expect_success(*requests[:50])


@pytest.mark.contract("R7")
def test_bursts_of_quick_commands_are_applied_whole_and_in_order(typed):
    requests = burst(typed, range(150))
    typed.run(1)
    requests += burst(typed, range(150, 200))

    typed.expect_success(*requests)

    assert typed.host("n1").machine.inner.numbers == list(range(200))


@pytest.mark.contract("R7")
def test_leader_that_steps_down_refuses_the_part_of_a_burst_that_it_holds(typed):
    typed.isolate("n1")
    requests = burst(typed, range(100))

    typed.expect_settled(*requests)

    errors = [type(each.error) for each in requests]
    assert errors == [OutcomeUnknown] * FIRST_WINDOW + [NotLeader] * (100 - FIRST_WINDOW)


@pytest.mark.contract("N14")
@pytest.mark.parametrize(("growth_percent", "longest"), [(50, range(40, 47)), (0, range(150, 160))])
def test_replay_is_bounded_by_time_unless_thresholds_are_explicit(growth_percent, longest):
    thresholds = {"snapshot_entries": 10_000, "snapshot_growth_percent": growth_percent}
    with Scenario(3, election_timeout_ms=1000, **thresholds) as cluster:
        cluster.elect("n1")
        speed_up = slow_down(cluster, "n1", 50)
        replays = []

        for _ in range(150):
            cluster.expect_success(cluster.propose())
            replays.append(cluster.node("n1").log.applied_index - cluster.host("n1").snapshot_index)

        assert max(replays) in longest
        assert cluster.host("n2").snapshot_index == 0
        speed_up()


@pytest.mark.contract("H7")
def test_heartbeat_of_a_slow_batch_does_not_arrive_before_it_is_sent():
    with Scenario(3, election_timeout_ms=1000) as cluster:
        cluster.elect("n1")
        cluster.run(10)
        leader = cluster.node("n1").leading
        last_round = leader.round
        heard_ms = cluster.node("n2").role.heard_ms

        cluster.host("n1").tell(Tick())
        cluster.host("n1").spend(400_000)
        cluster.run(390)

        assert leader.round == last_round + 1
        assert cluster.node("n2").role.heard_ms == heard_ms
        cluster.run(20)
        assert cluster.node("n2").role.heard_ms > heard_ms
