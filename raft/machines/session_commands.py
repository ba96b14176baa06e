"""The log entries of a cluster with client sessions: the first byte of every command is its kind.

- `PLAIN`: the rest is a command for the state machine, applied without deduplication.
- `REGISTER`: no payload. Opens a session; its id is the index of this entry.
- `STAMP`: no payload and no effect; the leader proposes it to advance log time.
- `LIMITS`: the session limits from here on, as encoded by `SessionLimits.encode`; proposed by the leader.
- `CLOSE`: the session id, 8 bytes, big-endian. Closes the session at once; does nothing if the id is unknown.
- `OPEN`: an id, 8 bytes, big-endian. Opens a session with that id. The proposer must choose an unguessable number of at
  least `FIRST_CHOSEN`, because anybody who knows the id of a session can consume its sequence numbers.
- `MACHINE`: the version of the state machine from here on, see `machine_version.py`; proposed by the leader.
- `COMPARE`: no payload. Each member computes a digest of its state (see `state_digest.py`); the state is unchanged.
- `EXPECT`: the index of a `COMPARE`, and the majority's digest at that index, 8 bytes each; the state is unchanged.
- `SESSION`: the session id, the command's sequence number, and the lowest sequence number whose reply the client still
  awaits, 8 bytes each, big-endian. The rest is a command for the state machine, applied only once.
- `STORE`, `STORE_SESSION`: like `PLAIN` and `SESSION`, but the command is for the store beside the state machine (see
  `side_store.py`). A session may have commands of both kinds.
- `TOKENS`: revokes, reinstates or lists client tokens, from feature level 5 on; `revocations.py` decodes it.
- `SCHEMA`, `CLOCK`, `VERDICT`: proposed by the leader for a typed machine; see `schema_changes.py`,
  `wall_clock.py` and `checksum_comparison.py` in `raft/members`. For any other machine they are invalid.
- `CHECK`: has no effect on a typed machine, and is invalid for any other. Leaders up to 0.4.0 propose it.
- `RELEASE`: for a typed machine, from feature level 7 on; see `quorate.typed.releases.entries`.
- `QUOTA`: limits a typed machine's state, from feature level 7 on; see `machine_quota.py`.
- `TIME`: for the store, from feature level 8 on: how far the wall clock is ahead of log time at the least and at the
  most, as signed 8-byte numbers; proposed by the leader, see `raft/members/timekeeper.py`.

Releases at feature level 1 treat `LIMITS`, `CLOSE` and `OPEN` as invalid, so none is proposed below `CLOSING_LEVEL`.
The same holds for `MACHINE`, `COMPARE` and `EXPECT` below `MACHINE_LEVEL`, and for the store's kinds below
`STORE_LEVEL`.

Session ids and sequence numbers range from 1 to `MAX_NUMBER`, and the lowest sequence number must not exceed the
command's own. Each command has exactly one encoding.
"""

import struct

PLAIN = 0
REGISTER = 1
SESSION = 2
STAMP = 3
LIMITS = 4
CLOSE = 5
OPEN = 6
MACHINE = 7
COMPARE = 8
EXPECT = 9
STORE = 10
STORE_SESSION = 11
STORE_KINDS = (b"\x0a", b"\x0b")  # the first byte of a command for the store
TOKENS = 12
SCHEMA = 13
CLOCK = 14
CHECK = 15
VERDICT = 16
RELEASE = 17
QUOTA = 18
TIME = 19
TYPED_KINDS = (b"\x0d", b"\x0e", b"\x0f", b"\x10")
# `COMPARE`, `SCHEMA`, `VERDICT` and `RELEASE`, for which a typed machine may read or convert its whole state.
WHOLE_STATE_KINDS = (b"\x08", b"\x0d", b"\x10", b"\x11")

