"""The ports: what the actor needs from its environment. Each runtime implements them once.

They are plain classes, because the core imports nothing. An implementation need not inherit from them; it only needs
the same methods. No method may block, except for a write that takes less time than a later report would. None may call
back into the actor: whatever happens later arrives as a message in the actor's mailbox.
"""


class Clock:
    """A monotonic clock."""

    def now_ms(self) -> int:
        """Return the milliseconds of a monotonic clock, never a wall clock, that also counts suspended time."""
        return 0


class Timer:
    """A single one-shot timer."""

    def set(self, deadline_ms: int) -> None:
        """Put a `Tick` into the mailbox once `now_ms()` has reached the deadline; replaces the previous deadline."""


class Transport:
    """The connection to the other members."""

    def send(self, messages) -> None:
        """Send a list of (receiver id, message). The network may drop, duplicate or reorder them."""


class Storage:
    """The stable storage of one member."""

    def load(self):
        """Return everything durable as a `Restored`. Called once, before the actor starts.

        Must raise if the stored data is damaged, so that no node starts from it.
        """

    def write(self, write) -> bool:
        """Begin a `Write`; return True if it is durable already, with all before it.

        Otherwise return False, and put `Persisted(number)` into the mailbox once it is durable, or `StorageBroke` if it
        fails.

        Writes take effect in the order of their numbers. After a crash the storage has the effect of all writes up to
        some number. Of the next write it may have the term and vote, and with them, if it had any, the first entries.

        After a failure report nothing as durable: only the next start shows what is. A full disk is not a failure.
        Storage that reserves space puts `SpaceLeft` into the mailbox before anything else, and whenever it has more;
        the node never gives it more commands than that. Anything else that does not fit must wait.
        """
        return False

    def save_snapshot(self, snapshot, chunks) -> None:
        """Begin to store a `Snapshot`. Its content, an iterable of bytes, no longer changes and may be read slowly.

        Put `SnapshotSaved(snapshot)` into the mailbox once it, or a newer one, is durable. `load` then returns it. Keep
        at least the previous snapshot too: a follower may still be downloading it.

        Reading the content may raise whatever the state machine raises. Then delete what was stored of this snapshot,
        change nothing else, and put `SnapshotAborted` into the mailbox; or, if the actor has no `SnapshotScheduler`,
        let the error propagate, which stops the node.
        """

    def receive_chunk(self, chunk) -> None:
        """Store a received `SnapshotChunk`; one with offset 0 begins a new snapshot and deletes unfinished ones.

        The last chunk completes the content. If that matches the fingerprint in its chunks, put
        `DownloadChecked(snapshot, True)` into the mailbox; otherwise delete it, and put `DownloadChecked(snapshot,
        False)`. If there is no space for a chunk, do the same. The write that installs the snapshot comes only after
        that, and makes it durable. Before, a crash may leave any part from the beginning on; `load` says how much.

        A fingerprint has 64 bits and is the same for the same bytes on every member; 0 stands for none.
        """

    def read_chunk(self, request) -> None:
        """Read the chunk that a `ChunkRequest` names, and put a `ChunkRead` into the mailbox."""

    def read_snapshot(self, snapshot):
        """Return the content of a stored snapshot as an iterable of bytes.

        If that has an attribute `size_bytes`, the status can show the progress of restoring it.
        """
        return ()


class StateMachine:
    """The replicated state machine. Every member applies the same commands in the same order."""

    def apply(self, entry):
        """Apply one committed `Entry` of kind COMMAND, and return the result for the proposer.

        Must be deterministic: no clock, no randomness, nothing from outside. An exception stops the node, because
        members that fail halfway could diverge; answer bad commands with a result that says so.
        """

    def read(self, query):
        """Return the answer to a query, and change nothing. A state machine without this method serves no reads."""

    def watcher(self, query):
        """Return a function that returns the answer to a query, or None while there is none yet.

        A state machine without this method has no blocking queries (see `blocking_queries.WaitFor`).
        """

    def due(self):
        """Return the log time at which something expires, and a command without other effects; or None.

        The leader proposes the command at that time, so that its timestamp reaches every member. Optional.
        """

    def amendment(self, feature_level: int):
        """Return a command that replicates a setting of this member which must be the same everywhere, or None.

        A new leader asks for it, and proposes it, once its state machine has applied everything from before its term,
        and again when the feature level has risen (see `features.py`). Optional.
        """

    def follow_levels(self, level_at) -> None:
        """Receive a function that returns the feature level as of the entry that is being applied, given its index.

        The level is the same on every member. Called once, before anything is applied, if the machine has `amendment`:
        an entry that looks like one below its level may come from a client of an older release.
        """

    version = None
    """Which versions the machine supports, and which one is in force: a `machines.machine_version.MachineVersion`.

    A state machine without this attribute never changes.
    """

    state = None
    """The digest of the state, for comparison: a `machines.state_digest.StateDigest`. Optional."""

    def snapshot(self):
        """Return what `restore` needs to reproduce the current state, as an iterable of bytes.

        It is read incrementally while more commands are applied, which must not change it. Without this method there
        are no snapshots, and the log is never compacted. If it raises, the node tries again later, if it has a
        `SnapshotScheduler`.
        """
        return ()

    def restore(self, chunks) -> None:
        """Reproduce the state for which `snapshot` returned these bytes; the chunks may be divided differently."""


_OPTIONAL = ("read", "watcher", "due", "amendment", "follow_levels", "version", "state", "snapshot", "restore")


class MachineWrapper:
    """Base for a `StateMachine` that wraps another. A subclass defines `apply`; the rest of the port is passed through.

    The actor detects optional methods with `hasattr`, so the wrapper has exactly those of the wrapped machine.
    """

    def __init__(self, machine) -> None:
        for name in _OPTIONAL:
            if hasattr(machine, name):
                setattr(self, name, getattr(machine, name))


class Restorer:
    """Lets the node run while its state machine is restored. Without a restorer the restore blocks the node."""

    def restore(self, machine, chunks, size_bytes: "int | None") -> bool:
        """Have `machine.restore(chunks)` called; return True if it is done, which is best for short restores.

        Otherwise return False, and put `MachineRestored` into the mailbox when it is done, or has raised. Until then
        the node does not use the state machine. The node may run each time the machine takes the next chunk.

        Args:
            chunks: the content of the snapshot, an iterable of bytes.
            size_bytes: its size; None if unknown.
        """
        machine.restore(chunks)
        return True


class Observer:
    """Receives events.

    Attributes:
        level: the highest level of events to receive (see `events/observer.py`), or None for no events; read once.
    """

    level: "int | None" = None

    def observe(self, event) -> None:
        """Receive an event (see `events/observer.py`)."""
