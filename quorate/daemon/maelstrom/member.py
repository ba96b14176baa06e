"""The components of a Maelstrom member: one node, its storage, and the request handler."""

from __future__ import annotations

import secrets
from collections.abc import Callable, Sequence
from typing import Any

from actors.runtime.timers import MonotonicClock
from actors.storage.directory import DirectoryStorage
from actors.storage.memory import MemoryStorage
from actors.storage.ownership import check_may_begin, identity_of
from actors.supervision.node import NodeActor
from quorate.daemon.logs import EventLog
from quorate.daemon.settings import Settings
from raft.machines.kv import KeyValue
from raft.machines.session_table import SessionLimits
from raft.membership import Configuration
from transport_zmq.wire.limits import Limits

from .envelope import Envelope
from .request_handler import RequestHandler
from .transport import FRAME, MaelstromTransport

SEED_BITS = 30
STOP_S = 1.0


class MaelstromMember:
    """A cluster member that runs under the Maelstrom test harness.

    Args:
        members: the ids of all members, including this one.
        durable: whether to store everything in the data directory.
        send: called with (receiver, body) to send a message through Maelstrom.
        on_down: called with the error when the node has failed.

    Raises:
        InvalidConfig: there are more members than a cluster may have.
        DirectoryInUse, StorageError, OSError: the directory cannot be used.
    """

    def __init__(
        self,
        settings: Settings,
        members: Sequence[str],
        durable: bool,
        send: Callable[[str, dict[str, Any]], None],
        on_down: Callable[[BaseException | None], None],
    ) -> None:
        self._transport = MaelstromTransport(settings.name, Limits.of(settings.config), send)
        initial_members = Configuration(tuple(sorted(members)))
        self._storage: DirectoryStorage | None = None
        if durable:
            if identity_of(settings.data_dir) is None:
                check_may_begin(settings.data_dir, besides=settings.files)
            self._storage = DirectoryStorage(settings.data_dir, settings.name, first=initial_members, may_wait=True)
        machine = KeyValue()
        try:
            self._actor = NodeActor.spawn(
                settings.name,
                initial_members,
                settings.config,
                secrets.randbits(SEED_BITS),
                clock=MonotonicClock(),
                storage=self._storage or MemoryStorage(),
                transport=self._transport,
                machine=machine,
                limits=SessionLimits(),
                observer=EventLog(settings.log_level),
                on_down=on_down,
            )
        except BaseException:
            self._release()
            raise
        self._handler = RequestHandler(self._actor, machine, send)

    @property
    def position(self) -> dict[str, Any]:
        """The node's term, role and commit index, for log messages."""
        return self._actor.position

    def receive(self, envelope: Envelope) -> None:
        if envelope.type == FRAME:
            self._transport.receive(envelope.source, envelope.body)
        else:
            self._handler.take(envelope)

    def close(self) -> None:
        """Stop the node cleanly, and sync all data to disk."""
        self._handler.close()
        self._actor.actor_ref.stop()
        self._actor.join(STOP_S)
        self._release()

    def _release(self) -> None:
        if self._storage is not None:
            try:
                self._storage.settle()
            finally:
                self._storage.release()
