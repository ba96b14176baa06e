"""Wraps a user's state machine to log slow calls, and to annotate exceptions with the command that caused them.

Only the names of commands are shown, never their content.
"""

from __future__ import annotations

import time
from collections.abc import Iterable
from functools import partial

from quorate.actors.debugging.loop_watch import if_code_was_slow
from quorate.actors.errors import SchemaDiffers
from quorate.actors.log import logger
from quorate.actors.runtime.disposal import dispose
from quorate.actors.storage.skipped import receipt
from quorate.raft.driver.ports import MachineWrapper
from quorate.raft.entries import Entry
from quorate.raft.machines.capabilities import Capabilities
from quorate.raft.machines.kv import tables_of
from quorate.raft.machines.protocols import StateMachine
from quorate.raft.machines.session_commands import (
    HEADER_BYTES,
    PLAIN,
    STORE_KINDS,
    WHOLE_STATE_KINDS,
    MalformedCommand,
    decode,
    numbers_in,
)
from quorate.raft.machines.session_table import Reply
from quorate.raft.machines.sessions import SessionMachine, SnapshotSessionMachine

SLOW_COMMAND_S = 0.05
SLOW_SNAPSHOT_S = 0.25  # a quarter of the usual election timeout
REPORT_INTERVAL_S = 10.0  # each kind of slow call is logged at most once per interval
MAX_KINDS = 100
MAX_CHARACTERS = 100  # maximum length of a command name


class MachineGuard(MachineWrapper):
    """Wraps a node's state machine, to annotate its exceptions and to log slow calls.

    Args:
        machine: the user's state machine.
        sessions: the same machine wrapped in client sessions; calls are forwarded to it.

    Attributes:
        receipt: identifies the command that raised, if it can be skipped; see `actors.storage.skipped`.
    """

    def __init__(self, node: str, machine: StateMachine, sessions: SessionMachine) -> None:
        super().__init__(sessions)
        self.receipt = ""
        self.apply_puts = sessions.apply_puts  # runs none of the user's code
        self._node = node
        self._can = Capabilities(machine)
        self._sessions = sessions
        self._store = machine if sessions.side is None else sessions.side.store
        # The node keeps running while a typed machine works on its whole state. `LoopWatch` reports a slow slice.
        self._is_sliced = sessions.typed is not None
        self._reported: dict[str, tuple[float, int]] = {}  # by kind: when last logged, and the count since
        if isinstance(sessions, SnapshotSessionMachine):
            self.snapshot = partial(self._snapshot, sessions)
            self.restore = partial(self._restore, sessions)

    @property
    def name(self) -> str:
        """The machine's declared name, or else its class name."""
        return self._can.display_name[:MAX_CHARACTERS]

    def apply(self, entry: Entry) -> Reply:
        """Apply an entry; an exception gets a note that names the command."""
        began_s = time.perf_counter()
        try:
            reply = self._sessions.apply(entry)
        except Exception as error:
            error.add_note(f"{self._named(entry)}entry {entry.index}")
            is_command = _command_in(entry.data) is not None or entry.data[:1] in STORE_KINDS
            if is_command and not (self._sessions.has_failed_in_time or isinstance(error, SchemaDiffers)):
                self.receipt = receipt(self._node, entry)
            raise
        lasted_s = time.perf_counter() - began_s
        if lasted_s > SLOW_COMMAND_S and not (self._is_sliced and entry.data[:1] in WHOLE_STATE_KINDS):
            kind = f"apply {self._named(entry)}".rstrip(" ,")
            report = partial(self._report, kind, lasted_s, f", at entry {entry.index}")
            if_code_was_slow(lasted_s, SLOW_COMMAND_S, report)
        return reply

    def _snapshot(self, sessions: SnapshotSessionMachine) -> Iterable[bytes]:
        began_s = time.perf_counter()
        content = sessions.snapshot()
        lasted_s = time.perf_counter() - began_s
        if lasted_s > SLOW_SNAPSHOT_S and not self._is_sliced:
            if_code_was_slow(lasted_s, SLOW_SNAPSHOT_S, partial(self._report, "snapshot", lasted_s, ""))
        return content

    def _restore(self, sessions: SnapshotSessionMachine, chunks: Iterable[bytes]) -> None:
        replaced = tables_of(self._store)
        try:
            sessions.restore(chunks)
        except Exception as error:
            error.add_note("restoring a snapshot")
            raise
        dispose(replaced)

    def _named(self, entry: Entry) -> str:
        """Return the command's name plus a comma for use in messages, if the state machine names its commands."""
        if entry.data[:1] in STORE_KINDS:
            return "a command of the key-value store, "
        name_of = self._can.command_name
        if name_of is None:
            return ""
        try:
            command = _command_in(entry.data)
            name = "" if command is None else str(name_of(command))[:MAX_CHARACTERS]
        except Exception as error:
            return f"command without a name ({type(error).__name__}), "
        return f"command {name}, " if name else ""

    def _report(self, kind: str, lasted_s: float, where: str) -> None:
        """Log a slow call, unless one of the same kind was logged recently."""
        now_s = time.monotonic()
        last_s, more = self._reported.get(kind, (now_s - REPORT_INTERVAL_S, 0))
        if now_s - last_s < REPORT_INTERVAL_S:
            self._reported[kind] = (last_s, more + 1)
            return
        if len(self._reported) > MAX_KINDS:
            self._reported.clear()
        self._reported[kind] = (now_s, 0)
        again = f", and {more:,} times before that" if more else ""
        logger.bind(lasted_ms=round(lasted_s * 1000)).warning(
            "{} of node {} was slow: {} took {} ms{}{}; the node did nothing else meanwhile",
            self.name,
            self._node,
            kind,
            round(lasted_s * 1000),
            where,
            again,
        )


def _command_in(data: bytes) -> bytes | None:
    """Return the user's command in an entry; None if the entry only manages sessions."""
    if numbers_in(data) is not None:
        return data[HEADER_BYTES:]
    try:
        decoded = decode(data)
    except MalformedCommand:
        return None
    return decoded.payload if decoded.kind == PLAIN else None
