"""The identity of a data directory's owner, written once when the directory is created (contract M6, M8).

The directory's incarnation is drawn at random, and the cluster binds the member's id to it. So a node that rejoins
under its old id with another directory is not mistaken for the original, which remembers its votes and entries.
"""

import struct

from .codec import is_sealed, pack_text, seal, unpack_text
from .disk import CREATE, RENAME, SYNC, SYNC_DIRECTORY, WRITE
from .errors import DamagedStorage, NewerFormat, NoDataDirectory, WrongOwner

FILE = "identity"
VERSION = 1
MAGIC = b"QUORATEI"
NEW_FILE = "identity.new"
_MAX_BYTES = 1 << 16


class Identity:
    """The owner of a data directory.

    Attributes:
        node: the id of the member.
        incarnation: 1 to 2**64 - 1, drawn at random for this directory.
        is_witness: whether the member is a witness.
        first: the encoded initial configuration if the member bootstraps a cluster; empty if it joins an existing one.
    """

    __slots__ = ("first", "incarnation", "is_witness", "node")

    def __init__(self, node: str, incarnation: int, is_witness: bool, first: bytes = b"") -> None:
        self.node = node
        self.incarnation = incarnation
        self.is_witness = is_witness
        self.first = first

    def __repr__(self) -> str:
        return f"Identity({self.node!r}, {self.incarnation}, {self.is_witness})"

    def check(self, node: str, is_witness: bool) -> None:
        """Check that the directory is opened for its owner.

        Raises:
            WrongOwner: the directory is opened for another member.
        """
        if node != self.node or is_witness != self.is_witness:
            raise WrongOwner(_member(self.node, self.is_witness), _member(node, is_witness))

    def creation(self):
        """Return the operations that write this identity to an empty directory; it exists only after the last one."""
        body = struct.pack("<QB", self.incarnation, self.is_witness) + pack_text(self.node) + self.first
        data = MAGIC + struct.pack("<I", VERSION) + seal(body, VERSION)
        return [
            (CREATE, NEW_FILE, 0),
            (WRITE, NEW_FILE, 0, data),
            (SYNC, NEW_FILE),
            (RENAME, NEW_FILE, FILE),
            (SYNC_DIRECTORY,),
        ]


def read_identity(disk) -> Identity:
    """Return the owner of the directory.

    Raises:
        NoDataDirectory: the directory has no identity.
        NewerFormat: a newer release wrote the identity.
        DamagedStorage: the identity is not readable.
    """
    if FILE not in disk.names():
        raise NoDataDirectory("there is no file " + FILE)
    data = disk.read(FILE, 0, _MAX_BYTES)
    if data[:8] != MAGIC or len(data) < 12:
        raise DamagedStorage(FILE, 0, "it is not an identity file")
    version = struct.unpack("<I", data[8:12])[0]
    if version > VERSION:
        raise NewerFormat(FILE, version, VERSION)
    if len(data) < 25 or not is_sealed(data[12:], version):
        raise DamagedStorage(FILE, 12, "the checksum does not match")
    incarnation, is_witness = struct.unpack("<QB", data[16:25])
    try:
        node, end = unpack_text(data, 25)
    except ValueError:
        node, end = None, 25
    if node is None:
        raise DamagedStorage(FILE, 25, "it contains no node id")
    return Identity(node, incarnation, bool(is_witness), data[end:])


def _member(node: str, is_witness: bool) -> str:
    return f"the witness {node!r}" if is_witness else f"{node!r}"
