"""Writes are done inline only when the disk is faster than a handoff to the disk thread."""

import errno
import os
import random
import threading
import time
from types import SimpleNamespace

import gevent
import pytest

from quorate.actors.storage.directory import (
    ALONE_S,
    MAX_QUICK_WRITES,
    QUICK_S,
    QUICK_WRITES,
    STALL_S,
    DirectoryStorage,
    DiskLatency,
)
from quorate.actors.storage.policy import ALWAYS, NEVER, SyncPolicy
from quorate.actors.storage.space import SMALL_BYTES
from quorate.raft.driver.actor import Persisted, StorageBroke
from quorate.raft.entries import COMMAND, Entry
from quorate.raft.ready import Write
from quorate.system import files
from tests.support.waiting import T, until

pytestmark = pytest.mark.real_time  # its disks take their time in threads

SLOW_S = (ALONE_S + STALL_S) / 2  # too slow for an inline write, but no stall
DAY_US = 86_400_000_000


class Member:
    """A storage, and what a node would know of it.

    The storage times its writes by a clock that only `takes_s` advances, because a real sync may stall at any moment.
    """

    def __init__(self, folder, monkeypatch, may_wait=True, policy=ALWAYS):
        self.takes_s = 0.0  # how long a sync takes
        self.error = None  # with which one fails
        self.at_once = []  # of each write, whether it was done at once
        self.durable = set()
        self.broke = []
        self._number = self.last = 0
        self._now_s = 0.0
        sync = files.sync

        def slow_sync(file):
            self._now_s += self.takes_s
            time.sleep(self.takes_s)
            if self.error is not None:
                raise OSError(self.error, os.strerror(self.error))
            sync(file)

        monkeypatch.setattr(files, "sync", slow_sync)
        monkeypatch.setattr("quorate.actors.storage.directory.time", SimpleNamespace(perf_counter=lambda: self._now_s))
        monkeypatch.setattr("quorate.actors.storage.directory.AVERAGED_WRITES", 1)  # so that one slow write is enough
        # These periodic jobs occupy the disk thread, and no write is inline while it is busy.
        monkeypatch.setattr("quorate.actors.storage.directory.CHECK_US", DAY_US)
        monkeypatch.setattr("quorate.actors.storage.batches.IDLE_US", DAY_US)
        self.storage = DirectoryStorage(folder, "n1", policy=policy, may_wait=may_wait)
        self.storage.load()
        self.storage.open(self)

    def tell(self, message):
        if isinstance(message, Persisted):
            self.durable.add(message.number)
        elif isinstance(message, StorageBroke):
            self.broke.append(message.reason)

    def write(self, size=50, entries=1):
        self._number += 1
        term = 1 if self._number == 1 else None
        added = tuple(Entry(self.last + 1 + i, 1, COMMAND, b"x" * size, 0) for i in range(entries))
        self.last += entries
        done = self.storage.write(Write(self._number, term, None, added))
        self.at_once.append(done)
        if done:
            assert self.durable == set(range(1, self._number)), "all before it must be durable, and reported"
            self.durable.add(self._number)

    def settle(self):
        until(lambda: self.durable == set(range(1, self._number + 1)))

    def warm_up(self):
        while not (self.at_once and self.at_once[-1]):
            self.write()
            self.settle()

    def found(self):
        """The index of the last entry that a node would find if the power failed now."""
        return DirectoryStorage.load(self.storage).entries[-1].index


@pytest.fixture
def member(tmp_path, monkeypatch):
    member = Member(tmp_path / "data", monkeypatch)
    yield member
    member.storage.release()


def test_disk_is_classified_as_fast_or_slow_by_recent_write_latency():
    latency = DiskLatency()
    for _ in range(QUICK_WRITES):
        assert not latency.is_quick
        latency.record(QUICK_S / 2)
    for _ in range(100):
        latency.record(3 * QUICK_S)
        assert latency.is_quick, "one in ten takes longer by chance"
        for _ in range(9):
            latency.record(QUICK_S / 2)

    for _ in range(5):
        latency.record(3 * QUICK_S)

    assert not latency.is_quick


