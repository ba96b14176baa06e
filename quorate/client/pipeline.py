"""Pipelines: many requests in flight, without a greenlet for each."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Any, Self

from gevent import get_hub, getcurrent, sleep
from gevent._hub_local import get_hub_if_exists
from gevent.pool import Pool

from quorate.actors.arguments import as_bytes
from quorate.actors.errors import WrongThread
from quorate.actors.runtime import background
from quorate.actors.runtime.default_loop import GEVENT
from quorate.actors.runtime.forks import this_process
from quorate.actors.runtime.gevent_actor import GeventFuture
from quorate.actors.runtime.guarded_loop import may_switch
from quorate.actors.tracing.client import leave_trace, spans_for
from quorate.raft.errors import InvalidCommand, QuorateError, RaftError
from quorate.raft.machines import kv_commands
from quorate.raft.machines.kv import DONE, Result
from quorate.raft.machines.kv_commands import OutOfBounds
from quorate.raft.machines.session_commands import StoreBytes
from quorate.transport_zmq.wire.rows import BATCH_ITEMS

from .core import Call
from .dispatch import Dispatcher
from .dispatch.background import LATE_S, BackgroundCall, give_up
from .links import Links
from .pipeline_failures import Failures, PipelineFuture
from .store.leases import Lease
from .store.results import checked

if TYPE_CHECKING:
    from .store.calls import KeyValueCalls

MAX_IN_FLIGHT = 1024  # the default session window
SLOW_S = 0.01  # a full pipeline waits this long for its oldest request, then looks whether others have finished

Convert = Callable[[Any], Any]
_InFlight = dict["_Request", None]  # oldest first


class Pipeline:
    """Sends requests without waiting for the responses, and returns futures. `Client.pipeline` creates one.

        with client.pipeline() as pipeline:
            for key, value in pairs:
                pipeline.put(key, value)

    Requests may take effect in any order. A call blocks only while 1024 requests are in flight.

    Leaving the `with` block waits for all requests. It then raises if a write has failed, unless you have already got
    that error from the future's `get` or `when_done`. It raises the write's own error if no write of the pipeline can
    have taken effect, and otherwise `PipelineFailed`. That also replaces a `NoEffect` from inside the block.

    A request needs no greenlet unless it must be retried, which is much cheaper than calling the client from your own
    greenlets. Any thread may use a pipeline; the one that created it and its `Client` is the fastest.
    """

    def __init__(self, client: KeyValueCalls, dispatcher: Dispatcher[Links]) -> None:
        here = dispatcher.here()
        self._client = client
        self._dispatcher = dispatcher
        self._core = here.core
        self._shared_core = here.core if here.is_thread_safe else None
        self._process = this_process()
        self._hub: Any = self if here.is_thread_safe else get_hub()  # only its thread may use `_core` directly
        self._unsent: list[_Request] = []
        self._direct: _InFlight = {}
        self._shared: _InFlight = {}
        self._failures = Failures()
        self._pool = Pool(MAX_IN_FLIGHT)
        self._shared_pool: Pool | None = None  # lives in the background thread
        # One span for all requests, since a span costs more than a pipelined request does.
        spans = spans_for(dispatcher.tracing)
        self._span = spans.begin("pipeline", {}) if spans is not None and spans.is_wanted() else None

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        self.wait()
        self._failures.report(error)

    def call(self, method: Callable[..., Any], *arguments: Any, **settings: Any) -> GeventFuture[Any]:
        """Start any method of the client, and return a future with its result or error.

        The pipeline cannot tell what the method does, so it counts as a write.

        Example:
            future = pipeline.call(client.range, "a", "b")
        """
        if not self._is_direct():
            function = _SharedCall(partial(_untraced, partial(method, *arguments, **settings)))
            function.failures = self._failures
            background.call(partial(self._spawn_for_others, function.perform))
            return function
        future = PipelineFuture()
        future.failures = self._failures

        def work() -> None:
            try:
                future.set(method(*arguments, **settings))
            except Exception as error:
                future.answer(error, None)
            except BaseException:  # such as `gevent.Timeout`
                future.set_exception()
                raise

        self._pool.spawn(work)
        return future

    def put(
        self,
        key: bytes | str,
        value: bytes | str,
        *,
        timeout: float = 5.0,
        lease: int | Lease = 0,
        ttl: float | None = None,
    ) -> GeventFuture[None]:
        """Start `Client.put`, and return a future."""
        if lease or ttl is not None:
            return self.call(self._client.put, key, value, timeout=timeout, lease=lease, ttl=ttl)
        try:
            command = kv_commands.put(as_bytes("key", key), as_bytes("value", value))
        except OutOfBounds as error:
            return self._failed(error)
        return self._start(StoreBytes(command), timeout, _nothing)

    def get(self, key: bytes | str, timeout: float = 5.0) -> GeventFuture[bytes | None]:
        """Start `Client.get`, and return a future with the value."""
        try:
            query = kv_commands.get(as_bytes("key", key))
        except OutOfBounds as error:
            return self._failed(error, is_read=True)
        return self._query(query, timeout)

    def _query(self, query: bytes, timeout: float) -> GeventFuture[Any]:
        return self._start(StoreBytes(query), timeout, _value, is_read=True)

    def delete(self, key: bytes | str, timeout: float = 5.0) -> GeventFuture[bool]:
        """Start `Client.delete`, and return a future with its result."""
        try:
            command = kv_commands.delete(as_bytes("key", key))
        except OutOfBounds as error:
            return self._failed(error)
        return self._start(StoreBytes(command), timeout, _key_existed)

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
            known = None if expected is None else as_bytes("expected", expected)
            command = kv_commands.cas(as_bytes("key", key), known, as_bytes("value", value))
        except OutOfBounds as error:
            return self._failed(error)
        return self._start(StoreBytes(command), timeout, _is_done)

    def incr(
        self,
        key: bytes | str,
        amount: int = 1,
        *,
        ttl: float | None = None,
        create: bool = True,
        maximum: int | None = None,
        timeout: float = 5.0,
    ) -> GeventFuture[int | None]:
        """Start `Client.incr`, and return a future with the sum."""
        return self.call(self._client.incr, key, amount, ttl=ttl, create=create, maximum=maximum, timeout=timeout)

    def expire(self, key: bytes | str, ttl: float | None, *, timeout: float = 5.0) -> GeventFuture[bool]:
        """Start `Client.expire`, and return a future with its result."""
        return self.call(self._client.expire, key, ttl, timeout=timeout)

    def propose(self, command: bytes, timeout: float = 5.0) -> GeventFuture[Any]:
        """Start `Client.propose` with a session, and return a future with its result."""
        if type(command) is not bytes:
            return self._failed(InvalidCommand(command))
        return self._start(command, timeout, _unchanged)

    def wait(self) -> None:
        """Wait for all requests. Unlike the end of the `with` block, this raises none of their errors.

        Outside the client's own thread, wait only for requests made outside that thread.
        """
        if self._is_direct():
            while self._direct or len(self._pool):
                _wait_for(self._direct)
                self._pool.join()
        while self._shared:
            _wait_for(self._shared)
        if self._shared_pool is not None:
            background.call(self._shared_pool.join)
        if self._span is not None and self._span.is_recording():
            self._span.end()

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

    def _start(self, request: bytes, timeout: float, convert: Convert, is_read: bool = False) -> GeventFuture[Any]:
        """Add a request to the next batch and return its future. Blocks only while too many are in flight."""
        is_direct = self._is_direct()
        in_flight = self._direct if is_direct else self._shared
        while len(in_flight) >= MAX_IN_FLIGHT and may_switch():
            _wait_for(in_flight, 1, SLOW_S)
        try:
            if is_direct:
                call: _Request = _Request(self._core, request, timeout, is_read)
            else:
                self._shared_core = self._shared_core or self._dispatcher.shared().core
                call = _SharedRequest(self._shared_core, request, timeout, is_read)
            call.core.check_open()
        except QuorateError as error:
            return self._failed(error, is_read)
        call.convert, call.in_flight = convert, in_flight
        if not is_read:
            call.failures = self._failures
        if isinstance(call, _SharedRequest):
            call.process = self._process
            in_flight[call] = None
            call.submit()
            return call
        if not self._unsent:
            GEVENT.call_soon(self._send)
        in_flight[call] = None  # after the call above, which Ctrl-C may interrupt
        self._unsent.append(call)
        if len(self._unsent) >= BATCH_ITEMS:  # the cluster can start on these while the caller continues
            if getcurrent() is self._hub:
                self._send()
            else:
                sleep(0)  # let the event loop send them, so that Ctrl-C cannot interrupt the send
        return call

    def _failed(self, error: Exception, is_read: bool = False) -> GeventFuture[Any]:
        """Return the future of a request that cannot be sent."""
        future = PipelineFuture()
        if not is_read:
            future.failures = self._failures
        future.answer(error, None)
        return future

    def _send(self) -> None:
        calls, self._unsent = self._unsent, []
        now_s = self._core.now_s()
        for call in calls:
            call.begun_s = now_s  # a caller that kept its loop from running has not used up the timeout
        self._core.start(calls)


class _SharedCall(PipelineFuture, background.Function):
    """A `Pipeline.call` from any other thread."""


class _Request(Call, PipelineFuture):
    """A request in the core's own thread, and the future for its result, which `convert` produces."""

    convert: Convert
    in_flight: _InFlight

    def finish(self, error: BaseException | None, result: Any) -> None:
        if error is None:
            try:
                result = self.convert(result)
            except Exception as refusal:
                error = refusal
        try:
            self._settle(result, error)
        finally:  # only now, so that no other thread's `wait` returns before the future is set
            self.in_flight.pop(self, None)


