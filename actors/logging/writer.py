"""Writes the log in a separate thread, so that logging never blocks, even on an unread pipe or a stalled disk."""

from __future__ import annotations

import os
import select
import threading
import time
from datetime import datetime
from queue import Empty, SimpleQueue
from typing import Any

from .line import Format, Line
from .repeats import Repeats

MAX_LINES = 5000  # queue capacity; further lines are dropped and counted
BATCH_BYTES = 64 * 1024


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
                select.select((), (self._descriptor,), ())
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
