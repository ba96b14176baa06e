"""The entries of the log."""

NOOP = 0  # the first entry of each leader's term (thesis sections 3.6.2, 6.4)
COMMAND = 1  # a command for the state machine
CONFIGURATION = 2  # a new membership (thesis section 4.1), as encoded by `Configuration.encode`
KINDS = (NOOP, COMMAND, CONFIGURATION)

OVERHEAD_BYTES = 32  # added to each entry's payload size, so that byte limits also bound empty commands


class Entry:
    """One entry of the replicated log. Immutable.

    Attributes:
        index: position in the log, 1 or more.
        term: the term of the leader that created it, 1 or more.
        kind: `NOOP`, `COMMAND` or `CONFIGURATION`.
        data: the command, opaque to the core; empty for a no-op, and for every command on a witness.
        stamp_ms: the entry's timestamp in log time: milliseconds since the log began, as measured by successive
            leaders. Never decreases along the log (thesis section 6.3).
        size_bytes: the size that counts towards byte limits.
    """

    __slots__ = ("data", "index", "kind", "size_bytes", "stamp_ms", "term")

    def __init__(self, index: int, term: int, kind: int, data: bytes, stamp_ms: int = 0) -> None:
        self.index = index
        self.term = term
        self.kind = kind
        self.data = data
        self.stamp_ms = stamp_ms
        # Received data may have the wrong type. Validation comes later, so construction must not fail.
        self.size_bytes = OVERHEAD_BYTES + (len(data) if type(data) is bytes else 0)

    def without_payload(self) -> "Entry":
        """Return the entry as a witness stores it (contract M8): without the command."""
        is_command = self.data and self.kind != CONFIGURATION  # or the witness marker sent in its place
        return Entry(self.index, self.term, COMMAND, b"", self.stamp_ms) if is_command else self

    def __eq__(self, other: object) -> bool:
        return (
            isinstance(other, Entry)
            and self.index == other.index
            and self.term == other.term
            and self.kind == other.kind
            and self.data == other.data
            and self.stamp_ms == other.stamp_ms
        )

    def __hash__(self) -> int:
        return self.index

    def __repr__(self) -> str:
        return f"Entry({self.index}, {self.term}, {self.kind}, {self.data!r}, {self.stamp_ms})"
