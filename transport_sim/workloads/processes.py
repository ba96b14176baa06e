"""Client processes: generators that run in virtual time and yield their requests."""

from __future__ import annotations

import inspect
from collections.abc import Callable, Coroutine, Generator, Sequence
from functools import partial
from typing import Any

from quorate.actors.errors import ResultNotKept, Unavailable
from quorate.client.store.calls import AsyncKeyValueCalls
from quorate.raft.errors import InvalidConfig, OutcomeUnknown
from quorate.raft.machines.session_table import NOT_KEPT
from quorate.transport_sim.cluster import Cluster
from quorate.transport_sim.traces.story import LEFT_OUT
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.command_text import shortened
from quorate.transport_sim.world.stopwatch import CLIENTS

from .links import PAUSED_US
from .real_client import RealClient
from .requests import Await, Call, Convert, NotARequest, NotYielded, Query, Request, SimClient, Sleep, Wait
from .waiting import Waiting

ClientProcess = Callable[[SimClient], Generator[Any, Any, Any]]
"""A generator function with one argument, the client."""

EXPECTED = "generator functions with one argument, which yield what client.call(...) returns"

MAX_START_DELAY_US = 20_000
RESTART_US = 100_000  # typical pause before a process that failed is restarted
LEFT_OUT_US = 10_000  # duration of a request that shrinking omits; 0 would let a client retry in an endless loop


def _is_due_to_faults(error: Exception) -> bool:
    """Whether a correct client of a correct machine can get this error."""
    if isinstance(error, ResultNotKept):
        return NOT_KEPT in str(error)  # otherwise the machine has returned something that it must not
    return isinstance(error, (Unavailable, OutcomeUnknown))


