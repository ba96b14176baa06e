"""Requests with one invalid field each. Every member must reject them, and change nothing."""

_KEY = b"\0\1a"
_VALUE = b"\0\0\0\1v"
_ZERO, _ONE, _TWO, _SECOND, _HUGE = (number.to_bytes(8) for number in (0, 1, 2, 1000, 2**63))

ENTRIES = (
    b"\1?",  # a registration with a payload
    b"\2" + _ONE,  # in a session: truncated
    b"\2" + _ZERO + _ONE + _ONE,  # session 0
    b"\2" + _ONE + _ONE + _TWO,  # confirms its own reply
    b"\4" + _ONE * 7,  # too many limits
    b"\4" + _ZERO * 6,  # limits of 0
    b"\5\1",  # closes a truncated id
    b"\6" + _ONE,  # opens a session with an id that is reserved for indexes
    b"\7\0",  # a truncated machine version
    b"\x09" + _ONE,  # a truncated digest
    b"\x0b" + _ONE,  # for the store: truncated
    b"\x0c?bob",  # an unknown operation on a token
    b"\x0cr",  # no name
    b"\x0cr-bob",
    b"\x0crb b",
    b"\x0cr" + b"b" * 65,
    b"\x13" + _ONE,  # truncated bounds of the time
    b"\x13" + _TWO + _ONE,  # in the wrong order
    b"\x13" + _HUGE + _ONE,  # too far back
    b"\xff",
)
"""For `raft.machines.session_commands`."""

COMMANDS = (
    b"\1\0\0" + _VALUE,  # a put without a key
    b"\4" + _KEY + b"\2" + _VALUE,  # a cas with an unknown flag
    b"\5\1\x09" + _KEY + b"\0\0",  # an unknown condition
    b"\5\0\1\x09" + _KEY + b"\0",  # an unknown operation in a transaction
    b"\5\xfe\6" + _KEY + _ZERO + b"\0" + _ONE + _ZERO,  # an unknown update
    b"\5\xfe\3" + _KEY + _ZERO + _ONE + _ONE,  # a hit without a period
    b"\5\xfe\3" + _KEY + _SECOND + _ONE + (2**48).to_bytes(8),  # a limit that is too high
    b"\5\xfe\5" + _KEY + (2**34).to_bytes(8) + _ONE + _ONE,  # a sliding window that is too long
    b"\5\xfe\4" + _KEY + _SECOND,  # a use with a TTL
    b"\5\xfe\2" + _KEY + _ONE,  # a new TTL that is too short
    b"\5\xfe\1" + _KEY + _ZERO + b"\4" + _ONE + _ZERO,  # an increment with an unknown flag
    b"\5\xfe\1" + _KEY + _ZERO + b"\1" + _ONE + _ONE,  # a maximum without its flag
    b"\5\xff\7" + _KEY,  # an unknown command for a queue
    b"\6" + _ONE,  # a TTL that is too short
    b"\7" + _HUGE,  # a lease id that is too high
    b"\x0equorate.quota\0" + _ZERO,
    b"\x0equorate.quota\3" + _ONE,
    b"\xff" + _KEY,
    b"",
)
"""For the store."""

QUERIES = (
    b"\2\4\1" + b"k" * 1025,  # a get
    b"\x09" + _KEY + b"\2\0\1",  # a range with an unknown flag
    b"\x09" + _KEY + b"\0\0\0",  # a limit of 0
    b"\x0a" + _KEY + b"\4" + _TWO,  # a watch with unknown flags
    b"\x0a\0\0\0" + _TWO,  # a watch without a key
    b"\5\xff\7" + _KEY,  # an unknown query for a queue
    b"\5\xff\5\0\1/",  # a slash in its name
    b"\xff" + _KEY + b"\0" + _TWO,
)
"""For the store."""
