"""Limits on a port's incoming TCP connections: their number, and the memory that each may use.

ZeroMQ reports connects and disconnects, and the descriptor on which each frame arrived, but it has three gaps. It
limits the size of a message part but not the number of parts, and buffers them all until the last arrives. It accepts
connections until the process runs out of descriptors, and then retries in a busy loop. And it keeps connections whose
key has been revoked. This module works around all three through the kernel: it reads how many bytes a connection has
received, and shuts connections down. Only Linux can do the first, and Windows can do neither.

A descriptor may have been reused by the time it is handled here, so the remote address is compared first. At worst,
another client has to reconnect.
"""

from __future__ import annotations

import math
import time
from collections.abc import Callable
from itertools import islice
from typing import Any

import zmq
from gevent import get_hub

from quorate.system import tcp
from quorate.system.processes import open_file_limit
from quorate.transport_zmq.refusal import FLOOD, PARTS, REVOKED, TOO_MANY_CONNECTIONS, UNFINISHED, UNKNOWN_KEY
from quorate.transport_zmq.statistics import Statistics

from .address import Address
from .allocated import Growth
from .security import user_of

LOOK_S = 0.1  # interval between checks for unfinished messages
SLEEPING_CHECK_S = 0.25  # the interval while the event loop sleeps
IDLE_CHECK_S = 1.0  # the interval while the process uses less CPU time than `IDLE_CPU_S`
IDLE_CPU_S = 0.005  # in this much CPU time, ZeroMQ reads at most about ten megabytes
SHARE = 10  # after a slow check, wait until the process has used this multiple of the check's CPU time
CONNECTIONS_PER_CHECK = 200  # connections per check, round robin; takes a few milliseconds
GRACE_CHECKS = 10  # how many checks a connection may stay over its limit while complete messages are queued
HEARTBEAT_BYTES_S = 200  # upper bound on heartbeat traffic per second, even encrypted
BACKLOG_BYTES = 16 * 1024 * 1024  # limit on a connection's queued complete messages; honest senders stay far below it
FEW_BYTES = 1024 * 1024  # unfinished messages that total less than this are never a problem
HELD_BYTES = 256 * 1024 * 1024  # limit on all unfinished messages; four times the limit on pending requests
PLAIN_BYTES = 2  # ZeroMQ's overhead on a small frame
CURVE_BYTES = 35  # the overhead with CURVE
LONG_BYTES = 7  # extra overhead on a frame longer than `SHORT_BYTES`
SHORT_BYTES = 255 - CURVE_BYTES
SPARE_BYTES = 256 * 1024  # for handshakes, heartbeats, and the overhead of encryption
FIRST_MESSAGE_BYTES = 64 * 1024  # enough for a handshake, heartbeats, and a credential or a hello
FILE_LIMIT_DIVISOR = 3  # each of the two ports may use a third of the file descriptors; the rest is for the disk


class InboundConnection:
    """The state of one incoming connection.

    Attributes:
        source: the remote address and port.
        key: the remote public key; None until a frame has arrived, empty without CURVE.
        has_brought: whether a complete message has arrived since the last check.
        bytes: bytes received up to that check.
        looked_s: the time of that check.
        looks: the number of checks at which the connection was over its limit.
        taken: wire size of all the messages read from the connection.
        unfinished: size of an unfinished message at the last check.
    """

    __slots__ = ("bytes", "has_brought", "key", "looked_s", "looks", "source", "taken", "unfinished")

    def __init__(self, source: Any) -> None:
        self.source = source
        self.key: str | None = None
        self.has_brought = False
        self.bytes = 0
        self.looked_s = time.monotonic()
        self.looks = 0
        self.taken = 0
        self.unfinished = 0


