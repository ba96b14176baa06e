"""Revisions, tokens and leases never go backwards at a restore: they continue after a gap (contract M14)."""

import json
import shutil
import struct
import time
from types import SimpleNamespace

import pytest

from quorate import Compacted, InvalidConfig, KeyValue, LeaseExpired, LocalCluster, Lock, restore
from quorate.actors.storage import bootstrap
from quorate.actors.storage.new_cluster import EPOCH_S, MachineFailed
from quorate.actors.storage.real_disk import DirectoryInUse
from quorate.actors.storage.survivor import recover
from quorate.client.store import watches
from quorate.client.store.watches import RestoreDetector, Watch
from quorate.raft.members.recovery import SKIPPED
from tests.support.waiting import T

ONE = {"n1": ""}


@pytest.fixture
def set_clock(monkeypatch):
    """Returns a function that sets the Unix time at which `restore` runs."""

    def set_clock(now_s):
        monkeypatch.setattr(bootstrap, "time", SimpleNamespace(time=lambda: now_s, ctime=time.ctime))

    return set_clock


def backed_up(tmp_path, work=lambda cluster: None, lost=lambda cluster: None, machine=None):
    """Makes a backup of a cluster that then goes on and is lost; returns the file and what both functions return."""
    with LocalCluster(1, **({} if machine is None else {"machine": machine})) as cluster:
        done = work(cluster)
        cluster.cluster.backup(tmp_path / "backup", T)
        return tmp_path / "backup", done, lost(cluster)


