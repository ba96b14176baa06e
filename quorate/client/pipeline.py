"""Pipelines: many requests in flight, without a greenlet for each."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Any, Self

from gevent import get_hub, getcurrent, sleep
from gevent._hub_local import get_hub_if_exists
from gevent.event import Event
from gevent.pool import Pool

from actors.arguments import as_bytes, checked_timeout
from actors.errors import WrongThread
from actors.runtime import background
from actors.runtime.affinity import this_process
from actors.runtime.default_loop import GEVENT
from actors.runtime.gevent_actor import GeventFuture
from actors.runtime.loop import run
from raft.errors import InvalidCommand, InvalidConfig, RaftError
from raft.machines import kv_commands
from raft.machines.kv import DONE, Result
from raft.machines.kv_commands import OutOfBounds
from transport_zmq.wire.rows import BATCH_ITEMS

from .client_core import LinkedCore
from .dispatch import Dispatcher
from .kv_results import checked
from .kv_types import Lease
from .node_connection import ANSWER_S

if TYPE_CHECKING:
    from .kv_calls import KeyValueCalls

MAX_IN_FLIGHT = 1024  # the default session window

Convert = Callable[[Any], Any]


class Pipeline:
    """Sends requests without waiting for the responses, and returns futures. Create one with `Client.pipeline`.

        with client.pipeline() as pipeline:
            stored = [pipeline.put(key, value) for key, value in pairs]
        for future in stored:
            future.get()

    Requests may take effect in any order. Leaving the `with` block waits for all of them but raises none of their
    errors; each future's `get` raises its own error. A call blocks only while 1024 requests are in flight.

    In the thread that created the client and the pipeline, a request needs no greenlet unless it must be retried, which
    is much cheaper than calling the client from your own greenlets. In other threads each call costs more.
    """

    def __init__(self, client: KeyValueCalls, dispatcher: Dispatcher[LinkedCore[Any]]) -> None:
        self._client = client
        self._runner = dispatcher.here()
        self._core = self._runner.core
        self._process = this_process()
        # Direct calls are allowed only in this hub's thread.
        self._hub: Any = get_hub() if self._runner.is_direct else self
        core, calls = self._core, client._async
        end, end_of_store = partial(self._end, core.decode), partial(self._end, core.decode_store)
        self._commands = _Batch(client.propose, core.start_proposals, end)
        self._writes = _Batch(lambda *call: run(calls._command(*call)), core.start_store_commands, end_of_store)
        self._queries = _Batch(lambda *call: run(calls._query(*call)), core.start_store_queries, end_of_store)
        self._in_flight = 0  # the number of pending commands and queries without a greenlet
        self._any_completed: Event | None = None  # set when such a request completes; None if nobody is waiting
        self._pool = Pool(MAX_IN_FLIGHT)
        self._shared_pool: Pool | None = None  # lives in the background thread

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.wait()

    def call(self, method: Callable[..., Any], *arguments: Any, **settings: Any) -> GeventFuture[Any]:
        """Start any method of the client, and return a future with its result or error.

        Example:
            future = pipeline.call(client.range, "a", "b")
        """
        is_direct = self._is_direct()
        future: GeventFuture[Any] = GeventFuture() if is_direct else _ThreadSafeFuture()

        def work() -> None:
            try:
                future.set(method(*arguments, **settings))
            except Exception as error:
                future.answer(error, None)

        if is_direct:
            self._pool.spawn(work)
        else:
            background.call(lambda: self._spawn_for_others(work))
        return future

    def put(
        self,
        key: bytes | str,
        value: bytes | str,
        timeout: float = 5.0,
        *,
        lease: int | Lease = 0,
        ttl: float | None = None,
    ) -> GeventFuture[None]:
        """Start `Client.put`, and return a future."""
        if lease or ttl is not None:
            return self.call(self._client.put, key, value, timeout, lease=lease, ttl=ttl)
        try:
            self._core.check_open()
            command = kv_commands.put(as_bytes("key", key), as_bytes("value", value))
        except (RaftError, OutOfBounds) as error:
            return _failed(error)
        return self._start(self._writes, command, timeout, _nothing)

    def get(self, key: bytes | str, timeout: float = 5.0) -> GeventFuture[bytes | None]:
        """Start `Client.get`, and return a future with the value."""
        try:
            self._core.check_open()
            query = kv_commands.get(as_bytes("key", key))
        except (RaftError, OutOfBounds) as error:
            return _failed(error)
        return self._start(self._queries, query, timeout, _value)

    def delete(self, key: bytes | str, timeout: float = 5.0) -> GeventFuture[bool]:
        """Start `Client.delete`, and return a future with its result."""
        try:
            self._core.check_open()
            command = kv_commands.delete(as_bytes("key", key))
        except (RaftError, OutOfBounds) as error:
            return _failed(error)
        return self._start(self._writes, command, timeout, _key_existed)

    def cas(
        self,
        key: bytes | str,
        expected: bytes | str | None,
        value: bytes | str,
        timeout: float = 5.0,
        *,
        keep_lease: bool = False,
    ) -> GeventFuture[bool]:
        """Start `Client.cas`, and return a future with its result."""
        if keep_lease:
            return self.call(self._client.cas, key, expected, value, timeout, keep_lease=True)
        try:
            self._core.check_open()
            known = None if expected is None else as_bytes("expected", expected)
            command = kv_commands.cas(as_bytes("key", key), known, as_bytes("value", value))
        except (RaftError, OutOfBounds) as error:
            return _failed(error)
        return self._start(self._writes, command, timeout, _is_done)

    def propose(self, command: bytes, timeout: float = 5.0) -> GeventFuture[Any]:
        """Start `Client.propose` with a session, and return a future with its result."""
        if type(command) is not bytes:
            return _failed(InvalidCommand(command))
        return self._start(self._commands, command, timeout, _unchanged)

    def wait(self) -> None:
        """Wait for all requests. Outside the client's own thread, wait only for requests made outside that thread."""
        if self._is_direct():
            while self._in_flight or len(self._pool):
                self._wait_for_one()
                self._pool.join()
        if self._shared_pool is not None:
            background.call(self._shared_pool.join)

    # Internals

    def _is_direct(self) -> bool:
        """Whether the caller's thread owns the core.

        Raises `WrongThread` in a forked child, which gets no responses.
        """
        if self._process is not this_process():
            raise WrongThread(None, "pipeline")
        return get_hub_if_exists() is self._hub

    def _spawn_for_others(self, work: Callable[[], None]) -> None:
        if self._shared_pool is None:
            self._shared_pool = Pool(MAX_IN_FLIGHT)
        self._shared_pool.spawn(work)

    def _start(self, batch: _Batch, request: bytes, timeout: float, convert: Convert) -> GeventFuture[Any]:
        """Add a request to the next batch and return its future. Blocks only while too many are in flight."""
        try:
            checked_timeout(timeout)
        except InvalidConfig as error:
            return _failed(error)
        # Without a greenlet, a short timeout would not be noticed.
        if get_hub_if_exists() is not self._hub or timeout < ANSWER_S:
            return self.call(lambda: convert(batch.ask(request, timeout)))
        while self._in_flight >= MAX_IN_FLIGHT and getcurrent() is not self._hub:
            self._wait_for_one()
        call = _Call(request, timeout, convert, batch.end)
        calls = batch.calls
        if not calls:
            GEVENT.call_soon(batch.send)
        self._in_flight += 1
        calls.append(call)
        if len(calls) >= BATCH_ITEMS:  # the cluster can start on these while the caller continues
            if getcurrent() is self._hub:
                batch.send()
            else:
                sleep(0)  # let the event loop send them, so that Ctrl-C cannot interrupt the send
        return call

    def _wait_for_one(self) -> None:
        """Wait until one of the batched requests completes, if any is in flight."""
        if self._in_flight:
            if self._any_completed is None:
                self._any_completed = Event()
            self._any_completed.wait()

    def _end(self, decode: Convert, call: _Call, error: Exception | None, encoded: Any) -> None:
        self._in_flight -= 1
        if self._any_completed is not None:
            self._any_completed.set()
            self._any_completed = None
        value = None
        if error is None:
            try:
                value = call.convert(decode(encoded))
            except Exception as problem:  # a user's `decode_result` may raise any error
                error = problem
        call.answer(error, value)


