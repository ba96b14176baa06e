"""What the store derives from the keys of a work queue, whose layout `quorate.queues.stored` defines.

Any client may write those keys, and the logs of release 0.3 do. So the index follows the writes, not the commands.
Snapshots omit it. Every answer must therefore depend only on the current keys, whatever they hold and in whichever
order they came.
"""

from .kv_queue_commands import MAX_PRIORITY
from .kv_sorted import SortedSet

READY = b"jobs/ready/"
HELD = b"jobs/held/"
TAKEN = HELD + b"00000000000000/"
LEASE = b"/lease"
DEAD = b"dead/"
SLOTS = b"slots/"
VALUES = b"values/"
RESERVE = b"reserve"
RESERVE_BYTES = 4096

_JOBS = b"jobs/"
_LEASE_AT = -len(LEASE)
_HEX = b"0123456789abcdef"
_MAX_ID_BYTES = 64
_MAX_DIGITS = 14


class Record:
    """The state of a job: the JSON array `[id, slot, put_ms, attempts, worker, error]`, and `tally` unless it is 0.

    The core has no JSON parser, so it accepts only the spelling that every release writes.
    """

    __slots__ = ("attempts", "id", "put_ms", "slot", "tally", "worker")

    def __init__(self, id: bytes, slot: int, put_ms: int, attempts: int = 0) -> None:
        self.id = id
        self.slot = slot
        self.put_ms = put_ms
        self.attempts = attempts
        self.worker = b""
        self.tally = 0

    @staticmethod
    def decode(key: bytes, value: bytes) -> "Record | None":
        """Return the record that a key holds, without its error; None if it holds something else."""
        fields = value[:-1].split(b", ", 6)
        if len(fields) < 6:
            return None
        id = fields[0][2:-1]
        if not 0 < len(id) <= _MAX_ID_BYTES or id.strip(_HEX) or id != _id_in(key):
            return None
        if not (_is_number(fields[1]) and _is_number(fields[2]) and _is_number(fields[3])):
            return None
        record = Record(id, int(fields[1]), int(fields[2]), int(fields[3]))
        record.worker = fields[4][1:-1]
        if len(fields) == 7 and _is_number(fields[6]):
            record.tally = int(fields[6])
        return record

    def encode(self, worker: bytes = b"", error: bytes = b"") -> bytes:
        """Return the record of a job that this worker holds, or that has died of this error."""
        if error:
            error = error.replace(b"\\", b"\\\\").replace(b'"', b'\\"')
        numbers = f'", {self.slot}, {self.put_ms}, {self.attempts}, "'.encode()
        end = f'", {self.tally}]'.encode() if self.tally else b'"]'
        return b"".join((b'["', self.id, numbers, worker, b'", "', error, end))


class Attributes:
    """What a job was put with, as its slot holds it: `ID,RANK,SIZE/`, a trace context of that size, and the job's key.

    The rank is 0 for the highest priority. The slot of a job that has only defaults is empty.
    """

    __slots__ = ("context", "id", "job_key", "priority")

    def __init__(self, id: bytes, job_key: bytes, priority: int, context: bytes) -> None:
        self.id = id
        self.job_key = job_key
        self.priority = priority
        self.context = context

    @staticmethod
    def decode(value: bytes) -> "Attributes | None":
        """Return None if a slot is empty, or holds something else."""
        parts = value.split(b"/", 1)
        fields = parts[0].split(b",")
        if len(parts) < 2 or len(fields) != 3 or not (_is_number(fields[1]) and _is_number(fields[2])):
            return None
        priority = MAX_PRIORITY - int(fields[1])
        size = int(fields[2])
        if priority < -MAX_PRIORITY or size > len(parts[1]):
            return None
        return Attributes(fields[0], parts[1][size:], priority, parts[1][:size])

    def encode(self) -> bytes:
        """Return the value of the slot."""
        if not (self.job_key or self.priority or self.context):
            return b""
        numbers = f",{MAX_PRIORITY - self.priority},{len(self.context)}/".encode()
        return b"".join((self.id, numbers, self.context, self.job_key))


_DEFAULTS = Attributes(b"", b"", 0, b"")


