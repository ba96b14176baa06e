"""Locks, semaphores, elections, counters and barriers for processes that share a cluster.

    from quorate import Lock

    with Lock(client, "printer") as lock:
        printer.print(page, fence=lock.token)

They are built on the public key-value calls, so they work with `Client` and `LocalCluster` alike, and they wait with
watches. `docs/recipes.md` states their guarantees. Start reading the code at `wait_queue.py`.
"""