def test_slightly_slow_disk_never_counts_as_fast():
    latency = DiskLatency()
    for _ in range(1000):
        latency.record(1.4 * QUICK_S)
        assert not latency.is_quick


def quick_writes_wanted(latency):
    for number in range(MAX_QUICK_WRITES + 1):
        if latency.is_quick:
            return number
        latency.record(0.0)
    raise AssertionError("it is never quick")


def test_occasional_disk_stall_disables_inline_writes_for_a_long_time():
    latency = DiskLatency()
    wanted = []
    for _ in range(14):
        latency.record(STALL_S)
        wanted.append(quick_writes_wanted(latency))
    assert wanted == [min(QUICK_WRITES * 2 ** (number + 1), MAX_QUICK_WRITES) for number in range(14)]

    for _ in range(16 * MAX_QUICK_WRITES):
        latency.record(0.0)
        assert latency.is_quick
    latency.record(QUICK_S * 2)
    assert quick_writes_wanted(latency) < MAX_QUICK_WRITES


def test_stall_every_hundred_writes_blocks_the_loop_only_twice():
    latency = DiskLatency()
    met = 0
    for number in range(20_000):
        stalls = number % 100 == 99
        met += stalls and latency.is_quick
        latency.record(STALL_S if stalls else 0.0)
    assert met == 2


def test_fast_disk_soon_gets_inline_writes(member):
    member.warm_up()

    assert len(member.at_once) == QUICK_WRITES + 1
    for _ in range(10):
        member.write()
    assert all(member.at_once[-10:])
    assert member.found() == member.last


def test_only_small_writes_are_inline(member):
    member.warm_up()

    member.write(SMALL_BYTES + 1)
    assert not member.at_once[-1]
    member.settle()
    member.write()
    assert member.at_once[-1]
    assert member.found() == member.last


def test_no_inline_writes_when_the_loop_is_shared_with_other_members(tmp_path, monkeypatch):
    member = Member(tmp_path / "data", monkeypatch, may_wait=False)
    for _ in range(2 * QUICK_WRITES):
        member.write()
        member.settle()
    assert not any(member.at_once)
    member.storage.release()


@pytest.mark.contract("D6")
@pytest.mark.parametrize("policy", [NEVER, SyncPolicy("interval(60000)", 60_000)], ids=["never", "interval"])
def test_inline_writes_leave_all_syncs_to_the_disk_thread(tmp_path, monkeypatch, policy):
    member = Member(tmp_path / "data", monkeypatch, policy=policy)
    member.warm_up()
    member.error = errno.EIO  # of any sync
    member.write()
    assert member.at_once[-1]

    member.error = None
    member.last -= 1  # a truncation is always synced
    member.write()
    assert not member.at_once[-1]
    member.settle()
    assert not member.broke
    member.storage.release()


def test_slow_disk_never_blocks_the_loop(member, monkeypatch):
    member.takes_s = SLOW_S
    write_returned = threading.Event()
    sync, waits = files.sync, []

    def sync_once_write_has_returned(file):
        waits.append(write_returned.wait(10))
        sync(file)

    monkeypatch.setattr(files, "sync", sync_once_write_has_returned)
    for _ in range(2 * QUICK_WRITES):
        write_returned.clear()
        member.write()
        write_returned.set()
        member.settle()
        assert set(waits) == {True}, "write() waited for a sync"
    assert not any(member.at_once)


def test_single_entry_write_tolerates_higher_inline_latency(member):
    member.warm_up()
    member.takes_s = (QUICK_S + ALONE_S) / 2
    member.write()
    member.write(entries=2)
    member.settle()
    member.write()

    assert member.at_once[-3:] == [True, False, True]
    assert member.found() == member.last


