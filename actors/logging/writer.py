"""Writes the log in a separate thread, so that logging never blocks, even on an unread pipe or a stalled disk."""

from __future__ import annotations

import os
import threading
import time
from dataclasses import dataclass
from datetime import datetime
from itertools import takewhile
from queue import Empty, SimpleQueue
from typing import Any

from quorate.system.loops import wait_to_write

from .line import Format, Line

MAX_LINES = 5000  # queue capacity; further lines are dropped and counted
BATCH_BYTES = 64 * 1024

SHOWN = 3  # the number of identical lines written before summarizing starts
PROBLEM_LEVELS = ("WARNING", "ERROR", "CRITICAL")  # at these levels only the first line is written
AFTER_S = (10.0, 60.0, 600.0, 3600.0)  # intervals between summaries while a line keeps repeating
FORGET_AFTER_S = 60.0  # a line that has not recurred for this long is written immediately again
MAX_KNOWN = 1000  # distinct lines tracked


class _Gap:
    """Marks the position of dropped lines in the queue."""

    def __init__(self) -> None:
        self.lines = 0


class _Sum:
    """A queue item that makes the writer thread flush all summaries of repeated lines."""


class _End(_Sum):
    """A queue item that stops the writer thread."""


class Writer:
    """Writes log lines to a file descriptor, which it never closes. `node` labels the writer's own messages."""

    def __init__(self, descriptor: int, format: Format, node: str) -> None:
        self._descriptor = descriptor
        self._format = format
        self._node = node
        self._queue: SimpleQueue[Any] = SimpleQueue()  # `put` never blocks
        self._repeats = Repeats()
        self._lock = threading.Lock()  # guards `_gap`; held briefly, and only while lines are dropped
        self._gap: _Gap | None = None
        self._unwritten = 0  # lines lost to write errors
        self._is_torn = False  # whether the last line was only partly written
        self._thread = threading.Thread(target=self._run, name="log", daemon=True)
        self._thread.start()

    def put(self, line: Line) -> None:
        """Queue a line, or drop it if the queue is full."""
        if self._queue.qsize() < MAX_LINES:
            self._queue.put(line)
            return
        with self._lock:
            if self._gap is None:
                self._gap = _Gap()
                self._queue.put(self._gap)
            self._gap.lines += 1

    def flush_summaries(self) -> None:
        """Flush the summaries of repeated lines before the next line."""
        self._queue.put(_Sum())

    def close(self, timeout_s: float) -> bool:
        """Flush and stop; return whether that finished in time. Do not call `put` afterwards."""
        self._queue.put(_End())
        self._thread.join(timeout_s)
        return not self._thread.is_alive()

    # Called in the writer thread

    def _run(self) -> None:
        is_over = False
        while not is_over:
            items = self._next_items()
            is_over = any(isinstance(item, _End) for item in items)
            lines = [line for item in items for line in self._lines(item)]
            if lines:
                self._write(lines)

    def _next_items(self) -> list[Any]:
        """Wait until items are queued or a summary of repeated lines is due."""
        due_s = self._repeats.due_s
        try:
            items = [self._queue.get(timeout=None if due_s is None else max(0.0, due_s - time.monotonic()))]
        except Empty:
            return [None]
        size = 0
        while size < BATCH_BYTES and not self._queue.empty():
            item = self._queue.get()
            size += len(item.message) if isinstance(item, Line) else 0
            items.append(item)
        return items

    def _lines(self, item: Any) -> list[Line]:
        now_s = time.monotonic()
        if isinstance(item, _Sum):
            return _at_once(self._repeats.sums(now_s, all=True))
        lines = _at_once(self._repeats.sums(now_s))
        if isinstance(item, Line) and self._repeats.admit(item, now_s):
            lines.append(item)
        elif isinstance(item, _Gap):
            with self._lock:
                self._gap = None
            lines.append(self._missing(item.lines, "the log's reader or disk was too slow"))
        return lines

    def _missing(self, count: int, why: str) -> Line:
        lost = "a line is missing" if count == 1 else f"{count:,} lines are missing"
        return Line(_now(), "WARNING", f"{lost} here: {why}", {"node": self._node, "lost": count})

    def _text(self, line: Line) -> str:
        try:
            return self._format(line)
        except Exception as error:  # fields can be arbitrary objects, which may raise anything
            return self._format(line._replace(fields={"node": self._node, "unprintable": type(error).__name__}))

    def _write(self, lines: list[Line]) -> None:
        """Write lines. Lines that cannot be written are dropped, and a later line reports the count."""
        if self._unwritten:
            missing = self._missing(self._unwritten, "the log's disk was full, or its pipe was closed")
            if self._put([missing]):
                self._unwritten += len(lines)
                return
        self._unwritten = self._put(lines)

    def _put(self, lines: list[Line]) -> int:
        """Write lines, and return how many of them were not written."""
        text = "".join([f"{self._text(line)}\n" for line in lines])
        left = memoryview(("\n" * self._is_torn + text).encode("utf-8", "backslashreplace"))
        while left:
            try:
                written = os.write(self._descriptor, left)
            except BlockingIOError:  # another process has made the same pipe or terminal non-blocking
                wait_to_write(self._descriptor)
            except OSError:  # the reader is gone or the disk is full; the error cannot be logged yet
                return min(len(lines), bytes(left).count(b"\n"))
            else:
                self._is_torn = left[written - 1] != ord("\n")
                left = left[written:]
        return 0


