"""The `QUOTA` entries of a typed machine; see `quorate.typed.quota`.

After its kind, an entry has one byte for the operation, and a number of bytes as 8 bytes, big-endian.
"""

from .kv_quota import checked_quota
from .session_commands import QUOTA

PREFIX = bytes([QUOTA])

SET = b"s"  # an admin's quota, or `kv_quota.UNLIMITED`
DEFAULT = b"d"  # the quota, unless there is one already
ADVISE = b"a"  # like `DEFAULT`, but members only warn
MEASURED = b"m"  # the size of the state at the leader


def encode(operation: bytes, size_bytes: int) -> bytes:
    """Encode an entry."""
    return PREFIX + operation + size_bytes.to_bytes(8, "big")


def set_quota(quota_bytes: "int | None") -> bytes:
    """Encode the entry that sets or removes the quota; fails like `kv_quota.set_quota`."""
    return encode(SET, checked_quota(quota_bytes))