class _Batch:
    """Unsent requests of one kind. `start` sends many without waiting; `ask` sends one and waits for its result."""

    def __init__(
        self, ask: Callable[[bytes, float], Any], start: Callable[[list[_Call]], None], end: Callable[..., None]
    ) -> None:
        self.ask = ask
        self.end = end  # completes a request that `start` has sent
        self.calls: list[_Call] = []
        self._start = start

    def send(self) -> None:
        calls, self.calls = self.calls, []
        if calls:
            self._start(calls)


class _Call(GeventFuture[Any]):
    """A batched request (a `session_client.Startable`) and the future for its result, which `convert` produces."""

    def __init__(self, command: bytes, timeout: float, convert: Convert, end: Callable[..., None]) -> None:
        self.command = command
        self.timeout = timeout
        self.convert = convert
        self._end = end

    def done(self, error: Exception | None, encoded: Any) -> None:
        self._end(self, error, encoded)


class _ThreadSafeFuture(GeventFuture[Any]):
    """A future that is resolved in the background thread, and that any thread may wait for."""

    def get(self, *, timeout: float | None = None) -> Any:
        get = partial(super().get, timeout=timeout)
        return get() if self._is_set else background.call(get)


def _failed(error: Exception) -> GeventFuture[Any]:
    future: GeventFuture[Any] = GeventFuture()
    future.answer(error, None)
    return future


def _unchanged(result: Any) -> Any:
    return result


def _nothing(result: Result) -> None:
    checked(result)


def _value(result: Result) -> bytes | None:
    value: bytes | None = checked(result).value
    return value


def _key_existed(result: Result) -> bool:
    return checked(result).value is not None


def _is_done(result: Result) -> bool:
    return checked(result).outcome == DONE
