"""A store like S3, with all that can happen to a request on its way there and back."""

from __future__ import annotations

import hashlib
from collections.abc import Callable
from dataclasses import dataclass
from enum import StrEnum
from functools import partial
from typing import Any

from quorate.actors.runtime.loop import TimedOut
from quorate.runtime.bucket.port import BucketError, BucketUnreachable, Conflict, Stored
from quorate.transport_sim.world.rng import RandomSource
from quorate.transport_sim.world.scheduler import Scheduler

GET = "get"
PUT = "put"
LIST = "list"
DELETE = "delete"

TIMEOUT_S = 5.0
MAX_LATE_S = 40.0


class Fate(StrEnum):
    """What happens to one request."""

    SERVED = "served"
    SLOW = "slow"
    LOST = "lost"
    UNANSWERED = "unanswered"  # it takes effect
    LATE = "late"  # it times out, and takes effect in `ObjectStore.land_late`
    REPEATED = "repeated"  # the library sends it twice, and returns the second answer
    CONFLICTING = "conflicting"  # a 409 without a cause


class Outage(StrEnum):
    """What happens to all requests for a while."""

    SILENT = "silent"
    FAILING = "failing"  # as with a 503, or a refused connection
    DENYING = "denying"


_OF_READS = (Fate.SLOW, Fate.LOST)
_OF_WRITES = (Fate.SLOW, Fate.LOST, Fate.UNANSWERED, Fate.LATE, Fate.LATE, Fate.REPEATED)
_FAULTS = {GET: _OF_READS, LIST: _OF_READS, DELETE: _OF_WRITES, PUT: (*_OF_WRITES, Fate.CONFLICTING)}


@dataclass(eq=False)
class Request:
    """One request of a `Worker`, for an object or a folder below the prefix at `url`.

    Attributes:
        root: the line of clusters that the worker's member belonged to when it sent this; see `Configuration.root`.
        purpose: for a workload to fill in.
    """

    worker: Any
    url: str
    kind: str
    name: str
    data: bytes = b""
    version: str | None = None
    purpose: str = ""

    def __post_init__(self) -> None:
        self.sent_s = self.worker.service.now_s()
        configuration = self.worker.site.host.node.configuration
        self.root = configuration.root or configuration.cluster

    def __str__(self) -> str:
        return f"{self.kind} {self.name} of {self.worker}"


