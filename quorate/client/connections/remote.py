"""What links in the client protocol share: a client's go to client ports, and an embedded member's to its peers."""

from __future__ import annotations

from abc import abstractmethod
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, BinaryIO

from quorate.actors.client.deadline import Deadline
from quorate.actors.client.requester import LeaderTracker, Requester
from quorate.actors.errors import UnknownNode
from quorate.actors.machine import declared_name
from quorate.actors.runtime.loop import Loop, PendingResult, TimedOut
from quorate.actors.runtime.native_threads import MAX_WAIT_S
from quorate.client.links import DaemonRequest, EndpointAnswer, Links, Recipient
from quorate.raft.driver.requests import LINEARIZABLE, Read
from quorate.raft.errors import RaftError
from quorate.raft.machines import kv_commands
from quorate.raft.machines.capabilities import Capabilities
from quorate.raft.machines.kv import DONE, KeyValue, Result
from quorate.raft.machines.session_table import SessionLimits
from quorate.raft.machines.side_store import encode_query
from quorate.transport_zmq.errors import WrongMachine
from quorate.transport_zmq.wire.client_codec import DUMP, LOG_LEVEL, STATUS
from quorate.transport_zmq.wire.rows import BATCH_ITEMS

from .node import About, NodeConnection

if TYPE_CHECKING:
    from quorate.actors.storage.backup_file import BackupFile

TARGET_S = 2.0  # how long a new leader may need to learn which voters could take over


class AnyMachine:
    """The `machine` of a client that works with any cluster. It returns the machine's results still encoded."""

    decode_result = bytes


class RemoteLinks(Links, LeaderTracker):
    """Links that learn what the cluster runs from its members, and receive all results encoded.

    Args:
        machine: an instance of the state machine that the caller expects; None for any.
    """

    loop: Loop
    batch_size = BATCH_ITEMS

    def __init__(self, loop: Loop, machine: Any) -> None:
        LeaderTracker.__init__(self, loop)
        self.leadership = self
        self._machine = machine
        self._backup_lock = loop.lock()  # a member keeps only one copy per connection

    @abstractmethod
    async def about(self, deadline: Deadline) -> About:
        """Wait for a member that has a state machine, and return what it reports about itself."""

    @abstractmethod
    def connections(self, all_members: bool) -> list[NodeConnection]:
        """Return the connections to the endpoints, and optionally one to each other member."""

    @abstractmethod
    def connect_to(self, member: str) -> bool:
        """Connect to a member if necessary; return whether there is such a member."""

    async def find_others(self, deadline: Deadline) -> None:
        """Connect to all members, if that is not done anyway."""

    async def wait_connected(self, deadline: Deadline, *, discovered: bool = False) -> None:
        """Give new connections a moment to become ready."""

    async def find_machine(self, deadline: Deadline) -> Recipient:
        about = await self.about(deadline)
        if not isinstance(self._machine, AnyMachine | None) and not self._runs_own_machine(about):
            has_added_machine = about.is_typed and about.machine == KeyValue.name
            raise WrongMachine(
                about.machine_name if has_added_machine else str(about.machine), type(self._machine).__name__
            )
        decode = Capabilities(self._machine).decode_result
        return Recipient(decode, decode)

    async def find_store(self, requester: Requester, deadline: Deadline) -> Recipient:
        about = await self.about(deadline)
        decode = (self._machine if isinstance(self._machine, KeyValue) else KeyValue()).decode_result
        if about.may_be_store:
            return Recipient(decode, decode, await _began_as_store(requester, deadline))
        return Recipient(decode, decode, about.is_store)

    async def session_limits(self, deadline: Deadline) -> SessionLimits:
        about = await self.about(deadline)
        return SessionLimits(window=about.window, timeout_ms=about.timeout_ms)

    async def find_reader(self, query: Any, node: str | int | None, deadline: Deadline) -> str | None:
        encode_query(query)
        await self.about(deadline)  # raises if the client is refused, or the cluster was replaced
        if node is None:
            return None
        if node not in self.members():
            await self.wait_connected(deadline)
        if isinstance(node, str) and self.connect_to(node):
            if node not in self.members():
                await self.wait_connected(deadline, discovered=True)
            return node
        members = self.members()
        if type(node) is int and 0 <= node < len(members):
            return members[node]
        if isinstance(node, str) and node in members:
            return node
        raise UnknownNode(node, members)

    def may_find_successor(self, waited_s: float) -> bool:
        return waited_s < TARGET_S

    async def backup(self, requester: Requester, file: Path | BinaryIO, deadline: Deadline, force: bool) -> BackupFile:
        from quorate.actors.storage.backup_file import check_is_free

        from .backup import back_up  # imported lazily: few clients need it

        check_is_free(file, force)
        while not await self.loop.acquire(self._backup_lock, MAX_WAIT_S):
            pass
        try:
            deadline = Deadline(deadline.timeout_s)  # the wait for earlier backups does not count
            await self.about(deadline)
            return await back_up(file, deadline, requester, self.loop, force)
        finally:
            self._backup_lock.release()

    async def ask_each(
        self, kind: DaemonRequest, argument: str | None, deadline: Deadline, all_members: bool
    ) -> list[EndpointAnswer]:
        if all_members:
            with suppress(RaftError):  # on failure, each endpoint's status shows the reason
                await self.find_others(Deadline(deadline.left_s / 2))
        await self.wait_connected(deadline, discovered=all_members)
        found = []
        code = {"status": STATUS, "log_level": LOG_LEVEL, "dump": DUMP}[kind]
        asked = [(each, self._ask_local(each, code, argument)) for each in self.connections(all_members)]
        for connection, future in asked:
            try:
                value = await self.loop.outcome(future, deadline.left_s)
                found.append(EndpointAnswer(str(connection.address), value, None))
            except (RaftError, TimedOut) as error:
                problem = connection.problem or ("no answer" if isinstance(error, TimedOut) else str(error))
                found.append(EndpointAnswer(str(connection.address), None, problem))
        return found

    def _ask_local(self, connection: NodeConnection, kind: int, argument: str | None) -> PendingResult:
        future = self.loop.future()
        connection.ask_local(kind, argument, future.answer)
        return future

    def _runs_own_machine(self, about: About) -> bool:
        same_name = bool(about.machine_name) and about.machine_name == declared_name(self._machine)
        return same_name or about.machine == type(self._machine).__name__


async def _began_as_store(requester: Requester, deadline: Deadline) -> bool:
    """Whether the store answers a query that is addressed to the state machine. A typed machine just rejects it."""
    answer: bytes = await requester.read(partial(Read, kv_commands.usage(), LINEARIZABLE), deadline)
    return answer.startswith(KeyValue().encode_result(Result(DONE)))
