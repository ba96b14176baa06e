"""Reads a snapshot as a byte stream, whatever its chunk boundaries."""

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator


class MalformedSnapshot(ValueError):
    """The bytes are not a valid snapshot; the message gives the cause."""


class Reader:
    """Reads bytes that arrive in chunks."""

    def __init__(self, chunks: "Iterable[bytes]") -> None:
        self._chunks = iter(chunks)
        self._ahead = b""
        self._at = 0  # the first byte not yet consumed

    def take(self, count: int) -> bytes:
        """Return the next `count` bytes.

        Raises:
            MalformedSnapshot: fewer bytes are left.
        """
        start = self._at
        end = start + count
        if end > len(self._ahead):
            self._read_on(count)
            start, end = 0, count
        self._at = end
        return self._ahead[start:end]

    def starts_with(self, prefix: bytes) -> bool:
        """Whether the bytes that follow begin with a prefix, without consuming it.

        Raises:
            MalformedSnapshot: the remaining data is shorter than the prefix.
        """
        found = self.take(len(prefix)) == prefix
        self._at -= len(prefix)
        return found

    def _read_on(self, count: int) -> None:
        """Read chunks until at least `count` bytes are available."""
        pieces = [self._ahead[self._at :]]
        size = len(pieces[0])
        while size < count:
            chunk = next(self._chunks, None)
            if chunk is None:
                raise MalformedSnapshot("it ends too early")
            pieces.append(chunk)
            size += len(chunk)
        self._ahead = b"".join(pieces)
        self._at = 0

    def rest(self) -> "Iterator[bytes]":
        """Yield all bytes not yet consumed."""
        if self._at < len(self._ahead):
            yield self._ahead[self._at :]
        yield from self._chunks
