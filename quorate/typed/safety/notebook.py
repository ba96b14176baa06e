"""The *notes* that a member keeps in its data directory, against which it checks a replay (contract T5).

Each note is framed by its size and its CRC-32, and begins with its kind. Only the last of each kind counts, except for
*outcomes*: the index, the term and a checksum of what each entry did. The notes are never synced, so after a power
failure some may be missing, and the entries that they covered are then replayed unchecked.
"""

from __future__ import annotations

import binascii
import struct
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from quorate.actors.ports import Notes

DIGEST, SCHEMA = b"d", b"s"
UNSAVEABLE = b"u"
# The kinds b"c" and b"x" are reserved: the notes of 0.4.0 may have them.
_OUTCOMES = b"o"

OUTCOME = struct.Struct("<QQQ")  # index, term, checksum
ENTRY = struct.Struct("<QQ")  # index, term; a digest's table follows
_FRAME = struct.Struct("<II")


class Notebook:
    """Reads and writes the notes.

    Args:
        file: their storage; None to run without them.

    Attributes:
        found: the term and the checksum of each outcome that the file had at the start, by index.
        covered: the snapshot up to which the outcomes have been dropped.
    """

    def __init__(self, file: Notes | None) -> None:
        self.found: dict[int, tuple[int, int]] = {}
        self.covered = 0
        self._file = file
        self._latest: dict[bytes, bytes] = {}
        self._frames: list[tuple[int, bytes]] = []  # the outcomes in the file, with the last index of each frame
        if file is not None:
            self._read(file)

    def _read(self, file: Notes) -> None:
        data = file.read()
        at = 0
        while at + _FRAME.size < len(data):
            size, checksum = _FRAME.unpack_from(data, at)
            note = data[at + _FRAME.size : at + _FRAME.size + size]
            if not note or binascii.crc32(note) != checksum:
                break
            at += _FRAME.size + size
            if note[:1] != _OUTCOMES:
                self._latest[note[:1]] = note[1:]
                continue
            outcomes = {index: (term, value) for index, term, value in OUTCOME.iter_unpack(note[1:])}
            self._frames.append((max(outcomes), _framed(note)))
            self.found |= outcomes
        if at < len(data):
            file.replace(data[:at])

    def get(self, kind: bytes) -> bytes | None:
        """Return the last note of a kind."""
        return self._latest.get(kind)

    def put(self, kind: bytes, content: bytes) -> None:
        """Write a note, unless it is the same as the last of its kind."""
        if self._file is not None and self._latest.get(kind) != content:
            self._latest[kind] = content
            self._file.append(_framed(kind + content))

    def add_outcomes(self, packed: bytes, last_index: int) -> None:
        """Write one or more `OUTCOME` records."""
        if self._file is not None:
            frame = _framed(_OUTCOMES + packed)
            self._frames.append((last_index, frame))
            self._file.append(frame)

    def trim(self, index: int) -> None:
        """Drop the outcomes that a snapshot covers."""
        self.covered = index
        self._frames = [each for each in self._frames if each[0] > index]
        if self._file is not None:
            latest = [_framed(kind + content) for kind, content in self._latest.items()]
            self._file.replace(b"".join(latest + [frame for _, frame in self._frames]))

    def forget_state(self) -> None:
        """Drop the outcomes and the digest, which have come from a state that is wrong."""
        self._latest.pop(DIGEST, None)
        self._frames = []
        self.trim(self.covered)

    def abandon(self) -> None:
        """Drop all notes, and write no more. Those of a member that has diverged would contradict the right class."""
        if self._file is not None:
            self._file.replace(b"")
        self._file = None


def _framed(note: bytes) -> bytes:
    return _FRAME.pack(len(note), binascii.crc32(note)) + note
