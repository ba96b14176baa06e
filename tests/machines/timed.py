"""A store at feature level 8 with its two clocks, and a twin that is restored from a snapshot before every step."""

from quorate.raft.machines import kv_commands, kv_transactions
from quorate.raft.machines.kv import KeyValue

WALL_MS = 1_800_000_000_000
DAY_MS = 86_400_000


class Timed:
    """Args: `has_twin`, whether to check each step against the twin, which is slow for a large store."""

    def __init__(self, has_twin=True, knows_time=True):
        self.store = KeyValue()
        self.now_ms = 1000
        self.term = 0
        self._has_twin = has_twin
        self.wait(0)
        if knows_time:
            self.set_time(0)

    def set_time(self, earliest_ms, latest_ms=None):
        """Begin a term in which the wall clock has gained this much on log time."""
        self.term += 1
        bounds = WALL_MS + earliest_ms, WALL_MS + (earliest_ms if latest_ms is None else latest_ms)
        self._step(lambda store: store.__quorate_time__(self.term, *bounds))

    def wait(self, time_ms):
        self.now_ms += time_ms
        self._step(lambda store: None)

    def apply(self, command):
        return self._step(lambda store: store.apply(command))

    def put(self, key, value=b"", ttl_ms=0):
        put = (kv_commands.PUT_WITH_TTL, key, value, ttl_ms) if ttl_ms else (kv_commands.PUT, key, value, 0)
        return self.apply(kv_transactions.encode([], [put], []))

    def has(self, key):
        found = {store.read(kv_commands.get(key)).value is not None for store in self._with_twin()}
        assert len(found) == 1
        return found.pop()

    def _with_twin(self):
        if not self._has_twin:
            return [self.store]
        twin = KeyValue()
        twin.restore(self.store.snapshot())
        return [self.store, twin]

    def _step(self, step):
        outcomes = []
        for store in self._with_twin():
            store.__quorate_level__(8)
            store.pass_time(self.now_ms)
            outcomes.append((step(store), self._has_twin and b"".join(store.snapshot())))
        assert outcomes[0] == outcomes[-1]
        return outcomes[0][0]
