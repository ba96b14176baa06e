"""The store's quota: how its size is counted, and the command that limits it.

The size is an estimate of the memory that the keys, values and leases take. It depends only on replicated state, so
every member refuses the same writes.

The command is `PREFIX`, a 1-byte flag and the quota as an 8-byte number. If the flag is 1, the quota is a default,
which takes effect only if no quota was ever set. From feature level 7 on, the flag 2 sets the budget of the evictable
keys instead (see `kv_eviction`), or with the number 0 resets it.
"""

from .kv_commands import SET_QUOTA, MalformedCommand, OutOfBounds, check_end, take_number
from .kv_transactions import MAX_NUMBER, take_revision

# What CPython needs on top of the bytes of a key and its value, and for a lease. These decide which writes are refused,
# so changing them takes a new feature level.
KEY_OVERHEAD_BYTES = 160
LEASE_OVERHEAD_BYTES = 512

# Fits a million keys with 128-byte values. A member that installs a snapshot briefly holds the store twice, and that
# must fit into 2 GiB together with the log; see docs/operate.md.
DEFAULT_BYTES = 320 * 1024 * 1024
UNSET = 0
UNLIMITED = MAX_NUMBER

# The client port reserves commands with this prefix for admins, whatever the state machine. It is longer than the
# operation alone so that no command of another machine matches by accident.
PREFIX = bytes([SET_QUOTA]) + b"quorate.quota"
BUDGET_PREFIX = PREFIX + b"\x02"

# The default budget, and the pace of eviction. No log entry records these, so changing them takes a new feature level.
_QUOTA_PER_BUDGET = 5
_BUDGET_WITHOUT_QUOTA_BYTES = 64 * 1024 * 1024
MAX_EVICTIONS = 4096  # for one command: enough for the largest write, but a lowered budget cannot stall the members


FULL = "the store is full"
"""The start of the problem in the result of a refused write."""


def set_quota(quota_bytes: "int | None", is_default: bool = False) -> bytes:
    """Encode a command that sets the quota, or removes it if `quota_bytes` is None.

    Raises:
        OutOfBounds: the quota is neither None nor a positive integer.
    """
    return PREFIX + bytes([is_default]) + checked_quota(quota_bytes).to_bytes(8, "big")


def checked_quota(quota_bytes: "int | None") -> int:
    """Return a quota as the log has it, or raise `OutOfBounds`."""
    if quota_bytes is None:
        return UNLIMITED
    if type(quota_bytes) is not int or not 0 < quota_bytes < UNLIMITED:
        raise OutOfBounds(
            "quota", repr(quota_bytes), "a positive number of bytes below 2**63 - 1, or None for no quota"
        )
    return quota_bytes


def decode(data: bytes) -> "tuple[int, bool]":
    """Return the quota in a command, and whether it is a default.

    Raises:
        MalformedCommand: the bytes are not such a command.
    """
    flag, at = take_number(data, len(PREFIX), 1, "flag")
    quota_bytes, at = take_revision(data, at, "quota")
    check_end(data, at)
    if flag > 1 or quota_bytes == UNSET:
        raise MalformedCommand("the default flag must be 0 or 1, and the quota must not be 0")
    return quota_bytes, flag == 1


def set_budget(budget_bytes: "int | None") -> bytes:
    """Encode a command that sets the eviction budget, or returns to the default if `budget_bytes` is None.

    Raises:
        OutOfBounds: the budget is neither None nor a positive integer.
    """
    if budget_bytes is None:
        budget_bytes = UNSET
    elif type(budget_bytes) is not int or not 0 < budget_bytes <= MAX_NUMBER:
        allowed = "a positive number of bytes below 2**63, or None for the default"
        raise OutOfBounds("budget", repr(budget_bytes), allowed)
    return BUDGET_PREFIX + budget_bytes.to_bytes(8, "big")


def decode_budget(data: bytes) -> int:
    """Return the budget in a command, or raise `MalformedCommand`."""
    budget_bytes, at = take_revision(data, len(BUDGET_PREFIX), "budget")
    check_end(data, at)
    return budget_bytes


def default_budget(quota_bytes: "int | None") -> int:
    """Return the eviction budget of a store with this quota, which says how much memory its members have."""
    return _BUDGET_WITHOUT_QUOTA_BYTES if quota_bytes is None else quota_bytes // _QUOTA_PER_BUDGET


def size_of(key: bytes, value: "bytes | None") -> int:
    """Return the bytes that a key counts for; 0 if it is absent."""
    return 0 if value is None else KEY_OVERHEAD_BYTES + len(key) + len(value)


def problem(used_bytes: int, growth_bytes: int, quota_bytes: int) -> str:
    """Return the reason why a write is refused."""
    return (
        f"{FULL}: it uses {used_bytes} bytes of its quota of {quota_bytes}, and this write needs {growth_bytes} more; "
        "delete keys, or raise the quota"
    )