class _SharedRequest(_Request, BackgroundCall):
    """A request from any other thread. Whoever waits for it gives it up if the background thread is blocked."""

    process: object
    _given_up: RaftError | None = None

    def wait(self, timeout: float | None) -> bool:
        if not self._is_set and self._given_up is None:
            if self.process is not this_process():  # the parent may still apply it
                raise WrongThread(None, "pipeline")
            overdue_in_s = self.deadline.overdue_in_s(LATE_S)
            if timeout is not None and timeout < overdue_in_s:
                return super().wait(timeout)
            if not super().wait(overdue_in_s):
                error = give_up(self, self.timeout, self.is_read)
                self._give_up(error)
                self._given_up = error
        return True

    def get(self, *, timeout: float | None = None) -> Any:
        value = super().get(timeout=timeout)
        if self._given_up is not None:
            self._mark_seen()
            raise self._given_up
        return value


def _wait_for(in_flight: _InFlight, count: int | None = None, timeout: float | None = None) -> None:
    """Wait for the oldest requests, by default for all."""
    for call in list(in_flight)[:count]:  # a copy, since other threads may change it
        if call.is_done or call.wait(timeout):
            in_flight.pop(call, None)


def _untraced(call: Callable[[], Any]) -> Any:
    leave_trace()
    return call()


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
