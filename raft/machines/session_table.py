"""The table of client sessions: which of their commands were applied, and with which replies.

The table is part of the replicated state: only log entries change it, in the same way on every member. Time is log time
(see `raft.entries.Entry`), so a session expires at the same entry on every member (thesis section 6.3).

Eviction targets the clients that use the most space. If the table is full, a new session replaces the least recently
used one. If the cached replies take too much space, they are dropped from sessions that exceed their share, least
recently used first. The table still records that those commands were applied, so they are not applied again.

These rules apply from the first `session_commands.LIMITS` entry on. Before that entry, the limits are those that every
member was started with, and anything that exceeds them is rejected. Releases at feature level 1 apply the same entries
and implement only that older rule.

The messages in replies, such as `NOT_KEPT`, are replicated and must never change.
"""

import heapq

from ..config import LIMIT
from ..errors import InvalidConfig
from . import result_codec
from .snapshot_reader import MalformedSnapshot, Reader

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator

# The outcome of an entry, as reported to its proposer.
APPLIED = "applied"
UNSUPPORTED = "unsupported"
REGISTERED = "registered"
EXPIRED = "expired"
ANSWERED = "answered"
AHEAD = "ahead"
FULL = "full"
CROWDED = "crowded"
INVALID = "invalid"

REPLY_OVERHEAD_BYTES = 64  # added to each cached reply's size, so that empty replies count towards the limit too
NOT_KEPT = "the replies kept for clients took too much room, and this session had more than its share"

NARROWED = "an earlier command of the session has no answer yet, and its window is full"

_MAX_WINDOW = 1 << 16
_MAX_SESSION_BYTES = 1 << 32
_WITH_LIMITS = b"\xff\xff\xff\xff\xff\xff\xff\x02"
"""The prefix of a snapshot with limits. Other snapshots begin with the session count, which is never this high."""

# name, default, minimum, maximum
_FIELDS = (
    ("timeout_ms", 3_600_000, 1, LIMIT),
    ("sessions", 10_000, 1, 1 << 20),
    ("window", 1024, 1, _MAX_WINDOW),
    ("session_reply_bytes", 4 * 1024 * 1024, 1, LIMIT),
    ("reply_bytes", 64 * 1024 * 1024, 1, LIMIT),
    ("idle_ms", 60_000, 0, LIMIT),
)
LIMITS_BYTES = 8 * len(_FIELDS)


class SessionLimits:
    """Limits on the session state that a cluster keeps. All arguments are keyword-only integers.

    The limits affect which commands are applied. From feature level 2 on they are stored in the log: each new leader
    sets its own limits for all members. Below that level, a member uses the limits from its first start. These must be
    the same on every member, and are stored in the data directory (see `actors/storage/first_limits.py`).

    Args:
        timeout_ms: how long after its last command a session expires, in log time. Default one hour.
        sessions: the maximum number of sessions. Default 10,000.
        window: how far a sequence number may be ahead of the lowest unanswered one. This also limits the replies cached
            per session. Default 1024.
        session_reply_bytes: once a session's cached replies reach this size, only the client's oldest unanswered
            command is applied. Default 4 MiB.
        reply_bytes: the limit on the total size of all cached replies. Above it, replies are dropped from sessions that
            use more than half of an equal share. Default 64 MiB.
        idle_ms: how long a session must be idle, in log time, before a new session may evict it from a full table. If
            no session has been idle that long, the new one is rejected. Default one minute.

    Raises:
        InvalidConfig: a limit is invalid; the message names the field, the value and the bound.
    """

    def __init__(self, **limits: int) -> None:
        self.timeout_ms = 0
        self.sessions = 0
        self.window = 0
        self.session_reply_bytes = 0
        self.reply_bytes = 0
        self.idle_ms = 0
        for name, default, smallest, largest in _FIELDS:
            value = limits.pop(name, default)
            if type(value) is not int or not smallest <= value <= largest:
                raise InvalidConfig(name, value, f"an integer from {smallest} to {largest}")
            setattr(self, name, value)
        for name in sorted(limits):
            raise InvalidConfig(name, limits[name], "one of: " + ", ".join([field[0] for field in _FIELDS]))

    def encode(self) -> bytes:
        """Encode the limits as 8-byte big-endian numbers, in the order above."""
        return b"".join([getattr(self, field[0]).to_bytes(8, "big") for field in _FIELDS])

    @staticmethod
    def decode(data: bytes) -> "SessionLimits":
        """Return the limits that the bytes encode.

        Raises:
            ValueError: the bytes are not valid limits.
        """
        if len(data) != LIMITS_BYTES:
            raise ValueError(f"limits have {LIMITS_BYTES} bytes, not {len(data)}")
        given = {field[0]: int.from_bytes(data[8 * at : 8 * at + 8], "big") for at, field in enumerate(_FIELDS)}
        try:
            return SessionLimits(**given)
        except InvalidConfig as error:
            raise ValueError(str(error)) from None


