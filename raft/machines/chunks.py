"""Converts the result of a state machine's `snapshot` to chunks for the storage."""

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

KINDS = (bytes, bytearray, memoryview)


def chunks_of(content: "bytes | Iterable[bytes]") -> "Iterator[bytes]":
    """Return the content as chunks; a bytes object is a single chunk.

    The first chunk is read immediately. A generator runs only when it is first read, and must start before the state
    changes.

    Raises:
        TypeError: the content is not an iterable of bytes; also raised while the chunks are read.
        Exception: whatever the machine raises.
    """
    chunks = _checked([content] if isinstance(content, KINDS) else content)  # type: ignore[list-item]
    for first in chunks:
        return _in_order(first, chunks)
    return chunks


def _in_order(first: bytes, others: "Iterator[bytes]") -> "Iterator[bytes]":
    yield first
    yield from others


def _checked(chunks: "Iterable[bytes]") -> "Iterator[bytes]":
    try:
        iterator = iter(chunks)
    except TypeError:
        raise TypeError(f"snapshot() must return bytes or an iterable of bytes, not {type(chunks).__name__}") from None
    for chunk in iterator:
        if not isinstance(chunk, KINDS):
            raise TypeError(
                f"snapshot() must return bytes or an iterable of bytes, not an iterable of {type(chunk).__name__}"
            )
        yield chunk
