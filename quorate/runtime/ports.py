"""The interfaces through which a member uses its environment, so that the simulator can replace that environment.

The client port, HTTP, keys, metrics and traces are not here. A setting turns each of them on, and only real processes
use those settings.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass, field
from enum import StrEnum, auto
from pathlib import Path
from typing import TYPE_CHECKING, Protocol

from quorate.actors.address_book import AddressBook, Entry
from quorate.actors.debugging.loop_watch import LoopWatch
from quorate.actors.machine import store_beside
from quorate.actors.ports import Clock, Notes, Observer, Storage, Transport, Wall
from quorate.actors.runtime.loop import Loop, Stop
from quorate.actors.storage.small_file import SmallFile
from quorate.actors.supervision.node import NodeActor
from quorate.actors.supervision.node_view import NodeView
from quorate.actors.supervision.runner import Runner, Slicer, Task
from quorate.raft.machines.kv import KeyValue
from quorate.raft.machines.protocols import StateMachine
from quorate.raft.machines.session_table import SessionLimits
from quorate.raft.machines.sessions import SessionMachine
from quorate.raft.membership import Configuration
from quorate.raft.storage.identity import Identity
from quorate.transport_zmq.security.board_keys import BoardKeys
from quorate.transport_zmq.security.secret import Secrets
from quorate.transport_zmq.sockets.network import Network
from quorate.transport_zmq.wire.calls import Part
from quorate.transport_zmq.wire.frame import Header
from quorate.transport_zmq.wire.reports import Report

from .this_host import Lookup, SystemResolver

if TYPE_CHECKING:
    from quorate.actors.metrics.registry import Histogram
    from quorate.actors.storage.marks import Marks
    from quorate.actors.tracing.member import MemberTracing

    from .bucket.port import Bucket


class MemberRunner(Runner, Protocol):
    """Runs a member's node, and the tasks beside it."""

    def start(self, node: NodeActor, tasks: Iterable[Task]) -> Stop:
        """Run the node until it stops. The returned function ends the tasks, and waits for that."""


class Disk(Storage, Protocol):
    """The log and the snapshots of one run of a member."""

    @property
    def hangs_s(self) -> float:
        """Seconds for which writes have been pending without any completing."""

    def preload(self) -> None:
        """Lock the directory, and do the slow part of `load` without blocking the loop. Raises what `load` does."""

    def settle(self) -> None:
        """Sync all writes, once the node is down."""

    def release(self) -> None:
        """Unlock the directory, so that another member can use it."""


class OpenNotes(Notes, Protocol):
    """The notes of one run of a member."""

    def close(self) -> None: ...


class Source(StrEnum):
    """What a data directory starts again from; see `Directory.renew`."""

    NOTHING = auto()
    SURVIVOR = auto()  # its own snapshot and whole log, as for `quorate recover`
    BACKUP = auto()  # the file that `receive_backup` has stored
    COMPLETE_BACKUP = auto()  # likewise, from a cluster that has stopped; see `continue_stopped_cluster`


class RenewalFailed(Exception):
    """A data directory cannot start again from a `Source`. The message says why."""


class Directory(Protocol):
    """A member's data directory: its disk, and the small files beside that."""

    def identity(self) -> Identity | None:
        """Return whose data this is, or None if there is none yet; raise `DirectoryInTheWay` for foreign files."""

    def disk(self, first: Configuration | None, is_witness: bool, fsyncs: Histogram | None) -> Disk:
        """Return the disk, still untouched. If it is new, `load` stores `first` and `is_witness` as its identity."""

    async def receive_backup(self, offset: int, chunk: bytes) -> None:
        """Durably store a part of a backup file for `renew`, and drop what was stored behind it; or raise `OSError`."""

    def renew(self, incarnation: int, source: Source, address: str, cluster: int) -> None:
        """Set the data with this incarnation aside, between two runs of the member. Other tasks run meanwhile.

        With `NOTHING` the directory is then empty. Otherwise it holds a restored cluster, whose only member is this
        one, at `address`. Only with `COMPLETE_BACKUP` is its id given, as `cluster`. The file `CHARTER` stays. A second
        call completes what a crash has interrupted, and otherwise does nothing.

        Raises:
            RenewalFailed: the source cannot be restored, and the directory is as it was.
            DirectoryInUse, OSError: the directory cannot be used.
        """

    def first_limits(self) -> SessionLimits:
        """Return the session limits that apply until an entry in the log sets others."""

    def notes(self) -> OpenNotes:
        """Return the file in which a typed machine's results are noted."""

    def marks(self) -> Marks | None:
        """Return the memory that the member shares with the readers of its host, if there is any (contract L6)."""

    def end_read_lease(self) -> None:
        """Erase the epoch in that memory, if there is any; or raise `OSError`."""

    def new_marks(self) -> Marks:
        """Return that memory, blank; or raise `OSError`."""

    def file(self, name: str) -> SmallFile: ...

    def read_addresses(self) -> dict[str, Entry]:
        """Return the peers' addresses as of the last start."""

    def write_addresses(self, entries: Mapping[str, Entry]) -> None:
        """Store them durably, or raise `OSError`. This blocks."""

    def in_background(self, write: Callable[[], None]) -> Callable[[float], object]:
        """Start a write without blocking the loop; return a function that waits some seconds for its end."""

    def write_crash_dump(self, dump: bytes) -> Path | None:
        """Return where the dump is, or None if it could not be written."""


