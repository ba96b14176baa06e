"""The output of the core, as values: what a node returns from `ready`, and what the runtime must do with it."""

TYPE_CHECKING = False
if TYPE_CHECKING:
    from .entries import Entry
    from .events.observer import Event
    from .messages import Message, SnapshotChunk
    from .snapshot import ChunkRequest, Download, Snapshot


class Write:
    """One numbered write, durable only once all its parts are. See `driver/ports.py` for crash semantics.

    Attributes:
        number: counts up from 1 without gaps; the runtime passes it to `Node.persisted`.
        term: the current term, to be stored together with `vote`; None if neither has changed.
        vote: the member voted for in that term, or None.
        entries: consecutive entries; if there are any, they replace the stored log from their first index on.
        base: (index, term) of the entry just before the log. Stored entries up to that index may be deleted. If the
            storage does not have that entry with that term, it must delete its whole log before storing `entries`.
        install: None, or a `Snapshot` whose chunks have all been handed to the storage. It becomes the stored snapshot
            and, together with this write's entries, replaces the whole stored log.
        cluster: the cluster id to store (contract M9); 0 if it has not changed.
    """

    __slots__ = ("base", "cluster", "entries", "install", "number", "term", "vote")

    def __init__(
        self,
        number: int,
        term: "int | None",
        vote: "str | None",
        entries: "tuple[Entry, ...]",
        base: "tuple[int, int]" = (0, 0),
        install: "Snapshot | None" = None,
        cluster: int = 0,
    ) -> None:
        self.number = number
        self.term = term
        self.vote = vote
        self.entries = entries
        self.base = base
        self.install = install
        self.cluster = cluster

    def __repr__(self) -> str:
        also = f", {self.cluster:x}" if self.cluster else ""
        what = f"{self.term}, {self.vote!r}, {self.entries!r}, {self.base}, {self.install!r}"
        return f"Write({self.number}, {what}{also})"


class Answer:
    """The result of a read, a leadership transfer or a membership change.

    Attributes:
        ticket: the ticket that the node returned for the request.
        error: None on success, else the reason for the failure, or `OutcomeUnknown`.
        value: for a read the applied index of the state machine, which may be read now; for a transfer the new leader;
            for a membership change the index of the entry that completed it.
    """

    __slots__ = ("error", "ticket", "value")

    def __init__(self, ticket: int, error: "Exception | None", value: object) -> None:
        self.ticket = ticket
        self.error = error
        self.value = value

    def __repr__(self) -> str:
        return f"Answer({self.ticket}, {self.error!r}, {self.value!r})"


class Ready:
    """The effects that the runtime must execute now. They are independent: messages need not wait for the write.

    Attributes:
        write: a `Write` to begin, or None. Writes must take effect in the order of their numbers.
        messages: a list of (receiver id, message) to send. The network may drop, duplicate or reorder them. The node
            holds back messages that depend on a write until that write is reported as persisted.
        committed: a tuple of entries to apply, in order; then call `Node.applied` with the last index.
        chunks: a list of received `SnapshotChunk` to store, in order. They need not be durable before the write that
            installs their snapshot; after the last one call `Snapshots.checked`.
        chunk_requests: a list of `ChunkRequest`: pieces of the stored snapshot to read and to send.
        restore: None, or an installed `Snapshot` to restore the state machine from after `committed` is applied; then
            call `Snapshots.restored`.
        answers: a list of `Answer`, to be delivered before anything in `committed` is applied.
        events: a list of events for observers (see `events/observer.py`), oldest first.
    """

    __slots__ = ("answers", "chunk_requests", "chunks", "committed", "events", "messages", "restore", "write")

    def __init__(
        self,
        write: "Write | None",
        messages: "list[tuple[str, Message]]",
        committed: "tuple[Entry, ...]",
        chunks: "list[SnapshotChunk]",
        chunk_requests: "list[ChunkRequest]",
        restore: "Snapshot | None",
        answers: "list[Answer]",
        events: "list[Event]",
    ) -> None:
        self.write = write
        self.messages = messages
        self.committed = committed
        self.chunks = chunks
        self.chunk_requests = chunk_requests
        self.restore = restore
        self.answers = answers
        self.events = events


class Restored:
    """The state that a node loads from its storage at startup.

    Args:
        term: the stored term, 0 for a new node.
        vote: the member voted for in that term, or None.
        entries: the stored log: consecutive entries after `base`. Either a tuple, or a list-like container that
            `log.Log` then uses as its backing store; boards pass a fixed-size container.
        base: (index, term) of the entry before the first stored one.
        snapshot: the newest stored `Snapshot`, from which the state machine was restored, or None.
        incarnation: drawn at random when the storage was created, 1 to 2**64 - 1 (contract M6). 0 if the storage has
            none; such a node can only join a cluster that does not use incarnations.
        is_witness: whether the storage was created for a witness (contract M8); None if unknown.
        cluster: the stored cluster id (contract M9), 0 if none was stored.
        download: a `Download`: the intact part of a newer snapshot that was being received, or None.
    """

    __slots__ = ("base", "cluster", "download", "entries", "incarnation", "is_witness", "snapshot", "term", "vote")

    def __init__(
        self,
        term: int = 0,
        vote: "str | None" = None,
        entries: "tuple[Entry, ...]" = (),
        base: "tuple[int, int]" = (0, 0),
        snapshot: "Snapshot | None" = None,
        incarnation: int = 0,
        is_witness: "bool | None" = None,
        cluster: int = 0,
        download: "Download | None" = None,
    ) -> None:
        self.term = term
        self.vote = vote
        self.entries = entries
        self.base = base
        self.snapshot = snapshot
        self.download = download
        self.incarnation = incarnation
        self.is_witness = is_witness
        self.cluster = cluster
