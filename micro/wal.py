"""A member's write-ahead log: one append-only file, compacted by replacing it.

    head     magic, version, checksum, then the owner: incarnation, witness flag, id
    frames   checksum, size, then term, vote, cluster id, base, and the entries of one write

Each frame is synced before the next is written, and the first frame is synced before the file is renamed into place. So
a power loss can tear only the last frame, which is discarded. Any other damage is corruption, and the member refuses to
start.
"""

import struct
from binascii import crc32

from raft import const
from raft.entries import Entry
from raft.storage.codec import is_sealed, pack_text, seal, unpack_text

from .files import errors

TYPE_CHECKING = const(False)
if TYPE_CHECKING:
    from io import BufferedWriter

    from .files import Files
    from .ring import Ring

FILE = "log"
_NEW_FILE = const("log.new")
_MAGIC = const(b"QUORATEB")
_VERSION = const(1)
_FRAME = const("<II")  # checksum, size of the rest
_FRAME_BYTES = const(8)
_STATE = const("<QQQQQ")  # term, cluster id, base index, base term, first replaced index (0 for none)
_STATE_BYTES = const(40)
_ENTRY = const("<BQQII")  # kind, term, log time, size of the data, run length
_ENTRY_BYTES = const(25)
_PIECE_BYTES = const(256)


class Wal:
    """A board's write-ahead log file, which stores the term, the vote and the log entries.

    The stored entries are loaded into `ring`, which the node's log then keeps up to date.

    Attributes:
        incarnation: drawn at random when the storage is created.
        term, vote, cluster, base: as in `raft.ready.Write`.
        size: the file size, in bytes.
    """

    def __init__(self, files: "Files", ring: "Ring", node: str, is_witness: bool) -> None:
        self.incarnation = 0
        self.term = 0
        self.vote: "str | None" = None
        self.cluster = 0
        self.base = (0, 0)
        self.size = 0
        self._files = files
        self._ring = ring
        self._owner = (node, is_witness)
        self._file: "BufferedWriter" = None  # type: ignore[assignment]  # open for appending

    # Writing

    def append(self, first: int, entries) -> None:
        """Store the current term, vote, cluster id and base, and entries that replace the log from `first` on.

        If `first` is 0, the log is unchanged.
        """
        self._write_frame(self._file, first, lambda: [(entry, 1) for entry in entries])
        self._files.sync(self._file)

    def rewrite(self) -> None:
        """Compact the file: replace it with the current state and the entries in the ring."""
        self.close()
        node, is_witness = self._owner
        with self._files.open(_NEW_FILE, "wb") as file:
            owner = seal(struct.pack("<QB", self.incarnation, is_witness) + pack_text(node), _VERSION)
            head = _MAGIC + struct.pack("<II", _VERSION, len(owner)) + owner
            self._files.write(file, head)
            self.size = len(head)
            self._write_frame(file, self.base[0] + 1, self._ring.runs)
            self._files.sync(file)
        self._files.rename(_NEW_FILE, FILE)
        self._file = self._files.open(FILE, "ab")

    def close(self) -> None:
        if self._file is not None:
            self._file.close()

    def _write_frame(self, file, first: int, runs) -> None:
        state = struct.pack(_STATE, self.term, self.cluster, self.base[0], self.base[1], first) + pack_text(self.vote)
        size = len(state)
        checksum = crc32(state, self.size)
        for entry, count in runs():  # iterate twice, to avoid copying all the entries
            checksum = crc32(entry.data, crc32(_header(entry, count), checksum))
            size += _ENTRY_BYTES + len(entry.data)
        write = self._files.write
        write(file, struct.pack(_FRAME, checksum, size) + state)
        for entry, count in runs():
            write(file, _header(entry, count))
            write(file, entry.data)
        self.size += _FRAME_BYTES + size

    # Reading

    def read(self) -> None:
        """Load the term, vote and entries from the file.

        Raises:
            DamagedStorage, NewerFormat: the file is not readable.
            WrongOwner: the file belongs to another member.
        """
        with self._files.open(FILE) as file:
            end = file.seek(0, 2)
            file.seek(0)
            begin = at = self._read_head(file)
            while True:
                size = _intact_bytes(file, at, end)
                if not size:
                    break
                self._read_frame(file, at, size)
                at += size
            later = at + 1
            while at > begin and later < end and not _intact_bytes(file, later, end):
                later += 1
            if later < end or at == begin:
                raise errors().DamagedStorage(FILE, at, "a checksum does not match")

    def _read_head(self, file) -> int:
        head = file.read(16)
        if len(head) < 16 or head[:8] != _MAGIC:
            raise errors().DamagedStorage(FILE, 0, "it is not the log of a board")
        version = struct.unpack("<I", head[8:12])[0]
        size: int = struct.unpack("<I", head[12:])[0]
        if version > _VERSION:
            raise errors().NewerFormat(FILE, version, _VERSION)
        owner = file.read(min(size, 1024))
        if len(owner) < size or not is_sealed(owner, version):
            raise errors().DamagedStorage(FILE, 16, "the checksum does not match")
        self.incarnation, is_witness = struct.unpack("<QB", owner[4:13])
        found = (unpack_text(owner, 13)[0], bool(is_witness))
        if found != self._owner:
            raise errors().WrongOwner(_member(*found), _member(*self._owner))
        return 16 + size

    def _read_frame(self, file, at: int, size: int) -> None:
        end = at + size
        file.seek(at + _FRAME_BYTES)
        state = file.read(_STATE_BYTES + 2)
        self.term, self.cluster, base_index, base_term, first = struct.unpack(_STATE, state[:_STATE_BYTES])
        state += file.read(max(struct.unpack("<H", state[_STATE_BYTES:])[0] - 1, 0))
        self.vote, position = unpack_text(state, _STATE_BYTES)
        self._move_base(base_index, base_term)
        ring = self._ring
        if first:
            del ring[first - 1 - base_index :]
        at += _FRAME_BYTES + position
        while at < end:
            kind, term, stamp_ms, size, count = struct.unpack(_ENTRY, file.read(_ENTRY_BYTES))
            data = file.read(size)
            for _ in range(count):
                ring += (Entry(first, term, kind, data, stamp_ms),)
                first += 1
            at += _ENTRY_BYTES + size

    def _move_base(self, index: int, term: int) -> None:
        """Drop the entries up to a new base, or all of them if the log lacks that entry."""
        if index == self.base[0]:
            return
        ring = self._ring
        count = index - self.base[0]
        if count <= len(ring) and ring[count - 1].term == term:
            del ring[:count]
        else:
            del ring[:]
        self.base = (index, term)


def _header(entry: Entry, count: int) -> bytes:
    return struct.pack(_ENTRY, entry.kind, entry.term, entry.stamp_ms, len(entry.data), count)


def _intact_bytes(file, at: int, end: int) -> int:
    """Return the size of the frame at an offset, or 0 if it is missing or damaged."""
    file.seek(at)
    header = file.read(_FRAME_BYTES)
    if len(header) < _FRAME_BYTES:
        return 0
    expected, size = struct.unpack(_FRAME, header)
    if not _STATE_BYTES < size <= end - at - _FRAME_BYTES:
        return 0
    checksum = at
    left = size
    while left:
        data = file.read(min(left, _PIECE_BYTES))
        checksum = crc32(data, checksum)
        left -= len(data)
    return _FRAME_BYTES + size if checksum == expected else 0


def _member(node, is_witness: bool) -> str:
    return f"the witness {node!r}" if is_witness else repr(node)
