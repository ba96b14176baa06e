"""What the workers do with the store while it is flooded, and what they must see."""

from functools import partial
from itertools import count
from typing import NamedTuple

from quorate import AsyncLock, AsyncQueue, QueueEmpty
from quorate.queues import operations
from quorate.transport_sim.world.checker_state import InvariantError

from .keys import TIMEOUT_S, TTLS_S, Kind

# These keep the keys that count against the quota within it, and their changes within the history.
MAX_OWN_KEYS = 16
MAX_REWRITES = 16
MAX_LEASES = 4
MAX_JOBS = 5
MAX_ACQUISITIONS = 8
MAX_NEWS = 20


class Sizes(NamedTuple):
    """The store's limits in a run.

    Attributes:
        is_paced: whether it removes so few expired keys in one entry that a downtime leaves a backlog.
    """

    budget_bytes: int
    is_paced: bool


class Program:
    """Its actions and its audit are coroutines that take a worker. Any number of them run at once, or are killed.

    Args:
        start: runs an action in a worker.

    Attributes:
        is_final: whether the cluster has recovered from the last fault, and only the last audit is left.
    """

    def __init__(self, service, clocks, keys, start, sizes):
        self.is_final = False
        self.start = start
        self.sizes = sizes
        self.service = service
        self.seen = service.seen
        self.clocks = clocks
        self.keys = keys
        self.rng = service.rng.fork(type(self).__name__)
        self.numbers = count(1)

    def actions(self):
        """Return what may come next. An action that is listed twice is twice as likely."""
        raise NotImplementedError

    async def audit(self, worker):
        """Look at what was stored. This follows each start, and the last fault."""

    def check(self, groups):
        """Check the final `KeyValue.group_usage`, by the groups' names."""


class OwnKeys(Program):
    """A user's keys: with a TTL, with a lease, or with neither."""

    def __init__(self, *parts):
        super().__init__(*parts)
        self._names = []
        self._leases = 0
        self._rewrites = 0

    def actions(self):
        actions = [self._put, self._put] * (len(self._names) < MAX_OWN_KEYS)
        actions += [self._lease] * (self._leases < MAX_LEASES)
        actions += [self._rewrite] * (self._rewrites < MAX_REWRITES)
        return [*actions, self._read]

    async def audit(self, worker):
        await self.keys.audit(worker.calls, b"own/")

    async def _put(self, worker):
        self._names.append(b"own/%d" % next(self.numbers))
        await self._write(worker, self._names[-1])

    async def _write(self, worker, key):
        value = b"%d" % next(self.numbers)
        ttl_s = self.rng.pick((None, *TTLS_S))
        await self.keys.write(Kind.OWN, {key: value}, ttl_s, worker.calls.put(key, value, ttl=ttl_s))

    async def _lease(self, worker):
        self._leases += 1
        key = b"own/%d" % next(self.numbers)
        ttl_s = self.rng.pick((5, 60))

        async def put():
            await worker.calls.put(key, b"leased", lease=await worker.calls.grant(ttl_s))

        await self.keys.write(Kind.LEASED, {key: b"leased"}, ttl_s, put())

    async def _rewrite(self, worker):
        known = [key for key in self._names if key in self.keys.known]
        if known:
            self._rewrites += 1
            await self.rng.pick((self._write, self._change_ttl))(worker, self.rng.pick(known))

    async def _change_ttl(self, worker, key):
        stored = self.keys.known[key]
        began = self.clocks.now()
        ttl_s = self.rng.pick((None, *TTLS_S))
        exists = False

        async def expire():
            nonlocal exists
            exists = await worker.calls.expire(key, ttl_s)
            self.keys.check(key, stored, began, stored.value if exists else None)

        await self.keys.write(Kind.OWN, {key: stored.value}, ttl_s, expire())
        if not exists:
            self.keys.known[key] = stored

    async def _read(self, worker):
        async def get_by_command(key):
            (item,) = (await worker.calls.txn().get(key).commit(TIMEOUT_S)).results
            return item and item.value

        if self._names:
            key = self.rng.pick(self._names)
            await self.keys.read(key, self.rng.pick((worker.calls.get, get_by_command))(key))


