"""A reference model of client sessions (C1, C5), which decides which commands reach the state machine.

The model scans all sessions for every entry. That is slow, but keeps the code short enough to review against the
contract. The checker compares every node's state machine with the model.
"""

from __future__ import annotations

import re
import struct
from bisect import bisect_right
from operator import attrgetter
from typing import Any, NamedTuple

from quorate.raft.entries import Entry
from quorate.raft.machines import result_codec
from quorate.raft.machines.revocations import LIST, REINSTATE, REVOKE
from quorate.raft.machines.session_commands import (
    CLOCK,
    CLOSE,
    COMPARE,
    EXPECT,
    LIMITS,
    MACHINE,
    OPEN,
    PLAIN,
    QUOTA,
    REGISTER,
    RELEASE,
    SCHEMA,
    SESSION,
    STORE,
    STORE_SESSION,
    TIME,
    TOKENS,
    Command,
    decode,
)
from quorate.raft.machines.session_table import NARROWED, NOT_KEPT, SessionLimits
from quorate.transport_sim.world.machine import Machine
from quorate.transport_sim.world.reference import ReferenceMachine

Answer = tuple[str, Any]
"""The outcome and the value of a reply. The model does not say why an entry is invalid."""

# These decide the results of stored entries, so they must never change. Imported, they would change with the product.
CLOSING_LEVEL = 2
MACHINE_LEVEL = 4
STORE_LEVEL = 5
REVOCATION_LEVEL = 5
SCHEMA_LEVEL = 6
RELEASE_LEVEL = 7
TIME_LEVEL = 8
MAX_REVOKED = 4096
REPLY_OVERHEAD_BYTES = 64

_INVALID = "invalid", None
_FIRST_LEVELS = {
    LIMITS: CLOSING_LEVEL,
    OPEN: CLOSING_LEVEL,
    COMPARE: MACHINE_LEVEL,
    EXPECT: MACHINE_LEVEL,
    STORE: STORE_LEVEL,
    STORE_SESSION: STORE_LEVEL,
}
_TOKEN_NAME = re.compile(rb"[A-Za-z0-9][A-Za-z0-9._@-]{0,63}")


class Expected(NamedTuple):
    """The state after an entry. A session has its last use, lowest sequence number and those of its kept replies."""

    entry: int
    sessions: dict[int, tuple[int, int, set[int]]]
    revoked: frozenset[str]


class _Client:
    def __init__(self, used_ms: int) -> None:
        self.used_ms = used_ms
        self.lowest = 1
        self.applied: dict[int, Answer] = {}  # by sequence number, from `lowest` on
        self.kept: dict[int, int] = {}  # sequence number -> bytes charged for its cached reply

    @property
    def kept_bytes(self) -> int:
        return sum(self.kept.values())


