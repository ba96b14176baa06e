"""The messages between an owner and an attached process, and the interfaces through which they reach the system.

A message is a list of msgpack values: its kind, then the arguments of the receiver's method `on_<kind>`.

During a reload, the two processes may run different releases of Quorate, so unknown kinds and unknown fields of `View`
are ignored. Any other change needs a new `VERSION`. The messages of `copies.py` are exempt, since a process keeps a
copy only while the owner runs the same release.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from enum import Enum
from typing import TYPE_CHECKING, Any, NamedTuple, Protocol

if TYPE_CHECKING:
    from quorate.actors.ports import Clock
    from quorate.actors.runtime.loop import Loop
    from quorate.actors.storage.marks import Marks
    from quorate.actors.supervision.runner import Slicer
    from quorate.raft.machines.sessions import SessionMachine
    from quorate.runtime.member import MemberRuntime

VERSION = 1
MAX_BACKLOG_BYTES = 1 << 27  # calls and answers beyond this are dropped, as a network would

Message = Sequence[Any]


class Edition(NamedTuple):
    """The code and the settings with which a process would run the member.

    Attributes:
        since_ms: when the process started, by the host's monotonic clock. A forked child has its parent's time.
        code, settings: fingerprints of the machine, and of the member's settings.
    """

    since_ms: int
    code: bytes
    settings: bytes

    def matches(self, other: Edition) -> bool:
        """Whether the two would run the member in the same way, whenever they started."""
        return self.code == other.code and self.settings == other.settings


class Role(Enum):
    """How a process that may run the member counts in a deploy (contract H11)."""

    WORKER = "worker"  # keeps its edition in force, except against its own child if it is a reloader
    RELOADED = "reloaded"  # the child of a reloader; it always keeps its edition in force
    MASTER = "master"  # has forked the workers; only they keep the edition in force
    STOPPING = "stopping"  # has been told to stop, and keeps nothing in force


class Presence(NamedTuple):
    """A process in the `Roster`.

    Attributes:
        has_left: set for a last owner whose member has left its cluster.
        parent: the same for all workers of one server.
    """

    pid: int
    role: Role
    edition: Edition
    has_left: bool = False
    parent: int = 0


@dataclass
class View:
    """What an owner reports about the member. After the first report, it sends only the fields that have changed.

    Times are by the host's monotonic clock, so they stay true however late a report is read.

    Attributes:
        edition, successor: the owner's `Edition`, and that of the process to which it is handing over, if any.
        pid: the owner's process id.
        is_guest: whether the owner is a lone guest in dev mode, or a stand-in.
        cluster: the node's `root`.
        replaces: the ids of the clusters that `cluster` replaces; known even before that is.
        is_restarting: see `MemberRuntime`.
        feature_level: read only by processes of release 0.4.
        routes: for each member, its `call_route`, whether it is connected, and its address.
        current_ms: when the state was last known to be up to date.
        checksums: see `Copy.expect`.
        tenure: the token and the expiry time of the member's tenure, and whether the receiver may run jobs in it.
        granted: the last token with which the receiver was allowed to run jobs.
        leases_ticks, parents: see `Owner`.
        is_paused: whether commands wait while the node works on its whole state.
        cleared: the id of the node's cluster, if that is known to hold its bucket; see `Node.is_cleared`.
        leaderless_s, was_ready: see `MemberLinks`.
    """

    edition: Sequence[Any] = ()
    successor: Sequence[Any] = ()
    pid: int = 0
    is_guest: bool = False
    at_ms: int = 0
    why_not_ready: str = "no process runs it at the moment"
    is_working: bool = False
    failure: str = ""
    has_left: bool = False
    is_restarting: bool = False
    cluster: int = 0
    replaces: Sequence[int] = ()
    leader: str | None = None
    encoded_configuration: bytes = b""
    feature_level: int = 0
    routes: Mapping[str, Sequence[Any]] = field(default_factory=dict)
    hello: dict[str, Any] = field(default_factory=dict)
    has_state: bool = True
    own_queries: list[str] = field(default_factory=list)
    has_replayed: bool = False
    is_removed: bool = False
    yield_reason: str = ""
    current_ms: int | None = None
    checksums: Sequence[Any] = ()
    tenure: Sequence[Any] = ()
    granted: int = 0
    term: int = 0
    leases_ticks: bool = False
    parents: Sequence[int] = ()
    is_paused: bool = False
    cleared: int = 0
    leaderless_s: float = 0.0
    was_ready: bool = False


class Receiver:
    """One end of a pipe."""

    def receive_all(self, messages: Sequence[Message]) -> None:
        for kind, *arguments in messages:
            handle = getattr(self, f"on_{kind}", None)
            if handle is not None:  # otherwise the kind is from a later release
                handle(*arguments)

    def drained(self) -> None:
        """Called when the pipe's backlog has been sent."""

    def closed(self) -> None:
        """Called when the other end has closed the pipe, or has exited."""


