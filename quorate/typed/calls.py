"""Exposes a machine's commands and queries as client methods."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Coroutine
from functools import partial
from inspect import iscoroutinefunction
from typing import TYPE_CHECKING, Any, ClassVar, NamedTuple, ParamSpec, Self, TypeVar

from quorate.actors.client.deadline import Deadline
from quorate.actors.runtime.loop import VIRTUAL_CLOCK, run
from quorate.client.dispatch import Dispatcher
from quorate.client.store.calls import KeyValueCalls
from quorate.raft.driver.requests import LEASE, LINEARIZABLE, STALE
from quorate.raft.errors import InvalidConfig, NoEffect
from quorate.raft.machines.kv import KeyValue, Result
from quorate.system import clocks

from .answers import REJECTED_BY_STORE
from .errors import NeedsVersion, UnknownCommand
from .requests import OTHER_CLASS

if TYPE_CHECKING:
    from .declarations import Command, Consistency
    from .replica import Replicated
    from .requests import Declared

P = ParamSpec("P")
R = TypeVar("R")

Send = Callable[[bytes, Any], Awaitable[Any]]  # takes a request and a timeout

TIMEOUT_S = 5.0  # the default timeout of all client calls
MAX_WAIT_S = 3600.0  # for new code, in a blocking query that has no timeout


class _Options(NamedTuple):
    timeout: float | None = None
    consistency: str = LINEARIZABLE


class _Method:
    """A callable for one command or query, bound to a client."""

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
    """A proxy with a method for each command and query of a machine.

    The proxy closes the client only if `is_own` is set.
    """

    _command: ClassVar[type[_Method]]
    _query: ClassVar[type[_Method]]

    def __init__(
        self, machine: type[Replicated], client: Any, is_own: bool = False, options: _Options | None = None
    ) -> None:
        self._machine = machine
        self._client = client
        self._is_own = is_own
        self._options = options or _Options()
        for name in machine._typed.calls.keys() & {"options", "call"}:
            self.__getattr__(name)  # a command or query with this name takes precedence

    def options(self, *, timeout: float | None = None, consistency: Consistency | None = None) -> Self:
        """Return a proxy with different default options: `jobs.options(timeout=3).submit("wash")`.

        Args:
            timeout: the timeout of each call, in seconds.
            consistency: how queries are answered: "linearizable", "lease" or "stale". With "stale", any member answers
                from its local state, which may be out of date.

        Raises:
            InvalidConfig: `consistency` is none of these.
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

    def __reduce__(self) -> tuple[Any, ...]:
        return type(self), (self._machine, self._client, self._is_own, self._options)

    def __dir__(self) -> list[str]:
        return [*super().__dir__(), *self._machine._typed.calls]

    def __repr__(self) -> str:
        return f"{self._machine.__name__} on {self._client!r}"

    def _bound(self, method: Any) -> Any:
        name = getattr(method, "__name__", "")
        if name not in self._machine._typed.calls:
            raise AttributeError(f"{self._machine.__name__} has no command or query {name or method!r}")
        return getattr(self, name)


class _AsyncStub:
    """Wraps a user's blocking client stub to make its methods awaitable."""

    def __init__(self, stub: Any) -> None:
        self._stub = stub

    def __getattr__(self, name: str) -> Callable[..., Awaitable[Any]]:
        async def call(*args: Any, **kwargs: Any) -> Any:
            return getattr(self._stub, name)(*args, **kwargs)

        return call


def needs_code(refusal: NoEffect) -> bool:
    """Whether a call has failed only because the members lack the caller's code."""
    from quorate.transport_zmq.errors import WrongMachine

    return isinstance(refusal, UnknownCommand | NeedsVersion | WrongMachine) or str(refusal).endswith(OTHER_CLASS)


