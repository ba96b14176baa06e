"""State machines are restored without blocking the event loop (contract N7)."""

import time

import gevent
import pytest

from quorate import Config, KeyValue, LocalCluster
from quorate.actors.runtime.slices import SLICE_S
from quorate.actors.supervision.restorer import SMALL_BYTES, GeventRestorer
from quorate.raft.driver.snapshot_schedule import SnapshotScheduler
from quorate.raft.events.observer import RestoreProgress
from tests.support.local_clusters import contents, level, others
from tests.support.waiting import T, until

pytestmark = pytest.mark.real_time  # machines that compute block the thread

CHUNKS = [b"%d" % number for number in range(20)]


class Plain:
    """What a user's machine has, and no more."""

    def __init__(self, error=None):
        self.taken = []
        self.left = None
        self._error = error

    def restore(self, chunks):
        try:
            for chunk in chunks:
                time.sleep(2 * SLICE_S)  # it computes: nobody else has the loop
                self.taken.append(chunk)
        except BaseException as problem:
            self.left = problem
            raise
        if self._error is not None:
            raise self._error


def others_turns(machine):
    """Count how often a timer rings until the machine has all its chunks."""
    turns = 0
    while len(machine.taken) < len(CHUNKS):
        gevent.sleep(SLICE_S / 10)
        turns += 1
    return turns


@pytest.mark.contract("N7")
def test_restore_yields_to_the_loop_between_chunks():
    machine, told = Plain(), []
    assert not GeventRestorer(told.append).restore(machine, iter(CHUNKS), None)

    assert others_turns(machine) >= len(CHUNKS) - 1
    until(lambda: told)

    assert machine.taken == CHUNKS
    assert [message.error for message in told] == [None]


def test_small_snapshot_is_restored_in_one_step():
    machine, told = Plain(), []
    assert GeventRestorer(told.append).restore(machine, iter(CHUNKS), SMALL_BYTES)
    assert (machine.taken, told) == (CHUNKS, [])


def test_machine_error_during_restore_is_reported():
    error, told = ValueError("no state"), []
    GeventRestorer(told.append).restore(Plain(error), iter(CHUNKS), None)
    until(lambda: told)
    assert [message.error for message in told] == [error]


def test_cancelled_restore_is_fed_no_more_chunks():
    machine, told = Plain(), []
    restorer = GeventRestorer(told.append)
    restorer.restore(machine, iter(CHUNKS), None)
    until(lambda: machine.taken)
    restorer.close()
    until(lambda: machine.left is not None)
    assert isinstance(machine.left, gevent.GreenletExit)
    assert len(machine.taken) < len(CHUNKS)
    assert not told


class Slow(KeyValue):
    """A store that takes its time for each chunk."""

    def restore(self, chunks):
        KeyValue.restore(self, slowly(chunks))


def slowly(chunks):
    for chunk in chunks:
        time.sleep(2 * SLICE_S)
        yield chunk


@pytest.mark.contract("N6", "N7")
@pytest.mark.parametrize("on_disk", [True, False], ids=["directory", "memory"])
def test_member_reports_restore_progress_and_completes(on_disk, tmp_path):
    events = []
    config = Config(snapshot_entries=50, snapshot_tail_entries=5)
    directory = tmp_path if on_disk else None
    with LocalCluster(3, machine=Slow, config=config, directory=directory, watch=events.append) as cluster:
        away = others(cluster, cluster.wait_for_leader(T))[0]
        cluster.kill(away)
        for number in range(60):
            cluster.put(f"key {number}", b"%d" % number * 10_000, timeout=T)
        # Until the others have stored their snapshots, the member could catch up from their logs.
        until(lambda: all(each.raft.first_index > 20 for each in cluster.status() if each.running))
        for _ in ("it is sent a snapshot", "it starts from its own"):
            events.clear()
            cluster.restart(away)
            until(lambda: level(cluster))

            told = [event for event in events if isinstance(event, RestoreProgress) and event.node == away]
            shares = [event.taken_bytes / event.size_bytes for event in told]
            assert shares == sorted(shares)
            assert (shares[0], shares[-1]) == (0, 1)
            assert 5 <= len(shares) <= 12
            first, second, third = contents(cluster)
            assert first == second == third
            assert len(first) == 60
            cluster.kill(away)


class Eager(Slow):
    def snapshot(self):
        return list(super().snapshot())


@pytest.mark.contract("N9", "N10")
@pytest.mark.parametrize(("machine", "may_block"), [(Slow, False), (Eager, True)])
def test_long_restore_predicts_a_blocking_snapshot_except_for_the_stores_own(machine, may_block, monkeypatch):
    predictions = []
    monkeypatch.setattr(SnapshotScheduler, "expect", lambda _, milliseconds: predictions.append(milliseconds))
    with LocalCluster(1, machine=machine, config=Config(snapshot_entries=20, snapshot_tail_entries=1)) as cluster:
        while cluster.status()[0].raft.first_index < 10:
            cluster.put("key", bytes(SMALL_BYTES), timeout=T)
        cluster.kill("n1")
        cluster.restart("n1")
        cluster.get("key", T)

    assert bool(predictions) == may_block
