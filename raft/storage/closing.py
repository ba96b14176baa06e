"""The clean-shutdown marker: everything that the member wrote has reached the disk, as each sync confirmed.

It names the end of the log and the last hard state. The next start deletes it and writes to the log, so a marker that a
crash brings back no longer matches. It need not be durable: if it is lost, the next start only rewrites a little, see
`renewal.py`.
"""

import struct

from .codec import seal
from .disk import CREATE, WRITE

TYPE_CHECKING = False
if TYPE_CHECKING:
    from .disk import Operations

FILE = "closed"
VERSION = 1
MAGIC = b"QUORATEC"
_BODY = "<QQQQ"


def note(incarnation: int, hard_state_number: int, position: "tuple[int, int]") -> "Operations":
    """Return the operations that write the marker; everything else must have been synced without an error.

    Args:
        hard_state_number: the number of the last hard state.
        position: (segment, offset) of the end of the log.
    """
    return [(CREATE, FILE, 0), (WRITE, FILE, 0, _encode(incarnation, hard_state_number, position))]


def was_closed(disk, incarnation: int, hard_state_number: int, position: "tuple[int, int]") -> bool:
    """Whether there is a marker that matches what was found."""
    expected = _encode(incarnation, hard_state_number, position)
    return FILE in disk.names() and disk.read(FILE, 0, len(expected) + 1) == expected


def _encode(incarnation: int, hard_state_number: int, position: "tuple[int, int]") -> bytes:
    body = struct.pack(_BODY, incarnation, hard_state_number, position[0], position[1])
    return MAGIC + struct.pack("<I", VERSION) + seal(body, VERSION)
