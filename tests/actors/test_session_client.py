"""Exactly-once commands on a local cluster, through leader crashes, log compaction and session expiry."""

from functools import partial

import gevent
import pytest

from quorate import (
    Config,
    InvalidConfig,
    KeyValue,
    LocalCluster,
    OutcomeUnknown,
    ResultNotKept,
    SessionExpired,
    SessionLimits,
    Unavailable,
)
from quorate.actors.client.requester import Requester
from quorate.actors.client.session_client import SessionClient
from quorate.actors.runtime.gevent_actor import GeventFuture
from quorate.actors.storage.memory import MemoryStorage
from quorate.actors.supervision.leadership import Leadership
from quorate.raft.driver.requests import Propose
from quorate.raft.machines.session_commands import in_session, register
from quorate.raft.machines.session_table import AHEAD, APPLIED, EXPIRED, FULL, NARROWED, REGISTERED, Reply
from tests.support.local_clusters import Counter, level, others, raft_status
from tests.support.waiting import T, until

pytestmark = pytest.mark.contract("C1")

OFTEN = Config(election_timeout_ms=300, heartbeat_interval_ms=50, snapshot_entries=20, snapshot_tail_entries=0)


class SavedCounter(Counter):
    """Counts, and counts what it was asked for; both survive in snapshots."""

    def __init__(self):
        super().__init__()
        self.times = 0

    def apply(self, command):
        self.times += 1
        return super().apply(command)

    def snapshot(self):
        return [b"%d %d" % (self.total, self.times)]

    def restore(self, chunks):
        self.total, self.times = map(int, b"".join(chunks).split())


@pytest.fixture
def cluster():
    with LocalCluster(3, machine=SavedCounter) as cluster:
        assert cluster.propose(b"1", T) == 1
        yield cluster


def totals(cluster):
    until(lambda: level(cluster))
    return [(cluster.machine(node).total, cluster.machine(node).times) for node in cluster.members]


def ask(cluster, data):
    """Puts an entry before the cluster as it is, and returns what it came to."""
    return cluster._core.requester.call(partial(Propose, data), T)


def take_without_an_answer(cluster, command):
    """Lets the followers store a command whose acknowledgements never reach the leader; returns leader and greenlet."""
    leader = cluster.wait_for_leader(T)
    until(lambda: level(cluster))
    last_index = raft_status(cluster, leader).last_index
    for follower in others(cluster, leader):
        cluster.cut(follower, leader)
    asked = gevent.spawn(cluster.propose, command, T)
    until(lambda: all(raft_status(cluster, follower).last_index > last_index for follower in others(cluster, leader)))
    return leader, asked


# Leaders die


def test_command_is_retried_after_a_leader_crash_and_applied_once(cluster):
    leader, asked = take_without_an_answer(cluster, b"10")

    cluster.kill(leader)
    cluster.heal()

    assert asked.get(timeout=T) == 11
    cluster.restart(leader)
    assert totals(cluster) == [(11, 2)] * 3


def test_command_logged_twice_is_applied_once(cluster):
    leader, asked = take_without_an_answer(cluster, b"10")

    until(lambda: raft_status(cluster, leader).role != "leader")  # it hears no echo; the command is in doubt
    cluster.heal()

    assert asked.get(timeout=T) == 11
    assert totals(cluster) == [(11, 2)] * 3
    stored = cluster._nodes[leader].storage.load().entries
    assert [entry.data.endswith(b"10") for entry in stored].count(True) == 2


def test_unreplicated_command_is_completed_by_the_next_leader(cluster):
    leader = cluster.wait_for_leader(T)
    last_index = raft_status(cluster, leader).last_index
    cluster.partition([leader])
    asked = gevent.spawn(cluster.propose, b"10", T)
    until(lambda: raft_status(cluster, leader).last_index > last_index)

    assert asked.get(timeout=T) == 11

    cluster.heal()
    assert totals(cluster) == [(11, 2)] * 3


def test_cluster_wide_power_loss_loses_no_session(cluster):
    leader, asked = take_without_an_answer(cluster, b"10")

    for node in cluster.members:
        cluster.kill(node)
    cluster.heal()
    for node in cluster.members:
        cluster.restart(node)

    assert asked.get(timeout=T) == 11
    assert totals(cluster) == [(11, 2)] * 3


def test_many_callers_share_a_session_through_repeated_crashes():
    with LocalCluster(3, machine=SavedCounter, limits=SessionLimits(window=8)) as cluster:
        callers = [gevent.spawn(cluster.propose, b"1", T) for _ in range(300)]
        for _ in range(3):
            leader = cluster.wait_for_leader(T)
            gevent.sleep(0.02)
            cluster.kill(leader)
            cluster.wait_for_leader(T)
            cluster.restart(leader)
        results = sorted(caller.get(timeout=T) for caller in callers)

        assert results == list(range(1, 301))
        assert totals(cluster) == [(300, 300)] * 3
        assert (
            len({entry.data for entry in cluster._nodes["n1"].storage.load().entries if entry.data == register()}) == 1
        )


