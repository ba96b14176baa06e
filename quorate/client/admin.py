"""Cluster administration: membership, leadership, the quota, backups and debugging."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, BinaryIO

from quorate.actors.client.deadline import Deadline
from quorate.actors.runtime.loop import run
from quorate.raft.changes import LEARNER, REMOVED, VOTER, Change
from quorate.raft.errors import ProposalRefused
from quorate.raft.machines import kv_quota, revocations
from quorate.raft.machines.session_table import APPLIED

from .store.calls import AsyncKeyValueCalls

if TYPE_CHECKING:
    from quorate.actors.storage.backup_file import BackupFile

    from .dispatch import Dispatcher
    from .links import DaemonRequest, EndpointAnswer, Links


class ClusterAdmin:
    """Administers a cluster. This is the `cluster` attribute of `Client`, `Member` and `LocalCluster`.

        client.cluster.transfer_leadership("n2")
        client.cluster.remove_member("n1")

    Membership changes run one at a time. They are idempotent: a change is retried while its outcome is unknown, and
    does nothing if the cluster is already in the requested state. A `LocalCluster` also starts the members that you
    add, and stops the members that you remove and deletes their data.

    Timeouts are in seconds. In a cluster with keys, the client needs the admin role, or calls raise `Unauthorized`.
    """

    def __init__(self, dispatcher: Dispatcher[Links]) -> None:
        self._async = AsyncClusterAdmin(dispatcher)

    def add_member(
        self,
        member: str,
        address: str | None = None,
        incarnation: int = 0,
        *,
        learner: bool = False,
        witness: bool = False,
        priority: int = 0,
        timeout: float = 10.0,
    ) -> None:
        """Add a member. It joins as a learner and becomes a voter once it has caught up.

        Raises the same errors as `change_members`.

        Args:
            member: the member's id, 1 to 64 characters.
            address: the member's peer address. A `LocalCluster` needs none.
            incarnation: identifies the member's storage; `Client.status_of` reports it. A `LocalCluster` needs none.
            learner: keep it a learner, which receives the log but does not vote.
            witness: make it a witness, which votes but has no state machine. This cannot be changed later.
            priority: 0 to 1000; the cluster prefers a leader with a higher priority.
            timeout: includes the time that the member needs to catch up.
        """
        run(
            self._async.add_member(
                member, address, incarnation, learner=learner, witness=witness, priority=priority, timeout=timeout
            )
        )

    def remove_member(self, member: str, timeout: float = 10.0) -> None:
        """Remove a member, even if it is down or the leader. Raises the same errors as `change_members`.

        A `Client` succeeds if there is no such member, so the call is safe to repeat. A `LocalCluster` raises
        `UnknownNode`.
        """
        run(self._async.remove_member(member, timeout))

    def promote_member(self, member: str, timeout: float = 10.0) -> None:
        """Make a learner a voter once it has caught up. Raises the same errors as `change_members`."""
        run(self._async.promote_member(member, timeout))

    def demote_member(self, member: str, timeout: float = 10.0) -> None:
        """Make a voter a learner. Raises the same errors as `change_members`."""
        run(self._async.demote_member(member, timeout))

    def change_members(self, *changes: Change, timeout: float = 10.0) -> None:
        """Change several members atomically, by joint consensus.

            client.cluster.change_members(Change("n3", REMOVED), Change("n4", VOTER))  # n4 is currently a learner

        Args:
            changes: one for each member. Over the network, a new member needs its address and incarnation.
            timeout: includes the time that new voters need to catch up.

        Raises:
            InvalidChange: the changes are invalid, or too few of the new voters respond. The voters are unchanged.
            LastVoter: no voter with a state machine would remain.
            WitnessMajority: the witnesses would form a majority.
            NotCaughtUp: a new voter did not catch up. It stays a learner; promote it later.
            Unavailable: no leader accepted the change in time. It had no effect.
            OutcomeUnknown: a leader accepted the change but did not finish in time. It may still take effect.
            UnknownNode: a `LocalCluster` has no such member.
            NoMoreNodes: a `LocalCluster` already has 9 members.
            DirectoryInTheWay: in a `LocalCluster`, the new member's directory holds other data.
        """
        run(self._async.change_members(*changes, timeout=timeout))

    def transfer_leadership(self, target: str | None = None, timeout: float = 5.0) -> str:
        """Transfer leadership to `target`, by default the most up-to-date voter, and return the new leader's id.

        This takes at most about one election timeout. Writes wait meanwhile.

        Raises:
            TransferRefused: the target is already the leader or cannot lead, or no other voter can.
            TransferFailed: the target did not take over.
            Unavailable: no leader was found in time. Nothing changed.
            OutcomeUnknown: the call timed out, or the leader failed, during the transfer.
            UnknownNode: a `LocalCluster` has no such member.
        """
        return run(self._async.transfer_leadership(target, timeout))

    def set_quota(self, quota: int | None, timeout: float = 5.0) -> None:
        """Set the key-value store's quota in bytes, or remove it with None. `Client.usage` reports the current one.

        A quota below the store's size deletes nothing: the store refuses to grow until it fits again.

        Raises:
            OutOfBounds: the quota is neither None nor a positive integer.
            Unavailable, OutcomeUnknown: the cluster did not respond in time. The call is safe to repeat.
        """
        run(self._async.set_quota(quota, timeout))

    def set_machine_quota(self, quota: int | None, timeout: float = 5.0) -> None:
        """Set the quota of a typed machine's state in bytes, or remove it with None. `status` reports it in "sizes".

        A quota below the state's size deletes nothing: commands raise `StateTooLarge` until the state fits again.

        Raises:
            OutOfBounds: the quota is neither None nor a positive integer.
            ProposalRefused: the cluster has no typed machine.
            Unavailable, OutcomeUnknown: the cluster did not respond in time. The call is safe to repeat.
        """
        run(self._async.set_machine_quota(quota, timeout))

    def set_eviction_budget(self, budget: int | None, timeout: float = 5.0) -> None:
        """Set how many bytes the keys under `quorate/evictable/` may take before the store evicts some.

        None returns to the default: a fifth of the quota, or 64 MiB if there is none. Raises the errors of
        `set_quota`.
        """
        run(self._async.set_eviction_budget(budget, timeout))

    def revoke_token(self, name: str, timeout: float = 5.0) -> None:
        """Revoke all tokens with this name, including any created later, and close their connections.

        Raises:
            InvalidConfig: no token can have this name.
            ProposalRefused: 4,096 names are already revoked.
            Unavailable, OutcomeUnknown: the cluster did not respond in time. The call is safe to repeat.
        """
        run(self._async.revoke_token(name, timeout))

    def reinstate_token(self, name: str, timeout: float = 5.0) -> None:
        """Undo `revoke_token`, so that the tokens with this name work again. Raises the same errors."""
        run(self._async.reinstate_token(name, timeout))

    def revoked_tokens(self, timeout: float = 5.0) -> list[str]:
        """Return the revoked names, sorted. Raises the same errors as `revoke_token`."""
        return run(self._async.revoked_tokens(timeout))

    def backup(self, file: str | Path | BinaryIO, timeout: float = 5.0, *, force: bool = False) -> BackupFile:
        """Write a point-in-time backup, from which `quorate restore` creates a new cluster.

        The backup contains every command acknowledged before the call, and all client sessions. The cluster keeps
        serving meanwhile. The file appears only once it is complete and durable.

        Args:
            file: the path to write to, or a binary stream, which is left open. If the call fails, the stream may
                hold the beginning of a backup, which `restore` and `verify_backup` reject.
            timeout: limits the search for an up-to-date member. Fetching and writing the data may take longer, and so
                may waiting for this client's earlier backups.
            force: overwrite an existing file.

        Raises:
            FileIsThere: the file exists and `force` is not set.
            TakesNoSnapshots: the state machine lacks `snapshot` and `restore`.
            Unavailable: no up-to-date member was found in time, or all were busy with other backups.
            BackupCutOff: the connection was lost during the download.
            OSError: the file could not be written.
        """
        return run(self._async.backup(file, timeout, force=force))

    def log_level(
        self, level: str | None = None, timeout: float = 5.0, *, all_members: bool = False
    ) -> list[EndpointAnswer]:
        """Set the daemons' log level until they restart, and return each daemon's level.

        A `LocalCluster` has no daemons.

        Args:
            level: "error", "warning", "info", "debug" or "trace"; None only reads the level.
            timeout: how long to wait for daemons that do not respond.
            all_members: ask every member, not only the client's endpoints.
        """
        return run(self._async.log_level(level, timeout, all_members=all_members))

    def debug_dump(self, timeout: float = 5.0, *, all_members: bool = False) -> list[EndpointAnswer]:
        """Return each daemon's diagnostics as JSON bytes, like `quorate debug dump`. Arguments as for `log_level`."""
        return run(self._async.debug_dump(timeout, all_members=all_members))