CLOSING_LEVEL = 2  # the feature level (see `raft.features`) that introduces `LIMITS`, `CLOSE` and `OPEN`
MACHINE_LEVEL = 4  # the feature level that introduces `MACHINE`, `COMPARE` and `EXPECT`
STORE_LEVEL = 5  # the feature level that introduces `STORE` and `STORE_SESSION`

MAX_NUMBER = (1 << 63) - 1
MAX_WALL_MS = 1 << 46  # in the year 4199
FIRST_CHOSEN = 1 << 62  # session ids from this value up are chosen by the proposer; lower ids are entry indexes
_HEADER = ">BQQQ"
HEADER_BYTES = 25  # per-command overhead of a session


class MalformedCommand(ValueError):
    """The bytes are not a command; the message gives the cause."""


class StoreBytes(bytes):
    """A command or query for the store beside the state machine, or the encoded answer to such a query.

    The type says whom the bytes are for, so no content is reserved.
    """

    __slots__ = ()


class Command:
    """A decoded command.

    Attributes:
        kind: one of the kinds in the module docstring.
        payload: the command for the state machine, the limits, the machine's version, or an index and a digest; else
            empty.
        session: the session id. This and the next two fields are 0 outside a session.
        sequence: the command's sequence number in the session.
        lowest: the lowest sequence number in the session whose reply the client has not received.
    """

    __slots__ = ("kind", "lowest", "payload", "sequence", "session")

    def __init__(self, kind: int, payload: bytes, session: int = 0, sequence: int = 0, lowest: int = 0) -> None:
        self.kind = kind
        self.payload = payload
        self.session = session
        self.sequence = sequence
        self.lowest = lowest


def plain(payload: bytes) -> bytes:
    """Encode a command without a session; it goes to the store if it is `StoreBytes`."""
    return (b"\x0a" if type(payload) is StoreBytes else b"\x00") + payload


def register() -> bytes:
    """Encode a command that opens a session."""
    return b"\x01"


def open_as(session: int) -> bytes:
    """Encode a command that opens a session under this id.

    Raises:
        ValueError: the id is out of bounds.
    """
    _check(session, 1, 1, ValueError, FIRST_CHOSEN)
    return struct.pack(">BQ", OPEN, session)


def stamp() -> bytes:
    """Encode a command that only advances log time."""
    return b"\x03"


def set_limits(encoded: bytes) -> bytes:
    """Encode a command that sets the session limits, given the output of `SessionLimits.encode`."""
    return b"\x04" + encoded


def set_machine(encoded: bytes) -> bytes:
    """Encode a command that activates a machine version, given the machine's encoded name and versions."""
    return b"\x07" + encoded


def compare() -> bytes:
    """Encode a command that makes all members compare their states."""
    return b"\x08"


def expect_state(index: int, digest: int) -> bytes:
    """Encode a command that stops every member whose state digest at a given entry differs from the expected one."""
    return struct.pack(">BQQ", EXPECT, index, digest)


def set_schema(payload: bytes) -> bytes:
    """Encode a command that changes a typed machine's schema."""
    return b"\x0d" + payload


def set_clock(wall_ms: int, seed: bytes) -> bytes:
    """Encode a command that ties log time to the wall clock, in milliseconds since 1970, and seeds random values."""
    return b"\x0e" + wall_ms.to_bytes(6, "big") + seed


def set_time(earliest_ms: int, latest_ms: int) -> bytes:
    """Encode a command that tells the store the bounds of the wall clock, less log time."""
    return struct.pack(">Bqq", TIME, earliest_ms, latest_ms)


def bounds_in(data: bytes) -> "tuple[int, int] | None":
    """Return the arguments of `set_time`; None if the bytes are no such command."""
    if len(data) != 17 or data[0] != TIME:
        return None
    _, earliest_ms, latest_ms = struct.unpack(">Bqq", data)
    return (earliest_ms, latest_ms) if -(1 << 60) < earliest_ms <= latest_ms < 1 << 60 else None


