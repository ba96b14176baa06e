"""The calls of a client for those who run a cluster: members, leadership, debugging and backups."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Coroutine
from pathlib import Path
from typing import TYPE_CHECKING, Any, Concatenate, ParamSpec, TypeVar

from actors.client.deadline import Deadline
from raft.changes import LEARNER, REMOVED, VOTER, Change
from transport_zmq.wire.client_codec import DUMP, LOG_LEVEL

from .client_core import ClientCore, EndpointAnswer

if TYPE_CHECKING:
    from actors.storage.backup_file import BackupFile

P = ParamSpec("P")
T = TypeVar("T")


class AdminCalls(ABC):
    """Changes of membership, and transfers of leadership. In a cluster with keys, the client needs the role admin.

    A change states the wanted result, so it is repeated while its outcome is in doubt, and does nothing if the result
    is already there. Changes of membership wait for each other.
    """

    def change(self, *changes: Change, timeout: float = 10.0) -> None:
        """Change several members at once: all changes take effect, or none (joint consensus).

            client.change(Change("n3", REMOVED), Change("n4", VOTER))  # from raft.changes; n4 is a learner so far

        Args:
            changes: one for each member. A new member needs its address and the incarnation of its storage, which its
                status shows.
            timeout: seconds, 0 or more. This includes the time in which new voters catch up.

        Raises:
            InvalidChange, LastVoter, WitnessMajority: the change is not possible, or too few of the new voters answer;
                the voters are unchanged.
            NotCaughtUp: a new voter did not catch up. It stays a learner; `promote` it later.
            Unauthorized: the client's key does not have the role admin.
            InvalidConfig: the timeout is not a number of seconds.
            Unavailable: no leader accepted the change in time; it had no effect.
            OutcomeUnknown: a leader accepted the change, but did not finish it in time. It may still take effect.
            ClientClosed: the client is closed.
        """
        self._run(ClientCore.change, changes, self._deadline(timeout))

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
        """Add a node that runs and waits to be added. It becomes a voter once it has caught up.

        Raises the same errors as `change`.

        Args:
            member: its id.
            address: the address at which the other members reach it.
            incarnation: the incarnation of its storage, which its status shows; see `Client.status_of`.
            learner: whether it only receives the log and does not vote; see `promote`.
            witness: whether it votes but has no state machine (contract M8).
            priority: 0 to 1000; the cluster prefers a leader of higher priority.
            timeout: seconds, 0 or more.
        """
        part = LEARNER if learner else VOTER
        self.change(Change(member, part, address, incarnation, witness, priority), timeout=timeout)

    def remove(self, member: str, timeout: float = 10.0) -> None:
        """Remove a member, which may be down or the leader. Raises the same errors as `change`."""
        self.change(Change(member, REMOVED), timeout=timeout)

    def promote(self, member: str, timeout: float = 10.0) -> None:
        """Make a learner a voter once it has caught up. Raises the same errors as `change`."""
        self.change(Change(member, VOTER), timeout=timeout)

    def demote(self, member: str, timeout: float = 10.0) -> None:
        """Make a voter a learner, which receives the log but does not vote. Raises the same errors as `change`."""
        self.change(Change(member, LEARNER), timeout=timeout)

    def transfer(self, target: str | None = None, timeout: float = 5.0) -> str:
        """Transfer leadership to another voter, and return the id of the new leader.

        This takes about an election timeout at most.

        Args:
            target: the id of the new leader; the voter with the most complete log when None.
            timeout: seconds, 0 or more.

        Raises:
            TransferRefused: the target already leads, or can never lead; or, without a target, no other voter can lead.
            TransferFailed: the target did not take over.
            Unauthorized: the client's key does not have the role admin.
            InvalidConfig: the timeout is not a number of seconds.
            Unavailable: no leader was found in time; nothing has changed.
            OutcomeUnknown: the time was up, or the leader went down, during the transfer.
            ClientClosed: the client is closed.
        """
        return self._run(ClientCore.transfer, target, self._deadline(timeout))

    def log_level(
        self, level: str | None = None, timeout: float = 5.0, *, cluster: bool = False
    ) -> list[EndpointAnswer]:
        """Change from which level on daemons log, until they restart. Return the level in force at each.

        Args:
            level: "error", "warning", "info", "debug" or "trace"; None to leave it as it is.
            timeout: seconds to wait at most for nodes that do not answer, 0 or more.
            cluster: whether to ask all members, not only those at the endpoints.
        """
        return self._run(ClientCore.ask_each, LOG_LEVEL, level, self._deadline(timeout), cluster)

    def debug_dump(self, timeout: float = 5.0, *, cluster: bool = False) -> list[EndpointAnswer]:
        """Return what helps to debug each daemon, as bytes of JSON: see `quorate debug dump`.

        The arguments are those of `log_level`.
        """
        return self._run(ClientCore.ask_each, DUMP, None, self._deadline(timeout), cluster)

    def backup(self, file: str | Path, timeout: float = 5.0, *, force: bool = False) -> BackupFile:
        """Write the state of the cluster to a file, from which `quorate restore` makes a new cluster.

        The file holds the effect of every command that was acknowledged before the call, and the sessions of all
        clients. It is as of one moment, and the cluster keeps working meanwhile. The file appears only when it is
        complete and durable. In a cluster with keys, the client needs the role admin.

        Args:
            file: the path of the backup.
            timeout: seconds, 0 or more, to find a node that has everything. Fetching and writing it may take longer.
            force: whether to replace an existing file.

        Raises:
            FileIsThere: the file exists, and `force` is not set.
            TakesNoSnapshots: the state machine has no methods `snapshot` and `restore`.
            Unauthorized: the client's key does not have the role admin.
            NotUnderstood: the node that was asked runs an older program.
            InvalidConfig: the timeout is not a number of seconds.
            Unavailable: no node had everything in time.
            BackupCutOff: the node was lost before it had sent everything.
            ClientClosed: the client is closed.
            OSError: the disk fails or is full, or the file may not be written.
        """
        return self._run(ClientCore.backup, file, self._deadline(timeout), force)

    @abstractmethod
    def _deadline(self, timeout: float) -> Deadline: ...

    @abstractmethod
    def _run(
        self,
        method: Callable[Concatenate[ClientCore, P], Coroutine[Any, Any, T]],
        *arguments: P.args,
        **settings: P.kwargs,
    ) -> T:
        """Run a call on the connections of this thread, and return its result."""
