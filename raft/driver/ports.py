"""The ports: what the actor needs from its environment. Each runtime implements them once.

They are plain classes, because the core imports nothing. An implementation need not inherit from them; it only needs
the same methods. No method may block, except for a write that is faster to complete inline than to report
asynchronously. No method may call back into the actor: later results arrive as messages in the actor's mailbox.

MicroPython has no protocols, so an implementation leaves an optional method out, and the actor asks `hasattr`. On a
server it thereby probes only Quorate's own layers: they reach the user's machine through `machines.capabilities`.
"""


class Clock:
    """A monotonic clock. It may also have a finer one, `seconds()`, with which a server times its commands."""

    def now_ms(self) -> int:
        """Return the time in milliseconds. The clock must be monotonic and keep counting during suspend."""
        return 0


class Timer:
    """A single one-shot timer."""

    def set(self, deadline_ms: int) -> None:
        """Put a `Tick` into the mailbox once `now_ms()` has reached the deadline; replaces the previous deadline."""


class Transport:
    """The interface through which a node sends messages to the other members."""

    def send(self, messages) -> None:
        """Send a list of (receiver id, message). The network may drop, duplicate or reorder them."""


class Storage:
    """The stable storage of one member."""

    def load(self):
        """Return all durable state as a `Restored`. Called once, before the actor starts.

        Must raise if the stored data is damaged, so that no node starts from it.
        """

    def write(self, write) -> bool:
        """Begin a `Write`; return True if it and all earlier writes are already durable.

        Otherwise return False, and put `Persisted(number)` into the mailbox once it is durable, or `StorageBroke` if it
        fails.

        Writes take effect in numerical order. After a crash, the storage reflects all writes up to some number. The
        next write may be partly present: its term and vote (if it has them), possibly followed by a prefix of its
        entries.

        After a failure, report nothing more as durable: only the next startup can tell what reached the disk. A full
        disk is not a failure. Storage that reserves space puts `SpaceLeft` into the mailbox before any other message,
        and again whenever it has reserved more; the node never submits commands beyond that limit. Any other write that
        does not fit must wait.
        """
        return False

    def save_snapshot(self, snapshot, chunks) -> None:
        """Begin storing a `Snapshot`. `chunks` is an immutable iterable of bytes, so it may be read slowly.

        Put `SnapshotSaved(snapshot)` into the mailbox once this snapshot, or a newer one, is durable. `load` then
        returns it. Keep at least the previous snapshot too: a follower may still be downloading it.

        Iterating over `chunks` may raise any exception from the state machine. In that case delete the partial
        snapshot, change nothing else, and put `SnapshotAborted` into the mailbox. If the actor has no
        `SnapshotScheduler`, let the error propagate instead, which stops the node.
        """

    def receive_chunk(self, chunk) -> None:
        """Store a received `SnapshotChunk`. Offset 0 starts a new snapshot and deletes any unfinished ones.

        After the last chunk, verify the content against the chunks' fingerprint. If it matches, put
        `DownloadChecked(snapshot, True)` into the mailbox. If it does not, or if there is no space for a chunk, delete
        the download and put `DownloadChecked(snapshot, False)`. The snapshot becomes durable only with the later write
        that installs it. Until then, a crash may leave any prefix of the download; `load` reports its length.

        A fingerprint is a 64-bit hash of the content, computed identically on every member; 0 means none.
        """

    def read_chunk(self, request) -> None:
        """Read the chunk described by a `ChunkRequest`, and put a `ChunkRead` into the mailbox."""

    def read_snapshot(self, snapshot):
        """Return the content of a stored snapshot as an iterable of bytes.

        If the iterable has a `size_bytes` attribute, the node's status can show restore progress.
        """
        return ()


