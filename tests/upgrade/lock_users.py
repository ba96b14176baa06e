"""A process that acquires locks and permits under any release: lock_users.py ENDPOINT

It fails if there are more concurrent holders than allowed. This file may use only APIs that earlier releases have too.
"""

import sys

import gevent

from quorate import Client
from quorate.recipes import Counter, Lock, Semaphore

GREENLETS = 3
TURNS = 5
PERMITS = 2
T = 60.0


def work(client):
    inside = Counter(client, "inside")
    for _ in range(TURNS):
        with Lock(client, "shared", ttl=60):
            found = int(client.get("sum", T) or 0)
            gevent.sleep(0.002)
            client.put("sum", str(found + 1), timeout=T)
        with Semaphore(client, "permits", PERMITS, ttl=60):
            assert inside.add(1, T) <= PERMITS
            gevent.sleep(0.002)
            inside.add(-1, T)


if __name__ == "__main__":
    with Client(sys.argv[1]) as client:
        gevent.joinall([gevent.spawn(work, client) for _ in range(GREENLETS)], raise_error=True)