class QueueIndex:
    """The jobs of one queue by state.

    Args:
        prefix: that of the queue's keys.
        values: the store's table; see `KeyValue`.

    Attributes:
        key_count: how many keys the queue has; kept by the caller.
        taken: the keys of the records that name a worker, whose lease may have ended.
    """

    def __init__(self, prefix: bytes, values: "dict[bytes, bytes]") -> None:
        self.prefix = prefix
        self.key_count = 0
        self.taken: set[bytes] = set()
        self.values = values
        self._ready = _Lanes()
        self._released = _Lanes()  # held records without a lease, which count as ready
        self._running: set[bytes] = set()
        self._delayed: set[bytes] = set()
        self._delayed_by_id: dict[bytes, set[bytes]] = {}  # including those whose delay is over
        self._dead: dict[bytes, bytes] = {}  # the key of each dead letter's slot
        self._dead_by_slot: dict[bytes, set[bytes]] = {}
        self._attributes: dict[bytes, Attributes] = {}  # by the key of the slot, if it has a job key or a priority
        self._prioritized: dict[bytes, set[bytes]] = {}  # by id: the keys of the slots whose priority is not 0
        self._live_by_job_key: dict[bytes, set[bytes]] = {}  # the keys of slots, without those of dead letters
        self._unseen_slot = 0
        self._freed_slots = SortedSet()  # the keys of the free slots below `_unseen_slot`

    # Questions

    @property
    def has_ready(self) -> bool:
        """Whether a job waits for a worker."""
        return bool(self._ready.priorities or self._released.priorities)

    def counts(self) -> "tuple[int, int, int, int, int]":
        """Return how many jobs are ready, delayed, running and dead, and since when one has been due, or 0.

        That is the earliest among the next jobs of all priorities, so that a starved one shows.
        """
        ready = len(self._ready.priorities) + len(self._released.priorities)
        times_ms = [self._due_ms(self._next_with(priority)) for priority in self._ready_priorities()]
        return ready, len(self._delayed), len(self._running), len(self._dead), min(times_ms or [0])

    def next_key(self) -> "bytes | None":
        """Return the key of the record to claim next. This alone decides the order of jobs."""
        return self._next_with(max(self._ready_priorities())) if self.has_ready else None

    def waiting_key(self, id: bytes) -> "bytes | None":
        """Return the key of a job's record, if the job is ready or delayed."""
        for key in self._record_keys(id):
            if key not in self._running:
                return key
        return None

    def record_at(self, key: bytes) -> "Record | None":
        """Return the record at a key, if it has one."""
        held = self.values.get(key)
        return None if held is None else Record.decode(key, held[:-8])

    def attributes_of(self, record: Record) -> Attributes:
        """Return what a job was put with."""
        return self._attributes_at(self.slot_key(record.slot))

    def id_with(self, job_key: bytes) -> "bytes | None":
        """Return the id of the waiting or running job that was put with this `key`."""
        slots = self._live_by_job_key.get(job_key)
        return None if slots is None else self._attributes[min(slots)].id

    def free_slot(self) -> int:
        """Return the lowest free slot."""
        freed = self._freed_slots.least
        if freed is not None:
            return int(freed[-8:], 16)
        while self.slot_key(self._unseen_slot) in self.values:
            self._unseen_slot += 1
        return self._unseen_slot

    def slot_key(self, slot: int) -> bytes:
        """Return the key of a slot."""
        return self.prefix + SLOTS + f"{slot:08x}".encode()

    def held_key(self, id: bytes, due_ms: int) -> bytes:
        """Return the key of a delayed job's record."""
        return self.prefix + HELD + f"{due_ms:014d}/".encode() + id

    def _ready_priorities(self) -> "list[int]":
        return sorted(self._ready.lanes) + sorted(self._released.lanes)

    def _next_with(self, priority: int) -> bytes:
        ready = self._ready.first(priority)
        released = self._released.first(priority)
        if not (ready and released):
            return ready or released
        return ready if self.held_key(b"", self._due_ms(ready)) < released else released

    def _record_keys(self, id: bytes) -> "list[bytes]":
        keys = [self.prefix + READY + id, self.prefix + TAKEN + id] + sorted(self._delayed_by_id.get(id, ()))
        return [key for key in keys if key in self.values]

    def _attributes_at(self, slot: bytes) -> Attributes:
        value = self.values.get(slot, b"")[:-8]
        if not value:
            return _DEFAULTS
        return Attributes.decode(value) or _DEFAULTS

    def _due_ms(self, key: bytes) -> int:
        due = key.split(b"/")[-2]
        if _is_number(due) and int(due):
            return int(due)
        record = self.record_at(key)
        return 0 if record is None else record.put_ms

    # Writes

    def follow(self, key: bytes, start: int) -> None:
        """Take note of a key that was written or deleted. `start` is the length of the prefix."""
        folder = key[start : start + len(_JOBS)]  # slices are faster than `startswith`
        if folder == _JOBS:
            if key[start : start + len(READY)] == READY:
                self._line_up(self._ready, key, key[start + len(READY) :], key in self.values)
            else:
                self._follow_held(key[:_LEASE_AT] if key[_LEASE_AT:] == LEASE else key, start)
        elif folder == DEAD:
            self._follow_dead(key)
        elif key[start:-8] == SLOTS:
            self._follow_slot(key, key[-8:])

    def _follow_held(self, key: bytes, start: int) -> None:
        if key[_LEASE_AT:] == LEASE:
            return  # it cannot be a record
        exists = key in self.values
        has_lease = exists and key + LEASE in self.values
        if key[start : start + len(TAKEN)] == TAKEN:
            if not exists and key not in self.taken:
                return  # only its lease has changed, as it does for every job
            id = key[start + len(TAKEN) :]
            _include(self.taken, key, exists)
            _include(self._running, key, has_lease)
        elif key.startswith(HELD, start):
            id = _id_in(key)
            _include(self._delayed, key, has_lease)
            _group(self._delayed_by_id, id, key, exists)
        else:
            return
        self._line_up(self._released, key, id, exists and not has_lease)

    def _line_up(self, lanes: "_Lanes", key: bytes, id: bytes, is_ready: bool) -> None:
        lanes.discard(key)
        if is_ready:
            slots = self._prioritized.get(id)
            lanes.add(key, 0 if slots is None else self._attributes[min(slots)].priority)

    def _follow_slot(self, key: bytes, number: bytes) -> None:
        if number.strip(_HEX):
            return
        slot = int(number, 16)
        if slot < self._unseen_slot:
            _include(self._freed_slots, key, key not in self.values)
        elif slot == self._unseen_slot and key in self.values:
            self._unseen_slot += 1  # or the first put after a restore would have to pass every slot
        if key in self._attributes:
            former = self._attributes.pop(key)
            _group(self._live_by_job_key, former.job_key, key, False)
            self._update_priority(key, former, False)
        attributes = self._attributes_at(key)
        if attributes.job_key or attributes.priority:
            self._attributes[key] = attributes
            self._update_liveness(key)
            self._update_priority(key, attributes, True)

    def _update_priority(self, slot: bytes, attributes: Attributes, applies: bool) -> None:
        if attributes.priority:
            _group(self._prioritized, attributes.id, slot, applies)
            for key in self._record_keys(attributes.id):  # in a restore, records come before their slots
                self.follow(key, len(self.prefix))

    def _follow_dead(self, key: bytes) -> None:
        if key in self._dead:
            slot = self._dead.pop(key)
            _group(self._dead_by_slot, slot, key, False)
            self._update_liveness(slot)
        record = self.record_at(key)
        if record is not None:
            slot = self.slot_key(record.slot)
            self._dead[key] = slot
            _group(self._dead_by_slot, slot, key, True)
            self._update_liveness(slot)

    def _update_liveness(self, slot: bytes) -> None:
        job_key = self._attributes.get(slot, _DEFAULTS).job_key
        if job_key:
            _group(self._live_by_job_key, job_key, slot, slot not in self._dead_by_slot)


