"""Workers that share a lock, and candidates that elect a leader, on an in-process cluster or a real one:

python examples/lock_and_election.py [HOST:PORT,HOST:PORT,...]
"""

import sys

import gevent

from quorate import Client, Election, LocalCluster, Lock


def connect():
    return Client(sys.argv[1]) if sys.argv[1:] else LocalCluster(3)


def work(cluster, name, printed):
    """Print two lines without interleaving with other workers. A real printer would reject stale fencing tokens."""
    with Lock(cluster, "example/printer", owner=name) as lock:
        print(f"{name} has the printer")
        printed.append(lock.token)
        gevent.sleep(0.05)
        print(f"{name} gives it back")


def main():
    with connect() as cluster:
        cluster.put("example/started", "yes", timeout=30)
        printed = []
        gevent.joinall([gevent.spawn(work, cluster, name, printed) for name in ("ann", "bob", "cid")], raise_error=True)
        print(f"each token was greater than the one before: {printed == sorted(printed)}")

        # Here the leader resigns. If it crashed instead, the next candidate would take over once the TTL expired.
        ann, bob = (Election(cluster, "example/scheduler", ttl=2) for _ in range(2))
        ann.campaign("ann")
        waiting = gevent.spawn(bob.campaign, "bob")
        print(f"{ann.leader().value.decode()} leads")
        ann.resign()
        waiting.get()
        print(f"{ann.leader().value.decode()} leads")
        bob.resign()


if __name__ == "__main__":
    main()
