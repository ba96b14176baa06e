"""Failed tasks, which stay in their queue as dead letters, so that they can be seen and run again.

Nobody may ever look at them, and a task that fails on every request must not fill its queue or the store. So the oldest
of those that have run make room for new ones. A task that has never run to its end stays, like any dead letter.
"""

from __future__ import annotations

import re

from quorate.actors.log import logger
from quorate.actors.runtime.loop import run
from quorate.client.store.calls import KeyValueCalls
from quorate.queues import operations
from quorate.queues.failures import one_line
from quorate.queues.stored import Record, StoredJobs

OVERHEAD_BYTES = 1000  # about what the keys of a dead letter take, besides its value
PAGE_SIZE = 16
TIMEOUT_S = 5.0

_HAS_RUN = re.compile(r"[\w.]+ raised ")


def verdict(path: str, error: BaseException, *, has_run: bool) -> str:
    """Return the error of a task's dead letter."""
    return f"{path} {'raised' if has_run else 'was given up:'} {one_line(error)}"


def make_room(calls: KeyValueCalls, name: str, limit: int, size_bytes: int) -> None:
    """Prepare for a dead letter of this size. Dead letters may take half of the queue's limit."""
    jobs = StoredJobs(calls._async, name)
    count = run(operations.dead_count(jobs, TIMEOUT_S))
    wanted_bytes = size_bytes if _crowd_the_store(calls, count * (size_bytes + OVERHEAD_BYTES)) else 0
    items = calls.scan(jobs.key("dead/"), page_size=PAGE_SIZE)
    while count >= limit // 2 or wanted_bytes > 0:
        oldest = next((each for each in map(Record.of, items) if _HAS_RUN.match(each.error)), None)
        if oldest is None:
            return
        freed_bytes = len(run(jobs.value(oldest.id, TIMEOUT_S)))
        if run(jobs.discard_dead(oldest.id, TIMEOUT_S)):  # unless another worker has
            count -= 1
            wanted_bytes -= freed_bytes
            logger.warning(
                "discarded the failed task {} of the queue {!r}, to make room for a newer one", oldest.id, name
            )


def _crowd_the_store(calls: KeyValueCalls, estimate_bytes: int) -> bool:
    """Whether the store is over half full, and dead letters of about this size take over an eighth of it."""
    usage = calls.usage()
    return usage.quota is not None and usage.bytes > usage.quota // 2 and estimate_bytes > usage.quota // 8