class ObjectStore:
    """Runs each request at one instant between its sending and its answer, or else long after it has timed out.

    Attributes:
        latency_us: the usual delay in each direction.
        fault_share: of the requests that are not simply served.
        choose: a hook that may return a request's fate, in place of chance.
        on_step: a hook, called as on_step(request, step) with "sent", "arrived", "landed late" or "failed late".
        before_change: a hook, called with a write that is about to take effect.
        requests: how many there have been.
        delayed_s: the time that faults have cost them.
        late: the writes that have yet to arrive.
    """

    def __init__(self, scheduler: Scheduler, rng: RandomSource, log: Callable[[str], None]) -> None:
        self.latency_us = 10_000
        self.fault_share = 0.0
        self.outage: Outage | None = None
        self.choose: Callable[[Request], Fate | None] = lambda request: None
        self.on_step: Callable[[Request, str], None] = lambda request, step: None
        self.before_change: Callable[[Request], None] = lambda request: None
        self.requests = 0
        self.delayed_s = 0.0
        self.late: list[Request] = []
        self._scheduler = scheduler
        self._rng = rng
        self._log = log
        self._prefixes: dict[str, dict[str, bytes]] = {}

    def objects(self, url: str) -> dict[str, bytes]:
        """Return the objects below a prefix, which a script may change."""
        return self._prefixes.setdefault(url, {})

    def send(self, request: Request, answer: Callable[[Exception | None, Any], None]) -> None:
        self.requests += 1
        fate = self.choose(request) or self._draw_fate(request)
        if fate is not Fate.SERVED:
            self._log(f"{request} is {fate}")
        if fate in (Fate.LOST, Fate.UNANSWERED, Fate.LATE):
            self.delayed_s += TIMEOUT_S
        if fate is Fate.LATE:
            self.late.append(request)
            self._scheduler.after(int(1e6 * (TIMEOUT_S + MAX_LATE_S * self._rng.unit())), self.land_late, request)
        elif fate is not Fate.LOST:
            self._scheduler.after(self._delay_us(fate), self._arrive, request, fate, answer)
        self.on_step(request, "sent")

    def land_late(self, request: Request) -> None:
        """Let a late write arrive now, unless it has."""
        if request in self.late:
            self.late.remove(request)
            error, _ = self._serve(request)
            self._log(f"{request} arrives late, and {'fails' if error else 'takes effect'}")
            self.on_step(request, "failed late" if error else "landed late")

    def _draw_fate(self, request: Request) -> Fate:
        fate = self._rng.pick(_FAULTS[request.kind])
        return fate if self._rng.strikes("bucket", self.fault_share) else Fate.SERVED

    def _delay_us(self, fate: Fate) -> int:
        extra_us = self._rng.between(0, int(TIMEOUT_S * 1e6) // 3) if fate is Fate.SLOW else 0
        self.delayed_s += extra_us / 1e6
        return extra_us + self._rng.long_tailed(self.latency_us // 2, self.latency_us // 2)

    def _arrive(self, request: Request, fate: Fate, answer: Callable[[Exception | None, Any], None]) -> None:
        if self.outage is Outage.SILENT:
            return
        outcome: tuple[Exception | None, Any]
        if self.outage is Outage.FAILING:
            outcome = BucketUnreachable("the store is unavailable"), None
        elif self.outage is Outage.DENYING:
            outcome = BucketError("the store denies access"), None
        elif fate is Fate.CONFLICTING:
            outcome = Conflict("another request is in progress"), None
        else:
            if fate is Fate.REPEATED:
                self._serve(request)
            outcome = self._serve(request)
        if fate is not Fate.UNANSWERED:
            self._scheduler.after(self._delay_us(fate), answer, *outcome)
        self.on_step(request, "arrived")

    def _serve(self, request: Request) -> tuple[Exception | None, Any]:
        objects = self.objects(request.url)
        data = objects.get(request.name)
        if request.kind == GET:
            return None, None if data is None else Stored(data, _version_of(data))
        if request.kind == LIST:
            return None, {name: len(objects[name]) for name in sorted(objects) if name.startswith(request.name)}
        if request.kind == PUT and request.version != (None if data is None else _version_of(data)):
            return Conflict("the object is not as expected"), None
        if request.kind == PUT:
            self.before_change(request)
            objects[request.name] = request.data
            return None, _version_of(request.data)
        if data is not None:
            self.before_change(request)
            del objects[request.name]
        return None, None


class SimBucket:
    """The `Bucket` of one worker."""

    endpoint = ""

    def __init__(self, store: ObjectStore, worker: Any, url: str) -> None:
        self.url = url
        self._store = store
        self._worker = worker
        self._request = partial(Request, worker, url)

    async def get(self, name: str) -> Stored | None:
        return await self._ask(self._request(GET, name))

    async def put(self, name: str, data: bytes, version: str | None = None) -> str:
        return await self._ask(self._request(PUT, name, bytes(data), version))

    async def sizes(self, folder: str) -> dict[str, int]:
        return await self._ask(self._request(LIST, folder))

    async def delete(self, name: str) -> None:
        await self._ask(self._request(DELETE, name))

    async def _ask(self, request: Request) -> Any:
        loop = self._worker.loop
        outcome = loop.future()
        if self._worker.is_alive:
            self._store.send(request, outcome.answer)
        try:
            return await loop.outcome(outcome, TIMEOUT_S)
        except TimedOut:
            raise BucketUnreachable("the store does not answer") from None


def _version_of(data: bytes) -> str:
    return hashlib.blake2b(data, digest_size=8).hexdigest()
