"""A reference model of client sessions (C1, C5), which decides which commands reach the state machine.

The model scans all sessions for every entry. That is slow, but keeps the code short enough to review against the
contract. The checker compares every node's state machine with the model.
"""

from __future__ import annotations

import re
from bisect import bisect_right
from operator import attrgetter
from typing import Any, NamedTuple

from quorate.raft.entries import Entry
from quorate.raft.features import RELEASE_LEVEL, SCHEMA_LEVEL
from quorate.raft.machines import result_codec
from quorate.raft.machines.revocations import REINSTATE, REVOCATION_LEVEL, REVOKE
from quorate.raft.machines.session_commands import (
    CLOCK,
    CLOSE,
    CLOSING_LEVEL,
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
    STORE_LEVEL,
    STORE_SESSION,
    TOKENS,
    Command,
    decode,
)
from quorate.raft.machines.session_table import REPLY_OVERHEAD_BYTES, SessionLimits
from quorate.transport_sim.world.machine import Machine
from quorate.transport_sim.world.reference import ReferenceMachine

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
        self.applied: set[int] = set()  # sequence numbers from `lowest` on
        self.kept: dict[int, int] = {}  # sequence number -> bytes charged for its cached reply

    @property
    def kept_bytes(self) -> int:
        return sum(self.kept.values())


class SessionModel:
    """A reference model of client sessions, which replays a committed log from the start.

    `machine` must behave like the nodes' state machine; by default it only records commands. `applied` lists the
    commands that the nodes must have applied, in order.
    """

    def __init__(self, limits: SessionLimits, machine: Machine | None = None) -> None:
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

    def read(self, entry: Entry, feature_level: int = CLOSING_LEVEL) -> None:
        """Apply the next command in the log to the model; `feature_level` is the level at this entry."""
        self._read(entry, feature_level)
        before, sessions = self._history[-1].sessions, {}
        for id, client in self._clients.items():
            state = client.used_ms, client.lowest, set(client.kept)
            sessions[id] = before[id] if before.get(id) == state else state  # shared, to save memory
        self._history.append(Expected(entry.index, sessions, self._revoked))

    def _read(self, entry: Entry, feature_level: int) -> None:
        latest_ms = entry.stamp_ms - self._limits.timeout_ms
        self._clients = {id: client for id, client in self._clients.items() if client.used_ms >= latest_ms}
        typed, kind = self._machine.typed, int.from_bytes(entry.data[:1])
        if isinstance(self._machine, ReferenceMachine):
            is_release = kind == RELEASE and feature_level >= RELEASE_LEVEL
            self._machine.begin_entry(entry.index, feature_level, is_release)
            if is_release:
                self._machine.change_release((entry.data[1:], entry.index))
                return
            if kind == CLOCK:
                self._machine.typed.change("set_clock", (entry.data[1:], entry.stamp_ms))
        elif feature_level != self._level and hasattr(self._machine, "__quorate_level__"):
            self._machine.__quorate_level__(feature_level)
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
        if kind == TOKENS and feature_level >= REVOCATION_LEVEL and _TOKEN_NAME.fullmatch(entry.data[2:]):
            if entry.data[1:2] == REVOKE:
                self._revoked |= {entry.data[2:].decode()}
            elif entry.data[1:2] == REINSTATE:
                self._revoked -= {entry.data[2:].decode()}
        try:
            command = decode(entry.data)
            limits = SessionLimits.decode(command.payload) if command.kind == LIMITS else self._limits
        except ValueError:
            return
        if command.kind in (STORE, STORE_SESSION):
            if feature_level < STORE_LEVEL or self._machine.side is None:
                return
            self._machine.side.__quorate_level__(feature_level)
        if command.kind in (PLAIN, STORE):
            self._recipient(command).apply(command.payload)
        elif command.kind == REGISTER:
            self._register(entry.index, entry.stamp_ms)
        elif command.kind == OPEN:
            if feature_level >= CLOSING_LEVEL and command.session not in self._clients:
                self._register(command.session, entry.stamp_ms)
        elif command.kind == LIMITS:
            if feature_level >= CLOSING_LEVEL:
                self._limits = limits
                self._is_agreed = True
                self._free_space()
        elif command.kind == MACHINE:
            version = int.from_bytes(command.payload[:4], "big")
            if version > self._machine.in_force > 0 and not (
                typed and has_schema and version > typed.schema.max_version
            ):
                self._machine.use_version(version)
        elif command.kind == CLOSE and self._is_agreed:
            self._clients.pop(command.session, None)
        elif command.kind in (SESSION, STORE_SESSION) and command.session in self._clients:
            self._read_in_session(self._clients[command.session], command, entry.stamp_ms)

    def _register(self, session: int, now_ms: int) -> None:
        clients, limits = self._clients, self._limits
        while self._is_agreed and len(clients) >= limits.sessions:
            used_ms, id = min((client.used_ms, id) for id, client in clients.items())
            if now_ms - used_ms < limits.idle_ms:
                break
            del clients[id]
        if len(clients) < limits.sessions:
            clients[session] = _Client(now_ms)

    def _read_in_session(self, client: _Client, command: Command, now_ms: int) -> None:
        client.used_ms = now_ms
        client.lowest = max(client.lowest, command.lowest)
        client.applied = {sequence for sequence in client.applied if sequence >= client.lowest}
        client.kept = {sequence: size for sequence, size in client.kept.items() if sequence >= client.lowest}
        if self._is_first(client, command.sequence):
            client.applied.add(command.sequence)
            client.kept[command.sequence] = self._reply_bytes(command) + REPLY_OVERHEAD_BYTES
            self._free_space()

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

    def _recipient(self, command: Command) -> Any:
        return self._machine.side if command.kind in (STORE, STORE_SESSION) else self._machine

    def _reply_bytes(self, command: Command) -> int:
        recipient = self._recipient(command)
        result = recipient.apply(command.payload)
        try:
            return len(recipient.encode_result(result))
        except result_codec.UnsupportedResult as problem:  # the error message is cached instead
            return len(str(problem))

    def _is_first(self, client: _Client, sequence: int) -> bool:
        if sequence in client.applied or not client.lowest <= sequence < client.lowest + self._limits.window:
            return False
        if client.kept_bytes >= self._limits.session_reply_bytes and sequence > client.lowest:
            return False
        return self._is_agreed or self._kept_bytes < self._limits.reply_bytes
