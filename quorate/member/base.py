"""What `Member` and `AsyncMember` share."""

from __future__ import annotations

from collections.abc import Callable
from functools import cached_property
from typing import TYPE_CHECKING, Any, Generic, NoReturn, TypeVar

from actors.client.deadline import Deadline
from quorate.client.client_core import EndpointStatus
from quorate.client.dispatch import Core, Dispatcher, Runner
from quorate.typed.machine import Machine
from raft.errors import InvalidConfig

from .changes import Changes, Subscription
from .errors import MemberFailed, MemberNotStarted
from .leadership import BaseJobs
from .lifecycle import Lifecycle
from .local import LocalState, LocalStore, local_query, local_reads
from .settings import settings_from

if TYPE_CHECKING:
    import typing_extensions  # type checkers bundle it
    from prometheus_client import CollectorRegistry

    # The typed machine, or Any for a member without one. `typing` has defaults only from Python 3.13 on.
    M_co = typing_extensions.TypeVar("M_co", covariant=True, default=Any)
else:
    M_co = TypeVar("M_co", covariant=True)

M = TypeVar("M", bound=Machine)
Callback = TypeVar("Callback", bound=Callable[[Any], object])


class MemberGate(Dispatcher[Core]):
    """Passes calls to the running member's dispatcher, or raises why there is none.

    Proxies and recipes hold on to this object, so they can be created before the member starts, and outlive a restart.
    """

    is_thread_safe = True

    def __init__(self, lifecycle: Lifecycle) -> None:
        self.inner: Dispatcher[Core] | None = None
        self._lifecycle = lifecycle

    @property
    def core(self) -> Core:
        return (self.inner or self.started()).core

    def here(self) -> Runner[Core]:
        return self.started().here()

    def close(self) -> None:
        if self.inner is not None:
            self.inner.close()

    def started(self) -> Dispatcher[Core]:
        """Return the running member's dispatcher."""
        self._lifecycle.running()
        if self.inner is None:
            raise MemberNotStarted(self._lifecycle.settings.name)
        return self.inner


class BaseMember(Generic[M_co]):
    """The settings and the state of an embedded member. Subclasses add the calls, and start and close it."""

    _changes: Changes
    _jobs: BaseJobs

    def __init__(
        self,
        machine: Callable[[], Any] | None,
        wait_ready: bool,
        start_timeout: float | None,
        registry: CollectorRegistry | None,
        settings: dict[str, Any],
    ) -> None:
        if registry is not None and not (hasattr(registry, "register") and hasattr(registry, "unregister")):
            raise InvalidConfig("registry", registry, "a CollectorRegistry, such as prometheus_client.REGISTRY")
        self._machine = machine
        self._waits_for_ready = wait_ready
        self._start_timeout = checked_timeout("start_timeout", start_timeout)
        self._lifecycle = Lifecycle(settings_from(machine, settings), registry)
        self._gate = MemberGate(self._lifecycle)
        self._state = LocalState(self._lifecycle)

    @property
    def name(self) -> str:
        """This member's id."""
        return self._lifecycle.settings.name

    @property
    def ready(self) -> bool:
        """Whether the member is running, knows a leader, and has caught up with it. Never blocks."""
        return not self._lifecycle.why_not_ready()

    @property
    def why_not_ready(self) -> str | None:
        """Why `ready` is False, in words for a health check or a log; None if the member is ready."""
        return self._lifecycle.why_not_ready() or None

    @property
    def failure(self) -> MemberFailed | None:
        """The error that stopped the member, or None. A failed member stays down until it is closed and started."""
        return self._lifecycle.failure

    @cached_property
    def local(self) -> M_co:
        """The machine's queries, run on this member's own copy of the state: `member.local.get("dark")`.

        They are plain synchronous calls that any thread may make. They need no network and no majority, and return
        copies. A machine that is not typed has `local.read(query)`, and without a machine this is like `local_store`.

        A call raises `ReadFailed` until the member has caught up after its start, or if the state stays busy for 5
        seconds. It raises `MemberRemoved` on a member that was removed, and `UsageError` on a witness.
        """
        reads: M_co = local_reads(self._state, self._machine)
        return reads

    @cached_property
    def local_store(self) -> LocalStore:
        """Like `local`, for the key-value store: `member.local_store.get("key")`."""
        return LocalStore(self._state)

    @property
    def staleness_s(self) -> float | None:
        """Seconds since this member was last known to have every committed write; None if not since it started.

        It keeps growing while the member is cut off, stalled or down. See `StaleRead` for its precision.
        """
        return self._state.staleness_s

    def on_change(self, query: Any, /, *args: Any, **kwargs: Any) -> Callable[[Callback], Callback]:
        """Return a decorator that has a function called with a local query's answer, whenever that answer changes.

            @member.on_change(Flags.get, "dark")
            def repaint(is_dark): ...

        The first call comes once the member has caught up, after each start. Calls are in order and never overlap.
        Changes in quick succession are coalesced, and the latest answer is always delivered while the member runs.
        `Member` calls the function in a thread of its own. `AsyncMember` calls it on its event loop, and awaits it if
        it is async. Exceptions are logged.

        Args:
            query: a query of the machine's class, or a method of `local` or `local_store`.
            args, kwargs: the query's arguments.
        """
        found = local_query(self.local, self._state, query)
        request = found.encode(*args, **kwargs)

        def subscribe(callback: Callback) -> Callback:
            self._changes.add(Subscription(found, request, callback))
            return callback

        return subscribe

    @property
    def is_leader(self) -> bool:
        """Whether this member leads, with a current state, and has heard from a majority within an election timeout.

        This never blocks. It is a hint, not a lock: another member may have been elected in the meantime.
        """
        return self._jobs.is_leader and self._lifecycle.is_open

    def __repr__(self) -> str:
        return f"{type(self).__name__}({self.name}, {'ready' if self.ready else 'not ready'})"

    def __getstate__(self) -> NoReturn:
        raise TypeError("cannot pickle a member, which runs in one process; give other processes a Client")

    async def _status(self, timeout: float, cluster: bool) -> list[EndpointStatus]:
        found = await self._gate.call(
            lambda core, deadline: core.ask_each("status", None, deadline, cluster), timeout, is_read=True
        )
        return [EndpointStatus(each.endpoint, each.value, each.problem) for each in found]

    def _launch(self) -> None:
        """Start the member's parts. Runs on the background thread."""
        self._lifecycle.start()
        self._jobs.attach(self._lifecycle.running())

    def _typed_machine(self) -> type[Machine]:
        if not (isinstance(self._machine, type) and issubclass(self._machine, Machine)):
            raise AttributeError(
                "only a member whose machine is a subclass of Machine has `calls`; use put and get for the store, "
                "or propose and read for another state machine"
            )
        return self._machine


def checked_timeout(name: str, seconds: float | None) -> float | None:
    """Return a timeout, after checking that it is None or a number of seconds."""
    if seconds is not None:
        try:
            Deadline(seconds)
        except InvalidConfig as error:
            raise InvalidConfig(name, seconds, f"{error.bound}, or None") from None
    return seconds
