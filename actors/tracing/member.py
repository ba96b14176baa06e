"""The spans of one member: its traced commands, elections and snapshots.

At the leader, a traced command is a "propose" span, which ends with the reply. Each tracing follower adds a "replicate"
child span, from the entry's arrival until it is applied. Both spans have two children: "sync", from the start of the
write until it is durable, and "apply".

One write holds the entries of many commands, so many traces share a sync. Each trace gets its own "sync" span, with
links to the other commands.

The core knows nothing of tracing: wrappers around its ports report the entries that it handles (`ports.py`). Traced
entries are kept in a dict, so an untraced entry costs one lookup.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from typing import Any

from quorate.actors.log import logger
from quorate.actors.machine import is_store
from quorate.actors.text import one_line
from quorate.raft.driver.requests import Propose
from quorate.raft.entries import Entry
from quorate.raft.events.observer import (
    INFO,
    CampaignBegun,
    CampaignLost,
    CampaignWon,
    DownloadBegun,
    DownloadRefused,
    RoleChanged,
    SnapshotInstalled,
)
from quorate.raft.machines import session_commands as sessions
from quorate.raft.machines.capabilities import Capabilities
from quorate.raft.messages import Append, Message

from .context import TraceContext
from .names import COMMAND, UNKNOWN, store_operation
from .spans import CONSUMER, SERVER, Attributes, Span, Spans

MAX_OPEN = 1024  # traced entries in flight; beyond this, a follower drops the oldest and a leader starts no more
MAX_LINKS = 16  # per span

MAX_NAME_LENGTH = 100

_OF_CLUSTER = {
    sessions.REGISTER: "open session",
    sessions.OPEN: "open session",
    sessions.CLOSE: "close session",
    sessions.TOKENS: "tokens",
    sessions.QUOTA: "set quota",
}


class _Command:
    """A traced command at this member.

    Attributes:
        span: its top-level span at this member.
        data: the command, matched to its entry by object identity; None at a follower.
        index, term: the position of its log entry; 0 until it has an entry.
    """

    __slots__ = ("data", "index", "span", "term")

    def __init__(self, span: Span, data: bytes | None, index: int = 0, term: int = 0) -> None:
        self.span = span
        self.data = data
        self.index = index
        self.term = term


class MemberTracing:
    """Creates a node's tracing spans, from one start until the node stops. Also an `Observer`.

    Args:
        sampling: the sampling rate, from 0 to 1, for commands that the client does not trace.
        machine: the user's state machine, which names its commands; None for a witness.

    Attributes:
        entries: the traced commands that have a log entry, by index.
    """

    level = INFO

    def __init__(self, spans: Spans, sampling: float, machine: object = None) -> None:
        self.entries: dict[int, _Command] = {}
        self._spans = spans
        self._draw = spans.random.random
        self._sampling = sampling
        self._machine = machine
        self._proposed: dict[int, _Command] = {}  # commands without an entry yet, by the `id` of their data
        self._writes: deque[tuple[int, list[Span]]] = deque()  # (write number, spans) of writes in flight
        self._applied_index = 0  # index of the last traced entry that was applied
        self._election: Span | None = None
        self._snapshot: Span | None = None
        self._download: Span | None = None

    # At the leader

    def draw(self, numbers: Iterable[int]) -> set[int]:
        """Randomly choose which commands to trace, including commands that their clients do not trace."""
        draw, sampling = self._draw, self._sampling
        return {number for number in numbers if draw() < sampling}

    def propose(self, message: Propose, parent: TraceContext | None) -> None:
        """Trace a proposal if its client traces it, or if it is sampled."""
        if parent is not None or self._draw() < self._sampling:
            self.trace(message, parent)

    def trace(self, message: Propose, parent: TraceContext | None) -> None:
        """Trace a proposal that is about to reach the node.

        Args:
            message: the proposal; its `reply` is wrapped to end the span.
            parent: the client's span; None if the client does not trace this command.
        """
        if len(self.entries) + len(self._proposed) >= MAX_OPEN:
            return
        about: Attributes = {COMMAND: command_name(self._machine, message.data)}
        command = _Command(self._spans.begin("propose", parent, about, kind=SERVER), message.data)
        self._proposed[id(message.data)] = command
        message.reply = partial(self._on_reply, command, message.reply)

    def _on_reply(
        self, command: _Command, reply: Callable[[Exception | None, Any], None], error: Exception | None, result: Any
    ) -> None:
        if self._proposed.get(id(command.data)) is command:
            del self._proposed[id(command.data)]
        if self.entries.get(command.index) is command:
            del self.entries[command.index]
        if error is not None:
            command.span.attributes["error.type"] = type(error).__name__
        command.span.end()
        reply(error, result)

    def contexts(self, messages: Sequence[Message]) -> list[tuple[int, int, TraceContext]]:
        """Return (index, term, span) for each traced entry in the messages to a follower."""
        if not (self._proposed or self.entries):
            return []
        appended = [message.entries for message in messages if type(message) is Append and message.entries]
        commands = [command for entries in appended for command in self._traced(entries)]
        return [(command.index, command.term, command.span.context) for command in commands]

    # At a follower

    def follow(self, index: int, term: int, parent: TraceContext) -> None:
        """Trace an entry that is about to arrive from the leader, as a child of the leader's span."""
        known = self.entries.get(index)
        if index <= self._applied_index or (known is not None and known.term >= term):
            return  # a retransmission
        if known is not None:
            self._give_up(known)
        elif len(self.entries) >= MAX_OPEN:
            self._give_up(next(iter(self.entries.values())))
        span = self._spans.begin("replicate", parent, {"quorate.index": index, "quorate.term": term}, kind=CONSUMER)
        self.entries[index] = _Command(span, None, index, term)

    def _give_up(self, command: _Command) -> None:
        """Stop tracing an entry that this member will not apply: it was overwritten, or a snapshot covers it."""
        del self.entries[command.index]
        if command.data is None:  # otherwise the reply ends the span
            command.span.attributes["quorate.applied"] = False
            command.span.end()

    # At every member

    def write_begins(self, number: int, entries: Sequence[Entry]) -> None:
        """Start the tracing spans for a write to stable storage."""
        commands = self._traced(entries) if self._proposed or self.entries else []
        if commands:
            contexts = [command.span.context for command in commands]
            spans = []
            for context in contexts:
                others = [other for other in contexts[: MAX_LINKS + 1] if other is not context][:MAX_LINKS]
                about: Attributes = {"quorate.write": number, "quorate.entries": len(entries)}
                spans.append(self._spans.begin("sync", context, about, others))
            self._writes.append((number, spans))

    def write_ends(self, number: int) -> None:
        """End the spans of all writes up to `number`, which are now durable."""
        writes = self._writes
        while writes and writes[0][0] <= number:
            for span in writes.popleft()[1]:
                span.end()

    def apply(self, entry: Entry, apply: Callable[[Entry], Any]) -> Any:
        """Apply a traced entry (its index must be in `entries`), and return the result."""
        command = self.entries[entry.index]
        if command.term != entry.term:
            self._give_up(command)
            return apply(entry)
        self._applied_index = entry.index
        attributes = command.span.attributes
        if command.data is None and self._machine is not None:  # a follower's span began before the entry arrived
            attributes[COMMAND] = command_name(self._machine, entry.data)
        span = self._spans.begin(
            "apply", command.span.context, {COMMAND: attributes[COMMAND]} if COMMAND in attributes else {}
        )
        try:
            with logger.contextualize(trace_id=f"{span.context.trace_id:032x}"):  # tags the state machine's log lines
                return apply(entry)
        finally:
            span.end()
            if command.data is None:
                del self.entries[entry.index]
                command.span.end()

    def snapshot_begins(self, index: int) -> None:
        self._snapshot = self._spans.begin("snapshot", None, {"quorate.index": index})

    def snapshot_ends(self) -> None:
        if self._snapshot is not None:
            self._snapshot.end()
            self._snapshot = None

    def trace_id(self, event: object) -> str:
        """Return the id of the open trace that an event belongs to, for log lines; empty if there is none."""
        span = None
        if isinstance(event, (CampaignBegun, CampaignWon, CampaignLost, RoleChanged)):
            span = self._election
        elif isinstance(event, (DownloadBegun, DownloadRefused, SnapshotInstalled)):
            span = self._download
        return "" if span is None else f"{span.context.trace_id:032x}"

    def observe(self, event: object) -> None:
        """Trace elections in which this member is a candidate, and snapshots from a leader."""
        if isinstance(event, CampaignBegun):
            if self._election is None:
                self._election = self._spans.begin("election")
            self._election.note(event.kind, {"quorate.term": event.term})
        elif isinstance(event, (CampaignWon, CampaignLost)):
            if self._election is not None:
                why = "won" if isinstance(event, CampaignWon) else event.reason
                self._election.attributes.update({"quorate.term": event.term, "quorate.outcome": why})
                self._election.end()
                self._election = None
        elif isinstance(event, DownloadBegun):
            self._end_download("given up")
            self._download = self._spans.begin("install snapshot", None, {"quorate.index": event.index})
            self._download.attributes["quorate.leader"] = event.leader
        elif isinstance(event, DownloadRefused):
            self._end_download("refused")
        elif isinstance(event, SnapshotInstalled):
            self._end_download("installed")
            for command in [command for index, command in self.entries.items() if index <= event.index]:
                self._give_up(command)

    def _end_download(self, outcome: str) -> None:
        if self._download is not None:
            self._download.attributes["quorate.outcome"] = outcome
            self._download.end()
            self._download = None

    def _traced(self, entries: Sequence[Entry]) -> list[_Command]:
        proposed = self._proposed
        if proposed:
            for entry in entries:
                command = proposed.pop(id(entry.data), None)
                if command is not None:
                    command.index, command.term = entry.index, entry.term
                    command.span.attributes.update({"quorate.index": entry.index, "quorate.term": entry.term})
                    self.entries[entry.index] = command
        if not (self.entries and entries):
            return []
        first = entries[0].index
        return [
            command
            for index, command in self.entries.items()
            if 0 <= index - first < len(entries) and entries[index - first].term == command.term
        ]


def command_name(machine: object, data: bytes) -> str:
    """Return the name of the command in a proposal or an entry, which may be malformed."""
    try:
        if data[0] in _OF_CLUSTER:
            return _OF_CLUSTER[data[0]]
        command = sessions.decode(data)
        if command.kind in (sessions.PLAIN, sessions.SESSION):
            if name_of := Capabilities(machine).command_name:
                return one_line(str(name_of(command.payload))[:MAX_NAME_LENGTH]) or UNKNOWN
            if not is_store(machine):
                return UNKNOWN
        elif data[:1] not in sessions.STORE_KINDS:
            return UNKNOWN
        return store_operation(command.payload)
    except Exception:  # a user's method may raise anything, and its message may quote the command
        return UNKNOWN
