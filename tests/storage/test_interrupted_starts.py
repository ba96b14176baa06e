"""Workloads in which a kill or a failed sync can interrupt any operation, especially during startup."""

import os

import pytest

from quorate.raft.entries import NOOP, Entry
from quorate.raft.ready import Write
from quorate.raft.storage.disk import SYNC, perform
from quorate.raft.storage.recovery import recover
from quorate.raft.storage.scan import SegmentScan
from quorate.raft.storage.segment import HEADER_BYTES, file_name, number_of, read_header
from quorate.raft.storage.store import Store, create, exists
from quorate.transport_sim.world.faulty_disk import FaultyDisk
from quorate.transport_sim.world.rng import RandomSource
from tests.storage.life import IDENTITY, SEGMENT_BYTES, Life, seen, view

SEED = int(os.environ.get("QUORATE_CRASH_SEED", "0"))
LIVES = 150
RUNS = 10


class StopsError(Exception):
    """The process ends."""


class Machine:
    """A disk, and what goes wrong around it."""

    def __init__(self, seed):
        self.rng = RandomSource(seed)
        self.disk = FaultyDisk()
        self.stops = 0

    def stop_within(self, operations):
        """Let the process end within so many operations: at one of them, or because a sync fails."""
        rng, disk = self.rng, self.disk
        left = rng.between(1, operations)
        kind = rng.pick(("killed", "without power", "failed sync"))

        def count(operation):
            nonlocal left
            left -= 1
            if left > 0 or (kind == "failed sync" and operation[0] != SYNC):
                return
            disk.before = lambda operation: None
            if kind == "failed sync":
                disk.fail_to_sync(operation[1], rng)
            elif kind == "without power":
                self.lose_power()
            raise StopsError

        disk.before = count

    def lose_power(self):
        self.disk.crash(self.rng, self.rng.pick((0.0, 0.5, 1.0)), self.rng.happens(0.3))

    def forget_soon(self):
        """Let the cache forget something when a start has read everything, and begins to write."""
        then = self.disk.before

        def forget(operation):
            self.disk.before = then
            for name in self.disk.names():
                self.disk.drop_cache(name, self.rng.pick((0.0, self.rng.unit())))
            then(operation)

        self.disk.before = forget

    def start(self, is_made=True):
        """Start until nothing gets in the way."""
        while True:
            self.disk.before = lambda operation: None
            if self.rng.happens(0.5):
                self.stop_within(14 if is_made else 24)
            if self.rng.happens(0.3) and is_made:
                self.forget_soon()
            try:
                if not is_made and not exists(self.disk):
                    create(self.disk, IDENTITY, SEGMENT_BYTES)
                store = Store(self.disk, SEGMENT_BYTES)
                self.disk.before = lambda operation: None
                return store
            except StopsError:
                self.stops += 1


def check_earlier_programs(disk):
    """They take a segment to end where its last intact batch does; the next one must agree, and nothing lie between."""
    numbers = sorted(number for number in map(number_of, disk.names()) if number is not None)
    headers = [read_header(disk.read(file_name(number), 0, HEADER_BYTES), file_name(number)) for number in numbers]
    for number, header, following in zip(numbers, headers, headers[1:], strict=False):
        scan = SegmentScan(disk, number, IDENTITY.incarnation, header.chain)
        for _ in scan.batches():
            pass
        assert (scan.end, scan.tail, scan.chain) == (following.previous_end, following.previous_end, following.chain)


@pytest.mark.contract("D1", "D2", "D3", "D5")
@pytest.mark.long
def test_restart_after_any_interruption_finds_all_acknowledged_writes():
    stops = 0
    for seed in range(SEED, SEED + LIVES):
        machine = Machine(seed)
        disk, rng = machine.disk, machine.rng
        store = machine.start(is_made=False)
        life = Life(seed, disk, store)
        for run in range(RUNS):
            machine.stop_within(rng.pick((10, 60)))
            try:
                for _ in range(rng.between(0, 10)):
                    life.step()
                if rng.happens(0.5):
                    perform(disk, life.store.close())
            except StopsError:
                machine.stops += 1
            disk.before = lambda operation: None
            if rng.happens(0.3):
                machine.lose_power()

            store = machine.start()
            matching = [stored for stored in life.possible if seen(stored) == view(store)]
            assert matching, f"seed {seed}, run {run}"
            life.go_on(store, matching[-1])
            rebooted = disk.copy()
            rebooted.crash(rng, 1.0)
            check_earlier_programs(rebooted)
        stops += machine.stops
    assert stops > 10 * LIVES


def append(disk, store, index, size, sync=True):
    perform(disk, store.write([Write(index, 1, None, (Entry(index, 1, NOOP, bytes([index]) * size),))], sync)[0])


@pytest.mark.contract("D1", "D2")
def test_writes_stay_durable_after_torn_tail_cleanup_fails_on_a_full_disk():
    torn = 0
    for seed in range(40):
        disk, rng = FaultyDisk(), RandomSource(seed)
        create(disk, IDENTITY, SEGMENT_BYTES)
        store = Store(disk, SEGMENT_BYTES)
        append(disk, store, 1, 100)
        append(disk, store, 2, 3_000, sync=False)
        disk.crash(rng, 0.2)

        def fail(operation, disk=disk, rng=rng):
            if operation == (SYNC, file_name(1)):
                disk.before = lambda operation: None
                disk.fail_to_sync(operation[1], rng)
                raise StopsError

        torn += recover(disk).torn_tail is not None
        disk.before = fail
        disk.capacity = disk.used
        with pytest.raises(StopsError):
            Store(disk, SEGMENT_BYTES)
        disk.capacity = None

        store = Store(disk, SEGMENT_BYTES)
        append(disk, store, 2, 2_000)
        disk.crash(rng, 0.0)
        assert Store(disk, SEGMENT_BYTES).recovered.last == 2, f"seed {seed}"
    assert torn > 20
