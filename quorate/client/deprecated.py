"""The 0.1 administration methods, which have moved to `client.cluster`. Only type checkers warn about them."""

# ruff: noqa: D102
from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from pathlib import Path

    from typing_extensions import deprecated as deprecated

    from quorate.actors.storage.backup_file import BackupFile
    from quorate.raft.changes import Change

    from .admin import AsyncClusterAdmin, ClusterAdmin
    from .links import EndpointAnswer
else:

    def deprecated(message):
        """Name the replacement in the method's docstring."""

        def mark(method):
            method.__doc__ = f"Deprecated: {message}."
            return method

        return mark


class DeprecatedAdmin:
    """The deprecated methods of `Client`."""

    _admin: ClusterAdmin

    @deprecated("use cluster.change_members")
    def change(self, *changes: Change, timeout: float = 10.0) -> None:
        self._admin.change_members(*changes, timeout=timeout)

    @deprecated("use cluster.add_member")
    def add(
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
        self._admin.add_member(
            member, address, incarnation, learner=learner, witness=witness, priority=priority, timeout=timeout
        )

    @deprecated("use cluster.remove_member, or delete to remove a key")
    def remove(self, member: str, timeout: float = 10.0) -> None:
        self._admin.remove_member(member, timeout)

    @deprecated("use cluster.promote_member")
    def promote(self, member: str, timeout: float = 10.0) -> None:
        self._admin.promote_member(member, timeout)

    @deprecated("use cluster.demote_member")
    def demote(self, member: str, timeout: float = 10.0) -> None:
        self._admin.demote_member(member, timeout)

    @deprecated("use cluster.transfer_leadership")
    def transfer(self, target: str | None = None, timeout: float = 5.0) -> str:
        return self._admin.transfer_leadership(target, timeout)

    @deprecated("use cluster.log_level")
    def log_level(
        self, level: str | None = None, timeout: float = 5.0, *, cluster: bool = False
    ) -> list[EndpointAnswer]:
        return self._admin.log_level(level, timeout, all_members=cluster)

    @deprecated("use cluster.debug_dump")
    def debug_dump(self, timeout: float = 5.0, *, cluster: bool = False) -> list[EndpointAnswer]:
        return self._admin.debug_dump(timeout, all_members=cluster)

    @deprecated("use cluster.backup")
    def backup(self, file: str | Path, timeout: float = 5.0, *, force: bool = False) -> BackupFile:
        return self._admin.backup(file, timeout, force=force)


class AsyncDeprecatedAdmin:
    """The deprecated methods of `AsyncClient`."""

    _admin: AsyncClusterAdmin

    @deprecated("use cluster.change_members")
    async def change(self, *changes: Change, timeout: float = 10.0) -> None:
        await self._admin.change_members(*changes, timeout=timeout)

    @deprecated("use cluster.add_member")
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
        await self._admin.add_member(
            member, address, incarnation, learner=learner, witness=witness, priority=priority, timeout=timeout
        )

    @deprecated("use cluster.remove_member, or delete to remove a key")
    async def remove(self, member: str, timeout: float = 10.0) -> None:
        await self._admin.remove_member(member, timeout)

    @deprecated("use cluster.promote_member")
    async def promote(self, member: str, timeout: float = 10.0) -> None:
        await self._admin.promote_member(member, timeout)

    @deprecated("use cluster.demote_member")
    async def demote(self, member: str, timeout: float = 10.0) -> None:
        await self._admin.demote_member(member, timeout)

    @deprecated("use cluster.transfer_leadership")
    async def transfer(self, target: str | None = None, timeout: float = 5.0) -> str:
        return await self._admin.transfer_leadership(target, timeout)

    @deprecated("use cluster.log_level")
    async def log_level(
        self, level: str | None = None, timeout: float = 5.0, *, cluster: bool = False
    ) -> list[EndpointAnswer]:
        return await self._admin.log_level(level, timeout, all_members=cluster)

    @deprecated("use cluster.debug_dump")
    async def debug_dump(self, timeout: float = 5.0, *, cluster: bool = False) -> list[EndpointAnswer]:
        return await self._admin.debug_dump(timeout, all_members=cluster)

    @deprecated("use cluster.backup")
    async def backup(self, file: str | Path, timeout: float = 5.0, *, force: bool = False) -> BackupFile:
        return await self._admin.backup(file, timeout, force=force)