def _at_once(sums: list[Line]) -> list[Line]:
    """Stamp summaries of repeated lines with the current time, so that the log stays in order."""
    return [line._replace(time=_now()) for line in sums]


def _now() -> datetime:
    return datetime.now().astimezone()


# Summarizes repeated lines, so that one problem cannot flood the log.


@dataclass
class _Known:
    since_s: float  # time of the last summary, or of the first line
    last_s: float
    shown: int
    newest: Line
    more: int = 0  # repeats since the last summary


class Repeats:
    """Suppresses repeated log lines: those with the same level, message and exception."""

    def __init__(self) -> None:
        # One dict per interval in `AFTER_S`, each ordered by due time.
        self._known: tuple[dict[tuple[str, str, str], _Known], ...] = tuple({} for _ in AFTER_S)

    def admit(self, line: Line, now_s: float) -> bool:
        """Return whether to write a line now; a suppressed line is later summarized by `sums`."""
        key = (line.level, line.message, line.exception)
        known = next((part[key] for part in self._known if key in part), None)
        if known is None:
            if sum(map(len, self._known)) < MAX_KNOWN:
                self._known[0][key] = _Known(now_s, now_s, 1, line)
            return True
        silent_s = now_s - known.last_s
        known.last_s = now_s
        if silent_s >= FORGET_AFTER_S or known.shown < (1 if line.level in PROBLEM_LEVELS else SHOWN):
            known.shown += 1
            return True
        known.more += 1
        known.newest = line
        return False

    def sums(self, now_s: float, all: bool = False) -> list[Line]:
        """Return summaries of the suppressed log lines: those that are due, or all pending ones."""
        told = []
        for stage in reversed(range(len(AFTER_S))):  # in reverse, so that no line is visited twice
            part = self._known[stage]
            later = self._known[min(stage + 1, len(AFTER_S) - 1)]
            due = takewhile(lambda each: all or now_s - each[1].since_s >= AFTER_S[stage], part.items())  # noqa: B023
            for key, known in list(due):
                del part[key]
                if known.more:
                    told.append(_sum(known, now_s))
                if known.more or (stage == 0 and known.newest.level in PROBLEM_LEVELS):
                    later[key] = _Known(now_s, known.last_s, known.shown, known.newest)
        return told

    @property
    def due_s(self) -> float | None:
        """The time, on the caller's clock, when the next summary may be due; None if no lines are tracked."""
        parts = zip(self._known, AFTER_S, strict=True)
        return min((next(iter(part.values())).since_s + after_s for part, after_s in parts if part), default=None)


def _sum(known: _Known, now_s: float) -> Line:
    newest = known.newest
    times = "once more" if known.more == 1 else f"{known.more:,} more times"
    text = f"{newest.message} [{times} in {max(1, round(now_s - known.since_s))} s]"
    return newest._replace(message=text, fields={**newest.fields, "repeated": known.more})
