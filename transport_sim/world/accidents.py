"""Ways to stop a member that runs on the real storage: a power loss, a killed process, or a failed sync.

Each of these failures can also happen during recovery.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from raft.storage.disk import SYNC
from raft.storage.log import SPARE

from .rng import RandomSource

if TYPE_CHECKING:
    from .faulty_disk import FaultyDisk

MIN_POWER_LOSS_SHARE = 0.5
"""Minimum fraction of crashes that are power losses, because the real storage must be tested against torn writes."""

MAX_START = 12
"""Maximum number of disk operations before a startup is interrupted."""


def end_process(files: FaultyDisk, rng: RandomSource) -> None:
    """Kill a process while its host keeps running: unsynced data stays readable unless evicted from the cache."""
    if rng.happens(0.2):
        for name in files.names():
            files.drop_cache(name, rng.unit())


def simulate_crash(files: FaultyDisk, operation: tuple[Any, ...], rng: RandomSource) -> bool:
    """Simulate a random crash on a disk copy just before `operation`; return whether unsynced data may be lost."""
    if rng.happens(0.5):
        files.crash(rng, rng.pick((0.0, rng.unit(), 1.0)))
        if rng.happens(0.3):  # only here: after a failed sync, a full disk may lose data (contract D1)
            _fill(files, rng)
        return True
    if operation[0] == SYNC:
        files.fail_to_sync(operation[1], rng)
    end_process(files, rng)
    return bool(operation[0] == SYNC)


def _fill(files: FaultyDisk, rng: RandomSource) -> None:
    """Leave a disk as if it had been full for a while, provided that the log has the space that it then keeps back."""
    end, size, _ = files.storage.recover(files).end
    if size - end >= size // 4:
        files.capacity = rng.pick((0, files.used))
        if SPARE in files.names():
            files.delete(SPARE)


def stop_while_starting(files: FaultyDisk, segment_bytes: int, rng: RandomSource, loses_power: bool) -> None:
    """Interrupt a member's startup with a power loss, or with a failed sync if not `loses_power`."""
    left = rng.between(1, MAX_START)

    def count(operation: tuple[Any, ...]) -> None:
        nonlocal left
        left -= 1
        if left <= 0 and (loses_power or operation[0] == SYNC):
            if not loses_power:
                files.fail_to_sync(operation[1], rng)
            raise _StopsError

    files.before = count
    try:
        files.storage.Store(files, segment_bytes)
    except _StopsError:
        pass
    finally:
        files.before = lambda _: None
    if loses_power:
        files.crash(rng, rng.unit())
    else:
        end_process(files, rng)


class _StopsError(Exception):
    pass
