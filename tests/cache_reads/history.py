"""What each cache key has held, and which of that a read may return. All times are the simulator's true ones.

The order of the writes is that of the committed log, which the checker replays into a store of its own.
"""

import math
from bisect import bisect_right
from collections import defaultdict
from operator import attrgetter
from typing import NamedTuple

from quorate.django.cache import entries
from quorate.raft.machines import kv_commands, kv_leases
from quorate.raft.machines.session_commands import PLAIN, SESSION, STORE, STORE_SESSION, TIME, decode
from quorate.transport_sim.world.checker_state import InvariantError

CACHE = entries.root_of("cache", "", "")
SESSIONS = entries.root_of("sessions", "", "")
PAGE_KEYS = tuple(CACHE + b"p%d" % number for number in range(4))
SESSION_KEYS = tuple(SESSIONS + b"s%d" % number for number in range(3))
KEYS = PAGE_KEYS + SESSION_KEYS

ROUNDING_S = 0.003  # clocks and log time count whole milliseconds
TOLERANCE_S = 0.1  # by which the logged bounds of the wall clock may be out of date (C15)
POLL_TIMEOUTS = 5  # within which a leader corrects them


class Ttl(NamedTuple):
    """The time to live of a value.

    Attributes:
        lease, until_ms: its id, and its end in log time.
        is_granted: whether that lease came from `grant`.
        first_s, last_s: it ends between these times, unless an election follows. Log time then stalls.
        deadline_ms: its end by the store's wall clock, which later terms go by (C15).
    """

    lease: int
    until_ms: int
    is_granted: bool
    first_s: float
    last_s: float
    term: int
    deadline_ms: int


class Version(NamedTuple):
    """What a key holds from an entry on."""

    index: int
    committed_s: float
    value: bytes | None
    ttl: Ttl | None

    def __repr__(self):
        ttl = "" if self.ttl is None else f" until {self.ttl.first_s:.4f} to {self.ttl.last_s:.4f} s"
        return f"{self.value!r:.12} (entry {self.index}, at {self.committed_s:.4f} s{ttl})"


class Write(NamedTuple):
    """A command in flight, which was sent when the log had `index` committed."""

    command: bytes
    keys: tuple[bytes, ...]
    index: int
    began_s: float


def command_in(data):
    """Return the command for the machine or the store in an entry's data, or None."""
    return decode(data).payload if data and data[0] in (PLAIN, SESSION, STORE, STORE_SESSION) else None


