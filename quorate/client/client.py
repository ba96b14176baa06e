"""The blocking client."""

from __future__ import annotations

import os
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any, Self, cast

from quorate.actors.runtime.loop import Loop, run
from quorate.actors.tracing.client import ClientTracing
from quorate.raft.machines.kv import KeyValue
from quorate.transport_zmq.sockets.address import Resolve

from .admin import ClusterAdmin
from .connections.cluster import ClusterConnections
from .connections.member_list import Discovery
from .connections.replicas import connect
from .core import Core, EndpointStatus
from .dispatch import Dispatcher
from .settings import Keys, settings_from
from .store.calls import KeyValueCalls

if TYPE_CHECKING:
    from .pipeline import Pipeline

NewCore = Callable[[Loop, Resolve], Core[ClusterConnections]]


class Client(KeyValueCalls):
    """A blocking client, for threads and gevent.

        with Client("db1:7201,db2:7201,db3:7201") as client:
            client.put("greeting", "hello")
            client.get("greeting")  # b"hello"

    The client connects in the background, finds the leader and reconnects by itself. It retries a write while the
    write's outcome is unknown, and the cluster applies the write exactly once. Keys and values are bytes; a str is
    encoded as UTF-8. Timeouts are in seconds; an invalid one raises `InvalidConfig`. After `close`, calls raise
    `ClientClosed`.

    Threads and greenlets can share a client. The thread that created it has its own connections, which are the fastest;
    all other threads share a second set. After a fork, the child opens new connections, and so does a client that was
    pickled, for example for a `multiprocessing` worker. Signal handlers and `atexit` handlers may make calls.

    Args:
        endpoints: the members' client addresses, each "host:port", as a list or separated by commas. One is enough,
            since the client discovers the others; with all of them, the client can start while some are down.
            If omitted, the client is configured like the command line: by `QUORATE_ENDPOINTS` (127.0.0.1:7201 if
            unset) and, unless you pass a token or keys, by `QUORATE_CLIENT_KEY_FILE` and `QUORATE_SERVER_KEY`, or else
            by `QUORATE_TOKEN`, or else by the members' own `QUORATE_SECRET` or `QUORATE_SECRET_FILE`.
        machine: the cluster's state machine class, whose `decode_result` decodes results. None accepts any machine
            whose results `quorate.raft.machines.result_codec` can encode.
        token: the output of `quorate token create`, or the `pathlib.Path` of a file that holds it, for a cluster with a
            shared secret. A pickled client contains its token.
        keys: the client's key pair or the path of its key file, for a cluster with an allow-list.
        server_keys: the members' public keys: one for each endpoint, in order, or one for all.
        tracing: an OpenTelemetry tracer other than the global one, and a sampling rate.
        discover: keep track of the members, and connect to them when the endpoints cannot serve a call. If False, the
            client connects only to its endpoints, which forward its writes if none of them is the leader.

    Raises:
        InvalidAddress: an endpoint is malformed.
        InvalidToken: the token is empty, truncated or mistyped.
        KeyFileError: the key file cannot be read, or other users can read it.
        InvalidConfig: another argument is invalid.
    """

    def __init__(
        self,
        endpoints: str | Sequence[str] | None = None,
        *,
        machine: Callable[[], Any] | None = KeyValue,
        keys: Keys | None = None,
        server_keys: str | Sequence[str] = (),
        tracing: ClientTracing | None = None,
        discover: bool = True,
        token: str | os.PathLike[str] | None = None,
    ) -> None:
        self._settings = settings_from(endpoints, machine, keys, server_keys, tracing, token)
        self._discovery = Discovery.of(discover)
        self._attach(self._connect(self._new_core()))

    @property
    def cluster(self) -> ClusterAdmin:
        """Administration: membership, leadership and backups."""
        return self._admin

    def __enter__(self) -> Self:
        self._core.check_open()
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __repr__(self) -> str:
        return f"Client({self._dispatcher.core})"

    def __getstate__(self) -> dict[str, Any]:
        self._dispatcher.core.check_open()
        connected = ("_dispatcher", "_async", "_admin")
        return {name: value for name, value in vars(self).items() if name not in connected}

    def __setstate__(self, state: dict[str, Any]) -> None:
        from .dispatch.threads import ThreadDispatcher

        vars(self).update(state)
        self._attach(ThreadDispatcher(self._new_core(), closes_itself=True))

    def close(self) -> None:
        """Drain the workers of its queues, and close all connections. Writes in flight raise `OutcomeUnknown`.

        Any thread may call this, more than once. In a forked child it leaves the parent's connections open.
        """
        try:
            run(self._dispatcher.drain_workers())
        finally:
            self._dispatcher.close()

    def pipeline(self) -> Pipeline:
        """Return a pipeline, which sends requests without waiting for each response.

            with client.pipeline() as pipeline:
                for key, value in pairs:
                    pipeline.put(key, value)

        Each pipeline call returns a future. Leaving the block raises if a write has failed; see `Pipeline`.
        """
        from .pipeline import Pipeline  # imports gevent

        self._core.check_open()
        return Pipeline(self, self._dispatcher)

    def status(self, timeout: float = 5.0, *, cluster: bool = False) -> list[EndpointStatus]:
        """Return the status of each endpoint, or with `cluster=True` of every member.

        A member that does not respond within the timeout is listed with the reason.
        """
        return run(self._dispatcher.call(lambda core, deadline: core.status(deadline, cluster), timeout, is_read=True))

    def status_of(self, endpoint: str, timeout: float = 5.0, *, server_key: str | None = None) -> EndpointStatus:
        """Return the status of the daemon at any "host:port", such as one that is waiting to be added.

        A client with a key file must pass that daemon's public key as `server_key`.
        """
        self._core.check_open()
        keys = () if server_key is None else server_key
        own, token = self._settings.keys, cast(str, self._settings.token)
        with Client(endpoint, machine=None, keys=own, server_keys=keys, discover=False, token=token) as other:
            return other.status(timeout)[0]

    def check_thread(self) -> None:
        """Do nothing: any thread may use a client."""

    @property
    def _core(self) -> Core[ClusterConnections]:
        return self._dispatcher.here().core

    def _new_core(self) -> NewCore:
        settings, discovery = self._settings, self._discovery  # a reference to the client would keep it alive
        return lambda loop, resolve: Core(connect(settings, loop, resolve, discovery))

    def _attach(self, dispatcher: Dispatcher[ClusterConnections]) -> None:
        dispatcher.tracing = self._settings.tracing
        self._dispatcher = dispatcher
        KeyValueCalls.__init__(self, dispatcher)
        self._admin = ClusterAdmin(dispatcher)

    def _connect(self, new_core: NewCore) -> Dispatcher[ClusterConnections]:
        """Create the dispatcher. The command line overrides this to avoid importing gevent."""
        from .dispatch.threads import ThreadDispatcher

        return ThreadDispatcher(new_core)
