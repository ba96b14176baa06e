"""The hard state: the current term, the vote in it, and the cluster id, in two copies.

Each copy has its own sector. A new hard state is written to the first copy and synced, then to the second and synced.
So a crash tears at most one copy. The other holds either the new state or the previous one, which is still valid
because no message has revealed the new state. A corrupt copy is detected and repaired from the other. If both are
damaged, the node's term and vote are unknown, and it must not start (contract D1). Writing the copies alternately would
be faster, but a corrupt newest copy would look like a torn one, and the node could vote twice in a term.

    copy     magic, version, size of the rest, checksum, then: incarnation, number, term, cluster, vote

Every future version must begin with these four fields, so that a copy in a newer format can be distinguished from a
corrupt one.
"""

import struct

from .codec import is_sealed, pack_text, seal, unpack_text
from .disk import CREATE, SYNC, SYNC_DIRECTORY, WRITE
from .errors import DamagedStorage, NewerFormat

FILE = "ballot"
VERSION = 1
MAGIC = b"QUORATEB"
SECTOR_BYTES = 4096
_SIZE_BYTES = 2 * SECTOR_BYTES
_MAX_BYTES = 512
_FRAME = "<IH"
_BODY = "<QQQQ"
_BODY_AT = 14
_FIELDS_BYTES = 36  # checksum and numbers


class HardState:
    """A stored term and vote.

    Attributes:
        number: counts the hard states written in this directory, from 1.
        term: the current term.
        vote: the member voted for in that term, or None.
        cluster: the cluster id, 0 for none.
    """

    __slots__ = ("cluster", "number", "term", "vote")

    def __init__(self, number: int, term: int, vote: "str | None", cluster: int) -> None:
        self.number = number
        self.term = term
        self.vote = vote
        self.cluster = cluster

    def __repr__(self) -> str:
        return f"HardState({self.number}, {self.term}, {self.vote!r}, {self.cluster})"

    def encode(self, incarnation: int) -> bytes:
        """Encode one copy of the hard state, valid only in the data directory of this incarnation."""
        body = struct.pack(_BODY, incarnation, self.number, self.term, self.cluster) + pack_text(self.vote)
        sealed = seal(body, VERSION)
        return MAGIC + struct.pack(_FRAME, VERSION, len(sealed)) + sealed

    def writing(self, incarnation: int):
        """Return the operations that store a hard state durably in the existing file."""
        data = self.encode(incarnation)
        return [
            (WRITE, FILE, 0, data),
            (SYNC, FILE),
            (WRITE, FILE, SECTOR_BYTES, data),
            (SYNC, FILE),
        ]


def creation(incarnation: int, first: HardState):
    """Return the disk operations that create the hard state file with its initial content."""
    return [(CREATE, FILE, _SIZE_BYTES)] + first.writing(incarnation) + [(SYNC_DIRECTORY,)]


def read_hard_state(disk, incarnation: int) -> "tuple[HardState, bool]":
    """Return the hard state, and whether it must be rewritten because its copies differ.

    Raises:
        NewerFormat: a newer release wrote the file.
        DamagedStorage: neither copy is readable.
    """
    if FILE not in disk.names():
        raise DamagedStorage(FILE, 0, "the file is missing")
    copies = [_copy(disk.read(FILE, offset, _MAX_BYTES), incarnation) for offset in (0, SECTOR_BYTES)]
    first, second = copies
    if first is None:
        if second is None:
            raise DamagedStorage(FILE, 0, "neither copy has a valid checksum")
        return second, True
    if second is None:
        return first, True
    newest = first if first.number >= second.number else second
    return newest, first.number != second.number


def _copy(data: bytes, incarnation: int) -> "HardState | None":
    if len(data) < _BODY_AT or data[:8] != MAGIC:
        return None
    version, size = struct.unpack(_FRAME, data[8:_BODY_AT])
    sealed = data[_BODY_AT : _BODY_AT + size]
    if len(sealed) != size or size < _FIELDS_BYTES or not is_sealed(sealed, version):
        return None
    if version > VERSION:
        raise NewerFormat(FILE, version, VERSION)
    owner, number, term, cluster = struct.unpack(_BODY, sealed[4:_FIELDS_BYTES])
    if owner != incarnation:
        return None
    try:
        return HardState(number, term, unpack_text(sealed, _FIELDS_BYTES)[0], cluster)
    except ValueError:
        return None
