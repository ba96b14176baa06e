"""The calls of an asyncio client for those who run a cluster: members, leadership, debugging and backups."""

from __future__ import annotations

from abc import ABC, abstractmethod
from pathlib import Path
from typing import TYPE_CHECKING

from actors.client.deadline import Deadline
from raft.changes import LEARNER, REMOVED, VOTER, Change
from transport_zmq.wire.client_codec import DUMP, LOG_LEVEL

from .client_core import ClientCore, EndpointAnswer

if TYPE_CHECKING:
    from actors.storage.backup_file import BackupFile


class AsyncAdminCalls(ABC):
    """The calls of `AdminCalls`, as coroutines. In a cluster with keys, the client needs the role admin."""

    _calls: ClientCore

    async def change(self, *changes: Change, timeout: float = 10.0) -> None:
        """Change several members at once: all changes take effect, or none. See `AdminCalls.change`."""
        await self._calls.change(changes, self._deadline(timeout))

    async def add(
        self,
        member: str,
        address: str,
        incarnation: int,
        *,
        learner: bool = False,
        witness: bool = False,
        priority: int = 0,
        timeout: float = 10.0,
    ) -> None:
        """Add a node that runs and waits to be added. See `AdminCalls.add`."""
        part = LEARNER if learner else VOTER
        await self.change(Change(member, part, address, incarnation, witness, priority), timeout=timeout)

    async def remove(self, member: str, timeout: float = 10.0) -> None:
        """Remove a member, which may be down or the leader. See `AdminCalls.remove`."""
        await self.change(Change(member, REMOVED), timeout=timeout)

    async def promote(self, member: str, timeout: float = 10.0) -> None:
        """Make a learner a voter once it has caught up. See `AdminCalls.promote`."""
        await self.change(Change(member, VOTER), timeout=timeout)

    async def demote(self, member: str, timeout: float = 10.0) -> None:
        """Make a voter a learner, which receives the log but does not vote. See `AdminCalls.demote`."""
        await self.change(Change(member, LEARNER), timeout=timeout)

    async def transfer(self, target: str | None = None, timeout: float = 5.0) -> str:
        """Transfer leadership to another voter, and return the id of the new leader. See `AdminCalls.transfer`."""
        return await self._calls.transfer(target, self._deadline(timeout))

    async def log_level(
        self, level: str | None = None, timeout: float = 5.0, *, cluster: bool = False
    ) -> list[EndpointAnswer]:
        """Change from which level on daemons log. See `AdminCalls.log_level`."""
        return await self._calls.ask_each(LOG_LEVEL, level, self._deadline(timeout), cluster)

    async def debug_dump(self, timeout: float = 5.0, *, cluster: bool = False) -> list[EndpointAnswer]:
        """Return what helps to debug each daemon. See `AdminCalls.debug_dump`."""
        return await self._calls.ask_each(DUMP, None, self._deadline(timeout), cluster)

    async def backup(self, file: str | Path, timeout: float = 5.0, *, force: bool = False) -> BackupFile:
        """Write the state of the cluster to a file. See `AdminCalls.backup`."""
        return await self._calls.backup(file, self._deadline(timeout), force)

    @abstractmethod
    def _deadline(self, timeout: float) -> Deadline: ...
