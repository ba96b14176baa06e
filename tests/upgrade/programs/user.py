"""A client that stores data, and reads it back, under any release: user.py ENDPOINTS PART...

The parts are what the cluster has: `store`, `catalog` and `jobs`. Each line of standard input is a JSON list: a method
of `User` and its arguments. Each result is a line of JSON.
"""

import json
import sys
from contextlib import suppress

try:
    from quorate import Client
except ImportError:
    from transport_zmq import Client  # the first release

T = 600.0  # the test has its own timeouts
HOUR = 3600
QUEUE = {"attempts": 2, "backoff": 0, "ttl": HOUR, "limit": 6}


class User:
    def __init__(self, endpoints, *parts):
        self._parts = parts
        self._running = []
        if "catalog" in parts:
            import catalog

            self._item = catalog.ITEM
            self._catalog = catalog.Catalog.client(endpoints)
            self._client = Client(endpoints, machine=catalog.Catalog)
        else:
            self._client = Client(endpoints)

    def write(self, name):
        """Make one write, whose entry holds the name."""
        if "catalog" in self._parts:
            self._catalog.add(name, self._item, timeout=T)
        else:
            self._client.put(name, "written", timeout=T)

    def fill(self):
        """Store something of every kind, and return the ids of the lease and the jobs."""
        for number in range(15):
            self.write(f"item {number}")
        ids = {}
        if "store" in self._parts:
            ids["lease"] = self._fill_store()
        if "jobs" in self._parts:
            ids |= self._fill_queue()
        return ids

    def contents(self):
        """Return the user's keys and the typed state."""
        found = {}
        if "store" in self._parts:
            page = self._client.prefix("", timeout=T)
            assert page.next_key is None
            items = [item for item in page.items if not item.key.startswith(b"quorate/")]
            found["store"] = {item.key.decode(): [item.value.hex(), item.revision, item.lease] for item in items}
        if "catalog" in self._parts:
            items, history = self._catalog.contents(timeout=T)
            assert history == list(items.values()) == [self._item] * len(items)
            found["catalog"] = list(items)
        return found

    def _fill_store(self):
        client = self._client
        for key in ("kept", "deleted", "swapped", "put in a batch", "deleted in a batch"):
            client.put(key, "first", timeout=T)
        client.put("ä", bytes(range(256)), timeout=T)
        client.delete("deleted", T)
        assert client.cas("swapped", "first", "second", T)
        with client.batch() as batch:
            batch.put("put in a batch", "second")
            batch.delete("deleted in a batch")
        lease = client.grant(HOUR, T)
        client.put("leased", "here", timeout=T, lease=lease)
        return lease.id

    def _fill_queue(self):
        """Leave a job in every state. Its value names the state."""
        from quorate import Queue

        def queue(**changes):
            return Queue(self._client, "mail", str, **QUEUE | changes)

        ids = {}
        for state, changes in (("dead", {"attempts": 1}), ("retried", {"backoff": HOUR})):
            ids[state] = queue().put(state, timeout=T)
            with suppress(ValueError), queue(**changes).take(T):
                raise ValueError("on purpose")
        for state, changes in (("running", {}), ("abandoned", {"ttl": 2})):
            ids[state] = queue().put(state, timeout=T)
            self._running.append(queue(**changes).take(T))
            assert self._running[-1].__enter__().value == state
        ids["waiting"] = queue().put("waiting", timeout=T)
        ids["delayed"] = queue().put("delayed", delay=HOUR, timeout=T)
        return ids


if __name__ == "__main__":
    user = User(*sys.argv[1:])
    for line in sys.stdin:
        method, *arguments = json.loads(line)
        print(json.dumps(getattr(user, method)(*arguments)), flush=True)