class SessionModel:
    """A reference model of client sessions, which replays a committed log from the start.

    `machine` must behave like the nodes' state machine; by default it only records commands. `applied` lists the
    commands that the nodes must have applied, in order.
    """

    def __init__(self, limits: SessionLimits, machine: Machine | None = None, max_revoked: int = MAX_REVOKED) -> None:
        self._max_revoked = max_revoked
        self._machine = Machine() if machine is None else machine
        if hasattr(self._machine, "use_version"):
            self._machine.use_version(self._machine.oldest)
        self.applied = self._machine.commands
        self._limits = limits
        self._level = 0
        self._is_agreed = False  # whether a log entry has set the limits, which enables the feature level 2 rules
        self._clients: dict[int, _Client] = {}
        self._revoked: frozenset[str] = frozenset()
        self._history = [Expected(0, {}, self._revoked)]

    def at(self, index: int) -> Expected:
        """Return the state of a member that has applied the log up to an index."""
        return self._history[bisect_right(self._history, index, key=attrgetter("entry")) - 1]

    def skip_numbers(self, count: int, floor: int) -> None:
        """Advance the state machine's counters, if it has any, as happens after a restore."""
        skip = getattr(self._machine, "skip_numbers", None)
        if skip is not None:
            skip(count, floor)

    def read(self, entry: Entry, feature_level: int = CLOSING_LEVEL, is_skipped: bool = False) -> Answer:
        """Apply the next command in the log at its feature level, and return the reply of an untyped machine."""
        answer = self._read(entry, feature_level, is_skipped)
        before, sessions = self._history[-1].sessions, {}
        for id, client in self._clients.items():
            state = client.used_ms, client.lowest, set(client.kept)
            sessions[id] = before[id] if before.get(id) == state else state  # shared, to save memory
        self._history.append(Expected(entry.index, sessions, self._revoked))
        return answer

    def _read(self, entry: Entry, feature_level: int, is_skipped: bool) -> Answer:
        latest_ms = entry.stamp_ms - self._limits.timeout_ms
        self._clients = {id: client for id, client in self._clients.items() if client.used_ms >= latest_ms}
        typed, kind = self._machine.typed, int.from_bytes(entry.data[:1])
        if isinstance(self._machine, ReferenceMachine):
            is_release = kind == RELEASE and feature_level >= RELEASE_LEVEL
            self._machine.begin_entry(entry.index, feature_level, is_release)
            if is_release:
                self._machine.change_release((entry.data[1:], entry.index))
                return "applied", None
            if kind == CLOCK:
                self._machine.typed.change("set_clock", (entry.data[1:], entry.stamp_ms))
        elif feature_level != self._level and hasattr(self._machine, "__quorate_level__"):
            self._machine.__quorate_level__(feature_level)
        if self._machine.side is not None and self._level < feature_level and feature_level > STORE_LEVEL:
            self._machine.side.__quorate_level__(feature_level)  # it decides how many leases expire at once
        self._level = feature_level
        pass_time = getattr(self._machine, "pass_time", None)
        if pass_time is not None:
            pass_time(entry.stamp_ms)
        if self._machine.side is not None:
            self._machine.side.pass_time(entry.stamp_ms)
        has_schema = typed is not None and feature_level >= SCHEMA_LEVEL
        if typed is not None and has_schema and kind == SCHEMA:
            typed.change("change_schema", entry.data[1:])
        if typed is not None and kind == QUOTA and feature_level >= RELEASE_LEVEL:
            typed.change("change_quota", entry.data[1:])
        if is_skipped:
            if kind in (SESSION, STORE_SESSION):
                self._clients.pop(decode(entry.data).session, None)
            return _INVALID
        if kind == TOKENS and feature_level >= REVOCATION_LEVEL:
            return self._read_token_command(entry.data[1:2], entry.data[2:])
        if kind == TIME and feature_level >= TIME_LEVEL and len(entry.data) == 17:
            return self._read_time(entry.term, *struct.unpack(">qq", entry.data[1:]))
        try:
            command = decode(entry.data)
            limits = SessionLimits.decode(command.payload) if command.kind == LIMITS else self._limits
        except ValueError:
            return _INVALID
        if feature_level < _FIRST_LEVELS.get(kind, 0):
            return _INVALID
        if kind in (STORE, STORE_SESSION):
            if self._machine.side is None:
                return _INVALID
            self._machine.side.__quorate_level__(feature_level)
        if kind == PLAIN:
            return "applied", self._machine.apply(command.payload)
        if kind == STORE:
            return self._apply(command)
        if kind in (REGISTER, OPEN):
            return self._register(command.session or entry.index, entry.stamp_ms)
        if kind in (SESSION, STORE_SESSION):
            return self._read_in_session(command, entry.stamp_ms)
        if kind == LIMITS:
            self._limits = limits
            self._is_agreed = True
            self._free_space()
        elif kind == MACHINE:
            version = int.from_bytes(command.payload[:4], "big")
            if version > self._machine.in_force > 0 and not (
                typed and has_schema and version > typed.schema.max_version
            ):
                self._machine.use_version(version)
        elif kind == CLOSE and self._is_agreed:
            self._clients.pop(command.session, None)
        return "applied", None

    def _read_time(self, term: int, earliest_ms: int, latest_ms: int) -> Answer:
        if not -(2**60) < earliest_ms <= latest_ms < 2**60:
            return _INVALID
        store = self._machine if self._machine.side is None else self._machine.side
        if hasattr(store, "__quorate_time__"):
            store.__quorate_time__(term, earliest_ms, latest_ms)
        return "applied", None

    def _read_token_command(self, operation: bytes, name: bytes) -> Answer:
        if operation == LIST and not name:
            return "applied", " ".join(sorted(self._revoked)).encode()
        if operation not in (REVOKE, REINSTATE) or not _TOKEN_NAME.fullmatch(name):
            return _INVALID
        revoked = self._revoked | {name.decode()} if operation == REVOKE else self._revoked - {name.decode()}
        if len(revoked) > self._max_revoked:
            return _INVALID
        self._revoked = revoked
        return "applied", b""

    def _register(self, session: int, now_ms: int) -> Answer:
        clients, limits = self._clients, self._limits
        if session in clients:
            return "crowded", limits.sessions
        while self._is_agreed and len(clients) >= limits.sessions:
            used_ms, id = min((client.used_ms, id) for id, client in clients.items())
            if now_ms - used_ms < limits.idle_ms:
                break
            del clients[id]
        if len(clients) >= limits.sessions:
            return "crowded", limits.sessions
        clients[session] = _Client(now_ms)
        return "registered", session

    def _read_in_session(self, command: Command, now_ms: int) -> Answer:
        client = self._clients.get(command.session)
        if client is None:
            return "expired", None
        client.used_ms = now_ms
        client.lowest = max(client.lowest, command.lowest)
        client.applied = {sequence: answer for sequence, answer in client.applied.items() if sequence >= client.lowest}
        client.kept = {sequence: size for sequence, size in client.kept.items() if sequence >= client.lowest}
        if command.sequence in client.applied:
            return client.applied[command.sequence] if command.sequence in client.kept else ("unsupported", NOT_KEPT)
        if refusal := self._refusal(client, command.sequence):
            return refusal
        answer = client.applied[command.sequence] = self._apply(command)
        client.kept[command.sequence] = len(answer[1]) + REPLY_OVERHEAD_BYTES
        self._free_space()
        return answer

    def _free_space(self) -> None:
        """Evict cached replies of sessions above half their fair share, in LRU order, until 25% is free."""
        limits = self._limits
        if not self._is_agreed or self._kept_bytes <= limits.reply_bytes:
            return
        share_bytes = limits.reply_bytes // (2 * max(limits.sessions, len(self._clients)))
        for _, id in sorted((client.used_ms, id) for id, client in self._clients.items()):
            if self._kept_bytes <= limits.reply_bytes * 3 // 4:
                return
            if self._clients[id].kept_bytes > share_bytes:
                self._clients[id].kept = {}

    @property
    def _kept_bytes(self) -> int:
        return sum(client.kept_bytes for client in self._clients.values())

    def _apply(self, command: Command) -> Answer:
        recipient: Any = self._machine.side if command.kind in (STORE, STORE_SESSION) else self._machine
        result = recipient.apply(command.payload)
        try:
            return "applied", recipient.encode_result(result)
        except result_codec.UnsupportedResult as problem:  # the error message is cached instead
            return "unsupported", str(problem)

    def _refusal(self, client: _Client, sequence: int) -> Answer | None:
        limits = self._limits
        if sequence < client.lowest:
            return "answered", None
        if sequence >= client.lowest + limits.window:
            return ("full", NARROWED) if self._is_agreed else ("ahead", None)
        if not self._is_agreed and self._kept_bytes >= limits.reply_bytes:
            return "full", limits.reply_bytes
        if client.kept_bytes >= limits.session_reply_bytes and sequence > client.lowest:
            return "full", limits.session_reply_bytes
        return None