class DelayedJobs(Program):
    """Each job has a queue of its own, so that a queue's answers are about that job.

    A delay ends only when the store removes it, so a job that is due may wait behind a backlog of expired keys.
    """

    def __init__(self, *parts):
        super().__init__(*parts)
        self._count = 0
        self._waiting = {}  # by queue: the delay, and the span of the put

    def actions(self):
        return [self._put] * (self._count < MAX_JOBS) + [self._take] * bool(self._waiting)

    async def audit(self, worker):
        for name in list(self._waiting):
            await self._look(AsyncQueue(worker.calls, name, int), name)

    async def _put(self, worker):
        self._count += 1
        name = f"q{self._count}"
        delay_s = self.rng.pick(TTLS_S)
        began = self.clocks.now()
        await AsyncQueue(worker.calls, name, int).put(0, delay=delay_s)
        self._waiting[name] = delay_s, self.clocks.note_write(began)

    async def _look(self, queue, name):
        began = self.clocks.now()
        is_ready = await operations.has_ready(queue._jobs, TIMEOUT_S)
        length = 1 if is_ready else await queue.length()
        if name in self._waiting:
            if length != 1:
                raise InvariantError("Q1", f"the queue {name} has {length} jobs instead of one")
            self._check(name, *self._waiting[name], began, is_ready)

    async def _take(self, worker):
        if not self._waiting:
            return
        name = self.rng.pick(list(self._waiting))
        job = self._waiting.pop(name)
        began = self.clocks.now()
        try:
            async with AsyncQueue(worker.calls, name, int).take(0):
                self._check(name, *job, began, is_ready=True)
        except QueueEmpty:
            if worker.is_open:  # one that closes may have claimed the job, and found no majority to return it to
                self._check(name, *job, began, is_ready=False)
                self._waiting[name] = job

    def _check(self, name, delay_s, span, began, is_ready):
        job = f"the job of {name}, put at {span.ended.virtual_s:.4f} with the delay {delay_s},"
        if is_ready and not self.clocks.may_have_passed(delay_s, span.began):
            raise InvariantError("Q1", f"{job} is early")
        if not is_ready and self.clocks.had_passed(delay_s, span, began):
            if self.is_final or not self.sizes.is_paced:
                raise InvariantError("Q1", f"{job} is postponed")
            self.seen["jobs that wait behind expired keys"] += 1
        if is_ready and not self.clocks.may_have_passed_in_log(delay_s, span.began):
            self.seen["delays that end in a downtime"] += 1


class Locks(Program):
    """One lock. A holder that has died keeps it for its TTL in log time, whatever the wall clocks say."""

    TTL_S = 4.0

    def __init__(self, *parts):
        super().__init__(*parts)
        self._attempts = 0
        self._holder = None  # when the call of the last holder began, until it releases

    def actions(self):
        return [self._hold] * (self._attempts < MAX_ACQUISITIONS)

    async def _hold(self, worker):
        self._attempts += 1
        lock = AsyncLock(worker.calls, "lock", ttl=self.TTL_S)
        began = self.clocks.now()
        if not await lock.acquire(0):
            return
        if self._holder is not None and not self.clocks.may_have_passed_in_log(self.TTL_S, self._holder):
            raise InvariantError("C6", f"{worker} gets a lock that is held")
        self.seen["locks"] += 1
        self._holder = began
        await worker.loop.sleep(self.rng.pick((0.1, 1)))
        if self._holder is began:
            self._holder = None
        await lock.release()


class News(Program):
    """A publisher, and a subscriber that always lags. It resumes its watch in whichever process runs next."""

    PREFIX = b"news/"

    def __init__(self, *parts):
        super().__init__(*parts)
        self._sent = 0
        self._published = {}  # the acknowledged values, by revision
        self._revision = None  # the next one that the subscriber wants
        self._is_reading = False

    def actions(self):
        return [self._publish, self._publish] * (self._sent < MAX_NEWS) + [partial(self._subscribe, 1)]

    async def audit(self, worker):
        if self.is_final:
            await self._subscribe(MAX_NEWS, worker)

    async def _publish(self, worker):
        self._sent += 1
        value = b"%d" % self._sent
        began = self.clocks.now()
        item = await worker.calls.put_item(self.PREFIX + b"%d" % (self._sent % 3), value)
        self.clocks.note_write(began)
        self._published[item.revision] = value
        self._revision = self._revision or item.revision

    async def _subscribe(self, max_events, worker):
        wanted = sorted(revision for revision in self._published if revision >= self._revision)[:max_events]
        if self._is_reading or not wanted:
            return
        self._is_reading = True
        try:
            async with await worker.calls.watch(prefix=self.PREFIX, from_revision=self._revision) as watch:
                while wanted and (event := await watch.next(TIMEOUT_S)):
                    self._check_event(event, wanted[0])
                    self._revision = event.revision + 1
                    wanted = [revision for revision in wanted if revision > event.revision]
        finally:
            self._is_reading = False
        if wanted and self.is_final:
            raise InvariantError("C7", f"the subscriber never gets the revisions {wanted}")

    def _check_event(self, event, next_published):
        is_in_order = self._revision <= event.revision <= next_published
        if not is_in_order or event.value != self._published.get(event.revision, event.value):
            raise InvariantError("C7", f"the subscriber gets {event} while it waits for the revision {next_published}")
        self.seen["news"] += 1
