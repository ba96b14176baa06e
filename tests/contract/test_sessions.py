"""A retried command takes effect once, whatever happens between the attempts."""

from functools import partial

import pytest

from quorate.actors.errors import SessionExpired
from quorate.raft.errors import OutcomeUnknown
from tests.contract.port import FORGETFUL_S, SNAPSHOT_ENTRIES, TAIL_ENTRIES, Capability, T


def count(key):
    """The command that counts a key up by one, and answers with what it came to."""
    return b"+" + key.encode()


@pytest.mark.contract("C1")
def test_a_command_that_is_sent_twice_is_applied_once(cluster, key):
    session = cluster.open_session()

    answers = [cluster.apply_in_session(session, 1, count(key)).value for _ in range(3)]
    answers.append(cluster.apply_in_session(session, 2, count(key)).value)

    assert answers == [b"1", b"1", b"1", b"2"]
    assert cluster.client().get(key, T) == b"2"


@pytest.mark.contract("C1")
def test_retry_after_leader_kill_returns_the_original_result(cluster, key):
    session = cluster.open_session()
    first = cluster.wait_for_leader()
    assert cluster.apply_in_session(session, 1, count(key)).value == b"1"

    cluster.kill(first)
    again = cluster.apply_in_session(session, 1, count(key)).value

    assert again == b"1"
    assert cluster.client().get(key, T) == b"1"


@pytest.mark.contract("C1", "N4")
def test_retry_after_snapshots_and_full_restart_returns_the_original_result(cluster, key):
    session = cluster.open_session()
    assert cluster.apply_in_session(session, 1, count(key)).value == b"1"
    asked_at = cluster.leading().last_index
    client = cluster.client()
    for number in range(2 * (SNAPSHOT_ENTRIES + TAIL_ENTRIES)):
        client.put(f"{key} {number}", "fills the log", timeout=T)
    cluster.wait_until_level()
    cluster.write_until(
        lambda: all(one.first_index > asked_at for one in cluster.look().values()), "the command was cut off everywhere"
    )

    everybody = cluster.leading().voters
    cluster.kill(*everybody)
    cluster.restart(*everybody)
    again = cluster.apply_in_session(session, 1, count(key)).value

    assert again == b"1"
    assert cluster.client().get(key, T) == b"1"


@pytest.mark.contract("C1", "C2")
def test_each_increment_applies_once_when_the_leader_is_killed(cluster, key):
    counted, unknown, killed = [], [], []

    def count_up(client):
        after = 0
        while after < 5:
            try:
                counted.append(int(client.propose(count(key), T).value))
            except OutcomeUnknown as error:
                unknown.append(error)
            after += bool(killed)

    def kill():
        cluster.wait_until(lambda: len(counted) > 8, "some have counted")
        leader = cluster.wait_for_leader()
        cluster.kill(leader)
        killed.append(leader)

    cluster.together(kill, *[partial(count_up, cluster.client()) for _ in range(4)])

    total = int(cluster.client().get(key, T))
    assert len(set(counted)) == len(counted), "two were told the same count"
    assert len(counted) <= total <= len(counted) + len(unknown)
    assert max(counted) <= total


@pytest.mark.contract("C1")
def test_command_of_unknown_session_is_rejected(cluster, key):
    unknown = cluster.open_session() + 1_000_000

    with pytest.raises(SessionExpired):
        cluster.apply_in_session(unknown, 1, count(key))

    assert cluster.client().get(key, T) is None


@pytest.mark.contract("C1")
@pytest.mark.needs(Capability.EXPIRES_SESSIONS)
def test_command_of_expired_session_is_rejected(forgetful_cluster, key):
    cluster = forgetful_cluster
    session = cluster.open_session()
    assert cluster.apply_in_session(session, 1, count(key)).value == b"1"

    cluster.sleep(4 * FORGETFUL_S)
    cluster.client().put(f"{key} meanwhile", "log time goes on with the log", timeout=T)

    with pytest.raises(SessionExpired):
        cluster.apply_in_session(session, 1, count(key))
    assert cluster.client().get(key, T) == b"1"


@pytest.mark.contract("C5")
def test_closed_session_is_removed_and_its_commands_are_not_reapplied(cluster, key):
    session = cluster.open_session()
    assert cluster.apply_in_session(session, 1, count(key)).value == b"1"

    def is_closed():
        cluster.close_session(session)  # has an effect as soon as the first leader has told its limits
        try:
            cluster.apply_in_session(session, 1, count(key))
        except SessionExpired:
            return True
        return False

    cluster.wait_until(is_closed, "the session is closed")
    assert cluster.client().get(key, T) == b"1"
