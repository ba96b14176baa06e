"""What `Member` and `AsyncMember` share."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Any, NoReturn

from actors.client.deadline import Deadline
from quorate.client.client_core import EndpointStatus
from quorate.client.dispatch import Core, Dispatcher, Runner
from quorate.typed.machine import Machine
from raft.errors import InvalidConfig

from .errors import MemberFailed, MemberNotStarted
from .lifecycle import Lifecycle
from .settings import settings_from

if TYPE_CHECKING:
    from prometheus_client import CollectorRegistry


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


class BaseMember:
    """The settings and the state of an embedded member. Subclasses add the calls, and start and close it."""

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

    def __repr__(self) -> str:
        return f"{type(self).__name__}({self.name}, {'ready' if self.ready else 'not ready'})"

    def __getstate__(self) -> NoReturn:
        raise TypeError("cannot pickle a member, which runs in one process; give other processes a Client")

    async def _status(self, timeout: float, cluster: bool) -> list[EndpointStatus]:
        found = await self._gate.call(
            lambda core, deadline: core.ask_each("status", None, deadline, cluster), timeout, is_read=True
        )
        return [EndpointStatus(each.endpoint, each.value, each.problem) for each in found]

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
