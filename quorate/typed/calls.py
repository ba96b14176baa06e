"""The commands and queries of a machine as methods of a client."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from inspect import iscoroutinefunction
from typing import TYPE_CHECKING, Any, ClassVar, NamedTuple, ParamSpec, Self, TypeVar

from raft.driver.requests import LEASE, LINEARIZABLE, STALE
from raft.errors import InvalidConfig

from .errors import UnknownCommand

if TYPE_CHECKING:
    from .declarations import Command, Consistency
    from .machine import Machine
    from .requests import Declared

P = ParamSpec("P")
R = TypeVar("R")

TIMEOUT_S = 5.0  # as for the other calls of clients


class _Options(NamedTuple):
    timeout: float | None = None
    consistency: str = LINEARIZABLE


class _Method:
    """A command or a query, bound to a client."""

    def __init__(self, declared: Declared, client: Any, options: _Options) -> None:
        self._declared = declared
        self._client = client
        self._options = options
        self._timeout = TIMEOUT_S if options.timeout is None else options.timeout

    def _consistency(self, given: str | None) -> str:
        return self._options.consistency if given is None else _checked(given)


def _checked(consistency: str) -> str:
    if consistency not in (LINEARIZABLE, LEASE, STALE):
        raise InvalidConfig("consistency", consistency, f'"{LINEARIZABLE}", "{LEASE}" or "{STALE}"')
    return consistency


class _Calls:
    """Has a method for each command and each query of a machine.

    Args:
        machine: the class.
        client: makes the calls.
        is_own: whether `close` closes the client.
        options: the defaults of each call.
    """

    _command: ClassVar[type[_Method]]
    _query: ClassVar[type[_Method]]

    def __init__(
        self, machine: type[Machine], client: Any, is_own: bool = False, options: _Options | None = None
    ) -> None:
        self._machine = machine
        self._client = client
        self._is_own = is_own
        self._options = options or _Options()
        for name in machine._typed.calls.keys() & {"options", "call"}:
            self.__getattr__(name)  # the user's own hides ours

    def options(self, *, timeout: float | None = None, consistency: Consistency | None = None) -> Self:
        """Return the same client with other defaults: `jobs.options(timeout=3).submit("wash")`.

        Args:
            timeout: of each call, in seconds.
            consistency: of queries. With "stale" any member answers from its own state, which may be outdated.
        """
        options = _Options(
            self._options.timeout if timeout is None else timeout,
            self._options.consistency if consistency is None else _checked(consistency),
        )
        return type(self)(self._machine, self._client, self._is_own, options)

    def __getattr__(self, name: str) -> Any:
        declared = None if name.startswith("_") else self._machine._typed.calls.get(name)
        if declared is None:
            raise AttributeError(f"{vars(self).get('_machine', type(self)).__name__} has no command or query {name!r}")
        kind = self._command if declared.mark.is_command else self._query
        method = vars(self)[name] = kind(declared, self._client, self._options)
        return method

    def __dir__(self) -> list[str]:
        return [*super().__dir__(), *self._machine._typed.calls]

    def __repr__(self) -> str:
        return f"{self._machine.__name__} on {self._client!r}"

    def _bound(self, method: Any) -> Any:
        name = getattr(method, "__name__", "")
        if name not in self._machine._typed.calls:
            raise AttributeError(f"{self._machine.__name__} has no command or query {name or method!r}")
        return getattr(self, name)


# Blocking


class _Command(_Method):
    def __call__(self, /, *args: Any, timeout: float | None = None, **kwargs: Any) -> Any:
        declared = self._declared
        timeout = self._timeout if timeout is None else timeout
        try:
            return declared.answer(self._client.propose(declared.encode(args, kwargs), timeout))
        except UnknownCommand as error:
            request = declared.without_zones(args, kwargs, error)
        return declared.answer(self._client.propose(request, timeout))


class _Query(_Method):
    def __call__(
        self, /, *args: Any, timeout: float | None = None, consistency: str | None = None, **kwargs: Any
    ) -> Any:
        timeout, consistency = self._timeout if timeout is None else timeout, self._consistency(consistency)
        if consistency == STALE:
            return self._ask(lambda query: self._client.read_stale(query, timeout).value, args, kwargs)
        return self._ask(lambda query: self._client.read(query, timeout, consistency=consistency), args, kwargs)

    def wait(self, /, *args: Any, timeout: float | None = None, **kwargs: Any) -> Any:
        """Wait until the answer is not None, and return it; None if the time is up."""
        timeout = self._options.timeout if timeout is None else timeout

        def send(query: bytes) -> Any:
            waiter = self._client.waiter(TIMEOUT_S if timeout is None else timeout)
            try:
                return waiter.ask(query, timeout)
            finally:
                waiter.close()

        return self._ask(send, args, kwargs)

    def _ask(self, send: Callable[[bytes], Any], args: tuple[Any, ...], kwargs: dict[str, Any]) -> Any:
        declared = self._declared
        try:
            return declared.answer_or_none(send(declared.encode(args, kwargs)))
        except UnknownCommand as error:
            query = declared.without_zones(args, kwargs, error)
        return declared.answer_or_none(send(query))


class Calls(_Calls):
    """On a `LocalCluster` or a `Client`."""

    _command, _query = _Command, _Query

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Close the client, if it was made for these calls."""
        if self._is_own:
            self._client.close()

    def call(self, method: Any, /, *args: Any, **kwargs: Any) -> Any:
        """Call a command or a query, given as a method of the machine's class."""
        return self._bound(method)(*args, **kwargs)


