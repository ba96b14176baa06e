"""Fragments and reassembles bodies that do not fit in a datagram, one body at a time.

Each part begins with the body's number, the part's number and the part count. The receiver acknowledges each part with
a bitmap of the parts received so far, and the sender retransmits only the missing ones.
"""

import struct

from raft import const

from .codec import Malformed

_REPEAT_MS = const(100)
_TRIES = const(30)  # unacknowledged attempts before a body is dropped
_IN_FLIGHT = const(8)  # send window, in parts, so that no buffer on the path overflows
_WAITING = const(2)  # queued bodies, including the one in flight

_HEAD = const(">IHH")
_HEAD_BYTES = const(8)
_SMALLEST = const(32)  # minimum size of every part but the last
_MAXIMUM = const(4096)  # parts per body, so that the acknowledgement fits in a datagram


class Arrival:
    """Reassembles a fragmented message body of at most `max_bytes`, one body at a time."""

    def __init__(self, max_bytes: int) -> None:
        self._capacity_bytes = max_bytes
        self._number = 0
        self._count = 0
        self._got = 0  # bit n: whether part n has arrived
        self._parts: "dict[int, bytes]" = {}
        self._size_bytes = 0

    def take(self, part: bytes) -> "tuple[bytes, bytes]":
        """Add a fragment; return the message body (empty until complete) and the acknowledgement to send.

        Raises `Malformed` if the fragment is inconsistent with the others, or the body would be too large.
        """
        if len(part) <= _HEAD_BYTES:
            raise Malformed  # an empty part
        number, index, count = struct.unpack_from(_HEAD, part, 0)
        if number > self._number:
            if count > min(self._capacity_bytes // _SMALLEST + 1, _MAXIMUM):
                raise Malformed  # too many parts
            self._number = number
            self._count = count
            self._got = self._size_bytes = 0
            self._parts = {}
        elif number < self._number:
            raise Malformed  # a part of an earlier body
        if count != self._count or index >= count:
            raise Malformed  # the part count has changed
        body = b""
        if not self._got >> index & 1:
            self._size_bytes += len(part) - _HEAD_BYTES
            if self._size_bytes > self._capacity_bytes:
                self._parts = {}
                raise Malformed  # too large
            self._got |= 1 << index
            self._parts[index] = part[_HEAD_BYTES:]
            if len(self._parts) == count:
                parts = self._parts
                self._parts = {}
                body = b"".join([parts[i] for i in range(count)])
        return body, number.to_bytes(4, "big") + self._got.to_bytes((count + 7) // 8, "big")


class Departure:
    """Sends message bodies as fragments of at most `part_bytes`, including the header.

    `repeat_at` is the retransmission time; None if nothing is in flight.
    """

    def __init__(self, part_bytes: int) -> None:
        self.repeat_at: "int | None" = None
        self._size_bytes = part_bytes - _HEAD_BYTES
        self._waiting: "list[bytes]" = []
        self._number = 0
        self._count = 0
        self._sent = 0  # how many parts were sent at least once
        self._got = 0  # bit n: whether part n has arrived
        self._tries = 0

    def add(self, body: bytes) -> bool:
        """Queue a message body; return False if the queue is full."""
        if len(self._waiting) == _WAITING:
            return False
        self._waiting.append(body)
        return True

    def begin(self, now: int) -> "list[bytes]":
        """Return the first fragments of the next message body, unless a body is already in flight."""
        if self.repeat_at is not None or not self._waiting:
            return []
        self._number += 1
        self._count = (len(self._waiting[0]) + self._size_bytes - 1) // self._size_bytes
        self._got = self._tries = 0
        self._sent = min(self._count, _IN_FLIGHT)
        self.repeat_at = now + _REPEAT_MS
        return [self._part(index) for index in range(self._sent)]

    def got(self, answer: bytes, now: int) -> "list[bytes]":
        """Handle an acknowledgement; return the next fragment, or the first fragments of the next body."""
        number = int.from_bytes(answer[:4], "big")
        if number != self._number or self.repeat_at is None:
            return []
        everything = (1 << self._count) - 1
        self._got |= int.from_bytes(answer[4:], "big") & everything
        self._tries = 0
        if self._got == everything:
            return self._end(now)
        if self._sent == self._count:
            return []
        self._sent += 1
        self.repeat_at = now + _REPEAT_MS
        return [self._part(self._sent - 1)]

    def repeat(self, now: int) -> "list[bytes]":
        """Return the unacknowledged fragments, if their retransmission is due."""
        if self.repeat_at is None or now < self.repeat_at:
            return []
        self._tries += 1
        if self._tries > _TRIES:
            return self._end(now)
        self.repeat_at = now + _REPEAT_MS
        missing = [index for index in range(self._count) if not self._got >> index & 1][:_IN_FLIGHT]
        self._sent = max(self._sent, missing[-1] + 1)
        return [self._part(index) for index in missing]

    def _end(self, now: int) -> "list[bytes]":
        self._waiting.pop(0)
        self.repeat_at = None
        return self.begin(now)

    def _part(self, index: int) -> bytes:
        begin = index * self._size_bytes
        return struct.pack(_HEAD, self._number, index, self._count) + self._waiting[0][begin : begin + self._size_bytes]
