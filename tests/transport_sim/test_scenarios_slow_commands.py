"""Slow commands lead to refusals and early snapshots, not to a backlog or a long replay."""

from itertools import pairwise

import pytest

from quorate.raft.driver.actor import Tick
from quorate.raft.driver.backlog import FIRST_WINDOW
from quorate.raft.driver.requests import ProposeAll
from quorate.raft.errors import NotLeader, OutcomeUnknown, Overloaded
from quorate.raft.machines import kv_commands
from quorate.raft.machines.kv_commands import put
from quorate.raft.machines.session_commands import StoreBytes, plain
from tests.deploys.releases import Releases
from tests.support.drills import SEEDS
from tests.support.scenario import Scenario
from tests.transport_sim.drills.drill import PROMPT_MS, TIMEOUT_MS, Call, Drill
from tests.transport_sim.drills.journal import Journal, encoded

# The figures of the contract.
MAX_WAIT_MS = 2500
LEARNING_MS = 500
FIRST_BURST = 32
REPLAY_MS = 2000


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


@pytest.fixture
def typed():
    with Scenario(3, machine=Releases(Journal), election_timeout_ms=1000, snapshot_entries=10_000) as cluster:
        cluster.elect("n1")
        cluster.run(5000)  # the feature level rises
        yield cluster


@pytest.mark.contract("R7")
def test_leader_that_steps_down_refuses_the_part_of_a_burst_that_it_holds(typed):
    typed.isolate("n1")
    requests = [typed.propose(payload=encoded("write")) for _ in range(100)]

    typed.expect_settled(*requests)

    errors = [type(each.error) for each in requests]
    assert errors == [OutcomeUnknown] * FIRST_WINDOW + [NotLeader] * (100 - FIRST_WINDOW)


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


@pytest.mark.contract("R7", "N14")
@pytest.mark.parametrize("settings", [{}, {"snapshot_growth_percent": 0}], ids=["default", "explicit"])
@pytest.mark.parametrize("seed", SEEDS)
def test_pace_of_commands_bounds_the_backlog_and_the_replay(seed, settings):
    """Send bursts at changing paces. The leader takes about as many commands as it can answer in time."""
    with Drill(seed, **settings) as drill:
        drill.start()
        leader = drill.leader
        for call_ms in drill.rng.shuffle([drill.rng.between(90, 110), drill.rng.between(200, 240)]):
            leader.call_ms = call_ms
            for _ in range(2 + LEARNING_MS // call_ms):
                drill.write()
            _overload(drill, PROMPT_MS + call_ms)
            drill.run(call_ms)
        spans_ms = [b - a for a, b in pairwise([0, *[save.applying_ms for save in leader.saves if save.applying_ms]])]
        if drill.config.snapshot_growth_percent:
            is_apt = len(spans_ms) > 1 and all(abs(span_ms - REPLAY_MS) <= LEARNING_MS for span_ms in spans_ms)
        else:
            is_apt = not spans_ms
        drill.require(is_apt, "N14", f"snapshots follow {spans_ms} of {leader.applying_ms} ms of commands")


@pytest.mark.contract("R7")
@pytest.mark.parametrize("seed", SEEDS)
def test_burst_is_applied_whole_and_in_order_unless_its_commands_prove_slow(seed):
    """Surprise a typed machine with bursts of quick and of slow commands."""
    with Drill(seed, machine=Journal) as drill:
        drill.start()
        leader = drill.leader
        log = leader.host.node.log
        drill.run(TIMEOUT_MS)
        commands = [drill.command() for _ in range(drill.rng.between(FIRST_BURST + 5, FIRST_BURST + 10))]
        calls = [drill.propose(command) for command in commands[:-2]]
        drill.run(0)
        calls += [drill.propose(command) for command in commands[-2:]]
        drill.succeeded(calls, "R7", "a burst of quick commands")
        drill.require(leader.host.machine.commands == commands, "R7", "a burst is applied out of order")

        drill.run(LEARNING_MS // 2)
        calls = [drill.propose() for _ in commands]
        drill.run(0)
        drill.require(
            log.last_index - log.applied_index >= len(calls), "R7", "the leader holds commands at a proven pace"
        )

        drill.run(15 * TIMEOUT_MS)
        leader.call_ms = drill.rng.between(55, 65)
        _overload(drill, LEARNING_MS)
        leader.call_ms = 0

        drill.run(15 * TIMEOUT_MS)
        calls = [drill.propose() for _ in range(2 * FIRST_BURST)]
        drill.run(0)
        appended = log.last_index - log.applied_index
        drill.require(
            0 <= appended - FIRST_BURST <= 4, "R7", f"the leader appends {appended} commands of a burst at once"
        )
        leader.host.crash()
        drill.answered(calls, "C2", "failing the commands of a member that has stopped")


def _overload(drill: Drill, refusal_ms: int) -> None:
    call_ms = drill.leader.call_ms
    calls: list[Call] = []
    puts: list[Call] = []
    for _ in range(2):
        calls += [drill.propose() for _ in range(3 * MAX_WAIT_MS // (2 * call_ms))]
        if drill.is_typed:
            puts.append(drill.propose(StoreBytes(drill.command(put(b"key", b"value")))))
            calls.append(drill.propose())
        drill.run(2 * call_ms)
    calls.append(drill.propose())
    drill.answered(calls, "R7", "a command that the leader has accepted", MAX_WAIT_MS + LEARNING_MS)
    drill.succeeded(puts, "R7", "a put beside slow commands", PROMPT_MS + call_ms)
    refused = [call for call in calls if call.error is not None]
    drill.refused(refused, Overloaded, "R7", "a command too many")
    drill.require(all(call.took_ms <= refusal_ms for call in refused), "R7", "the leader refuses a command late")
    work_ms = call_ms * (len(calls) - len(refused))
    drill.require(work_ms >= MAX_WAIT_MS - LEARNING_MS, "R7", f"the leader takes only {work_ms} ms of commands")
