"""Read leases, as a member whose host reads the cache sees them (contract L6). `read_leases.py` has the other side.

The leader takes this member's acknowledgement of an entry to mean that the host will read nothing that the entry
replaces. So before an entry is stored, its cache keys get a *mark*: its index, in memory that the host's processes
share. A process reads its copy of a key only if that copy has reached the key's mark.

The *epoch* is in that memory too, and a lease counts only while its epoch is there. Each term has a new one, since log
time starts again from the last entry. So has each run of the member: whoever starts it erases the epoch first.
"""

from ..entries import COMMAND
from ..machines.kv_cache import ANY_KEY, may_touch, touched_by
from .read_leases import NO_EPOCH, RENEW_MS, LeaseGrant, LeaseRelease, LeaseRequest, may_use_leases

TYPE_CHECKING = False
if TYPE_CHECKING:
    from ..machines.kv import KeyValue
    from ..machines.protocols import Marks
    from ..node import Node
    from ..ready import Write
    from .read_leases import LeaseGrantor
    from .timekeeper import Timekeeper

WANTED_MS = 10_000  # for how long after a read the lease is renewed


class ReadLease:
    """Allows reads of a state that has reached `index`. Its times are by the host's clock.

    Attributes:
        until_ms: when it ends.
        least_ms, most_ms: the bounds of how far log time is ahead of that clock.
    """

    __slots__ = ("epoch", "index", "least_ms", "most_ms", "until_ms")

    def __init__(self, grant: LeaseGrant, now: int, drift_ppm: int) -> None:
        duration_ms = grant.duration_ms * (1_000_000 - drift_ppm) // (1_000_000 + drift_ppm)
        error_ms = grant.duration_ms - duration_ms + 1  # the most by which two clocks can drift apart meanwhile
        self.epoch = grant.epoch
        self.index = grant.index
        self.until_ms = grant.asked_ms + duration_ms
        self.least_ms = grant.log_ms - now - error_ms
        self.most_ms = grant.log_ms - grant.asked_ms + error_ms


class LeaseHolder:
    """Renews a lease while it is wanted, and marks entries.

    Attributes:
        is_active: whether `advance` must be called before the end of each batch.
        marks: without them, there is no lease.
        last_mark: the index that a copy must reach to be clear of all marks.
        ask_ms: when the next request is due.
    """

    def __init__(
        self, node: "Node", grantor: "LeaseGrantor", timekeeper: "Timekeeper", store: "KeyValue | None"
    ) -> None:
        self.is_active = False
        self.marks: "Marks | None" = None
        self.last_mark = 0
        self._node = node
        self._grantor = grantor
        self._timekeeper = timekeeper
        self._store = store
        self._epoch = NO_EPOCH
        self._term = 0  # of that epoch
        self._lease: "ReadLease | None" = None
        self._granted: "list[ReadLease]" = []  # later ones, whose index has yet to be applied
        self._wanted_ms = 0  # until when
        self.ask_ms = 0
        self._is_leaving = False
        self._released_term = 0  # the last whose leader was told so
        node.extensions[LeaseGrant] = self

    def use(self, marks: "Marks | None") -> None:
        """Continue with these marks, which must be blank. Each write must be passed to `mark` from now on."""
        self._revoke()
        self.marks = marks
        self.is_active = True

    def want(self, now: int) -> bool:
        """Note that the host reads the cache. Return whether that needs a batch."""
        was_idle = now >= self._wanted_ms
        self._wanted_ms = now + WANTED_MS
        return was_idle

    def set_leaving(self, is_leaving: bool) -> None:
        """Say whether the member is about to stop. If so, it gives its lease up, and takes no other."""
        self._is_leaving = is_leaving
        self._released_term = 0
        self.is_active = True

    # Marks

    def mark(self, write: "Write") -> None:
        """Mark what a write may change, before it is stored."""
        if self._term != self._node.term:
            self._revoke()
        marks = self.marks
        if not self._epoch or marks is None or self._store is None:
            return
        if write.install is not None:
            self.last_mark = marks.everything = write.install.index
        if not may_touch([entry.data for entry in write.entries]):
            return
        for entry in write.entries:
            for key in touched_by(entry.data, self._store) if entry.kind == COMMAND else ():
                self.last_mark = entry.index
                if key == ANY_KEY:
                    marks.everything = entry.index
                else:
                    marks.mark(key, entry.index)

    def _revoke(self) -> None:
        """End the lease in all of the host's processes, at once."""
        if self._epoch and self.marks is not None:
            self._epoch = self.marks.epoch = NO_EPOCH
            self._lease = None
            self._granted = []
            self.ask_ms = 0

    # The lease

    def advance(self, now: int) -> "int | None":
        """Renew or release the lease if that is due, and return when it is next."""
        node = self._node
        if self._is_leaving:
            self._release()
            return None
        if now >= self._wanted_ms or self.marks is None:
            return None
        if self._term != node.term:
            self._revoke()
        if now < self.ask_ms:
            return self.ask_ms
        is_restoring = node.snapshots.installing or node.snapshots.restoring  # it acknowledges no entry meanwhile
        if node.role.leader is None or is_restoring or not may_use_leases(node):
            return None  # it takes a batch to change that
        # Entries from before an epoch have no marks. And a mark must not wait for an index that has been overwritten.
        if not self._epoch or self.marks.everything > node.log.last_index:
            self.last_mark = self.marks.everything = node.log.last_index
        if not self._epoch:
            self._term = node.term
            self._epoch = self.marks.epoch = node.prng.draw()
        request = LeaseRequest(node.id, node.term, self._epoch, now)
        if node.leading is None:
            node.outbox.send_in_term(node.role.leader, request)
        elif grant := self._grantor.grant(request):
            self.on_lease_grant(grant, now)
        self.ask_ms = now + RENEW_MS
        return self.ask_ms

    def _release(self) -> None:
        """Give up the lease, and tell each leader so, which then need not wait for it."""
        node = self._node
        epoch = self._epoch
        self._revoke()
        leader = node.role.leader
        if leader is not None and leader != node.id and self._released_term != node.term and may_use_leases(node):
            self._released_term = node.term
            node.outbox.send_in_term(leader, LeaseRelease(node.id, node.term, epoch))

    def on_lease_grant(self, grant: LeaseGrant, now: int) -> None:
        if self._epoch and grant.epoch == self._epoch:
            now = self._grantor.now_ms()
            self._granted = [lease for lease in self._granted if lease.until_ms > now]
            self._granted.append(ReadLease(grant, now, self._node.config.max_clock_drift_ppm))

    def current(self) -> "ReadLease | None":
        """Return the latest lease that holds for the store as it is now. It may have ended."""
        granted = self._granted
        while granted and granted[0].index <= self._node.log.readable_index and not self._timekeeper.is_awaited():
            lease = granted.pop(0)
            if self._lease is None or lease.until_ms > self._lease.until_ms:
                self._lease = lease
        return self._lease


class MarkingStorage:
    """A node's storage, which no entry reaches before it is marked."""

    def __init__(self, storage, holder: LeaseHolder) -> None:
        self._storage = storage
        self._holder = holder

    def write(self, write: "Write") -> bool:
        self._holder.mark(write)
        is_durable: bool = self._storage.write(write)
        return is_durable

    def __getattr__(self, name: str) -> object:
        return getattr(self._storage, name)