class Peers(Transport, Protocol):
    """The connections to the other members. They carry Raft messages, forwarded calls and reports.

    `PeerTransport` documents each method. The defaults suit a network that only carries Raft messages, and has no
    sockets, names or keys.
    """

    member: str
    book: AddressBook
    on_knock: Callable[[], None] | None = None

    def listen(self) -> None:
        """Open the peer port. What arrives before the node starts is dropped."""
        return

    def attach(
        self,
        node: NodeView,
        on_call: Callable[[Header, Part], None],
        on_report: Callable[[Header, Report | None], None],
    ) -> None:
        """Send in the name of a node from now on, and pass on the frames that are not for its mailbox."""
        return

    def release(self) -> None:
        """Close the port and all connections."""
        self.close()

    # Whom to connect to

    def follow(self, configuration: Configuration) -> None:
        self.book.follow(configuration)

    def follow_leader(self, leader: str | None) -> None:
        self.book.leader = leader

    def introduce(self, addresses: Mapping[str, str]) -> None:
        return None

    def set_client_address(self, address: str) -> None:
        return None

    def keys_changed(self) -> None:
        return None

    # Calls and reports

    def signature(self) -> tuple[int, int]:
        return 0, 0

    def call_route(self, member: str) -> int:
        return 0

    def send_call(self, kind: int, member: str, stream: int, commit_index: int, frame: bytes, number: int = 0) -> bool:
        return False

    def send_report(self, member: str, address: str, report: Report) -> None:
        return None

    def survey(self, questions: Mapping[str, Report]) -> None:
        return None

    # What the connections show

    @property
    def address(self) -> str:
        return self.book.own

    @property
    def boards_address(self) -> str:
        return ""

    @property
    def connected(self) -> dict[str, bool]: ...

    @property
    def wire_version(self) -> int: ...

    @property
    def elsewhere(self) -> Collection[str]:
        return ()

    @property
    def client_addresses(self) -> Mapping[str, str]:
        return {}

    def reached(self, member: str) -> str:
        return ""

    def silence_s(self, member: str) -> float:
        return 0.0

    def has_other_secret(self, member: str) -> bool:
        return False

    def unresolved(self, member: str) -> list[str]:
        return []


class Connect(Protocol):
    """Creates the connections of one run of a member."""

    def __call__(
        self, network: Network, book: AddressBook, board_keys: BoardKeys | None, tracing: MemberTracing | None, /
    ) -> Peers: ...


class Resolver(Protocol):
    """The name service and the routes of a host."""

    async def look_up(self, name: str) -> list[str]:
        """Return a name's IP addresses; empty if the lookup fails."""

    async def find(self, name: str) -> Lookup:
        """Look the name of a service up."""

    def source_for(self, host: str) -> str:
        """Return the IP address from which this host reaches another; empty if there is no route."""


@dataclass(frozen=True, kw_only=True)
class Ports:
    """The environment of a member. It holds nothing open, so a member can be assembled from it again and again.

    Attributes:
        copy_slicer: divides the work on the process's copy of the state, while another process runs the member.
        clock: the monotonic clock, by which the node times out.
        wall: the time of day, and the seeds of a typed machine's random numbers.
        random_bits: returns a number with that many random bits.
        new_machine, new_store: create the node's state machine, and the key-value store beside it.
        new_spare: creates a replica for an audit or a trial; see `Guards`.
        watch_loop: starts a watchdog that reports when the loop is blocked.
        observer: gets the node's events before any part of the member does.
        open_bucket: returns the store at the `bucket` setting, without a request; called only if that is set.
        account_secrets: returns the secret for loopback ports that were given none; None if there are no real ports.
    """

    loop: Loop
    runner: MemberRunner
    copy_slicer: Slicer
    clock: Clock
    wall: Wall
    random_bits: Callable[[int], int]
    directory: Directory
    connect: Connect
    new_machine: Callable[[], StateMachine]
    new_store: Callable[[StateMachine], KeyValue | None] = store_beside
    new_spare: Callable[[], SessionMachine] | None = None
    watch_loop: Callable[[], LoopWatch] | None = None
    observer: Observer | None = None
    open_bucket: Callable[[], Bucket] | None = None
    account_secrets: Callable[[], Secrets] | None = None
    resolver: Resolver = field(default_factory=SystemResolver)
