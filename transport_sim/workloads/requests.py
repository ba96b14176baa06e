"""Requests of client processes: a process yields a request and receives the response."""

from __future__ import annotations

from collections.abc import Callable, Coroutine
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, TypeVar

from quorate.actors.arguments import checked_timeout
from quorate.actors.errors import NotReadable, NotWatchable
from quorate.raft.driver.requests import LEASE, LINEARIZABLE, STALE
from quorate.raft.errors import InvalidCommand, InvalidConfig, UsageError
from quorate.transport_sim.world.application import Application
from quorate.transport_sim.world.rng import RandomSource
from quorate.transport_sim.world.scheduler import Scheduler

if TYPE_CHECKING:
    from quorate.client.store.calls import AsyncKeyValueCalls


class NotYielded(UsageError):
    """A process created a request but did not yield it, so the request never ran."""

    def __init__(self, request: Request) -> None:
        super().__init__(f"{request} was not yielded, so it was never sent; write `yield client.call(...)`")


class NotARequest(UsageError):
    """A process yielded something that is not a request."""

    def __init__(self, yielded: object) -> None:
        super().__init__(
            f"a process yielded {yielded!r}; it may only yield what client.call, client.read, client.wait "
            "and client.sleep return, or use `yield from` with another such generator"
        )


Convert = Callable[[Any], Any] | None
"""Converts an answer for the process; what it raises is raised at the `yield`."""


@dataclass(frozen=True)
class Request:
    """A request that a process must yield in order to run it and receive the response."""


@dataclass(frozen=True)
class Call(Request):
    """Apply a command, see `SimClient.call`."""

    command: bytes
    timeout: float | None
    session: bool
    convert: Convert = field(default=None, repr=False)


@dataclass(frozen=True)
class Query(Request):
    """Read from the state machine, see `SimClient.read`."""

    query: Any
    consistency: str
    timeout: float | None
    convert: Convert = field(default=None, repr=False)


@dataclass(frozen=True)
class Wait(Request):
    """Wait for an answer from the state machine, see `SimClient.wait`."""

    query: Any
    timeout: float | None
    convert: Convert = field(default=None, repr=False)


@dataclass(frozen=True)
class Sleep(Request):
    """Sleep, see `SimClient.sleep`."""

    seconds: float


@dataclass(frozen=True)
class Await(Request):
    """Run a call of `SimClient.store`, or of a recipe that uses it."""

    coroutine: Coroutine[Any, Any, Any]


RequestT = TypeVar("RequestT", bound=Request)