class Process:
    """A running generator.

    The process ends when the generator returns. If it does not catch the error of a failed command or read, it is
    restarted after a pause, like a supervised program. Any other exception is a violation.

    Args:
        for_store: whether the process's commands and queries are for the store beside the machine.

    Attributes:
        store_clients: the clients behind `SimClient.store`, one for each start of the process that used it.
        caller: executes its commands and reads.
        client: the `SimClient` passed to the generator function.
    """

    def __init__(
        self, name: str, function: ClientProcess, cluster: Cluster, shared: dict[Any, Any], for_store: bool = False
    ) -> None:
        self.name = name
        setting = cluster.setting
        rng = cluster.rng.fork(name)
        self.caller = RealClient(name, cluster)
        self.store_clients: list[RealClient] = []
        own_rng = cluster.rng.fork(f"{name} itself")
        self.client = SimClient(name, cluster.scheduler, own_rng, setting.application, shared, self._store, for_store)
        self._waiting = Waiting(cluster, cluster.rng.fork(f"{name} waits"), lambda: self.paused, for_store=for_store)
        self._cluster = cluster
        self._application = setting.application
        self._scheduler = cluster.scheduler
        self._rng = rng
        self._function = function
        self._for_store = for_store
        self._generator = function(self.client)
        if not inspect.isgenerator(self._generator):
            raise InvalidConfig("clients", function, EXPECTED)
        self._paused = False
        self._is_over = False
        self._stopped = False
        self._last_restart = ""  # when and why, for the failure message
        self._scheduler.after(rng.between(0, MAX_START_DELAY_US), self._resume)

    @property
    def paused(self) -> bool:
        """Whether new requests are held back."""
        return self._paused

    @paused.setter
    def paused(self, paused: bool) -> None:
        self._paused = paused
        for client in self.store_clients:
            client.paused = paused

    @property
    def waits(self) -> bool:
        """Whether a command or a read is in flight; a blocking query may never be answered."""
        return self.caller.waits

    def stop(self) -> None:
        """Stop once the pending request is answered; the generator still receives the answer."""
        self._stopped = True
        self.close_store()
        self._waiting.stop()
        self.caller.stop()
        if not self.waits:
            self._close()

    def close_store(self) -> None:
        """Close the client behind `SimClient.store`, and abandon its calls."""
        for client in self.store_clients[-1:]:
            client.stop()

    def _store(self) -> AsyncKeyValueCalls:
        clients = self.store_clients
        if not clients or (clients[-1].closed and not self._stopped):
            clients.append(RealClient(f"{self.name}.store{len(clients) + 1}", self._cluster, None))
            clients[-1].paused = self._paused
        return clients[-1].calls

    async def _await(self, coroutine: Coroutine[Any, Any, Any]) -> None:
        try:
            value = await coroutine
        except Exception as error:
            self._answered(None, error, None)
        else:
            self._answered(None, None, value)

    def _resume(self, error: Exception | None = None, value: Any = None) -> None:
        if self._is_over:
            return
        try:
            request = self._application.stopwatch.run(CLIENTS, self._step, error, value)
            if inspect.iscoroutine(request):
                request = Await(request)
            self.client.taken(request)
        except StopIteration:
            self._end()
            return
        except Exception as raised:
            if raised is not error or not _is_due_to_faults(raised):
                raise self._violation(raised) from raised
            self._restart(raised)
            return
        self._do(request)

    def _step(self, error: Exception | None, value: Any) -> object:
        return self._generator.send(value) if error is None else self._generator.throw(error)

    def _do(self, request: Request) -> None:
        if isinstance(request, Await):
            self._begin_awaiting(request.coroutine)
            return
        if self._is_over:
            return
        if self._stopped:
            self._close()
            return
        if self.paused:
            self._scheduler.after(PAUSED_US, self._do, request)
            return
        if isinstance(request, Sleep):
            self._scheduler.after(int(request.seconds * 1_000_000), self._resume)
            return
        described = self._describe(request)
        self._record("call", **described)
        assert isinstance(request, (Call, Query, Wait))
        answered = partial(self._answered, request.convert)
        if not self._rng.acts(described["what"]):
            self._scheduler.after(LEFT_OUT_US, answered, Unavailable(LEFT_OUT, request.timeout or 0.0, {}), None)
        elif isinstance(request, Call):
            self.caller.call(request, answered, self._for_store)
        elif isinstance(request, Wait):
            self._waiting.ask(request, answered)
        else:
            self.caller.query(request, answered, self._for_store)

    def _begin_awaiting(self, coroutine: Coroutine[Any, Any, Any]) -> None:
        """Start a call to the store. Shrinking never leaves it out, since a lock needs each of its steps."""
        if self._stopped:
            coroutine.close()
            self._close()
            return
        self._record("call", what="call", command=f"store {getattr(coroutine, '__name__', 'call')}")
        self._store()
        self.store_clients[-1].loop.spawn(partial(self._await, coroutine))

    def _restart(self, error: Exception) -> None:
        if self._stopped:
            self._is_over = True
            return
        self._last_restart = (
            f" ({self.name} was restarted at {self.client.now:.3f} s, because it did not catch "
            f"{shortened(f'{type(error).__name__}: {error}')})"
        )
        self.close_store()
        self._generator = self._function(self.client)
        self._scheduler.after(self._rng.long_tailed(1_000, RESTART_US), self._resume)

    def _end(self) -> None:
        self._is_over = True
        try:
            self.client.ended()
        except NotYielded as mistake:
            raise self._violation(mistake) from mistake

    def _record(self, event: str, **fields: str) -> None:
        if self._cluster.trace is not None and self._application.of_users:
            self._cluster.trace.record(event, client=self.name, **fields)

    def _describe(self, request: Request) -> dict[str, str]:
        if isinstance(request, Call) and self._for_store:
            return {"what": "call", "command": f"store {shortened(repr(request.command))}"}
        if isinstance(request, Call):
            return {"what": "call", "command": self._application.text_of(request.command)}
        assert isinstance(request, (Query, Wait))
        is_typed = request.convert is not None  # a typed query is bytes, like a command
        text = self._application.text_of(request.query) if is_typed else shortened(repr(request.query))
        return {"what": "read" if isinstance(request, Query) else "wait", "command": text}

    def _answered(self, convert: Convert, error: Exception | None, value: Any) -> None:
        if error is None and convert is not None:
            try:
                value = convert(value)
            except Exception as raised:
                error, value = raised, None
        if error is None:
            if isinstance(value, Request):  # a typed call is sent again, in an older form
                self.client.taken(value)
                self._scheduler.next(partial(self._do, value))
                return
            self._record("return", result=shortened(repr(value)))
        else:
            self._record("return", error=shortened(f"{type(error).__name__}: {error}"))
        # Deferred, because the code that delivers the answer has not returned yet.
        self._scheduler.next(partial(self._resume, error, value))

    def _close(self) -> None:
        self._is_over = True
        try:
            self._generator.close()
        except Exception as raised:
            raise self._violation(raised) from raised

    def _violation(self, error: Exception) -> InvariantError:
        self._is_over = True
        if isinstance(error, InvariantError):
            return InvariantError(error.invariant, f"{self.name}: {error.message}")
        kind = "" if isinstance(error, (AssertionError, NotYielded, NotARequest)) else f"{type(error).__name__}: "
        failure = self._application.last_failure()
        cause = f" (the last exception in the machine was {failure})" if failure else ""
        return InvariantError("client", f"{self.name}: {kind}{error}{cause}{self._last_restart}")


def start_processes(
    functions: Sequence[ClientProcess], cluster: Cluster, shared: dict[Any, Any], for_store: bool = False
) -> list[Process]:
    """Start one process per function; each is named after its function, plus a number.

    Raises:
        InvalidConfig: an argument is not a generator function.
    """
    processes = []
    for number, function in enumerate(functions, 1):
        if not callable(function):
            raise InvalidConfig("clients", function, EXPECTED)
        name = f"{getattr(function, '__name__', 'client')}{number}"
        processes.append(Process(name, function, cluster, shared, for_store))
    return processes
