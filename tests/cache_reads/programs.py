"""What the processes do: they read as Django's back end does, and write in every way that can change a cache key."""

from collections import Counter, defaultdict
from contextlib import suppress
from functools import partial
from itertools import count

from quorate import AsyncLock, AsyncQueue, QueueEmpty
from quorate.client.store.calls import AsyncKeyValueCalls
from quorate.client.store.updates import read_cached
from quorate.django.cache import writes
from quorate.member.local import LocalState
from quorate.raft.errors import QuorateError, ReadFailed
from quorate.raft.machines.kv_commands import EVICTABLE_ROOT
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.host import TURN_DELAY_US

from .history import CACHE, KEYS, PAGE_KEYS, SESSION_KEYS, SESSIONS

TIMEOUT_S = 2.0
TTLS_S = (None, None, 0.1, 0.25, 0.6, 60)
OUTAGE_TTL_S = 1.4  # outlasts a short downtime and the election after it
STALENESS_S = (0, 0, 0.25, 0.6, 5)
ASKING_SHARE = 0.04  # of the reads that the copy cannot answer; asking the cluster every time would take most of a run
BUSY_S = TURN_DELAY_US / 1e6
OTHER_KEYS = (b"plain", EVICTABLE_ROOT + b"tasks/result")
LEASE_LEVEL = 8


class Readers:
    """The threads that read the cache. They are not on the member's loop, so they continue while that is frozen.

    Attributes:
        asking: the workers that have a read at the cluster in flight.
        may_ask: whether they begin such reads by themselves.
    """

    def __init__(self, service, history):
        self.asking = set()
        self.may_ask = True
        self._service = service
        self._history = history
        self._seen = service.seen
        self._rng = service.rng.fork("readers")
        self._states = {}  # by worker
        self._max_staleness_s = {}
        self._own_writes = defaultdict(Counter)  # by process and key, the entry of the last one that has returned
        self._used = set()  # the keys that anybody has read at the cluster
        self._sent_s = {}  # by the id of a message, with the message itself so that the id stays its own
        self._delays = defaultdict(list)  # by host; see `History.check_stale`
        service.network.filter = self._note_sent
        service.cluster.overheard = self._note_arrival

    @property
    def workers(self):
        return [worker for worker in self._states if worker.is_alive]

    def add(self, worker):
        if worker.is_alive and worker not in self._states and not worker.site.host.is_witness:
            self._states[worker] = LocalState(lambda: worker.process)
            self._max_staleness_s[worker] = self._rng.pick(STALENESS_S)
            self.read(worker, KEYS[0])

    def on_written(self, writer, index, keys):
        """Read everywhere at the instant at which a write returns, when a copy is most likely to lack it."""
        for key in keys:
            self._own_writes[writer][key] = max(self._own_writes[writer][key], index)
            self.read_everywhere(key)

    def read_everywhere(self, key):
        for worker in self.workers:
            self.read(worker, key)

    def read_some(self):
        for worker in self.workers:
            self.read(worker, self._rng.pick(KEYS))

    def read(self, worker, key):
        """Read a key, and return whether a lease has allowed that."""
        if self.read_locally(worker, key):
            return True
        self._seen["reads without a copy"] += 1
        if key in PAGE_KEYS and self._max_staleness_s[worker]:
            self._read_stale(worker, key)
        if self._rng.happens(ASKING_SHARE) and worker not in self.asking and self.may_ask:
            self.asking.add(worker)
            worker.loop.call_soon(partial(worker.loop.spawn, partial(self._try_to_ask, worker, key)))
        return False

    def read_locally(self, worker, key, *, reports_use=None):
        if reports_use is None:
            reports_use = key in SESSION_KEYS[1:]  # the first is in the database too
        try:
            value = self._states[worker].cache().read(key, reports_use)
        except ReadFailed:
            return False
        self._history.check_local(worker, key, value)
        if reports_use and value is not None and key not in self._used:
            raise InvariantError("J3", f"{worker} does not report the first use of {key.decode()}")
        self._count(worker)
        return True

    async def ask(self, worker, key):
        finished = self._history.finished[key]
        began_s = self._service.now_s()
        self._used.add(key)
        value = await read_cached(worker.calls, key, TIMEOUT_S, worker.site.host.wall.wall_ms, key in SESSION_KEYS[1:])
        self._history.check_remote(worker, key, value, finished, began_s)
        self._seen["reads at the cluster"] += 1

    def check_copies(self):
        for worker in self.workers:
            attachment = worker.process.attachment
            rows = {} if attachment.cache is None else attachment.cache._copy.rows
            if others := rows.keys() - KEYS:
                raise InvariantError("J3", f"the cache's copy in {worker} has {sorted(others)}")
            if attachment.copy is not None:
                raise InvariantError("J3", f"{worker} copies the whole state to read the cache")

    def _note_sent(self, sender, receiver, message):
        self._sent_s.setdefault(id(message), (self._service.now_s(), message))
        return True

    def _note_arrival(self, receiver, message):
        handled_s = max(self._service.now_s(), self._service.cluster.host(receiver).paused_until_us / 1e6) + BUSY_S
        self._delays[receiver].append((handled_s, handled_s - self._sent_s[id(message)][0]))

    async def _try_to_ask(self, worker, key):
        with suppress(QuorateError):
            await self.ask(worker, key)
        self.asking.remove(worker)

    def _read_stale(self, worker, key):
        max_staleness_s = self._max_staleness_s[worker]
        with suppress(ReadFailed):
            value = self._states[worker].cache().read(key, False, max_staleness_s)
            delays = self._delays[worker.site.host.id]
            self._history.check_stale(worker, key, value, max_staleness_s, self._own_writes[worker][key], delays)
            self._seen["stale reads"] += 1

    def _count(self, worker):
        site = worker.site
        seen = self._seen
        node = site.host.node
        level = self._history.level
        if level < LEASE_LEVEL:
            raise InvariantError("L6", f"{worker} has a lease at feature level {level}")
        seen["local reads by an owner" if worker is site.holder else "local reads by an attached worker"] += 1
        if site.runtime is None:
            seen["local reads without an owner"] += 1
        elif site.holder.is_frozen:
            seen["local reads while the owner is frozen"] += 1
        if worker.is_frozen:
            seen["local reads while the own loop is frozen"] += 1
        if node.id in node.configuration.learners:
            seen["local reads at a learner"] += 1


