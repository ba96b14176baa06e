"""Sessions that a client opens for a remote caller, who numbers the commands. The gateway uses these."""

from __future__ import annotations

import re
import struct
import zlib
from secrets import randbelow
from typing import Any, NamedTuple, Self

from quorate.actors.client import shared_session
from quorate.actors.client.deadline import Deadline
from quorate.actors.client.shared_session import Numbers
from quorate.raft.machines.kv import Result
from quorate.raft.machines.session_commands import FIRST_CHOSEN, MAX_NUMBER, StoreBytes, stamp
from quorate.transport_zmq.errors import in_doubt_when_closed

from .async_client import AsyncClient
from .connections.cluster import ClusterConnections
from .core import Core
from .store.results import checked

SESSION_PATTERN = "^[0-9a-f]{40}$"

_IDS = struct.Struct(">QQ")


class SessionId(NamedTuple):
    """A session, and the cluster that opened it. Its text form ends with a checksum, which detects typing errors."""

    session: int
    cluster: int

    def __str__(self) -> str:
        ids = _IDS.pack(*self)
        return f"{ids.hex()}{zlib.crc32(ids):08x}"

    @classmethod
    def parse(cls, text: str) -> Self | None:
        """Return the id that a text stands for; None if `open_session` cannot have returned it."""
        if not re.fullmatch(SESSION_PATTERN, text):
            return None
        id = cls(*_IDS.unpack_from(bytes.fromhex(text)))
        # Lower ids are log indexes, so they are easy to guess, and belong to other clients.
        return id if str(id) == text and FIRST_CHOSEN <= id.session <= MAX_NUMBER else None


class OpenedSession(NamedTuple):
    """A new session, and the cluster's `SessionLimits` for it."""

    id: SessionId
    window: int
    timeout_ms: int


async def open_session(client: AsyncClient, timeout: float) -> OpenedSession:
    """Open a session that outlives the client."""
    core, deadline = client._core, Deadline(timeout)
    about = await core.links.about(deadline)
    session = await shared_session.open_session(core.requester, deadline, randbelow)
    return OpenedSession(SessionId(session, core.links.cluster), about.window, about.timeout_ms)


async def close_session(client: AsyncClient, id: SessionId, timeout: float) -> None:
    """Close a session, if this cluster has it."""
    core, deadline = client._core, Deadline(timeout)
    if await _cluster_of(core, deadline) == id.cluster:
        with in_doubt_when_closed():
            await shared_session.close_session(core.requester, id.session, deadline)


class NumberedClient(AsyncClient):
    """A view of a client that sends one command, in a caller's session. Closing it closes the client.

    The command raises the errors of `shared_session.apply_once`.

    Attributes:
        has_result: whether the cluster has returned the result that it stores under the sequence number.
    """

    def __init__(self, client: AsyncClient, id: SessionId, sequence: int, acknowledged: int | None) -> None:
        vars(self).update(vars(client))
        self.has_result = False
        self._cluster_id = id.cluster
        self._numbers = Numbers(id.session, sequence, acknowledged)
        self._is_used = False

    async def propose(self, command: bytes, timeout: float = 5.0, *, session: bool = True) -> Any:
        """Apply a command of the state machine, always in the caller's session."""
        return await self._apply(command, timeout)

    async def _command(self, command: bytes, timeout: float) -> Result:
        return checked(await self._apply(StoreBytes(command), timeout))

    async def _apply(self, command: bytes, timeout: float) -> Any:
        assert not self._is_used, "a sequence number covers only one command"
        self._is_used = True
        core, deadline = self._core, Deadline(timeout)
        with in_doubt_when_closed(), shared_session.possibly_repeated():
            window = (await core.links.about(deadline)).window
            # A restored cluster has the sessions of its backup, but not the commands that they have applied since.
            if await _cluster_of(core, deadline) != self._cluster_id:
                cause = "the session was opened in another cluster, or before this one was restored from a backup"
                raise shared_session.forgotten(self._numbers.session, cause)
            command, recipient = await core.route(command, deadline)
            result = await shared_session.apply_once(core.requester, self._numbers, window, command, deadline)
        self.has_result = True
        return recipient.decode_result(result)


async def _cluster_of(core: Core[ClusterConnections], deadline: Deadline) -> int:
    """Return the id of the client's cluster. Once the client knows it, its requests reach no other cluster."""
    if not core.links.cluster:
        await core.administer(stamp(), deadline)  # changes nothing; the client adopts the id in the response
    return core.links.cluster