class CacheReceiver(Protocol):
    """What an attached process tells its `LocalCache`."""

    def on_new_owner(self) -> None: ...

    def forget_cluster(self) -> None: ...

    def on_cache_begin(self) -> None: ...

    def on_cache(self, rows: Sequence[Any], index: int, recent_use: int, lease: Sequence[Any]) -> None: ...


class Pipe(Protocol):
    """An ordered connection between two processes. No method blocks, or calls the receiver."""

    @property
    def backlog_bytes(self) -> int:
        """How much has been sent that the operating system has not taken yet."""

    @property
    def peer_pid(self) -> int:
        """The id of the process at the other end; 0 if the operating system does not say."""

    def open(self, receiver: Receiver) -> None: ...

    def send(self, *messages: Message) -> None:
        """Send messages, which arrive together or not at all."""

    def close(self) -> None:
        """Close the pipe, and drop its backlog."""


class Roster(Protocol):
    """The living processes that may run a member, whether or not they are attached to it.

    Attributes:
        pid: the id of this process.
    """

    pid: int

    def role(self) -> Role:
        """Return this process's role. It can change, since a master is recognized only when it forks a worker."""

    def reloader_pid(self) -> int | None:
        """Return the id of this process's parent, if that is a reloader."""

    def lineage(self) -> tuple[int, int]:
        """Return a number that identifies this process, and that of its master or reloader, or 0 if it has none."""

    def enter(self, edition: Edition, role: Role) -> None:
        """Add this process, or change its role. It stays until it ends or withdraws."""

    def withdraw(self) -> None: ...

    def present(self) -> list[Presence]: ...

    def note_owner(self, edition: Edition, *, has_left: bool = False) -> None:
        """Record that this process has taken the lock, and later whether the member has left its cluster."""

    def last_owner(self) -> Presence | None:
        """Return the last process that has taken the lock, even if it has ended."""


class NoRoster:
    """The `Roster` of a process that shares no directory with another."""

    pid = 1

    def role(self) -> Role:
        return Role.WORKER

    def reloader_pid(self) -> int | None:
        return None

    def lineage(self) -> tuple[int, int]:
        return self.pid, 0

    def enter(self, edition: Edition, role: Role) -> None:
        pass

    def withdraw(self) -> None:
        pass

    def present(self) -> list[Presence]:
        return []

    def note_owner(self, edition: Edition, *, has_left: bool = False) -> None:
        pass

    def last_owner(self) -> Presence | None:
        return None


class Rendezvous(Protocol):
    """Where the processes of one member meet."""

    @property
    def roster(self) -> Roster: ...

    def lock(self) -> bool:
        """Become the owner, unless another process is. The lock ends with the process."""

    def listen(self, accept: Callable[[Pipe], object]) -> None:
        """Accept connections until `unlock`."""

    def unlock(self) -> None: ...

    def connect(self) -> Pipe | None:
        """Connect to the owner, if it listens. An `OSError` says why it cannot be reached for now."""


class Launcher(Protocol):
    """Runs the member in this process."""

    loop: Loop
    clock: Clock
    slicer: Slicer

    def launch(self, on_down: Callable[[], object], may_accept_changes: bool, is_takeover: bool) -> MemberRuntime:
        """Start the member. Calls may be waiting for a takeover, so a sole voter then campaigns at once."""

    async def shut_down(self, runtime: MemberRuntime, timeout_s: float | None) -> None:
        """Hand over leadership, take the last snapshot, and stop the node; None stands for `stop_timeout_ms`."""

    def release(self, runtime: MemberRuntime) -> None:
        """Release the ports and the files."""

    def marks(self) -> Marks | None:
        """See `Directory.marks`."""

    def new_state(self) -> tuple[Any, SessionMachine]:
        """Return a fresh state machine, and the same with sessions, as the node has them before its first entry."""