class Reply:
    """The result of applying a log entry.

    Attributes:
        outcome: `APPLIED`; `UNSUPPORTED`: applied, but the result cannot be kept; `REGISTERED`; or the reason why it
            was not applied: `EXPIRED`: the session does not exist, or has ended; `ANSWERED`: the client has confirmed
            the reply; `AHEAD`: the sequence is beyond the window; `FULL`: the cached replies take too much space;
            `CROWDED`: there are too many sessions; `INVALID`: the bytes are not a command.
        value: depends on the outcome. For an applied command, the result, encoded if the command is in a session.
            Otherwise a new session's id, the reason why a result is unsupported or a command is invalid, the limit that
            was reached, `NARROWED`, or None.
    """

    __slots__ = ("outcome", "value")

    def __init__(self, outcome: str, value: object = None) -> None:
        self.outcome = outcome
        self.value = value

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Reply) and self.outcome == other.outcome and self.value == other.value

    def __hash__(self) -> int:
        return len(self.outcome)

    def __repr__(self) -> str:
        return f"Reply({self.outcome!r}, {self.value!r})"


class Session:
    """The state of one client's session.

    Attributes:
        used_ms: log time of the session's last command.
        lowest: the lowest sequence number whose reply the client awaits, as last reported.
        replies: the cached replies from `lowest` on, by sequence number.
        reply_bytes: the size of those replies, as counted against the limits.
        dropped: a bitmap of the commands from `lowest` on that were applied but whose replies were dropped.
    """

    __slots__ = ("dropped", "lowest", "replies", "reply_bytes", "used_ms")

    def __init__(self, used_ms: int, lowest: int = 1) -> None:
        self.used_ms = used_ms
        self.lowest = lowest
        self.replies: dict[int, Reply] = {}
        self.reply_bytes = 0
        self.dropped = 0

    def drop_replies(self) -> None:
        """Drop the replies, and remember only that the commands were applied."""
        marks = bytearray((max(self.replies) - self.lowest) // 8 + 1)
        for sequence in self.replies:
            place = sequence - self.lowest
            marks[place >> 3] |= 1 << (place & 7)
        self.dropped |= int.from_bytes(marks, "little")
        self.replies = {}
        self.reply_bytes = 0

    def has_dropped(self, sequence: int) -> bool:
        """Whether a command was applied but its reply was dropped."""
        place = sequence - self.lowest
        return 0 <= place < _MAX_WINDOW and bool((self.dropped >> place) & 1)


class SessionTable:
    """The replicated table of client sessions, which caches replies to deduplicate retried commands.

    Args:
        limits: the limits to use until the log sets others.

    Attributes:
        due_ms: no session expires before log time exceeds this; None if there are no sessions.
        is_agreed: whether the active limits came from the log.
    """

    def __init__(self, limits: SessionLimits) -> None:
        self.due_ms: int | None = None
        self.is_agreed = False
        self._limits = limits
        self._first_limits = limits
        self._sessions: dict[int, Session] = {}
        self._reply_bytes = 0
        # A heap of (last use, session id), with one item per session. An item with a stale time is pushed again when it
        # reaches the top. Items of closed sessions stay until they reach the top, or until many have accumulated.
        self._by_use: list[tuple[int, int]] = []

    def __len__(self) -> int:
        return len(self._sessions)

    @property
    def reply_bytes(self) -> int:
        """The total size of all cached replies, as counted against the limit."""
        return self._reply_bytes

    @property
    def limits(self) -> SessionLimits:
        """The active limits."""
        return self._limits

    def agree(self, limits: SessionLimits) -> None:
        """Activate session limits that were committed to the log."""
        self._limits = limits
        self.is_agreed = True
        self._free_space()
        self._note_due()

    def expire(self, now_ms: int) -> None:
        """Remove every session that was last used more than a timeout before this log time."""
        self._forget_idle(now_ms - self._limits.timeout_ms, 0)
        self._note_due()

    def register(self, id: int, now_ms: int) -> Reply:
        """Open a session under an unused id, if there is capacity or an idle session can be evicted."""
        limits = self._limits
        if id in self._sessions:
            return Reply(CROWDED, limits.sessions)  # the client retries with another id
        if len(self._sessions) >= limits.sessions:
            if self.is_agreed:
                self._forget_idle(now_ms - limits.idle_ms + 1, limits.sessions - 1)
            if len(self._sessions) >= limits.sessions:
                return Reply(CROWDED, limits.sessions)
        self._add(id, Session(now_ms))
        return Reply(REGISTERED, id)

    def close(self, id: int) -> None:
        """Remove a session, if it is known."""
        session = self._sessions.pop(id, None)
        if session is not None:
            self._reply_bytes -= session.reply_bytes

    def used_ms(self, id: int) -> "int | None":
        """Return the log time of a session's last use; None if it is unknown."""
        return self._sessions[id].used_ms if id in self._sessions else None

    def use(self, id: int, lowest: int, now_ms: int) -> "Session | None":
        """Return a session and record its use, or return None if it is unknown.

        Args:
            lowest: the lowest sequence number whose reply the client awaits; earlier replies are dropped.
            now_ms: log time.
        """
        session = self._sessions.get(id)
        if session is None:
            return None
        session.used_ms = now_ms
        if lowest > session.lowest:
            self._drop_below(session, lowest)
        return session

    def answer(self, session: Session, sequence: int) -> "Reply | None":
        """Return the reply to a duplicate or rejected command, or None if the command is new and must be applied."""
        kept = session.replies.get(sequence)
        if kept is not None:
            return kept
        if sequence < session.lowest:
            return Reply(ANSWERED)
        if session.dropped and session.has_dropped(sequence):
            return Reply(UNSUPPORTED, NOT_KEPT)
        if sequence >= session.lowest + self._limits.window:
            # Released clients assume at least the initial window, so reply `FULL`, which makes them wait.
            return Reply(FULL, NARROWED) if self.is_agreed else Reply(AHEAD)
        if self._reply_bytes >= self._limits.reply_bytes and not self.is_agreed:
            return Reply(FULL, self._limits.reply_bytes)
        # Always admit the lowest sequence number: no reply can be dropped until the client has received this one.
        if session.reply_bytes >= self._limits.session_reply_bytes and sequence > session.lowest:
            return Reply(FULL, self._limits.session_reply_bytes)
        return None

    def keep_all(self, session: Session, sequences: range, reply: Reply) -> bool:
        """Cache one reply for several commands, if all are new and no limit is reached; return whether it did."""
        limits = self._limits
        size_bytes = len(sequences) * (REPLY_OVERHEAD_BYTES + len(reply.value))  # type: ignore[arg-type]
        if session.dropped or sequences[0] < session.lowest or sequences[-1] >= session.lowest + limits.window:
            return False
        free_bytes = min(limits.reply_bytes - self._reply_bytes, limits.session_reply_bytes - session.reply_bytes)
        if size_bytes > free_bytes or not session.replies.keys().isdisjoint(sequences):
            return False
        session.replies.update(dict.fromkeys(sequences, reply))
        session.reply_bytes += size_bytes
        self._reply_bytes += size_bytes
        return True

    def keep(self, session: Session, sequence: int, reply: Reply) -> None:
        """Cache the reply to an applied command."""
        session.replies[sequence] = reply
        size_bytes = REPLY_OVERHEAD_BYTES + len(reply.value)  # type: ignore[arg-type]
        session.reply_bytes += size_bytes
        self._reply_bytes += size_bytes
        if self._reply_bytes > self._limits.reply_bytes and self.is_agreed:
            self._free_space()

    def snapshot(self, convert: "Callable[[bytes], bytes] | None" = None) -> "Iterator[bytes]":
        """Return the current sessions as an iterable of bytes. Later commands do not affect it.

        Args:
            convert: applied to each kept result, for a snapshot that is only compared.
        """
        sessions = [
            (id, session.used_ms, session.lowest, session.replies.copy(), session.dropped)
            for id, session in sorted(self._sessions.items())
        ]
        return _encode(sessions, self._limits if self.is_agreed else None, convert)

    def restore(self, read: "Reader") -> None:
        """Replace the sessions, and the limits, with those of a snapshot.

        Raises:
            MalformedSnapshot: the bytes are not encoded sessions; the sessions are unchanged.
        """
        table = SessionTable(self._first_limits)
        count = read.take(8)
        has_limits = count == _WITH_LIMITS
        if has_limits:
            try:
                table._limits = SessionLimits.decode(read.take(LIMITS_BYTES))
            except ValueError as error:
                raise MalformedSnapshot(str(error)) from None
            count = read.take(8)
        reply = Reply(APPLIED, b"")  # the previous reply; most are identical, so they share one object
        for _ in range(int.from_bytes(count, "big")):
            size_bytes = int.from_bytes(read.take(8), "big")
            if size_bytes > _MAX_SESSION_BYTES:
                raise MalformedSnapshot("a session is too large")
            record = read.take(size_bytes)
            try:
                fields = result_codec.decode(record)
                if not has_limits:
                    fields += (0,)
                id, used_ms, lowest, replies, dropped = fields
                _check(id, used_ms, lowest, replies, dropped)
                if id in table._sessions:
                    raise ValueError("its id occurs twice")
                session = Session(used_ms, lowest)
                session.dropped = dropped
                for sequence, outcome, value in replies:
                    if reply.value != value or reply.outcome != outcome:
                        reply = Reply(outcome, value)
                    table.keep(session, sequence, reply)
                table._add(id, session)
            except (TypeError, ValueError) as error:
                raise MalformedSnapshot(f"a session is malformed: {error}") from None
        self.is_agreed = has_limits
        self._limits = table._limits
        self._sessions = table._sessions
        self._reply_bytes = table._reply_bytes
        self._by_use = table._by_use
        self.due_ms = table.due_ms

    def _add(self, id: int, session: Session) -> None:
        self._sessions[id] = session
        if len(self._by_use) > 2 * len(self._sessions) + 64:
            self._by_use = [(each.used_ms, known) for known, each in self._sessions.items() if known != id]
            heapq.heapify(self._by_use)
        heapq.heappush(self._by_use, (session.used_ms, id))
        self._note_due()

    def _forget_idle(self, before_ms: int, enough: int) -> None:
        """Evict sessions last used before a given log time, oldest first, until at most `enough` are left."""
        by_use = self._by_use
        while by_use and by_use[0][0] < before_ms and len(self._sessions) > enough:
            noted_ms, id = heapq.heappop(by_use)
            session = self._sessions.get(id)
            if session is None:
                continue
            if session.used_ms == noted_ms:
                self.close(id)
            else:
                heapq.heappush(by_use, (session.used_ms, id))

    def _free_space(self) -> None:
        """Drop cached replies until a quarter of the limit is free.

        Dropping replies only from sessions with more than half of an equal share always frees enough. Freeing a quarter
        at a time keeps evictions rare.
        """
        limit_bytes = self._limits.reply_bytes
        if self._reply_bytes <= limit_bytes:
            return
        most = max(self._limits.sessions, len(self._sessions))  # the count may exceed a lowered limit
        share_bytes = limit_bytes // (2 * most)
        rich = [(each.used_ms, id) for id, each in self._sessions.items() if each.reply_bytes > share_bytes]
        for _, id in sorted(rich):
            if self._reply_bytes <= limit_bytes * 3 // 4:
                return
            session = self._sessions[id]
            self._reply_bytes -= session.reply_bytes
            session.drop_replies()

    def _note_due(self) -> None:
        self.due_ms = self._by_use[0][0] + self._limits.timeout_ms if self._by_use else None

    def _drop_below(self, session: Session, lowest: int) -> None:
        replies = session.replies
        freed_bytes = 0
        below: Iterable[int] = ()
        if lowest - session.lowest < len(replies):
            below = range(session.lowest, lowest)
        elif replies and max(replies) >= lowest:
            below = [sequence for sequence in replies if sequence < lowest]
        else:  # the client has every reply, as is usual
            freed_bytes, session.replies = session.reply_bytes, {}
        for sequence in below:
            reply = replies.pop(sequence, None)
            if reply is not None:
                freed_bytes += REPLY_OVERHEAD_BYTES + len(reply.value)  # type: ignore[arg-type]
        session.reply_bytes -= freed_bytes
        self._reply_bytes -= freed_bytes
        if session.dropped:
            session.dropped >>= min(lowest - session.lowest, _MAX_WINDOW)
        session.lowest = lowest


def _check(id: int, used_ms: int, lowest: int, replies: "list[tuple[int, str, bytes | str]]", dropped: int) -> None:
    """Validate a session from an untrusted snapshot.

    Raises:
        ValueError: the session is invalid.
    """
    numbers = [id, used_ms, lowest, dropped] + [sequence for sequence, _, _ in replies]
    if not all(type(number) is int and number >= 0 for number in numbers) or dropped >> _MAX_WINDOW:
        raise ValueError("a number is malformed")
    last = lowest - 1
    for sequence, outcome, value in replies:
        if (outcome, type(value)) not in ((APPLIED, bytes), (UNSUPPORTED, str)):
            raise ValueError("a reply is malformed")
        if not last < sequence < lowest + _MAX_WINDOW:
            raise ValueError("a reply is out of order or outside the largest window")
        last = sequence


def _encode(
    sessions: "list[tuple[int, int, int, dict[int, Reply], int]]",
    limits: "SessionLimits | None",
    convert: "Callable[[bytes], bytes] | None",
) -> "Iterator[bytes]":
    if limits is not None:
        yield _WITH_LIMITS + limits.encode()
    yield len(sessions).to_bytes(8, "big")
    for id, used_ms, lowest, kept, dropped in sessions:
        replies = [(sequence, reply.outcome, reply.value) for sequence, reply in sorted(kept.items())]
        if convert is not None:
            replies = [
                (at, outcome, convert(value) if type(value) is bytes else value) for at, outcome, value in replies
            ]
        known = (id, used_ms, lowest, replies)
        record = result_codec.encode(known if limits is None else (id, used_ms, lowest, replies, dropped))
        yield len(record).to_bytes(8, "big") + record
