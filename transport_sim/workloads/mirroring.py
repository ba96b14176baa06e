"""The real `mirror`, beside a writer that outruns the store's history. Every event is checked (contract C8)."""

from __future__ import annotations

from contextlib import closing, suppress
from typing import Any

from quorate.actors.client.deadline import Deadline
from quorate.actors.errors import Compacted, ResultNotKept, StoreFull, Unavailable
from quorate.client.store.mirrors import AsyncMirror
from quorate.client.store.watches import Event
from quorate.raft.errors import OutcomeUnknown, Overloaded, RaftError, TooManyReads
from quorate.transport_sim.cluster import Cluster
from quorate.transport_sim.world.checker_state import InvariantError

from .real_client import RealClient
from .store import Oracle

SHARE = 0.25  # share of runs with a mirror
MAX_WRITES = 100
PLAIN_WRITES = 3  # the first writes are puts, which do not make a store below feature level 5 count revisions
KEYS = (b"m", *(b"m/%d" % number for number in range(7)), b"m0")
PREFIXES = (b"m/", b"m/", b"m/", b"")

_TRANSIENT = (Unavailable, OutcomeUnknown, ResultNotKept, Overloaded, TooManyReads)


class MirrorClient(RealClient):
    """A client with two tasks: one writes keys in and around a prefix, and the other mirrors that prefix."""

    def __init__(self, cluster: Cluster, oracle: Oracle) -> None:
        super().__init__("mirror", cluster, oracle)
        self._model = oracle
        self._choices = rng = cluster.rng.fork("mirroring")
        self._prefix = rng.pick(PREFIXES)
        self._pause_s = rng.pick((0.05, 0.2))
        self._writes = 0
        self._replayed: dict[bytes, bytes] = {}  # the result of applying the mirror's events
        self._newest: dict[bytes, int] = {}  # the revision of each key's last event
        self.loop.spawn(self._write_forever)
        self.loop.spawn(self._mirror_forever)

    async def read(self, query: bytes, deadline: Deadline, consistency: str, node: str | None) -> Any:
        """Serve a read, often after a write: the other writers seldom hit the short gap between two pages."""
        if self._choices.happens(0.3):
            await self._write(deadline.left_s / 2)
        return await super().read(query, deadline, consistency, node)

    async def _write_forever(self) -> None:
        while self._writes < MAX_WRITES:
            await self._write(2.0)
            await self.loop.sleep(self._choices.unit() * 2 * self._pause_s)

    async def _write(self, timeout: float) -> None:
        rng = self._choices
        self._writes += 1
        if not rng.acts("command"):
            return
        value = rng.pick((b"", b"%d" % self._writes))  # values repeat, so some changes show only in the revision
        with suppress(StoreFull, *_TRANSIENT):
            if self._writes <= PLAIN_WRITES:
                await self.calls.put(rng.pick(KEYS), value, timeout=timeout)
                return
            transaction = self.calls.txn()
            for key in rng.shuffle(KEYS)[: rng.pick((1, 2, 6))]:
                transaction = transaction.delete(key) if rng.happens(0.3) else transaction.put(key, value)
            await transaction.commit(timeout)

    async def _mirror_forever(self) -> None:
        rng = self._choices
        while True:
            await self.loop.sleep(rng.unit() * 0.3)
            if not rng.acts("read"):
                continue
            self._replayed, self._newest = {}, {}
            with suppress(Compacted, *_TRANSIENT):
                mirror = await self.calls.mirror(self._prefix, page_size=rng.pick((2, 3, 1000)))
                with closing(mirror):
                    await self._follow(mirror)

    async def _follow(self, mirror: AsyncMirror) -> None:
        rng = self._choices
        for _ in range(rng.pick((10, 30, 1000))):
            self._check_copy(mirror)
            if mirror.synced and rng.happens(0.2):  # fall behind, sometimes beyond the history
                await self.loop.sleep(rng.unit() * 10 * self._pause_s)
            try:
                event = await mirror.next(rng.pick((None, 0.01, 0.5)))
            except Overloaded, TooManyReads:
                await self.loop.sleep(self._pause_s)
            except RaftError as error:
                raise InvariantError("C8", f"an open mirror raises {error!r}") from error
            else:
                if event is not None:
                    self._replay(event)

    def _replay(self, event: Event) -> None:
        newest = self._newest.get(event.key, 0)
        if event.revision <= newest:
            raise InvariantError("C8", f"a mirror yields {event} after an event for that key at revision {newest}")
        if event.previous != self._replayed.get(event.key):
            raise InvariantError(
                "C8", f"a mirror yields {event}, whose previous value should be {self._replayed.get(event.key)!r}"
            )
        self._newest[event.key] = event.revision
        if event.value is not None:
            self._replayed[event.key] = event.value
        elif self._replayed.pop(event.key, None) is None:
            raise InvariantError("C8", f"a mirror yields {event}, but never yielded that key before this deletion")

    def _check_copy(self, mirror: AsyncMirror) -> None:
        found = dict(mirror.data)
        expected = self._model.contents_at(mirror.revision, self._prefix)
        if found not in expected and not any(self._lacks_only_overdue(found, each) for each in expected):
            raise InvariantError("C8", f"at revision {mirror.revision} a mirror has {found} instead of {expected[:1]}")
        if mirror.synced and self._replayed != found:
            raise InvariantError("C8", f"the events of a mirror add up to {self._replayed}, but the mirror has {found}")

    def _lacks_only_overdue(self, found: dict[bytes, bytes], contents: dict[bytes, bytes]) -> bool:
        """Whether a copy is whole but for expired keys, which a scan omits even before they are deleted."""
        missing = contents.items() - found.items()
        return found.items() <= contents.items() and all(self._model.was_overdue(*pair) for pair in missing)