class _RealMethod(_Method):
    """Base class for calls to a non-simulated cluster: coroutines that subclasses await or run synchronously."""

    def __init__(self, declared: Declared, client: Any, options: _Options) -> None:
        if isinstance(client, KeyValueCalls):
            client = client._async
        elif not iscoroutinefunction(client.propose):
            client = _AsyncStub(client)
        super().__init__(declared, client, options)
        self._now_s = VIRTUAL_CLOCK.get() or clocks.monotonic_s
        dispatcher = getattr(client, "_dispatcher", None)
        self._dispatcher = dispatcher if isinstance(dispatcher, Dispatcher) else None  # a stub has none

    def _send(
        self, send: Send, timeout: float | None, args: tuple[Any, ...], kwargs: dict[str, Any]
    ) -> Coroutine[Any, Any, Any]:
        call = self._exchange(send, timeout, args, kwargs)
        if self._dispatcher is None:
            return call
        declared = self._declared
        return self._dispatcher.traced(call, "command" if declared.mark.is_command else "query", method=declared.name)

    async def _exchange(self, send: Send, timeout: float | None, args: tuple[Any, ...], kwargs: dict[str, Any]) -> Any:
        """Send a call, and decode its answer.

        During a deploy the members may reject a call because they lack one of its arguments, or the whole command. It
        is then sent again in an older form, if it has one, or else after `_wait_for_code`.
        """
        declared = self._declared
        if declared.checks:
            args, kwargs = declared.checked(args, kwargs)
        while True:
            sent_s = self._now_s()
            try:
                try:
                    return self._decode(await send(declared.encode(args, kwargs), timeout))
                except (UnknownCommand, NeedsVersion) as error:
                    request = declared.older_form(args, kwargs, error)
                return self._decode(await send(request, timeout))
            except NoEffect as refusal:
                if not needs_code(refusal):
                    raise
                timeout = await self._wait_for_code(refusal, sent_s, timeout)

    async def _wait_for_code(self, refusal: Exception, sent_s: float, timeout: float | None) -> float | None:
        """Wait until the host's member runs this process's release, and return the time that is left (contract H11).

        That applies to a process that has started beside workers of another release. Any other caller has nothing to
        wait for, so this raises `refusal`.
        """
        dispatcher = self._dispatcher
        if dispatcher is None:
            raise refusal
        delays = getattr(dispatcher.here().core.links, "delays", None)
        if delays is None or not delays.was_early(sent_s):
            raise refusal
        deadline = Deadline((self._options.timeout or MAX_WAIT_S) if timeout is None else timeout, sent_s)
        place = self._declared.place
        await dispatcher.call(lambda *_: delays.wait_for_code(place, refusal, deadline), deadline.left_s, True)
        return None if timeout is None else deadline.left_s

    def _decode(self, result: Any) -> Any:
        if type(result) is bytes:
            if result[:2] == REJECTED_BY_STORE:
                raise NeedsVersion(self._declared.place, 1, 1)
            return self._declared.answer(result)
        if isinstance(result, Result):  # the key-value store has rejected the request as malformed
            from quorate.transport_zmq.errors import WrongMachine

            raise WrongMachine(KeyValue.__name__, self._declared.machine_name)
        return self._declared.answer_or_none(result)

    def _reader(self, consistency: str | None) -> Send:
        consistency = self._consistency(consistency)
        return self._read_stale if consistency == STALE else partial(self._client.read, consistency=consistency)

    async def _read_stale(self, query: bytes, timeout: float) -> Any:
        return (await self._client.read_stale(query, timeout)).value

    async def _wait(self, query: bytes, timeout: float | None) -> Any:
        timeout = self._options.timeout if timeout is None else timeout
        waiter = await self._client.waiter(TIMEOUT_S if timeout is None else timeout)
        try:
            return await waiter.answer(query, timeout)
        finally:
            waiter.close()


# Blocking


class _Command(_RealMethod):
    def __call__(self, /, *args: Any, timeout: float | None = None, **kwargs: Any) -> Any:
        return run(self._send(self._client.propose, self._timeout if timeout is None else timeout, args, kwargs))


class _Query(_RealMethod):
    def __call__(
        self, /, *args: Any, timeout: float | None = None, consistency: str | None = None, **kwargs: Any
    ) -> Any:
        return run(self._send(self._reader(consistency), self._timeout if timeout is None else timeout, args, kwargs))

    def wait(self, /, *args: Any, timeout: float | None = None, **kwargs: Any) -> Any:
        """Wait until the query returns something other than None, and return that value; None on timeout."""
        return run(self._send(self._wait, timeout, args, kwargs))


