"""What Django does with the store: floods of pages, sessions and task results, beside what must survive them."""

from contextlib import suppress
from functools import partial

from quorate.client.store import updates
from quorate.django.cache import entries, writes
from quorate.django.cache.backend import MAX_STALENESS_S
from quorate.member.local import LocalState
from quorate.raft.errors import ReadFailed
from quorate.raft.machines.kv_commands import EVICTABLE_ROOT
from quorate.transport_sim.world.checker_state import InvariantError

from .clocks import DAY_S
from .keys import TIMEOUT_S, TTLS_S, Kind, Stored
from .programs import Program

CACHE = entries.root_of("cache", "", "")
SESSIONS = entries.root_of("sessions", "", "")
RESULTS = EVICTABLE_ROOT + b"tasks/"

PAGE_BYTES = (300, 300, 2500, 2500, 17_000)
# Each is far less than a third of the budget, so the largest of the three groups always has something else to lose.
SMALL_VALUES = 6
USERS = 3
PROMPT_S = 0.9  # a read that takes longer has met an outage, and need not count as a use


async def _store(keys, worker, kind, values, ttl_s):
    await keys.write(kind, values, ttl_s, writes.apply(worker.calls, values, ttl_s, TIMEOUT_S))


class Cache(Program):
    """Pages and task results, and the locks and counters that libraries make with `add`."""

    def __init__(self, *parts):
        super().__init__(*parts)
        self._unused = [CACHE + b"small%d" % number for number in range(SMALL_VALUES)]
        self._small = list(self._unused)
        self._has_results = self.rng.happens(0.5)
        self._start = None  # the moment at which the cluster last started
        self._readers = set()  # the workers that have read locally since

    def actions(self):
        actions = [self._set_pages, self._set_pages, self._add_page, self._add, self._add, self._incr]
        return actions + [self._set_results] * self._has_results

    async def audit(self, worker):
        await self.keys.audit(worker.calls, EVICTABLE_ROOT)

    def check(self, groups):
        evicted = self.keys.evicted
        if groups["cache"].evictions < evicted[Kind.PAGE] or groups["tasks"].losses < evicted[Kind.RESULT]:
            raise InvariantError("C6", f"evictions go unreported: the store has {dict(groups)}, after {evicted}")

    def note_start(self):
        self._start = self.clocks.now()
        self._readers = set()

    def read_locally(self, worker):
        """Read as the option `LOCAL_READS` does, as soon as a worker can after the cluster's start."""
        if self._start is None or worker in self._readers or not worker.is_open or worker.process.owner is None:
            return
        read = partial(LocalState(lambda: worker.process).cache().read, max_staleness_s=MAX_STALENESS_S)
        try:
            read(CACHE)
        except ReadFailed:
            return
        self._readers.add(worker)
        for key, stored in self.keys.known.items():
            is_cached = key.startswith(CACHE) and stored.ttl_s is not None
            if is_cached and self.clocks.had_passed(stored.ttl_s + MAX_STALENESS_S, stored.span, self._start):
                self.seen["local reads of expired keys"] += 1
                with suppress(ReadFailed):
                    if read(key) is not None:
                        raise InvariantError("J3", f"after a start, {worker} reads the expired {key.decode()} locally")

    def _new_values(self, root, count, size_bytes):
        numbers = [next(self.numbers) for _ in range(count)]
        return {root + b"%d" % number: b"%d" % number + b"." * size_bytes for number in numbers}

    async def _set_pages(self, worker):
        size_bytes = self.rng.pick(PAGE_BYTES)
        pages = self._new_values(CACHE, self.rng.between(1, min(20, 40_000 // size_bytes)), size_bytes)
        await _store(self.keys, worker, Kind.PAGE, pages, self.rng.pick((None, *TTLS_S)))

    async def _add_page(self, worker):
        """As `get_or_set` does."""
        page = self._new_values(CACHE, 1, self.rng.pick(PAGE_BYTES))
        ((key, value),) = page.items()
        await self.keys.write(Kind.PAGE, page, 3600, writes.add(worker.calls, key, value, 3600, TIMEOUT_S))

    async def _set_results(self, worker):
        await _store(self.keys, worker, Kind.RESULT, self._new_values(RESULTS, self.rng.between(1, 15), 100), DAY_S)

    async def _add(self, worker):
        key = self.rng.pick(self._small)
        if key in self._unused:
            self._unused.remove(key)
        elif key not in self.keys.known:
            return
        stored = self.keys.known.pop(key, None)
        value = b"%d" % (1000 * next(self.numbers))
        ttl_s = self.rng.pick(TTLS_S)
        began = self.clocks.now()
        is_added = await writes.add(worker.calls, key, value, ttl_s, TIMEOUT_S)
        span = self.clocks.note_write(began)
        if stored is not None:
            self.keys.check(key, stored, began, None if is_added else stored.value)
        self.keys.known[key] = Stored(Kind.SMALL, value, ttl_s, span) if is_added else stored
        self.seen["adds that find their key"] += not is_added

    async def _incr(self, worker):
        key = self.rng.pick(self._small)
        if (stored := self.keys.known.pop(key, None)) is None:
            return
        began = self.clocks.now()
        total = await worker.calls.incr(key, create=False)
        self.keys.check(key, stored, began, None if total is None else b"%d" % (total - 1))
        self.keys.known[key] = stored if total is None else Stored(Kind.SMALL, b"%d" % total, stored.ttl_s, stored.span)


class Sessions(Program):
    """Users who keep browsing, and crawlers that leave a session at each request.

    In a *crowded* run, visitors also come back once. The sessions in use then exceed the budget, and any may be lost.
    """

    def __init__(self, *parts):
        super().__init__(*parts)
        self._is_crowded = self.rng.happens(0.2)
        self._users = []
        self._read = set()

    def actions(self):
        actions = [self._crawl, self._crawl, self._browse, self._browse]
        return actions + [self._log_in] * (len(self._users) < USERS) + [self._visit] * 3 * self._is_crowded

    async def audit(self, worker):
        for key in self._users:
            await self._load(worker, key)

    def check(self, groups):
        evicted = self.keys.evicted
        group = groups["sessions"]
        if group.evictions < evicted[Kind.UNUSED] + evicted[Kind.USED] or group.losses < evicted[Kind.USED]:
            raise InvariantError("J3", f"evictions of sessions go unreported: the store has {group}, after {evicted}")
        kept = [key for key in self._read if key in self.keys.known and self.keys.known[key].gone_s is None]
        if group.losses > len(self._read) - len(kept):
            raise InvariantError("J3", f"the store reports {group}, but has {len(kept)} of {len(self._read)} in use")

    async def _create(self, worker, count, ttl_s):
        sessions = {SESSIONS + b"%d" % next(self.numbers): b"." * self.rng.pick((20, 300)) for _ in range(count)}
        await _store(self.keys, worker, Kind.UNUSED, sessions, ttl_s)
        return list(sessions)

    async def _crawl(self, worker):
        await self._create(worker, self.rng.between(5, 30), self.rng.pick((5, 14 * DAY_S, 14 * DAY_S)))

    async def _visit(self, worker):
        for key in await self._create(worker, 8, 14 * DAY_S):
            self.start(worker, partial(self._load, key=key))

    async def _log_in(self, worker):
        (key,) = await self._create(worker, 1, self.rng.pick((5, 3600, 14 * DAY_S, 60 * DAY_S)))
        if len(self._users) < USERS:
            self._users.append(key)
            await self._load(worker, key)

    async def _browse(self, worker):
        if not self._users:
            return
        key = self.rng.pick(self._users)
        stored = await self._load(worker, key)
        if stored and self.rng.happens(0.3) and not self.clocks.may_have_passed(stored.ttl_s - 60, stored.span.began):
            await self._save(worker, key, stored)

    async def _save(self, worker, key, stored):
        await _store(self.keys, worker, stored.kind, {key: b"%d" % next(self.numbers)}, stored.ttl_s)
        if self._is_crowded or self.keys.may_have_expired(stored):
            self.keys.known[key].kind = Kind.UNUSED  # the write may have created it again

    async def _load(self, worker, key):
        """Read a session as a request does, and return what the model knows of it if it is in use."""
        stored = self.keys.known.get(key)
        began_s = self.service.now_s()
        self._read.add(key)
        value = await self.keys.read(
            key, updates.read_cached(worker.calls, key, TIMEOUT_S, worker.site.host.wall.wall_ms)
        )
        if value is None or stored is None or self.service.now_s() - began_s > PROMPT_S:
            return None
        if stored.kind is Kind.UNUSED:  # it may have been evicted during its first read
            value = await self.keys.read(key, worker.calls.get(key))
        if value is None or self.keys.known.get(key) is not stored:
            return None
        if stored.kind is Kind.ACTIVE:
            self.seen["users who stay while sessions are evicted"] += bool(self.keys.evicted[Kind.UNUSED])
        stored.kind = Kind.USED if self._is_crowded else Kind.ACTIVE
        return stored
