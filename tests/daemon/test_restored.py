"""Daemons are restored from a backup after total data loss; lock holders and watchers are notified (contract M14)."""

import shutil
from contextlib import contextmanager

import gevent
import pytest

from quorate import AnotherCluster, Compacted, Lock
from quorate.client.client import Client
from tests.daemon.commands import run, served
from tests.support.daemon_cluster import trio
from tests.support.daemons import Daemon, free_ports, leader_of
from tests.support.timeouts import ScaledDeadline
from tests.support.waiting import until

T = 30.0


def next_error(watch):
    """What a watch tells that hears of no change any more."""
    deadline = ScaledDeadline(T)
    while not deadline.expired:
        try:
            assert watch.next(1) is None
        except (AnotherCluster, Compacted) as error:
            return error
    raise AssertionError("it is silent")


@contextmanager
def written_to(endpoints):
    """Writes two keys at once, again and again; yields a list with the number of times."""
    written = [0]

    def write():
        with Client(endpoints) as client:
            while True:
                number = written[0] + 1
                client.txn().put("newest", str(number)).put(f"all/{number:06}", "x" * 100).commit(T)
                written[0] = number

    writer = gevent.spawn(write)
    try:
        yield written
    finally:
        writer.kill()


@pytest.mark.contract("M9", "M14")
def test_lock_holders_and_watchers_survive_a_restore(tmp_path, closing):
    daemons = [closing(daemon) for daemon in trio(tmp_path)]
    endpoints = ",".join(daemon.client_address for daemon in daemons)
    served(daemons)
    client = closing(Client(endpoints))
    watch = client.watch(prefix="job/", timeout=T)
    client.put("job/0", "kept", timeout=T)
    assert watch.next(T).value == b"kept"
    with written_to(endpoints) as count:
        until(lambda: count[0] >= 10)
        before = count[0]
        run("backup", tmp_path / "backup", "--endpoints", endpoints)
        until(lambda: count[0] > before + 1)
    lock = Lock(client, "lock", ttl=T)
    assert lock.acquire(T)
    client.put("job/1", "lost", timeout=T)
    seen = watch.next(T).revision
    assert seen > lock.token

    for daemon in daemons:
        daemon.kill()
    members = ",".join(f"{daemon.id}={daemon.address}" for daemon in daemons)
    run("restore", tmp_path / "backup", tmp_path / "new", "--members", members)
    for daemon in daemons:
        daemon.data.rename(tmp_path / f"lost-{daemon.id}")
        (tmp_path / "new" / daemon.id).rename(daemon.data)
    served(daemons)

    assert isinstance(next_error(watch), AnotherCluster), "its client has spoken to the lost cluster"
    for call in (client.get, lambda key: client.put(key, "1", timeout=T), lambda key: Lock(client, key).acquire()):
        with pytest.raises(AnotherCluster):
            call("job/0")
    fresh = closing(Client(endpoints))
    again = Lock(fresh, "lock", ttl=T)
    assert again.acquire(T)
    assert again.token > seen, "a resource that has seen the lost holder's token lets this one in"
    for remembered in (seen, seen + 1):
        with fresh.watch(prefix="job/", from_revision=remembered, timeout=T) as told:
            assert isinstance(next_error(told), Compacted)
    newest = int(fresh.get("newest", T))
    assert before <= newest <= count[0] + 1
    found = [item.key for item in fresh.prefix("all/", timeout=T).items]
    assert found == [b"all/%06d" % number for number in range(1, newest + 1)], "the backup is of one moment"
    page = fresh.prefix("job/", timeout=T)
    assert [item.value for item in page.items] == [b"kept"]
    with fresh.watch(prefix="job/", from_revision=page.revision + 1, timeout=T) as onwards:
        fresh.put("job/1", "new", timeout=T)
        assert onwards.next(T).value == b"new"
    again.release(T)


@pytest.mark.contract("M9", "M11")
@pytest.mark.parametrize("moved", [False, True], ids=["where it was", "elsewhere"])
@pytest.mark.extended
def test_suggested_commands_recover_from_a_lost_majority(tmp_path, closing, moved):
    daemons = [closing(daemon) for daemon in trio(tmp_path)]
    survivor, *lost = daemons
    served(daemons)
    client = closing(Client(",".join(daemon.client_address for daemon in daemons)))
    client.put("key", "value", timeout=T)
    until(lambda: survivor.status["applied_index"] == leader_of(daemons).status["applied_index"])
    for daemon in daemons:
        daemon.kill()
    run("recover", survivor.data, tmp_path / "recovered", "--yes")

    if moved:
        ports = free_ports(3)
        peers = ",".join([f"{survivor.id}=127.0.0.1:{ports[0]}", *(f"{each.id}={each.address}" for each in lost)])
        survivor = daemons[0] = closing(Daemon(survivor.id, tmp_path, ports, peers))
    survivor.start(options=("--data-dir", tmp_path / "recovered" / survivor.id))
    until(lambda: survivor.is_ready, survivor.logged)
    asked = ("--endpoints", survivor.client_address, "--timeout", T)
    for daemon in lost:
        shutil.rmtree(daemon.data)
        place = daemon.arguments.index("--peers")
        daemon.arguments[place : place + 2] = ["--join"]
        daemon.start()
        until(lambda daemon=daemon: "waits to be added" in daemon.ask("/readyz")[1], daemon.logged)
        run("member", "add", daemon.id, "--client-endpoint", daemon.client_address, *asked)
    until(lambda: all(daemon.is_ready for daemon in daemons))
    until(lambda: lost[0].status["configuration"]["addresses"] == {each.id: each.address for each in daemons})
    survivor.kill()
    assert closing(Client(lost[0].client_address)).get("key", T) == b"value", "the others go on without it"


@pytest.mark.contract("M9", "M11")
@pytest.mark.extended
def test_member_with_a_pre_restore_disk_reports_cause_and_remedy(tmp_path, closing):
    daemons = [closing(daemon) for daemon in trio(tmp_path)]
    *restored, forgotten = daemons
    served(daemons)
    with Client(",".join(daemon.client_address for daemon in daemons)) as client:
        client.put("key", "value", timeout=T)
    for daemon in daemons:
        daemon.kill()
    run("backup", daemons[0].data, tmp_path / "backup", "--machine", "quorate:KeyValue")
    members = ",".join(f"{daemon.id}={daemon.address}" for daemon in daemons)
    run("restore", tmp_path / "backup", tmp_path / "new", "--members", members)
    for daemon in restored:
        daemon.data.rename(tmp_path / f"lost-{daemon.id}")
        (tmp_path / "new" / daemon.id).rename(daemon.data)

    forgotten.start()
    served(restored)

    until(lambda: "belongs to another cluster" in forgotten.ask("/readyz")[1], forgotten.logged)
    assert "the one that `quorate restore` created" in forgotten.ask("/readyz")[1]

    forgotten.kill()
    forgotten.data.rename(tmp_path / "lost-n3")
    (tmp_path / "new" / "n3").rename(forgotten.data)
    served([forgotten])
