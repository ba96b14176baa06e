"""How a core reaches the members. This is the only part in which `Client`, `Member` and `LocalCluster` differ."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any, BinaryIO, Literal, NamedTuple

from quorate.actors.client.deadline import Deadline
from quorate.actors.client.requester import LeaderTracker, Requester
from quorate.raft.changes import Change
from quorate.raft.machines.session_table import SessionLimits
from quorate.transport_zmq.errors import ClientClosed

if TYPE_CHECKING:
    from quorate.actors.storage.backup_file import BackupFile
    from quorate.actors.supervision.supervisor import Request

ANSWER_S = 3.0  # timeout for quick requests; when it expires, the client avoids the node for a while

DaemonRequest = Literal["status", "log_level", "dump"]


@dataclass(frozen=True)
class EndpointAnswer:
    """One daemon's response to an administrative request.

    Attributes:
        endpoint: the daemon's client address.
        value: the response; None if the daemon was unreachable or refused the request.
        problem: why there is no response; None on success.
    """

    endpoint: str
    value: Any
    problem: str | None


class Recipient(NamedTuple):
    """How to talk to a cluster's state machine, or to its store.

    Attributes:
        decode_result: decodes the result of a command in a session.
        decode_answer: decodes any other result.
        is_machine: whether requests go to the state machine. Those for the store do, if the store is that machine.
    """

    decode_result: Callable[[bytes], Any]
    decode_answer: Callable[[Any], Any]
    is_machine: bool = True


class Links(ABC):
    """The ways to the members of one cluster. They belong to one event loop.

    Attributes:
        leadership: tracks the leader, and has that loop.
        closed: whether calls are refused. Any thread may set this ahead of `close`.
        batch_size: how many commands to pass to `start` at once; 0 if it never succeeds.
        is_read_only: whether the members are known to refuse every write.
    """

    leadership: LeaderTracker
    closed = False
    batch_size = 0
    is_read_only = False

    def check_open(self) -> None:
        """Raise an error unless the caller may make a call."""
        if self.closed:
            raise self.why_closed()

    def why_closed(self) -> Exception:
        """Return the error for a call that the closing has prevented."""
        return ClientClosed()

    @abstractmethod
    def close(self, session: int | None = None) -> None:
        """Tell the leader that a session has ended, fail the pending requests, and leave the loop. Idempotent."""

    def release(self) -> None:  # noqa: B027
        """Release the remaining resources after `close`. This may block briefly; any thread may call it."""

    # Requests

    @abstractmethod
    def members(self) -> tuple[str, ...]:
        """Return the ids of the members that can be asked, at least one."""

    @abstractmethod
    def submit(self, member: str, request: Request) -> Any:
        """Send a request to a member, and return a future for the result or the error."""

    def start(self, messages: Sequence[Any]) -> bool:
        """Send commands of a session, or reads of one consistency, to the member that should serve them.

        Each gets one reply, or an error after `ANSWER_S` (see `Overdue`). Return False if they cannot be sent at once.
        """
        return False

    def is_behind(self) -> bool:
        """Whether the caller has a replica of its own, which has not applied every command answered so far."""
        return False

    def when_applied(self, deadline: Deadline, done: Callable[[Exception | None], object]) -> None:
        """Call back once that replica has applied them, or with the error that it has not."""
        done(None)

    # What the cluster runs

    @abstractmethod
    async def find_machine(self, deadline: Deadline) -> Recipient:
        """Wait until the cluster is known to run the caller's state machine."""

    @abstractmethod
    async def find_store(self, requester: Requester, deadline: Deadline) -> Recipient:
        """Wait until the cluster serves the key-value store."""

    @abstractmethod
    async def session_limits(self, deadline: Deadline) -> SessionLimits:
        """Return the limits that a session must keep to."""

    @abstractmethod
    async def find_reader(self, query: Any, node: str | int | None, deadline: Deadline) -> str | None:
        """Check that a query can be served, and return the id of the member that the caller has chosen, if any."""

    def check_watchable(self) -> None:  # noqa: B027
        """Raise `NotWatchable` if the state machine is known to have no blocking queries."""

    # Administration

    def member_id(self, member: str) -> str:
        """Return the id of a member that the caller expects to exist. Normally only the leader can check that."""
        return member

    def changing(self, changes: Sequence[Change]) -> AbstractContextManager[list[Change]]:
        """Return the context of a membership change, which yields the changes as they must be sent."""
        return nullcontext(list(changes))

    @abstractmethod
    def may_find_successor(self, waited_s: float) -> bool:
        """Whether a leader that has found no voter to take over for this long may still find one."""

    @abstractmethod
    async def backup(self, requester: Requester, file: Path | BinaryIO, deadline: Deadline, force: bool) -> BackupFile:
        """Write a backup. The deadline covers only the search for an up-to-date member."""

    async def ask_each(
        self, kind: DaemonRequest, argument: str | None, deadline: Deadline, all_members: bool
    ) -> list[EndpointAnswer]:
        """Send a request to each endpoint's daemon, or to that of every member."""
        return []
