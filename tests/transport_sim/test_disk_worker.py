"""The simulated I/O thread of a data directory."""

from quorate.raft.storage.disk import SYNC
from quorate.transport_sim.world.disk_worker import DiskWorker, Job
from quorate.transport_sim.world.scheduler import Scheduler


def test_job_started_on_a_slow_disk_speeds_up_once_the_disk_heals():
    scheduler, done_us, executed = Scheduler(), [], []
    sync_us = 1_000_000
    worker = DiskWorker(scheduler, lambda kind: sync_us, executed.append, executed.append)
    operations = [(SYNC, name) for name in "abcd"]
    worker.do(Job(operations, lambda: done_us.append(scheduler.now_us)))
    scheduler.run_until(500_000)

    sync_us = 100
    worker.retime()
    scheduler.run_until(10_000_000)

    assert done_us == [500_400]
    assert executed == operations