class _Lanes:
    """A set of keys with priorities, which knows the least key of each priority."""

    def __init__(self) -> None:
        self.priorities: dict[bytes, int] = {}
        self.lanes: dict[int, SortedSet] = {}  # none is empty

    def first(self, priority: int) -> bytes:
        """Return an empty string if no key has this priority."""
        lane = self.lanes.get(priority)
        return b"" if lane is None else lane.least

    def add(self, key: bytes, priority: int) -> None:
        self.priorities[key] = priority
        if priority not in self.lanes:
            self.lanes[priority] = SortedSet()
        self.lanes[priority].add(key)

    def discard(self, key: bytes) -> None:
        if key in self.priorities:
            priority = self.priorities.pop(key)
            self.lanes[priority].discard(key)
            if self.lanes[priority].least is None:
                del self.lanes[priority]


def _include(keys: "set[bytes] | SortedSet", key: bytes, is_member: bool) -> None:
    if is_member:
        keys.add(key)
    else:
        keys.discard(key)


def _group(groups: "dict[bytes, set[bytes]]", name: bytes, key: bytes, is_member: bool) -> None:
    """Add a key to a named set, or remove it. Empty sets are dropped."""
    if is_member:
        groups.setdefault(name, set()).add(key)
    elif name in groups:
        groups[name].discard(key)
        if not groups[name]:
            del groups[name]


def _id_in(key: bytes) -> bytes:
    return key[key.rfind(b"/") + 1 :]


def _is_number(text: bytes) -> bool:
    return len(text) <= _MAX_DIGITS and text.isdigit()
