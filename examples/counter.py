"""Four greenlets add to one counter while the leader is killed. Each addition counts exactly once."""

import gevent

from quorate import Counter, LocalCluster


def add(cluster, times):
    counter = Counter(cluster, "visits")
    for _ in range(times):
        counter.add(timeout=30)


def main():
    with LocalCluster(3) as cluster:
        adding = [gevent.spawn(add, cluster, 25) for _ in range(4)]
        counter = Counter(cluster, "visits")
        while counter.value(timeout=30) < 20:
            gevent.sleep(0.01)
        leader = cluster.wait_for_leader()
        cluster.kill(leader)
        print(f"{leader} was the leader, and is killed")
        gevent.joinall(adding, raise_error=True)
        print(f"4 times 25 additions make {counter.value()}")


if __name__ == "__main__":
    main()
