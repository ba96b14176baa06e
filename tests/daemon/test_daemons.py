"""Three daemons started from the command line serve requests, survive kill -9, and shut down cleanly."""

import signal

import gevent
import pytest

from quorate.client.client import Client
from tests.daemon.load import refused_messages
from tests.support.daemon_cluster import trio
from tests.support.daemons import leader_of
from tests.support.waiting import until

T = 30.0


@pytest.fixture
def daemons(tmp_path, closing):
    """A cluster that is ready."""
    three = [closing(daemon) for daemon in trio(tmp_path)]
    for daemon in three:
        daemon.start()
    for daemon in three:
        until(lambda daemon=daemon: daemon.is_ready, f"is {daemon.id} ready: {daemon.logged}")
    return three


class Writer:
    """Writes one value after the other, and remembers what was acknowledged."""

    def __init__(self, client):
        self.acknowledged = []
        self._client = client
        self._greenlet = gevent.spawn(self._write)

    def _write(self):
        while True:
            key = f"key {len(self.acknowledged)}"
            self._client.put(key, key, timeout=T)
            self.acknowledged.append(key)

    def has_gone_on(self, writes=20):
        wanted = len(self.acknowledged) + writes
        until(lambda: len(self.acknowledged) >= wanted or self._greenlet.dead)
        assert not self._greenlet.dead

    def close(self):
        self._greenlet.kill()


def test_cluster_serves_requests_survives_leader_loss_and_shuts_down_cleanly(daemons, closing):
    # All agree on who leads, and say so.
    until(lambda: all(all(daemon.status["transport"]["connected"].values()) for daemon in daemons))
    leader = until(lambda: leader_of(daemons))
    statuses = [daemon.status for daemon in daemons]
    assert {status["leader"] for status in statuses} == {leader.id}
    assert sorted(status["role"] for status in statuses) == ["follower", "follower", "leader"]
    for daemon, status in zip(daemons, statuses, strict=True):
        assert status["id"] == daemon.id
        assert status["ready"] is True
        assert status["configuration"]["voters"] == ["n1", "n2", "n3"]
        assert status["configuration"]["addresses"][daemon.id] == daemon.address
        assert status["commit_index"] == status["applied_index"] >= 1
        assert refused_messages(daemon) == {}
    assert {follower["id"] for follower in leader.status["followers"]} == {"n1", "n2", "n3"} - {leader.id}
    assert leader.ask("/livez") == (200, "alive\n")

    client = closing(Client(",".join(daemon.client_address for daemon in daemons)))
    writer = closing(Writer(client))
    writer.has_gone_on()

    # kill -9 of the leader: another one leads in a later term; the killed one comes back and follows.
    term = leader.status["term"]
    others = [daemon for daemon in daemons if daemon is not leader]
    leader.kill()
    second = until(lambda: leader_of(others))
    assert second.status["term"] > term
    writer.has_gone_on()
    leader.start()
    until(lambda: leader.is_ready, "has the killed leader caught up")
    assert leader.status["leader"] == second.id

    # SIGTERM of the leader: it hands over, which costs no election timeout, and ends with 0.
    term = second.status["term"]
    writer.has_gone_on()
    second.signal(signal.SIGTERM)
    assert second.wait() == 0
    writer.has_gone_on()
    assert "succeeded True" in second.logged.rpartition("transfer ended:")[2].partition("\n")[0], second.logged
    rest = [daemon for daemon in daemons if daemon is not second]
    third = until(lambda: leader_of(rest))
    assert third.status["term"] == term + 1
    assert second.logged.splitlines()[-1].endswith(f"{second.id}: clean shutdown")
    assert not any("Traceback" in daemon.logged for daemon in daemons)

    # Nothing that was acknowledged is lost.
    writer.close()
    assert [key for key in writer.acknowledged if client.get(key, timeout=T) != key.encode()] == []

    # A leader that cannot hand over, since nobody answers, takes its time; a second signal ends it at once.
    follower = next(daemon for daemon in rest if daemon is not third)
    follower.signal(signal.SIGSTOP)
    third.signal(signal.SIGTERM)
    until(lambda: "shutting down" in third.logged)
    assert third.ask("/readyz") == (503, "not ready: it is shutting down\n")
    third.signal(signal.SIGINT)
    assert third.wait() == 130
    assert third.logged.splitlines()[-1].startswith("quorate: exiting immediately on a second signal")
    follower.signal(signal.SIGCONT)
    until(lambda: "no leader is known" in follower.ask("/readyz")[1], "has it missed its leader")
    follower.signal(signal.SIGINT)
    assert follower.wait() == 0
