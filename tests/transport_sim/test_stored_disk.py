"""The real storage on a simulated disk: recovery is checked after every crash, and storage bugs are detected."""

from collections import Counter
from types import SimpleNamespace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorate import Simulation
from quorate.actors.storage.batches import IDLE_US, MAX_BATCHES
from quorate.raft.driver.actor import Persisted, SpaceLeft, StorageBroke
from quorate.raft.entries import COMMAND, NOOP, Entry
from quorate.raft.membership import Configuration
from quorate.raft.messages import SnapshotChunk
from quorate.raft.ready import Restored, Write
from quorate.raft.snapshot import ChunkRequest, Snapshot
from quorate.raft.storage import recovery, snapshots, store
from quorate.raft.storage.disk import RENAME, SYNC
from quorate.raft.storage.fingerprint import EMPTY, extended
from quorate.raft.storage.log import Log
from quorate.raft.storage.segment import number_of
from quorate.transport_sim.checks.durability import Durability
from quorate.transport_sim.world import byte_disk, closed_copy
from quorate.transport_sim.world.byte_disk import SEGMENT_BYTES
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.delays import DiskSpeed
from quorate.transport_sim.world.disk import DamagedStorage
from quorate.transport_sim.world.rng import RandomSource
from quorate.transport_sim.world.scheduler import Scheduler
from quorate.transport_sim.world.stored_disk import StoredDisk
from tests.support.scenario import Scenario
from tests.support.seeds import first_seed

CONFIGURATION = Configuration(("n1",))


@pytest.fixture(autouse=True)
def shipped_limits(monkeypatch):
    """These tests patch `raft.storage`, which does not affect its copy with lower limits."""
    monkeypatch.setattr(byte_disk, "SMALL_SHARE", 0)


def entry(index, term=1, size=10):
    return Entry(index, term, COMMAND, b"%d" % index + b"." * size)


def small(index):
    return entry(index, size=0)


class Node:
    """Whoever has the disk: notes what it is told, and which writes took effect."""

    def __init__(self, seed=1, **speed):
        self.scheduler = Scheduler()
        self.told = []
        self.durable = []
        speed = DiskSpeed(**{"hasty": 0.0, **speed})
        self.disk_space = []
        self.disk = StoredDisk("n1", self.scheduler, RandomSource(seed), speed, self._tell, self.durable.append)
        self.start()

    def _tell(self, message):
        (self.disk_space if isinstance(message, SpaceLeft) else self.told).append(message)

    def start(self):
        restored = self.disk.load()
        self.disk.space.begin()
        return restored

    def write(self, number, *entries, term=None, **more):
        self.disk.write(Write(number, term, None, entries, **more))

    def run(self, microseconds=10_000_000):
        self.scheduler.run_until(self.scheduler.now_us + microseconds)
        told, self.told[:] = list(self.told), []
        return told

    def numbers(self):
        return [message.number for message in self.run() if isinstance(message, Persisted)]

    def restart(self):
        self.disk.crash()
        return self.start()

    def save(self, index, content=b"state"):
        snapshot = Snapshot(index, 1, index, CONFIGURATION)
        self.disk.save_snapshot(snapshot, [content[:3], content[3:]])
        self.run()
        return snapshot


def grown(seed=1):
    """A node with a log of several segments and two snapshots, for which the log was cut."""
    node = Node(seed)
    node.write(1, entry(1), term=1)
    for index in range(2, 41):
        node.write(index, entry(index, size=300))
        node.run(20_000)
    node.save(10)
    node.write(41, base=(10, 1))
    node.save(20)
    node.write(42, entry(41), base=(20, 1))
    assert node.run()[-1].number == 42
    return node


def test_write_is_reported_once_it_is_durable():
    node = Node()
    node.disk.write(Write(1, 3, "n2", (entry(1, 3),)))
    assert node.disk.entries == node.told == []
    assert node.numbers() == [1]
    restored = node.restart()
    assert (restored.term, restored.vote, restored.entries) == (3, "n2", (entry(1, 3),))


def test_writes_queued_during_a_sync_form_one_batch():
    node = Node()
    for number in range(1, 21):
        node.write(number, entry(number), term=1 if number == 1 else None)
        assert len(node.disk._worker.jobs) <= MAX_BATCHES
    node.run(3_000)
    assert node.numbers()[-1] == 20
    assert node.disk.opened.write([])[0] == []
    assert node.restart().entries == tuple(entry(index) for index in range(1, 21))