class Inbound:
    """The incoming connections of one socket.

    Args:
        statistics: counts closed connections, by reason.
        connections: the maximum number; lowered if the open file limit requires it. At the limit, the oldest connection
            that has sent nothing is closed, or the newest connection if all have sent something.
        message_bytes: maximum size of an unfinished message with all its parts.
        some_wait: returns whether complete messages are waiting to be read.
        encrypted: whether CURVE adds to the size of frames.
        silence_ms: a connection that sends nothing for this long, not even heartbeats, is closed.
        first_message_s: if finite, a connection is closed unless its first message is small and arrives in this time.
    """

    def __init__(
        self,
        statistics: Statistics,
        connections: int,
        message_bytes: int,
        some_wait: Callable[[], bool],
        encrypted: bool = False,
        silence_ms: float = math.inf,
        first_message_s: float = math.inf,
    ) -> None:
        self._first_message_s = first_message_s
        self._has_queued_messages = some_wait
        self._silence_ms = silence_ms
        self._statistics = statistics
        files = open_file_limit()
        self._max_connections = connections if files is None else min(connections, files // FILE_LIMIT_DIVISOR)
        self._message_bytes = message_bytes + SPARE_BYTES
        self._overhead_bytes = CURVE_BYTES if encrypted else PLAIN_BYTES
        self._connections: dict[int, InboundConnection] = {}  # by descriptor; the next one to check comes first
        self._silent: dict[int, float] = {}  # when the connections that have sent nothing yet began, oldest first
        self._unfinished = 0  # bytes of unfinished messages on all connections
        self._growth = Growth(statistics)
        self._looked_s = 0.0  # when connections were last checked
        self._due_s = 0.0  # the process CPU time at which the next check is due
        self._timer = DeferrableTimer(LOOK_S, max(LOOK_S, SLEEPING_CHECK_S), self._look)

    def __len__(self) -> int:
        return len(self._connections)

    def accept(self, descriptor: int) -> None:
        """Add a new connection; if there are too many, close one."""
        source = tcp.peer_of(descriptor)
        known = self._connections.get(descriptor)
        if source is None or (known is not None and known.source == source):
            return  # already disconnected, or its first frame was read before the accept event
        self.forget(descriptor)
        self._connections[descriptor] = InboundConnection(source)
        self._silent[descriptor] = time.monotonic()
        if len(self._connections) > self._max_connections:
            self._cut(next(iter(self._silent)), TOO_MANY_CONNECTIONS, f"there are {self._max_connections} already")
        if tcp.reports_progress() or self._first_message_s < math.inf:
            self._timer.start()

    def forget(self, descriptor: int) -> None:
        """Remove a connection that has ended."""
        connection = self._connections.pop(descriptor, None)
        self._silent.pop(descriptor, None)
        if connection is not None:
            self._unfinished -= connection.unfinished

    def count(self, frame: zmq.Frame) -> None:
        """Record a received frame in its connection's counters. Runs for every frame, so it must be fast."""
        descriptor = descriptor_of(frame)
        connection = self._connections.get(descriptor)
        if connection is None and descriptor >= 0:
            self.accept(descriptor)
            connection = self._connections.get(descriptor)
        if connection is not None:
            connection.has_brought = True
            size = len(frame)
            connection.taken += size + self._overhead_bytes + (LONG_BYTES if size > SHORT_BYTES else 0)
            if connection.key is None:
                connection.key = user_of(frame)
                self._silent.pop(descriptor, None)

    def refuse_parts(self, frame: zmq.Frame) -> None:
        """Close a connection that sent a multipart message, which no member or client does."""
        descriptor = descriptor_of(frame)
        if descriptor in self._connections:
            self._cut(descriptor, PARTS, "")
        else:
            self._statistics.refuse(PARTS, "", "a closed connection")

    def cut(self, descriptor: int, reason: str, detail: str) -> bool:
        """Close the connection on a descriptor; return False if there is none."""
        if descriptor not in self._connections:
            return False
        self._cut(descriptor, reason, detail)
        return True

    def keys_changed(self, is_good: Callable[[str], bool]) -> None:
        """Close connections whose key fails `is_good`, and those with no known key yet, which must reauthenticate."""
        for descriptor, connection in list(self._connections.items()):
            if connection.key is None:
                self._end(descriptor)
            elif not is_good(connection.key):
                self._cut(descriptor, REVOKED, connection.key)

    def close(self) -> None:
        """Stop the periodic connection checks; call this before closing the socket."""
        self._timer.stop()
        self._connections.clear()
        self._silent.clear()

    def _look(self) -> None:
        """Close connections that never finish a message, or that send faster than this process reads."""
        now_s, begun_s = time.monotonic(), time.process_time()
        if begun_s < self._due_s and now_s - self._looked_s < IDLE_CHECK_S:
            return
        self._looked_s = now_s
        none_waits = not self._has_queued_messages()
        if none_waits:
            self._end_overdue(now_s)
        for descriptor, connection in list(islice(self._connections.items(), CONNECTIONS_PER_CHECK)):
            self._connections[descriptor] = self._connections.pop(descriptor)
            progress = tcp.progress_of(descriptor)
            if progress is None:
                continue
            if progress.silent_ms > self._silence_ms:
                self._end(descriptor)  # the remote process is hung; the kernel handles network failures
                continue
            sent = progress.read_bytes
            if (
                none_waits
                and sent > FIRST_MESSAGE_BYTES
                and connection.key is None
                and self._first_message_s < math.inf
            ):
                self._cut(descriptor, UNKNOWN_KEY, f"{sent:,} bytes without a credential")
                continue
            if none_waits:
                connection.taken = sent  # reset, discounting past heartbeats
            # Heartbeats are not part of an unfinished message.
            heartbeats = int(HEARTBEAT_BYTES_S * (now_s - connection.looked_s))
            connection.bytes = min(sent, connection.bytes + heartbeats)
            connection.looked_s = now_s
            unfinished = 0 if connection.has_brought else sent - connection.bytes
            self._unfinished += unfinished - connection.unfinished
            connection.unfinished = unfinished
            if connection.has_brought and sent - connection.taken > self._message_bytes + BACKLOG_BYTES:
                self._cut(descriptor, FLOOD, f"{sent - connection.taken:,} bytes wait to be read")
            elif connection.has_brought:
                connection.has_brought, connection.bytes, connection.looks = False, sent, 0
            elif sent - connection.bytes > self._message_bytes:
                connection.looks += 1
                if none_waits or connection.looks > GRACE_CHECKS:
                    self._cut(descriptor, PARTS, f"{sent - connection.bytes:,} bytes of an unfinished message")
        self._enforce_memory_limit()
        ended_s = time.process_time()
        self._due_s = ended_s + max(IDLE_CPU_S, SHARE * (ended_s - begun_s))
        if not self._connections:
            self._timer.stop()

    def _end_overdue(self, now_s: float) -> None:
        """Close connections whose first message is late. This is not logged: an idle client simply reconnects."""
        for descriptor, began_s in list(islice(self._silent.items(), CONNECTIONS_PER_CHECK)):
            if now_s - began_s <= self._first_message_s:
                break
            self._end(descriptor)

    def _enforce_memory_limit(self) -> None:
        """If unfinished messages use too much memory, close the connections with the largest such messages."""
        if self._unfinished < FEW_BYTES:
            self._growth.restart()
        elif (grown := self._growth.unexplained_bytes()) > HELD_BYTES:
            for descriptor in sorted(
                self._connections, key=lambda each: self._connections[each].unfinished, reverse=True
            ):
                if self._unfinished < FEW_BYTES:
                    break
                detail = f"{self._connections[descriptor].unfinished:,} bytes; this process has grown by {grown:,}"
                self._cut(descriptor, UNFINISHED, detail)

    def _cut(self, descriptor: int, reason: str, detail: str) -> None:
        source = self._connections[descriptor].source
        self._statistics.refuse(reason, detail, str(Address(*source[:2])))
        self._end(descriptor)

    def _end(self, descriptor: int) -> None:
        source = self._connections[descriptor].source
        self.forget(descriptor)
        tcp.end(descriptor, source)


def descriptor_of(frame: zmq.Frame) -> int:
    """Return the descriptor on which a frame arrived, or -1: old ZMTP versions do not report it."""
    try:
        return int(frame.get(zmq.SRCFD))
    except zmq.ZMQError:
        return -1


class DeferrableTimer:
    """Calls a function periodically, but wakes an idle event loop only after `max_s`.

    Args:
        least_s: the minimum interval between calls. This interval does not wake a sleeping loop.
        max_s: the longest that the loop may sleep before the timer wakes it.
        on_time: the callback; must not block or raise.
    """

    def __init__(self, least_s: float, max_s: float, on_time: Callable[[], None]) -> None:
        self._least_s = least_s
        self._max_s = max_s
        self._on_time = on_time
        self._due_s = 0.0
        self._watcher: Any = None  # runs before the loop waits
        self._timer: Any = None

    def start(self) -> None:
        """Start the timer, unless it is running."""
        if self._watcher is None:
            loop = get_hub().loop
            self._due_s = time.monotonic() + self._least_s
            self._watcher = loop.prepare(ref=False)
            self._watcher.start(self._look)
            self._timer = loop.timer(self._max_s, self._max_s, ref=False)
            self._timer.start(self._look, update=True)

    def stop(self) -> None:
        """Stop the timer if it is running."""
        if self._watcher is not None:
            for watcher in (self._watcher, self._timer):
                watcher.stop()
                watcher.close()
            self._watcher = self._timer = None

    def _look(self) -> None:
        now_s = time.monotonic()
        if now_s >= self._due_s:
            self._due_s = now_s + self._least_s
            self._timer.again(self._look, update=True)
            self._on_time()