# For asyncio


class _AsyncMethod(_Method):
    async def _ask(self, send: Callable[[bytes], Any], args: tuple[Any, ...], kwargs: dict[str, Any]) -> Any:
        declared = self._declared
        try:
            return declared.answer_or_none(await send(declared.encode(args, kwargs)))
        except UnknownCommand as error:
            request = declared.without_zones(args, kwargs, error)
        return declared.answer_or_none(await send(request))


class _AsyncCommand(_AsyncMethod):
    async def __call__(self, /, *args: Any, timeout: float | None = None, **kwargs: Any) -> Any:
        timeout = self._timeout if timeout is None else timeout
        return await self._ask(lambda command: self._client.propose(command, timeout), args, kwargs)


class _AsyncQuery(_AsyncMethod):
    async def __call__(
        self, /, *args: Any, timeout: float | None = None, consistency: str | None = None, **kwargs: Any
    ) -> Any:
        timeout, consistency = self._timeout if timeout is None else timeout, self._consistency(consistency)

        async def send(query: bytes) -> Any:
            if consistency == STALE:
                return (await self._client.read_stale(query, timeout)).value
            return await self._client.read(query, timeout, consistency=consistency)

        return await self._ask(send, args, kwargs)

    async def wait(self, /, *args: Any, timeout: float | None = None, **kwargs: Any) -> Any:
        """Wait until the answer is not None, and return it; None if the time is up."""
        timeout = self._options.timeout if timeout is None else timeout

        async def send(query: bytes) -> Any:
            waiter = await self._client.waiter(TIMEOUT_S if timeout is None else timeout)
            try:
                return await waiter.answer(query, timeout)
            finally:
                waiter.close()

        return await self._ask(send, args, kwargs)


class AsyncCalls(_Calls):
    """The client of a typed machine for asyncio, as `Machine.async_client` returns it.

    Each command and query is a coroutine method. Type checkers check the arguments and the result only through `call`.
    """

    _command, _query = _AsyncCommand, _AsyncQuery

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def close(self) -> None:
        """Close the client, if it was made for these calls."""
        if self._is_own:
            await self._client.close()

    async def call(self, method: Command[P, R], /, *args: P.args, **kwargs: P.kwargs) -> R:
        """Call a command or a query: `await jobs.call(Jobs.submit, "wash")`."""
        result: R = await self._bound(method)(*args, **kwargs)
        return result


# In the simulator


class _SimulatedCommand(_Method):
    def __call__(self, /, *args: Any, timeout: float | None = None, **kwargs: Any) -> Any:
        declared = self._declared
        timeout = self._options.timeout if timeout is None else timeout
        return self._client.call(declared.encode(args, kwargs), timeout, convert=declared.answer)


class _SimulatedQuery(_Method):
    def __call__(
        self, /, *args: Any, timeout: float | None = None, consistency: str | None = None, **kwargs: Any
    ) -> Any:
        declared = self._declared
        timeout, consistency = self._options.timeout if timeout is None else timeout, self._consistency(consistency)
        convert = (lambda stale: declared.answer(stale.value)) if consistency == STALE else declared.answer
        return self._client.read(declared.encode(args, kwargs), consistency, timeout, convert=convert)

    def wait(self, /, *args: Any, timeout: float | None = None, **kwargs: Any) -> Any:
        """Wait until the answer is not None, and receive it; None if the time is up."""
        declared = self._declared
        timeout = self._options.timeout if timeout is None else timeout
        return self._client.wait(declared.encode(args, kwargs), timeout, convert=declared.answer_or_none)


class SimulatedCalls(Calls):
    """On the client of a simulated process, which must yield each call."""

    _command, _query = _SimulatedCommand, _SimulatedQuery  # type: ignore[assignment]


def connect(machine: type[Machine], endpoints: str | Sequence[str], options: dict[str, Any]) -> Any:
    """Return the calls of a machine on a new `Client`."""
    from quorate.client.client import Client

    return Calls(machine, Client(endpoints, machine=machine, **options), is_own=True)


def connect_async(machine: type[Machine], endpoints: str | Sequence[str], options: dict[str, Any]) -> AsyncCalls:
    """Return the calls of a machine on a new `AsyncClient`."""
    from quorate.client.async_client import AsyncClient

    return AsyncCalls(machine, AsyncClient(endpoints, machine=machine, **options), is_own=True)


def calls_on(machine: type[Machine], client: Any) -> Any:
    """Return the calls of a machine on any client."""
    if not hasattr(client, "propose"):
        return SimulatedCalls(machine, client)
    return (AsyncCalls if iscoroutinefunction(client.propose) else Calls)(machine, client)
