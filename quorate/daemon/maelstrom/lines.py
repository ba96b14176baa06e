"""Reads lines from stdin, and writes lines to stdout, without blocking the loop."""

from __future__ import annotations

import os
from collections import deque
from collections.abc import Iterator

import gevent
from gevent.event import Event
from gevent.os import make_nonblocking, nb_read, nb_write

from actors.log import logger

READ_BYTES = 64 * 1024


class Lines:
    """Reads lines from one file descriptor and writes lines to another; both may be pipes, sockets or terminals.

    Args:
        longest_bytes: maximum length of a line that is read; longer ones are dropped, with rate-limited logging.
        waiting_bytes: maximum size of the write queue; further lines are dropped, as a network would drop them.

    Attributes:
        dropped: number of dropped lines, in both directions.
    """

    def __init__(self, incoming: int, outgoing: int, longest_bytes: int, waiting_bytes: int) -> None:
        self.dropped = 0
        self._incoming = incoming
        self._outgoing = outgoing
        self._max_line_bytes = longest_bytes
        self._waiting_bytes = waiting_bytes
        self._waiting: deque[bytes] = deque()
        self._size = 0
        self._closing = False
        self._some = Event()
        make_nonblocking(incoming)
        make_nonblocking(outgoing)
        self._writer = gevent.spawn(self._write_all)

    def read(self) -> Iterator[bytes]:
        """Yield lines, without newlines, until EOF."""
        rest = bytearray()
        skips = False  # whether the next data belongs to a line that was too long
        while data := nb_read(self._incoming, READ_BYTES):
            *ends, beginning = data.split(b"\n")
            for end in ends:
                line = bytes(rest + end)
                rest.clear()
                if skips or len(line) > self._max_line_bytes:
                    self._drop(f"a line of more than {self._max_line_bytes} bytes")
                    skips = False
                elif line:
                    yield line
            rest += beginning
            if len(rest) > self._max_line_bytes:
                rest.clear()
                skips = True

    def write(self, line: bytes) -> None:
        """Queue a newline-terminated line for writing."""
        if self._waiting and self._size + len(line) > self._waiting_bytes:
            self._drop("a line because Maelstrom is not reading stdout")
            return
        self._waiting.append(line)
        self._size += len(line)
        self._some.set()

    def close(self, timeout_s: float) -> None:
        """Flush queued lines, up to the timeout, and make the descriptors blocking again."""
        self._closing = True
        self._some.set()
        self._writer.join(timeout_s)
        self._writer.kill()
        os.set_blocking(self._incoming, True)
        os.set_blocking(self._outgoing, True)

    def _write_all(self) -> None:
        try:
            while self._waiting or not self._closing:
                self._some.wait()
                self._some.clear()
                while self._waiting:
                    self._write_line(self._waiting[0])
                    self._size -= len(self._waiting.popleft())
        except OSError as error:  # the reader is gone, so the input will end soon, too
            logger.warning("cannot write to stdout: {}", error.strerror or error)

    def _write_line(self, line: bytes) -> None:
        left = memoryview(line)
        while left:
            left = left[nb_write(self._outgoing, left) :]

    def _drop(self, what: str) -> None:
        self.dropped += 1
        if self.dropped & (self.dropped - 1) == 0:  # log only at powers of two
            logger.warning("dropped {} ({} lines so far)", what, self.dropped)
