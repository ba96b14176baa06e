"""Does a `take` cost more from a long queue? Run `python -m bench.backlog [JOBS]`.

Two clusters of one member run in this process, in memory. Their rounds are interleaved, so that noise hits both alike.
"""

from __future__ import annotations

import sys
import time
from statistics import median

from gevent.pool import Pool

from quorate import LocalCluster, Queue

SHORT, LONG = 100, 100_000
ROUNDS = 1000
PRODUCERS = 200


def filled(cluster: LocalCluster, jobs: int) -> Queue[int]:
    """Return a queue with this many waiting jobs."""
    queue = Queue(cluster, "bench", int, limit=10 * jobs)
    Pool(PRODUCERS).map(lambda number: queue.put(number, timeout=60), range(jobs))
    return queue


def take_ms(queue: Queue[int]) -> float:
    """Return the CPU time to take and finish a job. Putting it back is not counted."""
    began_s = time.process_time()
    with queue.take() as job:
        pass
    spent_s = time.process_time() - began_s
    queue.put(job.value)
    return 1000 * spent_s


def main(jobs: int = LONG) -> None:
    """Print both costs, and fail if the long queue's is more than twice the short one's."""
    with LocalCluster(1) as one, LocalCluster(1) as other:
        short, long = filled(one, SHORT), filled(other, jobs)
        rounds = [(take_ms(short), take_ms(long)) for _ in range(ROUNDS)]
    short_ms, long_ms = map(median, zip(*rounds, strict=True))
    print(f"median CPU time of a take: {short_ms:.2f} ms from {SHORT} jobs, {long_ms:.2f} ms from {jobs:,}")
    sys.exit(long_ms > 2 * short_ms)


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))