class AsyncClusterAdmin:
    """The `cluster` attribute of `AsyncClient` and `AsyncMember`. Arguments and errors are those of `ClusterAdmin`."""

    def __init__(self, dispatcher: Dispatcher[Links]) -> None:
        self._dispatcher = dispatcher

    async def add_member(
        self,
        member: str,
        address: str | None = None,
        incarnation: int = 0,
        *,
        learner: bool = False,
        witness: bool = False,
        priority: int = 0,
        timeout: float = 10.0,
    ) -> None:
        """Add a member. It joins as a learner and becomes a voter once it has caught up."""
        change = Change(member, LEARNER if learner else VOTER, address, incarnation, witness, priority)
        await self.change_members(change, timeout=timeout)

    async def remove_member(self, member: str, timeout: float = 10.0) -> None:
        """Remove a member, even if it is down or the leader."""
        await self.change_members(Change(self._id(member), REMOVED), timeout=timeout)

    async def promote_member(self, member: str, timeout: float = 10.0) -> None:
        """Make a learner a voter once it has caught up."""
        await self.change_members(Change(self._id(member), VOTER), timeout=timeout)

    async def demote_member(self, member: str, timeout: float = 10.0) -> None:
        """Make a voter a learner."""
        await self.change_members(Change(self._id(member), LEARNER), timeout=timeout)

    async def change_members(self, *changes: Change, timeout: float = 10.0) -> None:
        """Change several members atomically, by joint consensus."""
        await self._dispatcher.call(lambda core, deadline: core.change(changes, deadline), timeout)

    async def transfer_leadership(self, target: str | None = None, timeout: float = 5.0) -> str:
        """Transfer leadership to `target`, by default the most up-to-date voter, and return the new leader's id."""
        return await self._dispatcher.call(lambda core, deadline: core.transfer(target, deadline), timeout)

    async def set_quota(self, quota: int | None, timeout: float = 5.0) -> None:
        """Set the key-value store's quota in bytes, or remove it with None."""
        calls = AsyncKeyValueCalls(self._dispatcher, self._dispatcher.caller_loop)
        await calls._command(kv_quota.set_quota(quota), timeout)

    async def set_machine_quota(self, quota: int | None, timeout: float = 5.0) -> None:
        """Set the quota of a typed machine's state in bytes, or remove it with None."""
        from quorate.raft.machines import machine_quota  # imported lazily: few clients need it

        refusal = "this quota needs a typed machine; the store has a quota of its own"
        await self._administer(machine_quota.set_quota(quota), timeout, refusal)

    async def set_eviction_budget(self, budget: int | None, timeout: float = 5.0) -> None:
        """Set how many bytes the evictable keys may take, or return to the default with None."""
        calls = AsyncKeyValueCalls(self._dispatcher, self._dispatcher.caller_loop)
        await calls._command(kv_quota.set_budget(budget), timeout)

    async def revoke_token(self, name: str, timeout: float = 5.0) -> None:
        """Revoke all tokens with this name, including any created later, and close their connections."""
        revocations.check_name(name)
        await self._administer(revocations.token_command(revocations.REVOKE, name), timeout)

    async def reinstate_token(self, name: str, timeout: float = 5.0) -> None:
        """Undo `revoke_token`, so that the tokens with this name work again."""
        revocations.check_name(name)
        await self._administer(revocations.token_command(revocations.REINSTATE, name), timeout)

    async def revoked_tokens(self, timeout: float = 5.0) -> list[str]:
        """Return the revoked names, sorted."""
        return revocations.names_in(await self._administer(revocations.token_command(revocations.LIST), timeout))

    async def backup(self, file: str | Path | BinaryIO, timeout: float = 5.0, *, force: bool = False) -> BackupFile:
        """Write a point-in-time backup, from which `quorate restore` creates a new cluster."""
        from quorate.actors.storage.backup_file import path_or_stream  # imported lazily: few clients need it

        here = self._dispatcher.here()
        core = here.core
        core.check_open()
        # The dispatcher gets no deadline, because a large backup legitimately outlasts the timeout.
        return await here.run(core.links.backup(core.requester, path_or_stream(file), Deadline(timeout), force))

    async def log_level(
        self, level: str | None = None, timeout: float = 5.0, *, all_members: bool = False
    ) -> list[EndpointAnswer]:
        """Set the daemons' log level until they restart, and return each one's level."""
        return await self._ask_each("log_level", level, timeout, all_members)

    async def debug_dump(self, timeout: float = 5.0, *, all_members: bool = False) -> list[EndpointAnswer]:
        """Return each daemon's diagnostics as JSON bytes, like `quorate debug dump`."""
        return await self._ask_each("dump", None, timeout, all_members)

    def _id(self, member: str) -> str:
        return self._dispatcher.here().core.links.member_id(member)

    async def _administer(self, command: bytes, timeout: float, refusal: str = "") -> bytes:
        """Commit an entry, and return its result. `refusal` replaces the cluster's reason for refusing it."""
        reply = await self._dispatcher.call(lambda core, deadline: core.administer(command, deadline), timeout)
        if reply.outcome != APPLIED:
            raise ProposalRefused(refusal or str(reply.value))
        assert type(reply.value) is bytes, reply
        return reply.value

    async def _ask_each(
        self, kind: DaemonRequest, argument: str | None, timeout: float, all_members: bool
    ) -> list[EndpointAnswer]:
        return await self._dispatcher.call(
            lambda core, deadline: core.links.ask_each(kind, argument, deadline, all_members), timeout, is_read=True
        )
