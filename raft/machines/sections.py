"""Optional, named sections of a snapshot, for replicated state that belongs to neither the sessions nor the machine.

A snapshot consists of the version header (see `machine_version`), the sections, the session table, and the content of
the user's machine. A section without content is left out, so a snapshot that has none is in the format of release 0.1.

A section is `_BEGIN`, the length of its name in 1 byte, the name, and its content in frames. A frame is a 4-byte
big-endian length and that many bytes; an empty frame ends the section. Every frame but the last has `FRAME_BYTES`, so
equal states have equal bytes, however their chunks were cut. Sections are sorted by name.
"""

from .snapshot_reader import MalformedSnapshot

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping

    from .protocols import Section
    from .snapshot_reader import Reader

FRAME_BYTES = 1 << 15
_BEGIN = b"\xff\xff\xff\xff\xff\xff\xff\x05"  # see also `machine_version` and `session_table`


def snapshot(sections: "Mapping[str, Section]") -> "Iterator[bytes]":
    """Capture the sections now, and return their encoding, which is produced as it is read."""
    return encode({name: section.snapshot() for name, section in sections.items()})


def restore(sections: "Mapping[str, Section]", reader: "Reader") -> None:
    """Restore each section, or reset it if the snapshot lacks it.

    Raises:
        MalformedSnapshot: a section is malformed or unknown.
    """
    absent = dict(sections)
    for name, content in decode(reader):
        if name not in absent:
            raise MalformedSnapshot(f"it has a section {name!r}, which this release does not know")
        absent.pop(name).restore(content)
    for section in absent.values():
        section.restore(None)


def encode(contents: "Mapping[str, Iterable[bytes] | None]") -> "Iterator[bytes]":
    """Encode the content of each section, by name; None leaves a section out."""
    for name in sorted(contents):
        content = contents[name]
        if content is not None:
            yield _BEGIN + bytes([len(name)]) + name.encode()
            yield from _frames(content)


def decode(reader: "Reader") -> "Iterator[tuple[str, Iterator[bytes]]]":
    """Yield the name and content of each section. Content that the caller has not read by the next one is skipped.

    Raises:
        MalformedSnapshot: a section is malformed; also raised while its content is read.
    """
    previous = b""
    while reader.starts_with(_BEGIN):
        name = reader.take(reader.take(len(_BEGIN) + 1)[-1])
        if name <= previous or max(name) > 127:
            raise MalformedSnapshot("the name of a section is invalid or out of order")
        previous = name
        content = _content(reader)
        yield name.decode(), content
        for _ in content:
            pass


def _frames(content: "Iterable[bytes]") -> "Iterator[bytes]":
    length = FRAME_BYTES.to_bytes(4, "big")
    pieces: list[bytes] = []
    size = 0
    for chunk in content:
        pieces.append(chunk)
        size += len(chunk)
        if size >= FRAME_BYTES:
            data = b"".join(pieces)
            size %= FRAME_BYTES
            for start in range(0, len(data) - size, FRAME_BYTES):
                yield length + data[start : start + FRAME_BYTES]
            pieces = [data[len(data) - size :]]
    if size:
        yield size.to_bytes(4, "big") + b"".join(pieces)
    yield bytes(4)


def _content(reader: "Reader") -> "Iterator[bytes]":
    while True:
        size = int.from_bytes(reader.take(4), "big")
        if size > FRAME_BYTES:
            raise MalformedSnapshot("a frame of a section is too large")
        if not size:
            return
        yield reader.take(size)