class History:
    """Follows the committed log and the calls that write, and judges reads.

    Args:
        drift: the most by which a clock's rate is wrong, from 0 to 1.
        skew_s: the most by which two wall clocks differ.
        on_expiry: called with a key and each time at which the verdict on its value changes.

    Attributes:
        store: has applied all committed entries.
        level: the feature level of the committed configuration.
        elected_s: when the first entry of the latest term was committed.
        finished: by key, the entry of the latest write that has returned to its caller.
    """

    def __init__(self, service, drift, skew_s, on_expiry):
        model = service.cluster.sessions
        self.store = model._machine.store
        self.finished = dict.fromkeys(KEYS, 0)
        self.level = 0
        self.elected_s = 0
        self._now_s = service.now_s
        self._drift = drift
        self._timeout_s = service.timeout_s / (1 - drift)
        self._wall_error_s = skew_s + 2 * (TOLERANCE_S + drift * POLL_TIMEOUTS * service.timeout_s) + ROUNDING_S
        self._on_expiry = on_expiry
        self._index = 0
        self._term = 0
        self._versions = {key: [Version(0, -math.inf, None, None)] for key in KEYS}
        self._indexes = defaultdict(list)  # by command
        self._unfinished = defaultdict(list)  # the writes by command, including those that have failed
        self._times = []  # of each `TIME` entry: its term, when it was committed, and the wall time that had passed
        self._replay = model.read
        model.read = self._on_commit
        service.cluster.turn_checks.append(self._note_commit_index)

    def latest(self, key):
        return self._versions[key][-1]

    # Writes

    def begin(self, command, keys):
        write = Write(command, keys, self._index, self._now_s())
        self._unfinished[command].append(write)
        return write

    def finish(self, write):
        """Take note that a write has returned. Return its entry, and the keys whose reads must see that."""
        self._unfinished[write.command].remove(write)
        indexes = self._indexes[write.command]
        position = bisect_right(indexes, write.index)
        if position == len(indexes):
            raise InvariantError("L1", f"the write {write.command!r} has returned, but is not committed")
        index = indexes[position]  # of equal commands in flight, the earliest asks the least of a read
        keys = write.keys
        if write.command[0] in (kv_commands.KEEP_ALIVE, kv_commands.REVOKE):
            lease = kv_leases.decode(write.command)
            keys = [key for key in KEYS if (ttl := self._since(key, index - 1)[0].ttl) and ttl.lease == lease]
        for key in keys:
            self.finished[key] = max(self.finished[key], index)
        return index, keys

    def _note_commit_index(self, host):
        log = host.node.log
        self.level = max(self.level, log.configurations.at(log.commit_index).feature_level)
        term = log.term_at(log.commit_index) or 0
        if term > self._term:
            self._term = term
            self.elected_s = self._now_s()

    def _on_commit(self, entry, level):
        answer = self._replay(entry, level)
        self._index = entry.index
        if entry.data[:1] == bytes([TIME]):
            self._times.append((entry.term, self._now_s(), entry.stamp_ms + self.store._leases.earliest_ms))
            for key in KEYS:
                if (ttl := self.latest(key).ttl) and not ttl.is_granted:
                    self._on_expiry(key, self._end_s(ttl))
        command = command_in(entry.data)
        self._indexes[command].append(entry.index)
        for key in KEYS:
            latest = self.latest(key)
            held = self.store._values.get(key)
            value = held and held[:-8]
            ttl = self._ttl_of(key, entry, command)
            if value != latest.value or ttl is not latest.ttl:
                self._versions[key].append(Version(entry.index, self._now_s(), value, ttl))
            if ttl is not None and ttl is not latest.ttl:
                self._on_expiry(key, ttl.first_s)
                self._on_expiry(key, ttl.last_s)
        return answer

    def _ttl_of(self, key, entry, command):
        leases = self.store._leases
        id = leases.of.get(key)
        if id is None:
            return None
        lease = leases.by_id[id]
        for each in KEYS:
            known = self.latest(each).ttl
            if known is not None and (known.lease, known.until_ms) == (id, lease.until_ms):
                return known
        if lease.kind != kv_leases.EXEMPT:  # no local read may return it, so its times do not matter
            return Ttl(id, lease.until_ms, True, math.inf, math.inf, entry.term, 0)
        ttl_s = lease.ttl_ms / 1000
        first_s = min(write.began_s for write in self._unfinished[command]) + ttl_s / (1 + self._drift) - ROUNDING_S
        last_s = self._now_s() + ttl_s / (1 - self._drift) + ROUNDING_S
        return Ttl(id, lease.until_ms, False, first_s, last_s, entry.term, lease.until_ms + lease.lead_ms)

    # Reads

    def check_local(self, reader, key, value):
        """Judge a read under a lease, which takes no time."""
        versions = self._since(key, self.finished[key])
        if value is None:
            self._check_miss(reader, key, versions, self._now_s())
            return
        found = self._check_seen(reader, key, value, versions)
        if all(each.ttl and each.ttl.is_granted for each in found):
            raise InvariantError("L6", f"{reader} reads {found} locally, whose lease may end without a mark")
        self._check_unexpired(reader, key, found, self._now_s())

    def check_remote(self, reader, key, value, finished, began_s):
        """Judge a read at the cluster, which began when `finished` was that of its key."""
        reader = f"{reader}, at the cluster,"
        versions = self._since(key, finished)
        if value is None:  # while the cluster cannot write, the reader's wall clock decides on expiry
            self._check_miss(reader, key, versions, self._now_s() + self._wall_error_s)
            return
        found = self._check_seen(reader, key, value, versions)
        if self._times:  # below level 8, a query sees a key until the entry that expires it
            self._check_unexpired(reader, key, found, began_s)

    def check_stale(self, reader, key, value, max_staleness_s, own_index, delays):
        """Judge a read that needs no lease.

        Args:
            own_index: the entry of the process's own last write of the key.
            delays: when each message has reached its member, and how long that took. Staleness counts from the
                arrival of a heartbeat, whose sender may have been deposed for an election timeout (L5).
        """
        oldest_s = self._now_s() - max_staleness_s / (1 - self._drift) - ROUNDING_S
        oldest_s -= max((delay_s for at_s, delay_s in delays if at_s >= oldest_s), default=0)
        if self.elected_s > oldest_s - self._timeout_s:
            oldest_s -= self._timeout_s
        versions = self._versions[key]
        bound = versions[bisect_right(versions, oldest_s, key=attrgetter("committed_s")) - 1]
        for index, what in ((own_index, "its own write"), (bound.index, f"a write from {max_staleness_s} s ago")):
            allowed = self._since(key, index)
            if all(each.value != value for each in allowed):
                raise InvariantError("J3", f"a stale read of {reader} misses {what}: {value!r:.12} after {allowed[0]}")

    def _since(self, key, index):
        """Return the version that a key had after an entry, and all later ones."""
        versions = self._versions[key]
        if versions[-1].index <= index:
            return versions[-1:]
        return versions[bisect_right(versions, index, key=attrgetter("index")) - 1 :]

    def _check_miss(self, reader, key, versions, at_s):
        if not any(each.value is None or (each.ttl and each.ttl.first_s <= at_s) for each in versions):
            self._fail(reader, key, None, versions)

    def _check_seen(self, reader, key, value, versions):
        found = [each for each in versions if each.value == value]
        if not found:
            self._fail(reader, key, value, versions)
        return found

    def _fail(self, reader, key, value, versions):
        if value is not None and all(each.value != value for each in self._versions[key]):
            raise InvariantError("J3", f"{reader} reads {value!r} from {key.decode()}, which was never written")
        what = "a finished write, or a live key" if value is None else "a finished write"
        raise InvariantError("L6", f"{reader} misses {what}: {key.decode()} is {value!r:.12} after {versions[0]}")

    def _check_unexpired(self, reader, key, found, at_s):
        if all(each.ttl and at_s > self._end_s(each.ttl) for each in found):
            raise InvariantError("J3", f"{reader} reads an expired value of {key.decode()} at {at_s:.4f} s: {found}")

    def _end_s(self, ttl):
        """Return when a TTL has certainly ended, for the readers of its own term and of all later ones."""
        ends_s = [
            at_s + (ttl.deadline_ms - wall_ms) / 1000 / (1 - self._drift) + ROUNDING_S
            for term, at_s, wall_ms in self._times
            if term > ttl.term
        ]
        return max([ttl.last_s, *ends_s])
