"""What a member finds when it starts a day later."""

import pytest

from quorate import LocalCluster, Machine, Member, NoEffect, Queue
from quorate.actors.runtime.timers import SystemWall
from quorate.actors.storage.bootstrap import restore
from quorate.raft.disk_space import DiskSpace
from quorate.raft.machines import kv_deadlines
from tests.support.waiting import T, until

pytestmark = [pytest.mark.system, pytest.mark.contract("C15")]

HOUR_S = 3600
KEYS = 6000  # more than one entry removes, and than one range query skips


class Shop(Machine):
    sold: int = 0


def a_day_later(monkeypatch):
    real_ms = SystemWall.wall_ms
    monkeypatch.setattr(SystemWall, "wall_ms", lambda _: real_ms() + 24_000 * HOUR_S)


def fill(member):
    for start in range(0, KEYS, 100):
        change = member.txn()
        for number in range(start, start + 100):
            change.put(f"code/{number:04}", "4711", ttl=HOUR_S)
        change.commit(T)
    member.put("code/last", "stays", ttl=25 * HOUR_S, timeout=T)
    member.put("lock", "held", lease=member.grant(HOUR_S, T), timeout=T)
    Queue(member, "mail", str).put("reminder", delay=2 * HOUR_S, timeout=T)


def check(member):
    assert member.local_store.get(f"code/{KEYS - 1}") is None
    assert [item.value for item in member.prefix("code/", limit=1, timeout=T).items] == [b"stays"]
    assert member.get("lock", T) == b"held"
    with Queue(member, "mail", str).take(timeout=T) as job:
        assert job.value == "reminder"


@pytest.mark.parametrize("machine", [(), (Shop,)])
def test_ttls_and_delays_are_over_and_leases_are_not(machine, tmp_path, monkeypatch):
    with Member(*machine, dev=True, data_dir=tmp_path) as member:
        fill(member)
    a_day_later(monkeypatch)

    with Member(*machine, dev=True, data_dir=tmp_path) as member:
        check(member)


def test_restore_of_an_old_backup_counts_the_time_since(tmp_path, monkeypatch):
    with Member(dev=True, data_dir=tmp_path / "old") as member:
        fill(member)
        member.cluster.backup(tmp_path / "backup", timeout=T)
    a_day_later(monkeypatch)
    restore(tmp_path / "backup", tmp_path / "new", {"n1": ""})

    with LocalCluster(directory=tmp_path / "new") as cluster:
        assert cluster.get(f"code/{KEYS - 1}", T) is None
        assert cluster.get("code/last", T) == b"stays"


def test_key_that_is_written_right_after_the_clock_is_set_has_its_whole_ttl(tmp_path, monkeypatch):
    with Member(dev=True, data_dir=tmp_path) as member:
        member.put("before", "", ttl=HOUR_S, timeout=T)
        a_day_later(monkeypatch)

        member.put("after", "", ttl=HOUR_S, timeout=T)

        until(lambda: member.get("before", T) is None)
        assert member.get("after", T) == b""


def test_only_keys_with_a_ttl_are_unreadable_while_the_time_cannot_be_logged(tmp_path, monkeypatch):
    with LocalCluster(1, directory=tmp_path) as cluster:
        cluster.put("code", "4711", ttl=HOUR_S, timeout=T)
        cluster.put("plain", "stays", timeout=T)
    a_day_later(monkeypatch)
    monkeypatch.setattr(DiskSpace, "free_bytes", 0)

    with LocalCluster(directory=tmp_path) as cluster:
        assert cluster.get("plain", T) == b"stays"
        assert len(cluster.prefix("p", timeout=T).items) == 1
        for read in (cluster.get, cluster.prefix, cluster.get_stale):
            with pytest.raises(NoEffect, match="has yet to learn the time"):
                read("code", timeout=0.2)


def test_mirror_reports_no_deletion_of_keys_that_it_never_had(tmp_path, monkeypatch):
    with LocalCluster(1, directory=tmp_path) as cluster:
        fill(cluster)
    a_day_later(monkeypatch)
    monkeypatch.setattr(kv_deadlines, "MAX_EXPIRED", 100)

    with LocalCluster(directory=tmp_path) as cluster, cluster.mirror("code/") as mirror:
        assert cluster.usage(T).keys > 1000
        until(lambda: cluster.usage(T).keys < 100)
        cluster.put("code/new", "", timeout=T)

        assert [mirror.next(T).key for _ in range(2)] == [b"code/last", b"code/new"]