class SimClient:
    """A process's handle on the cluster. Each method returns a request, which runs when the process yields it.

    Attributes:
        name: the name of the process.
        shared: a dict shared by all clients of a run. Unlike a global variable, it starts empty in each run.
        rng: the seeded random number generator; do not use any other.
    """

    def __init__(
        self,
        name: str,
        scheduler: Scheduler,
        rng: RandomSource,
        application: Application,
        shared: dict[Any, Any],
        store: Callable[[], AsyncKeyValueCalls],
        for_store: bool = False,
    ) -> None:
        self._for_store = for_store
        self._store = store
        self.name = name
        self.shared = shared
        self.rng = rng
        self._scheduler = scheduler
        self._application = application
        self._made: Request | None = None  # created, but not yielded yet

    @property
    def now(self) -> float:
        """The virtual time in seconds since the run began."""
        return self._scheduler.now_us / 1_000_000

    @property
    def store(self) -> AsyncKeyValueCalls:
        """The key-value store, with the calls of an `AsyncClient`. Write `yield` where asyncio code has `await`.

            yield client.store.put("state", "ready")
            lock = AsyncLock(client.store, "report")
            yield lock.acquire()

        A process that is restarted gets a new client, so its leases and locks expire.
        """
        return self._store()

    def call(
        self, command: bytes, timeout: float | None = None, *, session: bool = True, convert: Convert = None
    ) -> Call:
        """Apply a command and receive the state machine's result.

        Args:
            command: bytes in the format of the state machine.
            timeout: seconds of virtual time, or None for no limit.
            session: whether to use a session. With a session, the command is retried while its outcome is unknown, and
                takes effect once. Otherwise it is retried only as long as it is refused.
            convert: applied to the result before the process receives it.

        Raises:
            InvalidCommand: the command is not bytes.
            InvalidConfig: the timeout is not a valid number of seconds.
            NotYielded: the previous request was not yielded.

        Errors raised at the `yield`:
            Unavailable: the command timed out without effect, or shrinking left it out.
            OutcomeUnknown: the command timed out but may still take effect, once; or its session expired
                (`SessionExpired`); or it had no session, and the leader or its response was lost.
            EntryTooLarge: the command is too large for any node to accept.
            ResultNotKept: the command was applied, but its result is not available.
        """
        if type(command) is not bytes:
            raise InvalidCommand(command)
        return self._note(Call(command, None if timeout is None else checked_timeout(timeout), session, convert))

    def read(
        self,
        query: Any,
        consistency: str = LINEARIZABLE,
        timeout: float | None = None,
        *,
        convert: Convert = None,
    ) -> Query:
        """Query the state machine's `read` method, without a log entry, and receive the answer.

        Args:
            query: the argument of the `read` method.
            consistency: "linearizable", "lease" (linearizable, too, but confirmed by a lease if there is one), or
                "stale": any member answers with a `StaleRead`, which contains its maximum age.
            timeout: seconds of virtual time, or None for no limit.
            convert: applied to the answer before the process receives it.

        Raises:
            NotReadable: the state machine has no `read` method.
            InvalidConfig: the timeout or the consistency is invalid.
            NotYielded: the previous request was not yielded.

        Errors raised at the `yield`:
            Unavailable: the read timed out, or shrinking left it out.
            Exception: any exception raised by the machine's `read` method.
        """
        if consistency not in (LINEARIZABLE, LEASE, STALE):
            raise InvalidConfig("consistency", consistency, f'"{LINEARIZABLE}", "{LEASE}" or "{STALE}"')
        if not (self._for_store or self._application.is_readable):
            raise NotReadable(type(self._application.example).__name__)
        return self._note(Query(query, consistency, None if timeout is None else checked_timeout(timeout), convert))

    def wait(self, query: Any, timeout: float | None = None, *, convert: Convert = None) -> Wait:
        """Wait until the state machine's `watcher(query)` has an answer, and receive it.

        As with `LocalCluster.waiter().ask`, any member may answer, even one that lags behind the others.

        Args:
            query: the argument of the `watcher` method.
            timeout: seconds of virtual time, or None for no limit. On timeout the answer is None.
            convert: applied to the answer before the process receives it.

        Raises:
            NotWatchable: the state machine has no `watcher` method.
            InvalidConfig: the timeout is not a valid number of seconds.
            NotYielded: the previous request was not yielded.

        Errors raised at the `yield`:
            Unavailable: shrinking left the query out.
            Exception: any exception raised by the machine's `watcher` method.
        """
        if not (self._for_store or self._application.is_watchable):
            raise NotWatchable(type(self._application.example).__name__)
        return self._note(Wait(query, None if timeout is None else checked_timeout(timeout), convert))

    def sleep(self, seconds: float) -> Sleep:
        """Sleep in virtual time.

        Raises:
            InvalidConfig: the argument is not a valid number of seconds.
            NotYielded: the previous request was not yielded.
        """
        return self._note(Sleep(checked_timeout(seconds)))

    def taken(self, request: object) -> None:
        """Check a yielded value.

        Raises:
            NotARequest: it is not a request.
            NotYielded: another request was made but not yielded.
        """
        made, self._made = self._made, None
        if not isinstance(request, Request):
            raise NotARequest(request)
        if made is not None and made is not request:
            raise NotYielded(made)

    def ended(self) -> None:
        """Check that a finished process left no request unyielded.

        Raises:
            NotYielded: its last request was not yielded.
        """
        if self._made is not None:
            raise NotYielded(self._made)

    def _note(self, request: RequestT) -> RequestT:
        if self._made is not None:
            raise NotYielded(self._made)
        self._made = request
        return request