def verdict(kind: int, index: int, has_majority: bool, table: bytes) -> bytes:
    """Encode a command by which members judge their checksums at an index."""
    return struct.pack(">BBQB", VERDICT, kind, index, has_majority) + table


def release_command(payload: bytes) -> bytes:
    """Encode a step by which a typed machine's state passes from one release to the next."""
    return b"\x11" + payload


def close(session: int) -> bytes:
    """Encode a command that closes a session.

    Raises:
        ValueError: the id is out of bounds.
    """
    _check(session, 1, 1, ValueError)
    return struct.pack(">BQ", CLOSE, session)


def in_session(session: int, sequence: int, lowest: int, payload: bytes) -> bytes:
    """Encode a command in a session.

    Args:
        session: the id of the session.
        sequence: the command's sequence number; unique within the session, and reused on each retry.
        lowest: the lowest sequence number whose reply the client still waits for, at most `sequence`.
        payload: the command for the state machine, or `StoreBytes` for the store.

    Raises:
        ValueError: a number is out of bounds.
    """
    if not (1 <= session <= MAX_NUMBER and 1 <= lowest <= sequence <= MAX_NUMBER):
        _check(session, sequence, lowest, ValueError)
    kind = STORE_SESSION if type(payload) is StoreBytes else SESSION
    return struct.pack(_HEADER, kind, session, sequence, lowest) + payload


def numbers_in(data: bytes, kind: int = SESSION) -> "tuple[int, int, int] | None":
    """Fast path: return a session command's session, sequence and lowest; None for other kinds (see `decode`)."""
    if len(data) >= HEADER_BYTES and data[0] == kind:
        _, session, sequence, lowest = struct.unpack_from(_HEADER, data)
        if 1 <= session <= MAX_NUMBER and 1 <= lowest <= sequence <= MAX_NUMBER:
            return session, sequence, lowest
    return None


def decode(data: bytes) -> Command:
    """Return the command that the bytes encode.

    Raises:
        MalformedCommand: the bytes are not a command.
    """
    kind = data[:1]
    if kind == b"\x02" or kind == b"\x0b":
        if len(data) < HEADER_BYTES:
            raise MalformedCommand("it ends within its numbers")
        _, session, sequence, lowest = struct.unpack_from(_HEADER, data)
        _check(session, sequence, lowest, MalformedCommand)
        return Command(data[0], data[HEADER_BYTES:], session, sequence, lowest)
    if kind == b"\x00" or kind == b"\x0a":
        return Command(data[0], data[1:])
    if kind == b"\x01" or kind == b"\x03" or kind == b"\x08":
        if len(data) > 1:
            raise MalformedCommand(f"{len(data) - 1} bytes follow its end")
        return Command(data[0], b"")
    if kind == b"\x04" or kind == b"\x07":
        return Command(data[0], data[1:])
    if kind == b"\x05" or kind == b"\x06":
        if len(data) != 9:
            raise MalformedCommand("it does not have the 8 bytes of a session")
        session = int.from_bytes(data[1:], "big")
        _check(session, 1, 1, MalformedCommand, 1 if data[0] == CLOSE else FIRST_CHOSEN)
        return Command(data[0], b"", session)
    if kind == b"\x09":
        if len(data) != 17:
            raise MalformedCommand("it does not have the 16 bytes of an index and a digest")
        return Command(EXPECT, data[1:])
    raise MalformedCommand(f"there is no kind {data[0]}" if data else "it is empty")


def _check(session: int, sequence: int, lowest: int, error: "type[ValueError]", least: int = 1) -> None:
    if not least <= session <= MAX_NUMBER:
        raise error(f"the session is {session}; it must be {least} to 2**63 - 1")
    if not 1 <= lowest <= sequence <= MAX_NUMBER:
        raise error(
            f"the sequence is {sequence} and the lowest unanswered one {lowest}; they must be 1 to 2**63 - 1, the "
            "lowest not above the other"
        )
