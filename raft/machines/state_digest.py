"""The digest of a member's state at a given entry, which members compare periodically (contract M16).

Only machines with `comparable = True` take part, because their equal states have byte-identical snapshots. Like a
snapshot, the state is read incrementally between other work, and later entries do not affect the digest.

Digests are not persisted. A member that stopped because it diverged applies the same entries again when it starts, and
stops again.
"""

import binascii

from .. import errors
from .session_commands import compare, expect_state

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator

    from ..log import Log
    from .protocols import TypedMachine

PROMPT_LEVEL = 5  # from this feature level on, a timer and certain events also bring comparisons
EVERY_ENTRIES = 100_000
EVERY_MS = 60_000
EVERY_BYTES = 1 << 23  # the comparison interval is scaled by the state's size in these units
PIECE_BYTES = 1 << 15  # read per batch; small relative to the node's other work

# A digest is the state's size and CRC-32. If this bit is set, 15 bits of the layout checksum replace the top bits of
# the size.
_HAS_LAYOUT = 1 << 63


class StateDigest:
    """Computes a digest of the state machine, and compares it with the majority's digest from the log.

    Args:
        snapshot: returns the current state as an iterable of bytes; None if the state cannot be compared.

    Attributes:
        is_possible: whether the states of this machine can be compared.
        is_running: whether a digest is being computed. Every batch reads it.
        index: the log index of the last comparison, 0 for none.
        value: the digest, 64 bits; None until it is computed.
        every_entries: the number of entries between comparisons of a small state.
        every_ms: the same interval in milliseconds, while there are writes; 0 to compare by `every_entries` alone.
        size_factor: stretches the comparison interval for a large state, to keep the cost per command fixed.
        min_index: the comparisons before this entry are skipped; None to skip all, as a spare replica does.
        log: the member's log, if comparisons that are long past are to be skipped too; see `is_outdated`.
        typed: the machine, if it is typed. Each exception that it catches calls for a comparison.
        suspect_index: set if the state needs a comparison after this entry, for instance because it was restored.
        wants_snapshot: whether a snapshot is needed so that the next start does not replay the entries applied so far.
        diverged: the members that differed in their last comparison while this member was leader.
    """

    def __init__(self, snapshot: "Callable[[], Iterable[bytes]] | None") -> None:
        self.is_possible = snapshot is not None
        self.is_running = False
        self.index = 0
        self.value: int | None = None
        self.every_entries = EVERY_ENTRIES
        self.size_factor = 1
        self.every_ms = EVERY_MS
        self.min_index: int | None = 0
        self.log: Log | None = None
        self.typed: TypedMachine | None = None
        self.suspect_index: int | None = None
        self.wants_snapshot = False
        self.diverged: tuple[str, ...] = ()
        self._layout: int | None = None
        self._snapshot = snapshot
        self._chunks: Iterator[bytes] | None = None
        self._checksum = 0
        self._size_bytes = 0
        self._expected: int | None = None

    @property
    def pause_entries(self) -> int:
        """The number of entries between comparisons."""
        return self.every_entries * self.size_factor

    def suspect(self, index: int = 0) -> None:
        """Request a state comparison after this entry."""
        self.suspect_index = max(index, self.suspect_index or 0)

    def is_outdated(self, index: int, stamp_ms: int) -> bool:
        """Whether to skip a comparison. A member skips one that is over a period old, so that a restart is quick."""
        if self.min_index is None or index < self.min_index:
            return True
        log = self.log
        if log is None or log.configurations.at(index).feature_level < PROMPT_LEVEL:
            return False
        return 0 < self.every_ms < log.last_stamp_ms - stamp_ms

    def differs(self, one: int, other: int) -> bool:
        """Whether two digests prove that the states differ. Digests with different field layouts prove nothing."""
        return one != other and (one < _HAS_LAYOUT or one >> 48 == other >> 48)

    def command(self) -> bytes:
        """Return the command that makes all members compute a digest of their state."""
        return compare()

    def outcome(self, index: int, value: int) -> bytes:
        """Return the command that stops every member whose digest at an entry differs from the given one."""
        return expect_state(index, value)

    def begin(self, index: int, comparable: "Callable[[], tuple[int, Iterable[bytes]]] | None" = None) -> None:
        """Begin to compute the digest of the state as of this entry, which was just applied.

        Args:
            comparable: returns the layout and the content to use instead of a snapshot, see `TypedMachine.comparable`.
        """
        self.cancel()
        self.index = index
        self.value = self._expected = self._layout = None
        self._checksum = self._size_bytes = 0
        self.size_factor = 1
        if self.suspect_index is not None and index > self.suspect_index:
            self.suspect_index = None
        if self._snapshot is not None:
            try:
                self._layout, content = (None, self._snapshot()) if comparable is None else comparable()
                self._continue_with(iter(content))
            except Exception:  # a failing `snapshot` is reported when a real snapshot is due
                return

    def _continue_with(self, chunks: "Iterator[bytes] | None") -> None:
        self._chunks = chunks
        self.is_running = chunks is not None

    def cancel(self) -> None:
        """Drop a digest that is being computed."""
        self._continue_with(None)

    def advance(self) -> bool:
        """Hash the next chunk of the state; return whether it was the last.

        Raises:
            StateDiffers: this member has diverged from the majority and must stop.
        """
        chunks = self._chunks
        self._continue_with(None)
        assert chunks is not None
        until = self._size_bytes + PIECE_BYTES
        try:
            for chunk in chunks:
                self._checksum = binascii.crc32(chunk, self._checksum)
                self._size_bytes += len(chunk)
                self.size_factor = self._size_bytes // EVERY_BYTES or 1
                if not chunk:  # it may have taken a while, see `kv_snapshot`
                    until -= PIECE_BYTES // 2
                if self._size_bytes >= until:
                    self._continue_with(chunks)
                    return False
        except Exception:  # as above
            return False
        self.value = self._size_bytes % (1 << 32) << 32 | self._checksum
        if self._layout is not None:
            self.value = _HAS_LAYOUT | self._layout % (1 << 15) << 48 | self.value % (1 << 48)
        self._compare()
        return True

    def expect(self, index: int, value: int) -> None:
        """Record the majority's digest.

        Raises:
            StateDiffers: this member's digest differs; it must stop.
        """
        if index == self.index:
            self._expected = value
            self._compare()

    def _compare(self) -> None:
        if self.value is not None and self._expected is not None and self.differs(self.value, self._expected):
            raise errors.StateDiffers(self.index)
