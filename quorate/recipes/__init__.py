"""Locks, semaphores, elections, counters and barriers for programs that share a cluster.

    from quorate.recipes import Lock

    with Lock(client, "printer") as lock:
        printer.print(page, fence=lock.token)

They use only the public calls of the key-value store, so they work with `LocalCluster` and with `Client`.
Waiting uses watches, never polling. `docs/recipes.md` describes what each recipe guarantees. Start reading the code at
`wait_queue.py`.
"""

from .barrier import AsyncBarrier, Barrier
from .counter import AsyncCounter, Counter
from .election import AsyncElection, Election, Leader
from .errors import AlreadyHeld, NotANumber, NotHeld, PlaceLost
from .lock import AsyncLock, AsyncSemaphore, Lock, Semaphore

__all__ = [
    "AlreadyHeld",
    "AsyncBarrier",
    "AsyncCounter",
    "AsyncElection",
    "AsyncLock",
    "AsyncSemaphore",
    "Barrier",
    "Counter",
    "Election",
    "Leader",
    "Lock",
    "NotANumber",
    "NotHeld",
    "PlaceLost",
    "Semaphore",
]
