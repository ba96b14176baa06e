"""A large state stays out of garbage collections, at a bounded cost to the host. Each test has a process of its own."""

import pytest

from tests.member.host_program import run_host

pytestmark = pytest.mark.contract("H2")

SHOP = """
import gc, os, sys, time, weakref
from dataclasses import dataclass
from quorate.actors.runtime import background, collector

collector.POLL_S = 0.01
collector.WORK_S = collector.SLOW_S = collector.BLOATED_S = 0.0
collector.LARGE_REFERENCES = 30_000
collector.LARGE_SNAPSHOT_BYTES = 1

@dataclass
class Order:
    note: str

class Shop(Machine):
    orders: dict[int, Order]

    @command
    def fill(self, count: int) -> None:
        self.orders.update((number, Order(f"order {number}")) for number in range(count))

class Cycle:
    def __init__(self):
        self.parts = [self]

def tend():
    background.call(collector.COLLECTOR.tend)

def scanned(kind):
    return sum(type(each) is kind for each in gc.get_objects())

def frozen_garbage(size=0):
    cycle = Cycle()
    tend()
    cycle.parts += map(str, range(size))
    return weakref.ref(cycle)

member = Member(Shop, **SETTINGS)
member.start()
"""


def test_only_a_large_state_is_frozen_and_only_while_its_member_runs(tmp_path):
    program = """
own = [Cycle() for _ in range(50_000)]
member.calls.fill(100, timeout=30)
tend()
assert scanned(Cycle) == 50_000

gc.disable()
member.calls.fill(30_000, timeout=30)
tend()
assert scanned(Order) >= 30_000

gc.enable()
for _ in range(2):  # replacing records starts no collection of Python's own
    member.calls.fill(30_000, timeout=30)
    while scanned(Order):
        time.sleep(0.01)

import warnings
warnings.simplefilter("ignore", DeprecationWarning)  # a fork with threads
if not os.fork():
    os._exit(scanned(Cycle) != 50_000)
assert os.wait()[1] == 0

member.close()
assert scanned(Cycle) == 50_000
"""
    run_host(tmp_path, SHOP + program)


def test_frozen_garbage_is_freed_when_the_heap_outgrows_the_state_or_after_an_interval(tmp_path):
    program = """
member.calls.fill(30_000, timeout=30)
garbage = frozen_garbage()
member.calls.fill(200_000, timeout=30)
tend()
assert garbage() is not None, "a growing state is no reason for a full scan"

collector.THAW_INTERVAL_S = 0.0  # from the next scan on
frozen_garbage(2 * sys.getallocatedblocks())
tend()
assert garbage() is None

garbage = frozen_garbage()
tend()
assert garbage() is None
os._exit(0)
"""
    run_host(tmp_path, SHOP + program)


def test_state_is_frozen_during_its_restore_and_a_hosts_own_freeze_is_kept(tmp_path):
    program = """
collector.LARGE_REFERENCES = 10**9
own = Cycle()
gc.freeze()
member.calls.fill(50_000, timeout=30)
member.close()
later = Cycle()
assert scanned(Cycle) == 1

from quorate.actors.runtime import slices
slices.SLICE_S = 0.0
slices.PAUSE_S = collector.POLL_S  # so that the restore outlasts a poll on any machine
with Member(Shop, **SETTINGS) as member:
    member.calls.fill(0, timeout=30)
assert scanned(Cycle) == 0
"""
    run_host(tmp_path, "SETTINGS['stop_timeout_ms'] = 50_000" + SHOP + program)