class Calls(_Calls):
    """The blocking proxy that calls a machine's commands and queries through a `Client` or a `LocalCluster`."""

    _command, _query = _Command, _Query

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Close the client, unless it was passed to `Machine.on`."""
        if self._is_own:
            self._client.close()

    def call(self, method: Any, /, *args: Any, **kwargs: Any) -> Any:
        """Call a command or query given as a method of the machine's class."""
        return self._bound(method)(*args, **kwargs)


# For asyncio


class _AsyncCommand(_RealMethod):
    async def __call__(self, /, *args: Any, timeout: float | None = None, **kwargs: Any) -> Any:
        return await self._send(self._client.propose, self._timeout if timeout is None else timeout, args, kwargs)


class _AsyncQuery(_RealMethod):
    async def __call__(
        self, /, *args: Any, timeout: float | None = None, consistency: str | None = None, **kwargs: Any
    ) -> Any:
        return await self._send(self._reader(consistency), self._timeout if timeout is None else timeout, args, kwargs)

    async def wait(self, /, *args: Any, timeout: float | None = None, **kwargs: Any) -> Any:
        """Wait until the query returns something other than None, and return that value; None on timeout."""
        return await self._send(self._wait, timeout, args, kwargs)


class AsyncCalls(_Calls):
    """An asyncio client for a typed machine, as returned by `Machine.async_client`.

        async with Counters.async_client("db1:7201") as counters:
            await counters.add("visits")

    Each command and query is a coroutine method, which takes the method's own arguments and a `timeout` in seconds.
    Type checkers cannot see these methods, so to have arguments and results checked, go through `call`.
    """

    _command, _query = _AsyncCommand, _AsyncQuery

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def close(self) -> None:
        """Close the client, unless it was passed to `Machine.on`."""
        if self._is_own:
            await self._client.close()

    async def call(self, method: Command[P, R], /, *args: P.args, **kwargs: P.kwargs) -> R:
        """Call a command or a query: `await jobs.call(Jobs.submit, "wash")`."""
        result: R = await self._bound(method)(*args, **kwargs)
        return result


# In the simulator


class _SimulatedMethod(_Method):
    def _send(self, send: Callable[..., Any], convert: Callable[[Any], Any], args: Any, kwargs: Any) -> Any:
        """Return the request for the process to yield. Like `_RealMethod._send`, it may lead to a second one."""
        args, kwargs = self._declared.checked(args, kwargs)

        def convert_or_resend(answer: Any) -> Any:
            try:
                return convert(answer)
            except (UnknownCommand, NeedsVersion) as error:
                return send(self._declared.older_form(args, kwargs, error), convert=convert)

        return send(self._declared.encode(args, kwargs), convert=convert_or_resend)


class _SimulatedCommand(_SimulatedMethod):
    def __call__(self, /, *args: Any, timeout: float | None = None, **kwargs: Any) -> Any:
        send = partial(self._client.call, timeout=self._options.timeout if timeout is None else timeout)
        return self._send(send, self._declared.answer, args, kwargs)


class _SimulatedQuery(_SimulatedMethod):
    def __call__(
        self, /, *args: Any, timeout: float | None = None, consistency: str | None = None, **kwargs: Any
    ) -> Any:
        declared = self._declared
        timeout, consistency = self._options.timeout if timeout is None else timeout, self._consistency(consistency)
        convert = (lambda stale: declared.answer(stale.value)) if consistency == STALE else declared.answer
        return self._send(partial(self._client.read, consistency=consistency, timeout=timeout), convert, args, kwargs)

    def wait(self, /, *args: Any, timeout: float | None = None, **kwargs: Any) -> Any:
        """Wait for a query result other than None. The process receives that result, or None on timeout."""
        send = partial(self._client.wait, timeout=self._options.timeout if timeout is None else timeout)
        return self._send(send, self._declared.answer_or_none, args, kwargs)


class SimulatedCalls(Calls):
    """The proxy for a simulated process, which must yield each call."""

    _command, _query = _SimulatedCommand, _SimulatedQuery  # type: ignore[assignment]


def calls_on(machine: type[Replicated], client: Any) -> Any:
    """Return the proxy that matches the client: blocking, asyncio or simulated."""
    if not hasattr(client, "propose"):
        return SimulatedCalls(machine, client)
    return (AsyncCalls if iscoroutinefunction(client.propose) else Calls)(machine, client)