@pytest.mark.contract("N4")
def test_sessions_survive_snapshots_restarts_and_installation():
    with LocalCluster(3, machine=SavedCounter, config=OFTEN) as cluster:
        away = others(cluster, cluster.wait_for_leader(T))[0]
        session = ask(cluster, register()).value
        command = in_session(session, 1, 1, b"10")
        reply = ask(cluster, command)
        cluster.kill(away)
        for _ in range(60):
            cluster.propose(b"1", T, session=False)

        cluster.restart(away)  # its log is gone elsewhere: it gets a snapshot
        until(lambda: level(cluster))
        assert cluster._nodes[away].storage.load().base[0] > session
        for node in cluster.members:
            cluster.kill(node)
        for node in cluster.members:
            cluster.restart(node)

        assert ask(cluster, command) == reply
        assert totals(cluster) == [(70, 61)] * 3


# Sessions expire


def test_idle_session_is_replaced_before_it_expires():
    with LocalCluster(1, machine=SavedCounter, limits=SessionLimits(timeout_ms=2000)) as cluster:
        cluster.propose(b"1", T)
        first = cluster._core.session._session.id
        cluster.propose(b"1", T)
        assert cluster._core.session._session.id == first

        cluster.sleep(1.1)

        assert cluster.propose(b"1", T) == 3
        assert cluster._core.session._session.id > first


@pytest.mark.contract("C5")
def test_unapplied_command_moves_to_a_new_session_after_expiry():
    with LocalCluster(1, machine=SavedCounter, limits=SessionLimits(timeout_ms=200)) as cluster:
        cluster.propose(b"1", T)
        expired = cluster._core.session._session
        expired.used_s = float("inf")  # as if this process's clock had stood still
        cluster.sleep(0.5)

        assert cluster.propose(b"10", T) == 11

        assert cluster._core.session._session.id != expired.id
        assert totals(cluster) == [(11, 2)]


def client_told(*answers):
    """A client whose requests are answered like this, whatever they are, and the requests."""
    requests, left = [], iter(answers)

    def submit(member, request):
        requests.append(request(None).data)
        future = GeventFuture()
        answer = next(left)
        if isinstance(answer, Reply):
            future.set(answer)
        else:
            future.set_exception((type(answer), answer, None))
        return future

    return SessionClient(Requester(lambda: ("n1",), submit, Leadership()), SessionLimits(), bytes), requests


def test_in_doubt_command_with_an_expired_session_is_unknown_and_never_resent():
    lost = OutcomeUnknown("the connection was lost")
    client, requests = client_told(
        Reply(REGISTERED, 7), lost, Reply(EXPIRED), Reply(REGISTERED, 8), Reply(APPLIED, b"")
    )

    with pytest.raises(SessionExpired, match="session 7 has expired") as caught:
        client.call(b"1", T)

    assert isinstance(caught.value, OutcomeUnknown)
    assert caught.value.session == 7
    assert client.call(b"2", T) == b""
    assert requests == [register(), *[in_session(7, 1, 1, b"1")] * 2, register(), in_session(8, 1, 1, b"2")]


def test_queued_command_moves_to_a_new_session_after_expiry():
    limits = SessionLimits(timeout_ms=200, window=1)
    with LocalCluster(1, machine=SavedCounter, limits=limits) as cluster:
        cluster.propose(b"1", T)
        session = cluster._core.session._session
        session.used_s = float("inf")
        cluster.sleep(0.5)

        asked = [gevent.spawn(caught, cluster.propose, b"10", T) for _ in range(3)]

        outcomes = [greenlet.get(timeout=T) for greenlet in asked]
        assert sorted(outcomes) == [11, 21, 31]


def caught(method, *arguments):
    try:
        return method(*arguments)
    except Exception as error:
        return error


# Time runs out


@pytest.fixture
def lone():
    """A cluster of one with a session, whose leader takes commands for as long as it is."""
    with LocalCluster(1, machine=SavedCounter, limits=SessionLimits(window=1)) as cluster:
        assert cluster.propose(b"1", T) == 1
        yield cluster


def power_cycle(cluster):
    cluster.kill("n1")
    cluster.restart("n1")