def test_idle_disk_writes_a_durability_mark():
    node = Node()
    node.write(1, entry(1), term=1)
    node.run(IDLE_US // 2)
    assert node.disk.opened.wants_mark
    node.run(IDLE_US)
    assert not node.disk.opened.wants_mark


@pytest.mark.contract("D3", "D5")
@given(st.integers(0, 10_000), st.integers(0, 30_000))
def test_crash_keeps_all_reported_writes_and_a_prefix_of_the_rest(seed, crash_us):
    node = Node(seed)
    node.disk.tearing = 0.7
    for number in range(1, 21):
        pair = small(2 * number - 1), small(2 * number)
        node.write(number, *pair, term=number if number % 3 == 1 else None)
    node.scheduler.run_until(crash_us)
    reported = max((message.number for message in node.told), default=0)

    lost = node.disk.crash()

    restored = node.disk.load()
    assert list(restored.entries) == [small(index) for index in range(1, len(restored.entries) + 1)]
    assert reported <= len(restored.entries) // 2 <= 20 - lost <= len(restored.entries) // 2 + 1
    node.told.clear()
    node.run()
    assert node.told == [], "a disk reports nothing of before the crash"


def test_graceful_shutdown_loses_no_write():
    node = Node()
    for number in range(1, 10):
        node.write(number, entry(number), term=1 if number == 1 else None)
    node.disk.finish()
    assert node.disk.crash() == 0
    assert len(node.disk.load().entries) == 9


def test_stalled_disk_starts_no_write_during_the_stall():
    node = Node()
    node.disk.stall(500_000)
    node.write(1, term=1)
    assert node.run(499_999) == []
    assert node.numbers() == [1]


def test_interrupt_fires_during_the_chosen_file_operation():
    node = Node()
    seen = []
    node.disk.interrupt(RENAME, 0.5, lambda: seen.append([job.saved is not None for job in node.disk._worker.jobs]))
    node.write(1, entry(1), term=1)
    node.run()
    assert seen == []
    node.save(1)
    assert seen == [[True]]


@pytest.mark.contract("D2")
def test_no_write_is_reported_durable_after_a_failure():
    node = Node()
    node.write(1, entry(1), term=1)
    assert node.numbers() == [1]
    node.disk.fails = True
    node.write(2, entry(2, size=300))
    node.write(3, entry(3))
    node.disk.save_snapshot(Snapshot(1, 1, 1, CONFIGURATION), [b"state"])

    assert [type(message) for message in node.run()] == [StorageBroke]
    node.disk.finish()
    assert node.told == []
    assert node.disk.has_failed
    assert node.disk.entries == [entry(1)]
    restored = node.restart()
    assert restored.entries in ((entry(1),), (entry(1), entry(2, size=300)))
    assert not node.disk.has_failed


@pytest.mark.contract("D2")
@pytest.mark.parametrize("seed", range(4))
def test_full_disk_accepts_reserved_writes_and_resumes_when_space_is_freed(seed):
    node = Node(seed)
    node.write(1, entry(1), term=1)
    node.run()
    node.disk.space.fill()
    number, taken = 1, entry(1).size_bytes
    while taken + entry(100, size=100).size_bytes <= node.disk_space[-1].limit_bytes:
        number += 1
        taken += entry(number, size=100).size_bytes
        node.write(number, entry(number, size=100))
        assert node.numbers() == [number]
    assert node.disk_space[-1].is_full

    # What nobody asks room for has some, too, and a snapshot as large as the last one.
    node.write(number + 1, Entry(number + 1, 2, NOOP, b""), term=2)
    assert node.numbers() == [number + 1]
    node.save(2)
    assert node.disk.snapshots[-1][0].index == 2
    assert node.restart().entries[-1].index == number + 1

    node.disk.make_space()
    node.run()
    assert not node.disk_space[-1].is_full
    node.write(1, entry(number + 2, 2, size=100))
    assert node.numbers() == [1]


@pytest.mark.contract("D2")
def test_command_without_reserved_space_is_detected():
    node = Node()
    with pytest.raises(InvariantError, match="D2: the command at entry 1 grows the log"):
        node.write(1, entry(1, size=max(SEGMENT_BYTES)))


def test_snapshots_are_saved_read_received_and_installed():
    node = grown()
    newest = node.disk.snapshots[-1][0]
    assert b"".join(node.disk.read_snapshot(newest)) == b"state"
    node.disk.read_chunk(ChunkRequest("n2", 1, newest, 3, 100))
    (read,) = node.run()
    assert (read.data, read.last) == (b"te", True)
    other = Snapshot(90, 2, 7, CONFIGURATION)
    fingerprint = extended(EMPTY, b"x" * 100)
    for offset in (0, 50):
        node.disk.receive_chunk(SnapshotChunk("n2", 2, other, fingerprint, offset, b"x" * 50, offset == 50))
    (checked,) = node.run()
    assert (checked.snapshot, checked.fits) == (other, True)
    node.write(43, term=2, install=other)
    assert node.numbers() == [43]
    restored = node.restart()
    assert (restored.base, restored.snapshot, restored.entries) == ((90, 2), other, ())
    assert b"".join(node.disk.read_snapshot(other)) == b"x" * 100
    node.disk.read_chunk(ChunkRequest("n2", 1, Snapshot(5, 1, 5, CONFIGURATION), 0, 100))
    assert node.run()[0].data is None


@pytest.mark.contract("D1")
@pytest.mark.extended
def test_bit_rot_is_reported_or_harmless():
    seen = Counter()
    for number in range(60):
        node = grown(number % 4)
        node.restart()
        node.disk.crash()
        held = (node.disk.term, node.disk.vote, node.disk.entries[-1])
        node.disk.rot(number / 60)
        seen[node.disk.is_damaged] += 1
        if node.disk.is_damaged:
            with pytest.raises(DamagedStorage):
                node.disk.load()
        else:
            restored = node.disk.load()
            seen[restored.snapshot.index] += 1
            assert (restored.term, restored.vote, restored.entries[-1]) == held
    assert seen[True] > 10 < seen[False]
    assert seen[10] > 0 < seen[20], "an older snapshot has taken the place of the newest, with more of the log"


def with_corrupt_snapshot():
    """A stopped node whose log of ten entries was cut at its only snapshot, of entry 5."""
    node = Node()
    node.write(1, *[entry(index) for index in range(1, 11)], term=1)
    node.run()
    node.save(5)
    node.write(2, base=(5, 1))
    node.run()
    names = sorted(node.disk.files.names())
    node.disk.crash()
    node.disk.rot((next(i for i, name in enumerate(names) if name.endswith(".snap")) + 0.9) / len(names))
    return node


@pytest.mark.contract("D1")
def test_node_recovers_from_the_full_log_if_the_only_snapshot_is_corrupt():
    restored = with_corrupt_snapshot().start()

    assert (restored.base, restored.snapshot, len(restored.entries)) == ((0, 0), None, 10)


@pytest.mark.parametrize(("saved", "base"), [(3, 3), (5, 5), (8, 5)])
def test_log_that_fell_back_begins_where_it_was_cut_or_at_an_earlier_new_snapshot(saved, base):
    node = with_corrupt_snapshot()
    node.start()
    node.save(saved)

    restored = node.restart()

    assert (restored.base, restored.snapshot.index, len(restored.entries)) == ((base, 1), saved, 10 - base)


def test_crash_of_a_damaged_disk_is_no_violation():
    disk = Node().disk
    disk.crash()
    names = [name for name in disk.files.names() if disk.files.size(name)]
    disk.rot((names.index("identity") + 0.5) / len(names))
    assert disk.is_damaged
    assert disk.crash(loses_power=False) == 0


def test_reading_a_corrupt_older_snapshot_fails_the_disk():
    node = grown()
    older = node.disk.snapshots[0][0]
    name = min(name for name in node.disk.files.names() if name.endswith(".snap"))
    node.disk.files.flip(name, node.disk.files.size(name) - 20, 1)
    node.disk.read_chunk(ChunkRequest("n2", 1, older, 0, 100))
    (told,) = node.run()
    assert isinstance(told, StorageBroke)
    assert name in told.reason
    assert node.disk.has_failed


def test_formatted_disk_is_empty_and_has_a_new_incarnation():
    node = grown()
    incarnation = node.disk.incarnation
    node.disk.crash()
    node.disk.format()
    restored = node.disk.load()
    assert (restored.term, restored.entries, restored.snapshot) == (0, (), None)
    assert restored.incarnation == node.disk.incarnation != incarnation


# The check can fail


def without_sync(flush):
    return lambda log, sync: [operation for operation in flush(log, sync) if operation[0] != SYNC]


def test_checker_detects_a_reported_but_unsynced_batch_after_a_crash(monkeypatch):
    monkeypatch.setattr(StoredDisk, "_trial_crash", lambda disk, operation: None)
    monkeypatch.setattr(Log, "flush", without_sync(Log.flush))
    broken = 0
    for seed in range(8):
        node = Node(seed)
        node.write(1, entry(1), term=1)
        node.run(100_000)
        try:
            node.disk.crash()
        except InvariantError as error:
            assert error.invariant == "D5"
            assert "with 0 writes pending and recovers another end of the log: 0, expected 1" in str(error)
            broken += 1
    assert broken > 2


def test_checker_detects_a_missing_sync_without_an_actual_crash(monkeypatch):
    monkeypatch.setattr(Log, "flush", without_sync(Log.flush))
    with pytest.raises(InvariantError, match=r"D[15]: n1 "):
        for seed in range(8):
            node = Node(seed)
            for number in range(1, 10):
                node.write(number, entry(number), term=number)
                node.run(20_000)


def test_operation_on_a_missing_file_raises_instead_of_failing_the_disk(monkeypatch):
    monkeypatch.setattr(StoredDisk, "_trial_crash", lambda disk, operation: None)
    node = Node()
    monkeypatch.setattr(Log, "flush", lambda log, sync: [(SYNC, "nothing")])
    node.write(1, entry(1), term=1)
    with pytest.raises(FileNotFoundError):
        node.run()


# Whole clusters


@pytest.fixture
def found(monkeypatch):
    """Counts what the storage had to deal with whenever it recovered."""
    counts = Counter()
    recover = recovery.recover

    def watched(disk):
        recovered = recover(disk)
        newest = recovered.segments[-1].number
        counts["recoveries"] += 1
        counts["torn tail"] += recovered.torn_tail is not None
        counts["torn ballot"] += any(operation[1:2] == ("ballot",) for operation in recovered.repairs)
        counts["cut short"] += recovered.is_cut_short
        counts["several segments"] += len(recovered.segments) > 1
        counts["purged"] += recovered.segments[0].number > 1
        counts["begun segment"] += any((number_of(name) or 0) > newest for name in disk.names())
        counts["unfinished snapshot"] += any(name.endswith(snapshots.PART) for name in disk.names())
        return recovered

    monkeypatch.setattr(store, "recover", watched)
    return counts


@pytest.mark.contract("D1", "D3", "D5")
@pytest.mark.extended
def test_no_violation_on_the_real_storage(found):
    faults = Counter()
    seeds = iter(range(30))
    while not ({"crash", "torn-write", "disk-error", "disk-full", "lost-write"} <= set(faults) and all(found.values())):
        seed = next(seeds)
        result = Simulation(seed, nodes=3, seconds=6, storage="real").run()
        assert result.violation is None, result.replay
        assert result.replay.endswith(" --storage real")
        faults += result.faults


@pytest.mark.extended
def test_one_run_in_four_uses_the_real_storage():
    drawn = {seed: Simulation(seed, nodes=3, seconds=1).cluster.setting for seed in range(200)}
    assert 30 < sum(setting.storage == "real" for setting in drawn.values()) < 70
    for seed in range(5):
        sync, storage = drawn[seed].policy.text, drawn[seed].storage
        given = Simulation(seed, nodes=3, seconds=1, storage=storage, sync=sync).run()
        assert given.digest == Simulation(seed, nodes=3, seconds=1).run().digest
        other = Simulation(seed, nodes=3, seconds=1, storage="model" if storage == "real" else "real").run()
        assert other.digest != given.digest


@pytest.mark.contract("D5")
def test_cluster_recovers_from_power_loss_on_all_members():
    with Scenario(3, storage="real", snapshot_entries=10, snapshot_tail_entries=0) as cluster:
        cluster.elect()
        for _ in range(3):
            for _ in range(15):
                cluster.expect_success(cluster.propose(size=200))
            cluster.run(200)
            cluster.restart("n1", "n2", "n3")
            cluster.elect()
        assert all(cluster.host(id).disk.snapshots for id in ("n1", "n2", "n3"))


@pytest.mark.contract("D2", "N2")
@pytest.mark.parametrize("seed", range(5))
def test_member_without_snapshot_space_votes_and_catches_up_later(seed, monkeypatch):
    monkeypatch.setattr("quorate.raft.storage.store._MIN_BALLAST_BYTES", 0)
    with Scenario(3, storage="real", seed=seed, snapshot_entries=10, snapshot_tail_entries=0) as cluster:
        leader = cluster.elect("n1")
        cluster.isolate("n3")
        for _ in range(25):
            cluster.expect_success(cluster.propose(size=200))
        cluster.fill_disk("n3")
        cluster.heal()
        refused = []
        watch = cluster.node("n3").tracer
        refuse = watch.download_refused
        watch.download_refused = lambda snapshot: (refused.append(snapshot), refuse(snapshot))
        cluster.run(20 * cluster.election_timeout_ms)
        assert 2 < len(refused) <= 20, "again and again, and not all the time"
        cluster.crash(leader)
        cluster.run_until(lambda: cluster.leader() == "n2", what="n3 has voted for n2")

        cluster.make_space("n3")
        assert cluster.elect(without=["n1"]) == "n2"
        cluster.expect_success(cluster.propose(at="n2", size=200))


@pytest.mark.contract("M6")
@pytest.mark.extended
@pytest.mark.recorded_seed
def test_members_with_corrupt_disks_on_the_real_storage_are_replaced():
    def replaces_one(seed):
        faults = Simulation(seed, 3, ("crash", "bit-rot"), 15, climate="hostile", storage="real").run().check().faults
        return faults["bit-rot"] and faults["lost-disk"]

    first_seed(replaces_one, range(60), record="a corrupt disk is replaced")


@pytest.mark.extended
def test_checker_follows_a_disk_that_falls_back_from_an_unfinished_install(monkeypatch):
    fallbacks, fell_back = [], Durability.fell_back
    monkeypatch.setattr(Durability, "fell_back", lambda *args: fallbacks.append(fell_back(*args)))

    def falls_back(seed):
        """Crash a follower at a random point of an install, and corrupt the snapshot if its old log is intact."""
        with Scenario(seed=seed, storage="real", snapshot_entries=4, snapshot_tail_entries=0) as cluster:
            cluster.elect("n1")
            late = cluster.host("n3")
            cluster.isolate("n3")
            cluster.run(2 * cluster.election_timeout_ms)
            for _ in range(12):
                cluster.propose()
                cluster.run(10)
            late.disk.interrupt(RENAME, RandomSource(seed).unit(), late.crash)
            cluster.heal()
            cluster.run_until(lambda: late.actor is None, what="the crash")
            files = late.disk.files
            found = recovery.recover(files)
            if found.is_cut_short:
                snapshot = max(found.snapshots)
                names = [name for name in files.names() if files.size(name)]
                late.disk.rot((names.index(snapshot) + 0.5) / len(names))
            late.start()
        return fallbacks

    first_seed(falls_back, range(200))


@pytest.mark.parametrize(
    ("base", "snapshot", "last", "is_whole"),
    [(2, 2, 9, True), (8, 8, 9, True), (8, 4, 9, False), (8, 8, 8, False), (10, 10, 10, False)],
    ids=["older snapshot", "later base", "gap", "lost end", "beyond the end"],
)
def test_damaged_copy_is_whole_if_its_snapshot_and_log_cover_the_same_entries(base, snapshot, last, is_whole):
    def recovered(base, snapshot, last):
        entries = tuple(Entry(index, 1, NOOP, b"") for index in range(base + 1, last + 1))
        newest = Snapshot(snapshot, 1, 0, Configuration(("n1",)))
        return SimpleNamespace(restored=Restored(1, None, entries, (base, 1), newest), last=last)

    assert closed_copy.is_whole(recovered(base, snapshot, last), recovered(4, 8, 9)) == is_whole