@pytest.mark.contract("M14")
def test_restore_invalidates_old_leases_tokens_and_watch_revisions(tmp_path):
    def before(cluster):
        taken = cluster.txn().put("kept", "1", lease=cluster.grant(60, T)).commit(T)
        return taken.revision

    def after(cluster):
        lock = Lock(cluster, "lock", ttl=60)
        lock.acquire(T)
        return lock.token, cluster.grant(60, T).id

    file, kept, (token, lease) = backed_up(tmp_path, before, after)
    restore(file, tmp_path / "new", {"n1": "", "n2": "", "n3": ""})

    with LocalCluster(directory=tmp_path / "new") as cluster:
        with pytest.raises(LeaseExpired):
            cluster.keep_alive(lease, T)
        assert cluster.grant(60, T).id > lease + SKIPPED // 2
        again = Lock(cluster, "lock", ttl=60)
        assert again.acquire(T), "nobody holds what was taken after the backup"
        assert again.token > token + SKIPPED // 2
        for remembered in (1, kept, kept + 1, token, token + 1, SKIPPED // 2):
            with cluster.watch(prefix="", from_revision=remembered, timeout=T) as watch, pytest.raises(Compacted):
                watch.next(T)
        # What stands in the store keeps the revision that it had, so conditions on it hold.
        assert cluster.txn().if_revision("kept", kept).put("kept", "2").commit(T).succeeded
        again.release(T)


@pytest.mark.contract("M14")
def test_restore_applies_the_revision_gap_to_a_store_without_revisions(tmp_path, set_clock, monkeypatch):
    monkeypatch.delattr(KeyValue, "__quorate_level__")  # like the store of release 0.1
    monkeypatch.delattr(KeyValue, "__quorate_setup__")
    monkeypatch.delattr(KeyValue, "__quorate_time__")
    set_clock(EPOCH_S + 1)

    def count(cluster):
        return cluster.txn().put("b", "1").commit(T).revision

    file, _, revision = backed_up(tmp_path, lambda cluster: cluster.put("a", "1", timeout=T), count)
    restore(file, tmp_path / "new", ONE, gap=3 * SKIPPED)

    with LocalCluster(directory=tmp_path / "new") as cluster:
        page = cluster.prefix("", timeout=T)
        assert [(item.key, item.value, item.revision) for item in page.items] == [(b"a", b"1", 1)]
        assert page.revision == 1 + 3 * SKIPPED > revision
        with cluster.watch("b", from_revision=revision, timeout=T) as watch, pytest.raises(Compacted):
            watch.next(T)


@pytest.mark.contract("M14")
@pytest.mark.parametrize("how", ["restore", "recover"])
def test_tokens_and_lease_ids_increase_after_restoring_any_backup(how, tmp_path):
    def draw(cluster):
        return [(cluster.txn().put("a", "1").commit(T).revision, cluster.grant(60, T).id) for _ in range(3)]

    for day in ("sunday", "monday"):
        with LocalCluster(1, directory=tmp_path / "lost") as cluster:
            numbers = draw(cluster)
            cluster.cluster.backup(tmp_path / f"{day}.backup", T)
        shutil.copytree(tmp_path / "lost" / "n1", tmp_path / day)

    for attempt, day in enumerate(("monday", "sunday", "sunday")):
        new = tmp_path / f"new-{attempt}"
        if how == "restore":
            restore(tmp_path / f"{day}.backup", new, ONE)
        else:
            recover(tmp_path / day, new, ONE)
        with LocalCluster(directory=new) as cluster:
            numbers += draw(cluster)
            assert cluster.status()[0].raft.last_index < 2**30

    for kind in zip(*numbers, strict=True):
        assert list(kind) == sorted(set(kind))
        assert kind[-1] < 2**53


@pytest.mark.contract("M14")
def test_restored_members_get_identical_snapshots_while_the_clock_advances(tmp_path):
    file, _, _ = backed_up(tmp_path, lambda cluster: cluster.put("a", "1", timeout=T))
    restore(file, tmp_path / "new", {"n1": "", "n2": "", "n3": ""})

    snapshots = [path.read_bytes() for path in (tmp_path / "new").rglob("*.snap")]
    assert snapshots == [snapshots[0]] * 3


def test_a_clock_that_is_centuries_ahead_is_rejected(tmp_path, set_clock):
    file, _, _ = backed_up(tmp_path)
    set_clock(time.time() + 300 * 365 * 86_400)
    with pytest.raises(InvalidConfig, match="set this host's clock"):
        restore(file, tmp_path / "new", ONE)
    assert not (tmp_path / "new").exists()


def test_restoring_an_empty_backup_applies_the_revision_gap_only_if_given_a_machine(tmp_path, set_clock):
    set_clock(0)
    file, _, _ = backed_up(tmp_path)
    for name, machine, revision in (("any", None, 1), ("store", KeyValue, 1 + SKIPPED)):
        restore(file, tmp_path / name, ONE, machine=machine)
        with LocalCluster(directory=tmp_path / name) as cluster:
            assert cluster.prefix("", timeout=T).revision == revision


@pytest.mark.parametrize("gap", [0, SKIPPED - 1, -1, 10**13, "1", None, float(SKIPPED), True])
def test_revision_gap_is_never_smaller_than_the_default(gap, tmp_path):
    file, _, _ = backed_up(tmp_path)
    with pytest.raises(InvalidConfig, match="gap"):
        restore(file, tmp_path / "new", ONE, gap=gap)
    assert not (tmp_path / "new").exists()


# Machines of users


class Tickets:
    """Gives out numbers, each once."""

    def __init__(self):
        self.last = 0

    def apply(self, command):
        self.last += 1
        return self.last

    def snapshot(self):
        return [json.dumps(self.last).encode()]

    def restore(self, chunks):
        self.last = json.loads(b"".join(chunks))

    def skip_numbers(self, count):
        self.last += count


@pytest.mark.contract("M14")
def test_restore_advances_the_counters_of_a_given_custom_machine(tmp_path):
    file, _, last = backed_up(
        tmp_path, lambda cluster: cluster.propose(b""), lambda cluster: cluster.propose(b""), Tickets
    )
    restore(file, tmp_path / "named", ONE, machine=Tickets)
    restore(file, tmp_path / "unnamed", ONE)

    with LocalCluster(directory=tmp_path / "named", machine=Tickets) as cluster:
        assert cluster.propose(b"", T) > SKIPPED + last
    with LocalCluster(directory=tmp_path / "unnamed", machine=Tickets) as cluster:
        assert cluster.propose(b"", T) == last == 2, "nobody else can know what its numbers are"


class TicketsWithFloor(Tickets):
    def skip_numbers(self, count, floor):
        self.last = max(self.last + count, floor)


class NarrowTickets(Tickets):
    """Saves its counter in 32 bits."""

    def snapshot(self):
        return [struct.pack(">I", self.last)]

    def restore(self, chunks):
        (self.last,) = struct.unpack(">I", b"".join(chunks))


@pytest.mark.contract("M14")
@pytest.mark.parametrize("machine", [Tickets, TicketsWithFloor])
def test_restoring_a_backup_twice_reuses_no_custom_counter_value(machine, tmp_path):
    file, _, _ = backed_up(tmp_path, lambda cluster: cluster.propose(b"", T), machine=machine)
    tickets = []
    for name in ("first", "again"):
        restore(file, tmp_path / name, ONE, machine=machine)
        with LocalCluster(directory=tmp_path / name, machine=machine) as cluster:
            tickets.append(cluster.propose(b"", T))

    assert tickets[0] < tickets[1]


def test_restore_advances_a_32_bit_counter_by_exactly_the_gap(tmp_path):
    file, _, _ = backed_up(tmp_path, lambda cluster: cluster.propose(b"", T), machine=NarrowTickets)
    restore(file, tmp_path / "new", ONE, machine=NarrowTickets)

    with LocalCluster(directory=tmp_path / "new", machine=NarrowTickets) as cluster:
        assert cluster.propose(b"", T) == SKIPPED + 2


class Words:
    """Keeps all words; its empty state is that of an empty store, too."""

    def __init__(self):
        self.words = b""

    def apply(self, command):
        self.words += command
        return self.words

    def snapshot(self):
        return [self.words]

    def restore(self, chunks):
        self.words = b"".join(chunks)


@pytest.mark.parametrize("words", [b"", b"some words"])
def test_restore_leaves_the_state_of_an_ordinary_custom_machine_unchanged(words, tmp_path):
    file, _, _ = backed_up(tmp_path, lambda cluster: cluster.propose(words, T), machine=Words)
    for name, machine in (("unnamed", None), ("named", Words)):
        restore(file, tmp_path / name, ONE, machine=machine)
        with LocalCluster(directory=tmp_path / name, machine=Words) as cluster:
            assert cluster.propose(b"", T) == words


def test_restore_with_the_wrong_machine_fails_and_creates_no_files(tmp_path):
    file, _, _ = backed_up(tmp_path, lambda cluster: cluster.put("a", "1", timeout=T))
    with pytest.raises(MachineFailed, match="specify the state machine that the cluster runs"):
        restore(file, tmp_path / "new", ONE, machine=Tickets)
    assert list(tmp_path.iterdir()) == [file]


@pytest.mark.contract("M9")
def test_recover_rejects_a_running_member(tmp_path):
    with LocalCluster(1, directory=tmp_path / "old") as cluster:
        cluster.put("a", "1", timeout=T)
        with pytest.raises(DirectoryInUse, match="stop that node first"):
            recover(tmp_path / "old" / "n1", tmp_path / "new", ONE)
    assert not (tmp_path / "new").exists()


# Watches from revisions that the store has not come to


@pytest.fixture
def cluster():
    with LocalCluster(1) as cluster:
        yield cluster


@pytest.mark.contract("M14")
def test_watch_from_a_future_revision_fails_immediately(cluster):
    """The lost cluster had gone further than the gap."""
    cluster.put("a", "1", timeout=T)
    with cluster.watch("a", from_revision=5 * SKIPPED, timeout=T) as watch:
        with pytest.raises(Compacted, match="has not reached revision 500000000, it continues at 3") as caught:
            watch.next(T)
        assert caught.value.first == 3
    with cluster.watch("a", from_revision=caught.value.first + 1, timeout=T) as soon:  # a little ahead
        assert soon.next(0) is None
        cluster.put("a", "2", timeout=T)
        cluster.put("a", "3", timeout=T)
        assert soon.next(T).value == b"3"


@pytest.mark.contract("M14")
def test_idle_watch_that_spans_a_restore_is_notified(cluster, monkeypatch):
    monkeypatch.setattr(watches, "LOOK_S", 0.05)
    cluster.put("a", "1", timeout=T)

    def watching(revision, newest):
        reach = RestoreDetector(revision, newest, cluster._async._revision)
        return Watch(cluster.waiter(T), cluster._core.check_open, b"a", False, revision, reach)

    with cluster.watch("a", timeout=T) as honest:
        begin = honest.revision
        assert honest.next(0.3) is None  # it was looked several times
        with watching(begin + 1, begin) as other, pytest.raises(Compacted, match="restored from a backup"):
            other.next(T)
        cluster.put("a", "2", timeout=T)
        assert honest.next(T).value == b"2"


@pytest.mark.contract("M14")
def test_watch_continues_if_the_current_revision_is_unavailable(cluster, monkeypatch):
    monkeypatch.setattr(watches, "LOOK_S", 0.0)
    monkeypatch.setattr(watches, "CHECK_S", 0.01)
    with cluster.watch("a", timeout=T) as watch:
        cluster.kill("n1")
        assert watch.next(0.2) is None
        cluster.restart("n1")
        cluster.put("a", "1", timeout=T)
        assert watch.next(T).value == b"1"
