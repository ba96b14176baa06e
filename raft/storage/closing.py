"""The clean-shutdown marker, which records that everything the member wrote was synced successfully.

The marker holds the end of the log and the number of the last hard state. The next start deletes it and writes to the
log, so a marker that reappears after a crash no longer matches. It need not be durable: if it is lost, the next start
only rewrites a little data (see `renewal.py`).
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
    """Return the operations that write the clean-shutdown marker. All other data must already be synced.

    Args:
        hard_state_number: the number of the last hard state.
        position: (segment, offset) of the end of the log.
    """
    return [(CREATE, FILE, 0), (WRITE, FILE, 0, _encode(incarnation, hard_state_number, position))]


def was_closed(disk, incarnation: int, hard_state_number: int, position: "tuple[int, int]") -> bool:
    """Whether a clean-shutdown marker exists and matches the recovered state."""
    expected = _encode(incarnation, hard_state_number, position)
    return FILE in disk.names() and disk.read(FILE, 0, len(expected) + 1) == expected


def last_segment(disk, incarnation: int) -> int:
    """Return the number of the segment in which the log ended at a clean shutdown; 0 without an intact marker."""
    size = struct.calcsize(_BODY)
    body = disk.read(FILE, len(MAGIC) + 8, size) if FILE in disk.names() else b""
    if len(body) < size:
        return 0
    _, number, segment, offset = struct.unpack(_BODY, body)
    return segment if was_closed(disk, incarnation, number, (segment, offset)) else 0


def _encode(incarnation: int, hard_state_number: int, position: "tuple[int, int]") -> bytes:
    body = struct.pack(_BODY, incarnation, hard_state_number, position[0], position[1])
    return MAGIC + struct.pack("<I", VERSION) + seal(body, VERSION)
