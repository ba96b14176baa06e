"""The client port's state for one client: its pending requests and unread answers."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Sequence
from typing import Any

from quorate.transport_zmq.sockets.client_listener import FULL, GONE, SENT, WAITING_FRAMES
from quorate.transport_zmq.statistics import CLIENT_GONE, SLOW_CLIENT, Statistics
from quorate.transport_zmq.wire.client_codec import ANSWERS, Answer, RowPacker, frame_of
from quorate.transport_zmq.wire.rows import BATCH_ITEMS

FRAME_BYTES = 256 * 1024  # a frame of answers is sent when it reaches this size
SLOW_S = 10.0  # a client that reads nothing for this long loses its queued answers

ConnectionId = bytes | str  # a ZeroMQ routing id, or a name for a member's requests
Send = Callable[[Any, bytes], str]  # takes a connection and a frame; see `ClientListener.send`
Encode = Callable[[int, Any], Answer]  # takes a request number and the node's reply


class Pending:
    """Requests of one kind that were sent to the node together: a single request, or a batch from one frame.

    Attributes:
        numbers: the request numbers, in order.
        is_read: whether the requests are read-only.
        size: the requests' size in bytes, for admission control.
        until_s: the client's deadline, on the monotonic clock.
        left: the number of requests that are still unanswered.
    """

    __slots__ = ("caller", "encode", "is_read", "left", "numbers", "size", "until_s")

    def __init__(
        self, caller: Caller, numbers: Sequence[int], is_read: bool, encode: Encode, size: int, until_s: float
    ) -> None:
        self.caller = caller
        self.numbers = numbers
        self.is_read = is_read
        self.encode = encode
        self.size = size
        self.until_s = until_s
        self.left = len(numbers)


class Caller:
    """The server-side state of one client with pending requests or queued responses.

    Args:
        connection: identifies the client; passed to `send`.
        answer_bytes: once this many bytes are queued, the client gets errors instead of results.
        descriptor: the client connection's file descriptor; -1 if unknown.
        credential: the name of the client's token or key; empty for a member, and without encryption.

    Attributes:
        pending: the client's pending requests, by number; maintained by `admission.AdmissionControl`.
        pending_bytes: the total size of those requests, maintained likewise.
        queued_bytes: size of the frames that the client has not read.
        stuck_since_s: monotonic time of the client's last read, while frames are queued.
    """

    def __init__(
        self,
        connection: ConnectionId,
        send: Send,
        packer: RowPacker,
        statistics: Statistics,
        answer_bytes: int,
        descriptor: int = -1,
        credential: str = "",
    ) -> None:
        self.connection = connection
        self.descriptor = descriptor
        self.credential = credential
        self.pending: dict[int, Pending] = {}
        self.pending_bytes = 0
        self.queued_bytes = 0
        self._send = send
        self._statistics = statistics
        self._answer_bytes = answer_bytes
        self._packer = packer
        self._answers: list[bytes] = []  # from this loop iteration
        self._size = 0
        self._queue: deque[bytes] = deque()
        self._sent_sizes: deque[int] = deque(maxlen=WAITING_FRAMES)  # sizes of frames that ZeroMQ may still hold
        self.stuck_since_s = 0.0

    @property
    def is_member(self) -> bool:
        """Whether the requests come from a member's process, and not from a client's connection."""
        return isinstance(self.connection, str)

    @property
    def idle(self) -> bool:
        """Whether the client has neither pending requests nor queued answers."""
        return not (self.pending or self._answers or self._queue)

    @property
    def held_bytes(self) -> int:
        """The bytes held here and in ZeroMQ for a client that is not reading."""
        return self.queued_bytes + sum(self._sent_sizes)

    @property
    def room_bytes(self) -> int:
        """How many more bytes of answers may be queued before the client gets errors instead of results."""
        return self._answer_bytes - self.queued_bytes - self._size

    def answer(self, answers: list[Answer]) -> bool:
        """Buffer answers until `flush`. If the client is not even reading its errors, drop and count the answers.

        Returns:
            Whether enough answers are buffered to send a frame early.
        """
        if self.queued_bytes + self._size >= 2 * self._answer_bytes:
            self._statistics.dropped[SLOW_CLIENT] += len(answers)
        else:
            pieces = list(map(self._packer.pack, answers))
            self._answers += pieces
            self._size += sum(map(len, pieces))
        return len(self._answers) >= BATCH_ITEMS

    def flush(self, cluster: int, now_s: float) -> None:
        """Send the buffered answers, in frames of up to roughly `FRAME_BYTES`."""
        if self._size <= FRAME_BYTES:
            frames = [self._answers]
        else:
            frames = [[]]
            size = 0
            for piece in self._answers:
                if frames[-1] and size + len(piece) > FRAME_BYTES:
                    frames.append([])
                    size = 0
                frames[-1].append(piece)
                size += len(piece)
        self._answers = []
        self._size = 0
        for pieces in frames:
            if pieces:
                self._post(frame_of(ANSWERS, cluster, pieces), now_s)

    def retry(self, now_s: float) -> None:
        """Send as many queued frames as the client accepts; drop them if it has read nothing for `SLOW_S`."""
        while self._queue:
            outcome = self._sent(self._queue[0])
            if outcome == GONE:
                return
            if outcome == FULL:
                if now_s - self.stuck_since_s > SLOW_S:
                    self.forget(SLOW_CLIENT)
                return
            self.stuck_since_s = now_s
            self.queued_bytes -= len(self._queue.popleft())

    def forget(self, reason: str) -> None:
        """Drop and count all queued frames."""
        self._statistics.dropped[reason] += len(self._queue)
        self._queue.clear()
        self.queued_bytes = 0

    def _post(self, frame: bytes, now_s: float) -> None:
        if not self._queue:
            if self._sent(frame) != FULL:
                return
            self.stuck_since_s = now_s
        self._queue.append(frame)
        self.queued_bytes += len(frame)

    def _sent(self, frame: bytes) -> str:
        outcome = self._send(self.connection, frame)
        if outcome == SENT:
            self._statistics.frames_sent += 1
            self._statistics.bytes_sent += len(frame)
            self._sent_sizes.append(len(frame))
        elif outcome == GONE:
            self._statistics.dropped[CLIENT_GONE] += 1
            self.forget(CLIENT_GONE)
        return outcome
