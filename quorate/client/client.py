"""The blocking client of a cluster. Its calls find the leader, retry, and apply each command once."""

from __future__ import annotations

from collections.abc import Callable, Coroutine, Sequence
from typing import TYPE_CHECKING, Any, Concatenate, ParamSpec, Self, TypeVar

from actors.client.blocking_query import Waiter
from actors.client.deadline import Deadline
from actors.client.stale_read import StaleRead
from actors.runtime.loop import Loop
from actors.tracing.client import ClientTracing
from quorate.client.kv_calls import KeyValueCalls
from raft.driver.requests import LINEARIZABLE
from raft.machines.kv import KeyValue
from transport_zmq.security.keys import KeyPair
from transport_zmq.sockets.address import Resolve

from .admin_calls import AdminCalls
from .client_core import ClientCore, EndpointStatus
from .moving_waiter import MovingWaiter
from .sides import Make, Sides

if TYPE_CHECKING:
    from .pipeline import Pipeline

P = ParamSpec("P")
T = TypeVar("T")

_WRITES = (ClientCore.propose, ClientCore.change, ClientCore.transfer)


class Client(KeyValueCalls, AdminCalls):
    """A client for threads and gevent.

        with Client("db1:7201,db2:7201,db3:7201") as client:
            client.put("greeting", "hello")
            client.get("greeting")  # b"hello"

    Use it in a `with` statement, or call `close` when done. It connects in the background, and reconnects by itself.
    Keys and values are bytes; a str stands for its UTF-8 bytes. Every timeout is in seconds. A command is sent again
    while its outcome is in doubt, and takes effect once.

    Any thread may use the same client, and so may greenlets: calls wait by gevent where the thread uses it. The thread
    that created the client has connections of its own, which are the quickest; all others share one set. In a forked
    process the client connects anew.

    Args:
        endpoints: the client addresses of nodes, each "host:port", in a list or separated by commas. One is enough if
            the nodes know each other's client addresses. With all of them, the client can start while any node is up.
        machine: the class of the nodes' state machine, whose `decode_result` decodes the results. None for any machine
            with results that `raft.machines.result_codec` can encode.
        keys: the client's own keys; None for a cluster without keys.
        server_keys: the public keys of the nodes: one for each endpoint in the same order, or one for all.
        tracing: traces commands by OpenTelemetry; None for no traces.

    Raises:
        InvalidConfig: an argument is out of its bounds.
        InvalidAddress: an endpoint is not a valid address.
    """

    def __init__(
        self,
        endpoints: str | Sequence[str],
        *,
        machine: Callable[[], Any] | None = KeyValue,
        keys: KeyPair | None = None,
        server_keys: str | Sequence[str] = (),
        tracing: ClientTracing | None = None,
    ) -> None:
        def make(loop: Loop, resolve: Resolve) -> ClientCore:
            return ClientCore(endpoints, machine, keys, server_keys, loop, resolve, tracing)

        self._sides = self._connect(make)

    def __enter__(self) -> Self:
        self._check_open()
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __repr__(self) -> str:
        calls = self._sides.core
        return f"Client({', '.join(calls.links.members())}{', closed' if calls.closed else ''})"

    def close(self) -> None:
        """Close all connections. Pending commands end with an unknown outcome. Any thread may call it, and again.

        In a forked process this does not touch the connections of the parent.
        """
        self._sides.close()

    # Any state machine

    def propose(self, command: bytes, timeout: float = 5.0, *, session: bool = True) -> Any:
        """Apply a command on every node, and return the state machine's result.

            client = Client("db1:7201", machine=JobQueue)
            waiting = client.propose(b"add wash")

        Args:
            command: bytes that the state machine understands.
            timeout: seconds, 0 or more.
            session: whether to apply the command exactly once. With a session, the client sends it again while its
                outcome is in doubt. Without one, the client sends it once.

        Raises:
            InvalidCommand: the command is not bytes.
            InvalidConfig: the timeout is not a number of seconds.
            EntryTooLarge: the command is larger than `Config.max_entry_bytes` less 25 bytes, which a session needs.
            Unavailable: no leader accepted the command in time; it had no effect.
            OutcomeUnknown: a node accepted the command, but did not confirm it in time. It may still take effect, once.
                `SessionExpired` is a subclass. Without a session this is also raised as soon as the leader or the
                connection is lost.
            ResultNotKept: the command was applied, but its result is of a type that cannot be encoded; see
                `StateMachine`.
            Unauthorized, WrongMachine, ClientClosed: the command was not applied.
        """
        return self._run(ClientCore.propose, command, self._deadline(timeout), session)

    def read(
        self, query: Any, timeout: float = 5.0, *, consistency: str = LINEARIZABLE, node: str | int | None = None
    ) -> Any:
        """Return the answer of the state machine's `read(query)`, without writing to the log.

        The answer reflects every command that was acknowledged before the call, whichever node serves it. A read that
        fails is repeated, also at other nodes, until the time is up.

        Args:
            query: a query that the machine's `read` understands, and `raft.machines.result_codec` can encode.
            timeout: seconds, 0 or more.
            consistency: "linearizable" asks a majority whether the leader still leads (ReadIndex). "lease" skips that
                while the leader holds a lease; it is safe only while the clocks of the nodes run equally fast.
            node: the node that must serve the read, by id or by the position of its endpoint; any node when None.

        Raises:
            InvalidConfig: the timeout is not a number of seconds, or the consistency is neither of the two.
            UnsupportedResult: the query cannot be encoded.
            NotAnswerable: the state machine raised an error.
            UnknownNode: no endpoint leads to such a node.
            Unavailable: no node served the read in time.
            WrongMachine, ClientClosed: the query was not sent.
        """
        return self._run(ClientCore.read, query, self._deadline(timeout), consistency, node)

    def read_stale(self, query: Any, timeout: float = 5.0, *, node: str | int | None = None) -> StaleRead[Any]:
        """Return what one node's state machine answers to a query, and how old the answer may be.

        The node asks no other node. So this works at a node that is cut off, but it may miss commands that were
        acknowledged long ago.

        Raises:
            InvalidConfig, UnsupportedResult, NotAnswerable, UnknownNode, Unavailable, WrongMachine, ClientClosed: as
                for `read`.
        """
        return self._run(ClientCore.read_stale, query, self._deadline(timeout), node)

    def waiter(self, timeout: float = 5.0) -> Waiter:
        """Return an object that waits for changes of the state machine; see `raft.machines.protocols.WatchableMachine`.

        Args:
            timeout: seconds, 0 or more, to reach a node.

        Raises:
            InvalidConfig: the timeout is not a number of seconds.
            Unavailable: no node was reached in time.
            WrongMachine: the nodes have another state machine.
            ClientClosed: the client is closed.
        """
        return MovingWaiter(self._sides, self._run(ClientCore.waiter, self._deadline(timeout)))

    def in_background(self) -> Callable[[], Client]:
        """See `KeyValueAccess.in_background`."""
        return lambda: self

    def run_here(self, coroutine: Coroutine[Any, Any, T]) -> T:
        """See `KeyValueAccess.run_here`."""
        try:
            side = self._sides.here()
        except BaseException:
            coroutine.close()  # Python warns of those that never run
            raise
        return side.run(coroutine)

    def pipeline(self) -> Pipeline:
        """Return a pipeline, which sends many requests without waiting for each answer.

            with client.pipeline() as pipeline:
                for key, value in pairs:
                    pipeline.put(key, value)

        See `Pipeline` for how to get the results.
        """
        from .pipeline import Pipeline

        self._check_open()
        return Pipeline(self, self._sides)

    # The cluster itself

    def status(self, timeout: float = 5.0, *, cluster: bool = False) -> list[EndpointStatus]:
        """Return the status of the node at each endpoint. A node that cannot be asked is listed with the reason.

        Args:
            timeout: seconds to wait at most for nodes that do not answer, 0 or more.
            cluster: whether to ask all members, not only those at the endpoints.
        """
        return self._run(ClientCore.status, self._deadline(timeout), cluster)

    def status_of(self, endpoint: str, timeout: float = 5.0, *, server_key: str | None = None) -> EndpointStatus:
        """Return the status of the node at another endpoint, for example of one that waits to be added.

        Args:
            endpoint: its client address, "host:port".
            timeout: seconds to wait at most, 0 or more.
            server_key: its public key; None in a cluster without keys.

        Raises:
            InvalidAddress, InvalidConfig, ClientClosed: no request was sent.
        """
        self._check_open()
        with Client(
            endpoint, machine=None, keys=self._calls.keys, server_keys=() if server_key is None else server_key
        ) as one:
            return one.status(timeout)[0]

    def check_thread(self) -> None:
        """Do nothing: any thread may use a client. Earlier versions raised `WrongThread` here."""

    # Internals

    @property
    def _calls(self) -> ClientCore:
        return self._sides.here().core

    def _run(
        self,
        method: Callable[Concatenate[ClientCore, P], Coroutine[Any, Any, T]],
        *arguments: P.args,
        **settings: P.kwargs,
    ) -> T:
        side = self._sides.here()
        deadline = next(each for each in arguments if isinstance(each, Deadline))
        return side.run(method(side.core, *arguments, **settings), deadline, method not in _WRITES)

    def _deadline(self, timeout: float) -> Deadline:
        self._check_open()
        return Deadline(timeout)

    # These do the same as in the base class, but look only once for the connections of this thread.

    def _apply(self, command: bytes, timeout: float) -> Any:
        side = self._sides.here()
        side.core.check_key_value()
        deadline = Deadline(timeout)
        return side.run(side.core.propose(command, deadline, True), deadline)

    def _ask(self, query: bytes, timeout: float, consistency: str) -> Any:
        side = self._sides.here()
        side.core.check_key_value()
        deadline = Deadline(timeout)
        return side.run(side.core.read(query, deadline, consistency, None), deadline, True)

    def _check_key_value(self) -> None:
        self._calls.check_key_value()

    def _check_open(self) -> None:
        self._calls.check_open()

    def _connect(self, make: Make) -> Sides:
        """Make the first connections. Subclasses may choose another event loop than gevent's."""
        from .thread_sides import ThreadSides

        return ThreadSides(make)