class _CacheCalls(AsyncKeyValueCalls):
    """A process's calls, whose commands all write these cache keys."""

    def __init__(self, writers, process, keys):
        super().__init__(process.calls._dispatcher, process.calls.loop)
        self._send = partial(writers.send, process, tuple(keys))

    async def _command(self, command, timeout):
        return await self._send(command, timeout)


class Writers:
    """Runs writes in workers and clients. Each is a coroutine that takes the process and a key."""

    def __init__(self, service, history, holds, readers):
        self.pending = []  # the process of each
        self._history = history
        self._holds = holds
        self._readers = readers
        self._seen = service.seen
        self._rng = service.rng.fork("writers")
        self._numbers = count(1000, 1000)  # so that the values stay distinct after increments
        self._actions = [self.set, self.set, self.set_many, self._add, self._touch, self._incr, self._delete]
        self._actions += [self._clear, self._put, self._cas, self._put_on_lease, self.end_or_renew_lease]
        self._actions += [self.end_or_renew_lease, self._share_lease, self._put_other, self._use_lock_or_queue]

    def start(self, process, action=None, key=None):
        """Begin a write, by default a random one."""
        action = action or self._rng.pick(self._actions)
        key = key or self._rng.pick(KEYS)

        async def attempt():
            self.pending.append(process)
            try:
                await action(process, key)
                self._seen[f"writes by {action.__name__.strip('_')}"] += 1
            except QuorateError:
                self._seen["writes that fail"] += 1
            finally:
                self.pending.remove(process)

        if self._rng.acts("command"):
            process.loop.call_soon(partial(process.loop.spawn, attempt))

    async def send(self, process, keys, command, timeout):
        self._holds.cache_writes.add(command)
        write = self._history.begin(command, keys)
        result = await process.calls._command(command, timeout)
        if process.is_alive:
            self._readers.on_written(process, *self._history.finish(write))
        return result

    def _calls(self, process, *keys):
        return _CacheCalls(self, process, keys)

    def _value(self):
        return b"%d" % next(self._numbers)

    def _ttl(self):
        return self._rng.pick(TTLS_S)

    # The back end's writes

    async def set(self, process, key):
        await writes.apply(self._calls(process, key), {key: self._value()}, self._ttl(), TIMEOUT_S)

    async def set_for_ever(self, process, key):
        await writes.apply(self._calls(process, key), {key: self._value()}, None, TIMEOUT_S)

    async def set_for_an_outage(self, process, key):
        await writes.apply(self._calls(process, key), {key: self._value()}, OUTAGE_TTL_S, TIMEOUT_S)

    async def set_many(self, process, key):
        keys = [each for each in KEYS if each == key or self._rng.happens(0.5)]
        changes = {each: self._value() if self._rng.happens(0.9) else None for each in keys}
        await writes.apply(self._calls(process, *keys), changes, self._ttl(), TIMEOUT_S)

    async def _add(self, process, key):
        await writes.add(self._calls(process, key), key, self._value(), self._ttl(), TIMEOUT_S)

    async def _touch(self, process, key):
        await writes.touch(self._calls(process, key), key, self._ttl(), TIMEOUT_S)

    async def _incr(self, process, key):
        await self._calls(process, key).incr(key, create=False, timeout=TIMEOUT_S)

    async def _delete(self, process, key):
        await writes.delete(self._calls(process, key), key, TIMEOUT_S)

    async def _clear(self, process, key):
        await self._calls(process, *PAGE_KEYS).delete_prefix(CACHE, TIMEOUT_S)
        if key in SESSION_KEYS:
            await self._calls(process, *SESSION_KEYS).delete_prefix(SESSIONS, TIMEOUT_S)

    # The store's own

    async def _put(self, process, key):
        await self._calls(process, key).put(key, self._value(), ttl=self._ttl(), timeout=TIMEOUT_S)

    async def _cas(self, process, key):
        await self._calls(process, key).cas(key, self._history.latest(key).value, self._value(), TIMEOUT_S)

    async def _put_on_lease(self, process, key):
        lease = await process.calls.grant(self._rng.pick((0.3, 60)), TIMEOUT_S)
        await self._calls(process, key).put(key, self._value(), lease=lease, timeout=TIMEOUT_S)

    async def _share_lease(self, process, key):
        if ttl := self._any_ttl():
            await self._calls(process, key).put(key, self._value(), lease=ttl.lease, timeout=TIMEOUT_S)

    async def end_or_renew_lease(self, process, key):
        if ttl := self._any_ttl():
            calls = self._calls(process)
            await self._rng.pick((calls.revoke, calls.keep_alive))(ttl.lease, TIMEOUT_S)

    def _any_ttl(self):
        return self._rng.pick([ttl for key in KEYS if (ttl := self._history.latest(key).ttl)] or [None])

    # What no lease may delay

    async def _put_other(self, process, key):
        other = self._rng.pick(OTHER_KEYS)
        await process.calls.put(other, self._value(), ttl=self._ttl(), timeout=TIMEOUT_S)
        if self._rng.happens(0.3):
            await process.calls.delete_prefix(other, TIMEOUT_S)

    async def _use_lock_or_queue(self, process, key):
        if self._rng.happens(0.5):
            lock = AsyncLock(process.calls, "lock", ttl=5)
            if await lock.acquire(0):
                await lock.release()
            return
        queue = AsyncQueue(process.calls, "queue", int)
        await queue.put(0)
        with suppress(QueueEmpty):
            async with queue.take(0):
                pass
