"""The simulator's session clients exercise every session feature, and their checks can fail."""

from collections import Counter

import pytest

from quorate import Simulation
from quorate.actors.log import logger
from quorate.raft.driver.requests import LEASE, LINEARIZABLE, STALE
from quorate.raft.entries import COMMAND, Entry
from quorate.raft.errors import OutcomeUnknown
from quorate.raft.machines.session_commands import in_session, register
from quorate.raft.machines.session_table import (
    AHEAD,
    ANSWERED,
    APPLIED,
    CROWDED,
    EXPIRED,
    FULL,
    REGISTERED,
    Reply,
    SessionLimits,
)
from quorate.transport_sim.checks.session_model import SessionModel
from quorate.transport_sim.workloads import pipelining
from quorate.transport_sim.workloads.hostile_client import HostileClient
from quorate.transport_sim.workloads.real_client import RealClient
from quorate.transport_sim.workloads.workload import READERS
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.rng import RandomSource
from quorate.transport_sim.world.scheduler import Scheduler
from tests.support.seeds import first_run

pytestmark = pytest.mark.contract("C1")


@pytest.fixture
def replies(monkeypatch):
    """Counts what entries come to, on whichever host."""
    seen = Counter()
    make = Reply.__init__

    def counting(self, outcome, value=None):
        seen[outcome] += 1
        make(self, outcome, value)

    monkeypatch.setattr(Reply, "__init__", counting)
    return seen


@pytest.mark.contract("N4")
@pytest.mark.extended
def test_clients_see_every_reply_kind_and_retry_unknown_outcomes(replies):
    retries = installs = 0
    for seed in range(30):
        simulation = Simulation(seed, seconds=10)
        result = simulation.run()
        assert result.violation is None
        retries += result.session_retries
        installs += simulation.checker.installs

    assert {REGISTERED, APPLIED, ANSWERED, FULL, CROWDED, EXPIRED} <= set(replies)
    assert retries > 100
    assert installs > 10


@pytest.mark.extended
@pytest.mark.recorded_seed
def test_client_runs_ahead_of_its_window_before_the_limits_are_agreed(replies):
    first_run(lambda seed: Simulation(seed, seconds=10), lambda _: replies[AHEAD], range(1000), "ahead of its window")


@pytest.mark.long
def test_session_commands_are_acknowledged_in_a_fault_free_run():
    first_run(
        lambda seed: Simulation(seed, faults=(), seconds=5),
        lambda run: all(client.acknowledged for client in [*run.clients, *run.session_clients]),
        range(5),
    )


@pytest.mark.long
def test_real_client_completes_its_commands_across_restarts(monkeypatch):
    monkeypatch.setattr(pipelining, "SHARE", 1.0)
    run = first_run(
        lambda seed: Simulation(seed, nodes=3, faults=("crash", "drop"), seconds=5, sync="always"),
        lambda run: run.faults["crash"] and run.session_clients[-1].acknowledged,
    )

    product_client = run.session_clients[-1]
    assert isinstance(product_client, RealClient)
    assert not product_client.waits


@pytest.mark.contract("C3", "L1", "L2", "L5")
@pytest.mark.long
def test_reads_of_the_real_client_are_part_of_the_checked_history(monkeypatch):
    monkeypatch.setattr(pipelining, "SHARE", 1.0)

    def has_many_reads_of_each_kind(run):
        seen = Counter(each.consistency for each in run.workload.history.operations if each.process in READERS)
        return set(seen) == {LINEARIZABLE, LEASE, STALE} and seen.total() > 50

    first_run(lambda seed: Simulation(seed, 3, ("partition", "drop"), 5), has_many_reads_of_each_kind)


def test_simulated_clients_log_nothing(caplog):
    run = Simulation(1, nodes=1)
    warned = []

    async def warn():
        logger.warning("simulated")
        warned.append(True)

    RealClient("noisy", run.cluster).loop.spawn(warn)
    run.advance(0.001)
    logger.warning("real")
    run.close()

    assert warned
    assert caplog.messages == ["real"]


class Host:
    """Takes every proposal, and answers when the test says so."""

    id = "n1"
    feature_level = 1

    def __init__(self):
        self.proposed = []

    def propose(self, data, reply):
        self.proposed.append((data, reply))
        return True


@pytest.fixture
def client():
    scheduler = Scheduler()
    host = Host()
    client = HostileClient("s", scheduler, RandomSource(3), [host], 1000, lambda *what: None, sessions=True)
    scheduler.run_until(5_000)
    assert host.proposed[0][0] == register()
    host.proposed[0][1](None, Reply(REGISTERED, 7))
    scheduler.run_until(10_000, lambda: client.proposed)
    client.stop()
    client.answer = host.proposed[-1][1]
    client.proposals = host.proposed
    client.scheduler = scheduler
    return client


def test_command_with_unknown_outcome_is_resent_unchanged_and_counted_once(client):
    first = client.proposals[-1][0]

    for _ in range(3):
        client.proposals[-1][1](OutcomeUnknown("lost"), None)
        client.scheduler.run_until(client.scheduler.now_us + 280_000)  # less than any client's timeout
        assert client.proposals[-1][0] == first

    assert client.retries == 1


def test_different_reply_to_a_retry_is_detected(client):
    sent = len(client.proposals)
    client.scheduler.run_until(20_000_000, lambda: len(client.proposals) == sent + 2)
    first, second, third = (reply for _, reply in client.proposals[-3:])

    first(None, Reply(APPLIED, b"t"))
    second(None, Reply(APPLIED, b"t"))
    with pytest.raises(InvariantError, match="C1: .* got the reply .*, and later"):
        third(None, Reply(APPLIED, b"f"))


def test_second_reply_to_one_attempt_is_detected(client):
    client.answer(None, Reply(APPLIED, b"t"))

    with pytest.raises(InvariantError, match="C2: .* is answered twice"):
        client.answer(None, Reply(APPLIED, b"t"))


def test_checker_detects_a_dropped_reply_that_the_client_still_awaits(client):
    with pytest.raises(
        InvariantError, match="C1: .* got the reply Reply.'answered', None. while its client waits for the result"
    ):
        client.answer(None, Reply(ANSWERED))


def test_command_of_an_expired_session_is_not_resent(client):
    sent = len(client.proposals)

    client.answer(None, Reply(EXPIRED))
    client.scheduler.run_until(client.scheduler.now_us + 20_000_000)

    assert not client.waits
    assert client.refused == client.proposed
    assert len(client.proposals) == sent


# The model that the checker holds machines against


def applied(limits, *log):
    model = SessionModel(SessionLimits(**limits))
    for index, (stamp_ms, data) in enumerate(log, start=1):
        model.read(Entry(index, 1, COMMAND, data, stamp_ms))
    return model.applied


def test_model_applies_a_duplicate_command_once():
    log = [(0, register()), (0, in_session(1, 1, 1, b"a")), (0, in_session(1, 1, 1, b"a"))]

    assert applied({}, *log) == [b"a"]


def test_model_expires_sessions_by_log_time():
    log = [(0, register()), (10, in_session(1, 1, 1, b"a")), (20, in_session(1, 2, 1, b"b"))]

    assert applied({"timeout_ms": 10}, *log) == [b"a", b"b"]
    assert applied({"timeout_ms": 9}, *log) == []