class StateMachine:
    """The replicated state machine. Every member applies the same commands in the same order."""

    def apply(self, entry):
        """Apply one committed `Entry` of kind COMMAND, and return the result for the proposer.

        Must be deterministic: no clocks, randomness or external input. An exception stops the node, because members
        that fail halfway could diverge, so return an error result for an invalid command instead of raising.
        """

    def read(self, query):
        """Return the answer to a query, and change nothing. A state machine without this method serves no reads."""

    def watcher(self, query):
        """Return a poll function for a blocking query: it returns the answer, or None until there is one.

        A state machine without this method has no blocking queries (see `blocking_queries.WaitFor`).
        """

    def due(self):
        """Return the log time of the next expiry and a no-op command, or None if nothing will expire.

        The leader proposes the command at that time, so that its timestamp reaches every member. Optional.
        """

    def amendment(self, feature_level: int):
        """Return a command that replicates a local setting which all members must share, or None.

        A new leader calls this and proposes the result once it has applied all entries from earlier terms, and again
        when the feature level rises (see `features.py`). Optional.
        """

    def follow_levels(self, level_at) -> None:
        """Receive a function that maps the index of the entry being applied to the feature level at that entry.

        The level is the same on every member. Called once, before anything is applied, if the machine has `amendment`:
        below the required level, an entry that looks like an amendment may be a command from an older client.
        """

    setup = None
    """Returns the commands that set up a new cluster, see `members.machine_setup.MachineSetup`. Optional."""

    version = None
    """The machine's supported versions and its active version: a `machines.machine_version.MachineVersion`.

    A state machine without this attribute is unversioned.
    """

    state = None
    """The state digest, used to compare replicas: a `machines.state_digest.StateDigest`. Optional."""

    def snapshot(self):
        """Serialize the current state for `restore`, as an iterable of bytes.

        The iterable is read incrementally while more commands are applied, and those must not change its content.
        Without this method there are no snapshots, and the log is never compacted. If the method raises, a node with a
        `SnapshotScheduler` retries later.
        """
        return ()

    def restore(self, chunks) -> None:
        """Restore the state from the bytes that `snapshot` returned; chunk boundaries may differ."""


_OPTIONAL = (
    "read",
    "watcher",
    "due",
    "uses_store",
    "awaits_time",
    "amendment",
    "follow_levels",
    "setup",
    "version",
    "state",
    "snapshot",
    "snapshots_lazily",
    "restore",
)


class MachineWrapper:
    """Base for a `StateMachine` that wraps another. A subclass defines `apply`; what it leaves out is passed through.

    The actor detects optional methods with `hasattr`, so the wrapper exposes only those that the wrapped machine has.
    """

    def __init__(self, machine) -> None:
        for name in _OPTIONAL:
            if hasattr(machine, name) and not hasattr(type(self), name):
                setattr(self, name, getattr(machine, name))


class Restorer:
    """Restores the state machine while the node keeps running. Without a restorer, a restore blocks the node."""

    def restore(self, machine, chunks, size_bytes: "int | None") -> bool:
        """Run `machine.restore(chunks)`; return True if it has already finished, as is best for short restores.

        Otherwise return False, and put `MachineRestored` into the mailbox when the restore finishes or raises. Until
        then the node does not use the state machine. The node may run each time the machine consumes a chunk.

        Args:
            chunks: the content of the snapshot, an iterable of bytes.
            size_bytes: its size; None if unknown.
        """
        machine.restore(chunks)
        return True


class Slicer:
    """Divides long work on a typed machine's state into slices; see `sliced_work.py`. This one runs it at once."""

    def steps(self, work):
        """Return a generator that calls `work`, and yields between its slices. Closing it abandons the work."""
        work()
        yield from ()

    def rest_ms(self) -> int:
        """Return how long to wait before the next slice."""
        return 0


class Observer:
    """Receives a node's events, such as role changes, for logging and monitoring.

    Attributes:
        level: the highest level of events to receive (see `events/observer.py`), or None for no events; read once.
    """

    level: "int | None" = None

    def observe(self, event) -> None:
        """Receive an event (see `events/observer.py`)."""
