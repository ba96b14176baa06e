"""Metadata of snapshots, downloads and chunk requests. The core never looks at the content of a snapshot."""

TYPE_CHECKING = False
if TYPE_CHECKING:
    from .membership import Configuration

MAX_FINGERPRINT = (1 << 64) - 1


class Snapshot:
    """Snapshot metadata.

    Attributes:
        index: the index of the last entry that the snapshot covers, 1 or more.
        term: the term of that entry.
        stamp_ms: the log time of that entry (see `Entry`).
        configuration: the configuration as of that entry.
    """

    __slots__ = FIELDS = ("index", "term", "stamp_ms", "configuration")

    def __init__(self, index: int, term: int, stamp_ms: int, configuration: "Configuration") -> None:
        self.index = index
        self.term = term
        self.stamp_ms = stamp_ms
        self.configuration = configuration

    def __eq__(self, other: object) -> bool:
        return (
            isinstance(other, Snapshot)
            and self.index == other.index
            and self.term == other.term
            and self.stamp_ms == other.stamp_ms
            and self.configuration == other.configuration
        )

    def __hash__(self) -> int:
        return self.index

    def __repr__(self) -> str:
        return f"Snapshot({self.index}, {self.term}, {self.stamp_ms}, {self.configuration!r})"


class Download:
    """An incomplete download of a leader's snapshot.

    The same snapshot may be encoded differently on different members, so a download can resume from another leader only
    if that leader's snapshot has the same fingerprint.

    Attributes:
        snapshot: the snapshot.
        fingerprint: the fingerprint of the whole snapshot, see `SnapshotChunk`.
        size_bytes: the length of the prefix received so far.
    """

    __slots__ = FIELDS = ("snapshot", "fingerprint", "size_bytes")

    def __init__(self, snapshot: Snapshot, fingerprint: int, size_bytes: int) -> None:
        self.snapshot = snapshot
        self.fingerprint = fingerprint
        self.size_bytes = size_bytes

    def is_of(self, snapshot: Snapshot, fingerprint: int) -> bool:
        """Whether a chunk of this snapshot, with this fingerprint, continues the download."""
        return self.fingerprint == fingerprint and self.snapshot == snapshot

    def __eq__(self, other: object) -> bool:
        return (
            isinstance(other, Download)
            and self.is_of(other.snapshot, other.fingerprint)
            and self.size_bytes == other.size_bytes
        )

    def __hash__(self) -> int:
        return self.size_bytes

    def __repr__(self) -> str:
        return f"Download({self.snapshot!r}, {self.fingerprint:x}, {self.size_bytes})"


class ChunkRequest:
    """Asks the leader's runtime to read a chunk of a snapshot and send it to a follower.

    Attributes:
        receiver: the follower.
        term: the leader's term; the chunk is valid only in this term.
        snapshot: the snapshot.
        offset: where the chunk begins, in bytes.
        limit_bytes: the maximum size of the chunk.
    """

    __slots__ = ("limit_bytes", "offset", "receiver", "snapshot", "term")

    def __init__(self, receiver: str, term: int, snapshot: Snapshot, offset: int, limit_bytes: int) -> None:
        self.receiver = receiver
        self.term = term
        self.snapshot = snapshot
        self.offset = offset
        self.limit_bytes = limit_bytes
