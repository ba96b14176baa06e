"""The same `client.cluster` calls work on `Client`, `AsyncClient` and `LocalCluster`."""

import time

import pytest

from quorate import LEARNER, Change, Client, Config, InvalidChange, LocalCluster, UnknownNode
from quorate.actors.storage.backup_file import BackupWriter
from tests.support.front_ends import InAsyncio
from tests.support.served import ServedNode, cluster, endpoints_of, leading
from tests.support.threads import in_a_thread
from tests.support.waiting import T

STEADY = Config(election_timeout_ms=3000, heartbeat_interval_ms=50)  # a transfer fails after one election timeout


def administer(admin, configuration, backup, *new_member):
    admin.add_member("n4", *new_member, learner=True, timeout=T)
    assert configuration().learners == ("n4",)
    admin.promote_member("n4", T)
    assert "n4" in configuration().voters
    admin.demote_member("n4", T)
    admin.change_members(Change("n4", LEARNER, priority=5), timeout=T)
    assert (configuration().learners, configuration().priorities) == (("n4",), {"n4": 5})
    admin.remove_member(member="n4", timeout=T)
    assert "n4" not in configuration().members
    assert admin.transfer_leadership(timeout=T) != admin.transfer_leadership(timeout=T)
    admin.backup(backup, T)
    assert backup.exists()


class Blocking:
    def __init__(self, front):
        self._front = front

    def __getattr__(self, name):
        return lambda *args, **kwargs: self._front.run(getattr(self._front.client.cluster, name)(*args, **kwargs))


@pytest.mark.parametrize("kind", [Client, InAsyncio])
def test_admin_calls_work_over_the_network(kind, closing, tmp_path):
    nodes = cluster(closing, tmp_path, config=STEADY)
    client = closing(kind(endpoints_of(nodes)))
    admin = client.cluster if kind is Client else Blocking(client)
    joining = closing(ServedNode("n4", tmp_path, {}, advertise="127.0.0.1:0", config=STEADY))
    joining.start(None)
    incarnation = int(client.status_of(joining.port.address, T).node["incarnation"], 16)
    with pytest.raises(InvalidChange, match="incarnation"):
        admin.add_member("n4", timeout=T)

    def configuration():
        return leading(nodes).status.configuration

    administer(admin, configuration, tmp_path / "backup", joining.transport.address, incarnation)


@pytest.mark.parametrize("background", [False, True])
def test_admin_calls_work_on_a_local_cluster(background, tmp_path):
    with LocalCluster(3, background=background) as local:

        def configuration():
            leader = local.wait_for_leader(T)
            return next(each.raft.configuration for each in local.status() if each.id == leader)

        administer(local.cluster, configuration, tmp_path / "backup")
        with pytest.raises(UnknownNode):
            local.cluster.promote_member("n4", T)
        assert local.members == ("n1", "n2", "n3")


def test_backup_from_another_thread_may_outlast_its_timeout(closing, tmp_path, monkeypatch):
    client = closing(Client(endpoints_of(cluster(closing, tmp_path, ids=("n1",)))))
    in_a_thread(lambda: client.put("key", "value", timeout=T))
    finish = BackupWriter.finish
    monkeypatch.setattr(BackupWriter, "finish", lambda writer: time.sleep(2.2) or finish(writer))
    monkeypatch.setattr("quorate.client.dispatch.background.LATE_S", 0.0)

    result = in_a_thread(lambda: client.cluster.backup(tmp_path / "backup", 2.0))

    assert not isinstance(result, Exception)
    assert (tmp_path / "backup").exists()