def test_timeout_after_a_node_accepted_the_command_is_outcome_unknown(lone, monkeypatch):
    with monkeypatch.context() as patched:
        patched.setattr(MemoryStorage, "write", lambda storage, write: None)  # a disk that stands still

        with pytest.raises(OutcomeUnknown, match="n1 was sent the request and did not answer in time"):
            lone.propose(b"10", 0.2)

    power_cycle(lone)
    assert lone.propose(b"100", T) == 101


def test_command_has_no_effect_if_no_leader_can_open_a_session():
    with LocalCluster(3, machine=SavedCounter) as cluster:
        cluster.partition([0], [1], [2])
        with pytest.raises(Unavailable):
            cluster.propose(b"1", 0.1)
        cluster.heal()

        assert cluster.propose(b"10", T) == 10


def test_waiting_for_another_caller_to_open_the_session_times_out():
    with LocalCluster(3, machine=SavedCounter) as cluster:
        cluster.partition([0], [1], [2])
        opens = gevent.spawn(caught, cluster.propose, b"1", T)
        gevent.sleep(0)

        with pytest.raises(Unavailable, match="a concurrent call did not finish opening the session within 0.1 s"):
            cluster.propose(b"1", 0.1)

        cluster.heal()
        assert opens.get(timeout=T) == 1


def test_waiting_for_a_window_slot_times_out(lone, monkeypatch):
    with monkeypatch.context() as patched:
        patched.setattr(MemoryStorage, "write", lambda storage, write: None)
        asked = gevent.spawn(lone.propose, b"10", T)
        gevent.sleep(0)

        with pytest.raises(Unavailable, match="no earlier command of the session was answered within 0.2 s"):
            lone.propose(b"1", 0.2)

    power_cycle(lone)
    assert asked.get(timeout=T) == 11
    assert totals(lone) == [(11, 2)]


# Bounds


@pytest.mark.real_time
def test_session_limit_blocks_new_sessions_until_others_expire():
    limits = SessionLimits(sessions=1, timeout_ms=1500)
    with LocalCluster(1, machine=SavedCounter, limits=limits) as cluster:
        ask(cluster, register())
        with pytest.raises(Unavailable, match="no session could be opened within 0.3 s .*session limit of 1 is"):
            cluster.propose(b"1", 0.3)

        assert cluster.propose(b"1", T) == 1


@pytest.mark.contract("C2")
def test_in_doubt_command_stays_in_doubt_if_the_retry_hits_a_limit():
    client, _ = client_told(Reply(REGISTERED, 1), OutcomeUnknown("the connection was lost"), *[Reply(FULL)] * 1000)

    with pytest.raises(OutcomeUnknown, match="the connection was lost"):
        client.call(b"1", 0.1)  # the first attempt may yet arrive
    with pytest.raises(Unavailable, match="reply cache had no space"):
        client.call(b"2", 0.1)


@pytest.mark.contract("C5")
@pytest.mark.parametrize(
    ("refusal", "why"),
    [
        (Reply(FULL, 7), "reply cache had no space.* the limit is 7 bytes"),
        (Reply(FULL, NARROWED), "no earlier command of the session was answered.* fewer commands"),
        (Reply(AHEAD), "no earlier command of the session was answered.* fewer commands"),
    ],
)
def test_rejection_names_the_limit_that_was_hit(refusal, why):
    client, _ = client_told(Reply(REGISTERED, 1), *[refusal] * 1000)

    with pytest.raises(Unavailable, match=why):
        client.call(b"1", 0.1)


@pytest.mark.parametrize("limits", [{}, 5, SessionLimits])
def test_limits_argument_must_be_session_limits(limits):
    with pytest.raises(InvalidConfig, match="it must be a SessionLimits or None"):
        LocalCluster(limits=limits)


# Results


class Rich:
    def __init__(self):
        self.kept = object()

    def apply(self, command):
        return self.kept if command == b"object" else {"list": [command, 1.5], "tuple": (None, True)}


def test_results_round_trip_and_need_encoding_only_in_a_session():
    with LocalCluster(3, machine=Rich) as cluster:
        assert cluster.propose(b"dict", T) == {"list": [b"dict", 1.5], "tuple": (None, True)}
        with pytest.raises(
            ResultNotKept, match="the command was applied, but its result cannot be returned: a object is"
        ):
            cluster.propose(b"object", T)
        assert type(cluster.propose(b"object", T, session=False)) is object
        assert all(member.running for member in cluster.status())


class Halfway(KeyValue):
    decode_result = None


def test_machine_with_a_result_encoder_must_also_have_a_decoder():
    with pytest.raises(InvalidConfig, match="a class that defines both encode_result and decode_result, or neither"):
        LocalCluster(machine=Halfway)


def test_malformed_command_gets_a_reply(cluster):
    assert ask(cluster, b"\x63") == Reply("invalid", "there is no kind 99")
    assert cluster.propose(b"1", T) == 2