def test_one_slow_inline_write_moves_writes_back_to_the_disk_thread(member):
    member.warm_up()
    member.takes_s = SLOW_S
    member.write()
    assert member.at_once[-1], "nobody could know"
    member.takes_s = 0.0

    for _ in range(QUICK_WRITES):
        member.write()
        assert not member.at_once[-1]
        member.settle()
    member.write()
    assert member.at_once[-1]


@pytest.mark.parametrize("seed", range(5))
def test_threaded_and_inline_writes_stay_in_order(member, seed):
    chance = random.Random(seed)
    member.warm_up()
    for _ in range(300):
        if chance.random() < 0.03:
            member.takes_s = chance.choice((0.0, 0.0, SLOW_S))
            # As if the disk had become quick at any moment, whatever is under way.
            member.storage._latency_alone = DiskLatency(alone=True)
            member.storage._latency_alone._quick_writes = chance.choice((0, QUICK_WRITES))
        member.write()
        if chance.random() < 0.4:
            gevent.sleep(chance.choice((0, 0, 0.001)))
        if chance.random() < 0.1:
            member.settle()  # or a stalled disk would get every write in its queue
    member.takes_s = 0.0
    member.settle()

    assert 5 < sum(member.at_once) < 300
    assert member.found() == member.last


def test_inline_write_does_not_overtake_a_queued_write(member):
    member.write()
    member.write()
    until(lambda: member.storage._worker._finished, sleep=time.sleep)  # without a turn of the loop
    # The loop may hear of the first one before it begins the batch of the second.
    member.storage._worker._report()
    assert member.durable == {1}
    assert member.storage._worker.is_idle
    member.storage._latency_alone._quick_writes = QUICK_WRITES

    member.write()
    member.settle()

    assert not any(member.at_once)
    assert member.found() == 3


def test_next_batch_is_submitted_before_the_node_handles_a_completion(tmp_path, monkeypatch):
    happened = []
    member = Member(tmp_path / "data", monkeypatch, may_wait=False)
    member.write()  # stores the term too; each later batch takes one sync
    member.settle()
    batches = member.storage._batches
    flush, tidy = batches.flush, batches._maintain
    monkeypatch.setattr(batches, "flush", lambda: (happened.append("flush"), flush()))
    monkeypatch.setattr(batches, "_maintain", lambda: (happened.append("tidy"), tidy()))

    def tell(message):
        if isinstance(message, Persisted):
            member.durable.add(message.number)
            if message.number == 2:
                # As a mailbox does, which has its actor take a turn soon.
                gevent.get_hub().loop.run_callback(happened.append, "turn")

    member.tell = tell
    permits = threading.Semaphore(0)
    sync = files.sync

    def sync_when_permitted(file):
        assert permits.acquire(timeout=T)
        sync(file)

    monkeypatch.setattr(files, "sync", sync_when_permitted)
    member.write()  # for the thread
    member.write()  # queued behind it
    until(lambda: not batches.waiting)
    member.write()  # waits for the next batch
    del happened[:]
    permits.release()
    until(lambda: "tidy" in happened)
    permits.release(2)
    member.settle()

    assert happened[:3] == ["flush", "turn", "tidy"]
    member.storage.release()


@pytest.mark.contract("D2")
def test_no_write_is_attempted_after_a_failure(member):
    member.warm_up()
    member.storage.store._log.has_spare = False  # so that there is something to reserve
    member.write()
    member.error = errno.EIO
    member.write()
    gevent.sleep(0.05)

    assert member.at_once[-2:] == [True, False]
    assert member.broke == ["the disk failed: Input/output error"]


@pytest.mark.contract("D2")
def test_no_write_follows_a_failed_inline_write(member):
    member.warm_up()
    member.error = errno.EIO

    member.write()
    member.write()
    gevent.sleep(0.05)

    assert member.at_once[-2:] == [False, False]
    assert member.broke[0] == "the disk failed: Input/output error"
    assert len(member.durable) == len(member.at_once) - 2
