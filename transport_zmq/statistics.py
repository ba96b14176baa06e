"""Transport counters, and the rate-limited log of refused input."""

from __future__ import annotations

import time
from collections import Counter
from dataclasses import dataclass

from quorate.actors.log import logger

from .refusal import REMEDIES

MAX_ERRORS = 50  # error classes that are counted separately
OTHER = "other"

# Reasons for dropping a frame.
UNCONNECTED = "not connected"
QUEUE_FULL = "queue full"
NO_PEER = "no such peer"
TOO_LARGE_TO_SEND = "too large to send"
NODE_DOWN = "node down"  # for frames that arrive while the node is down

# Reasons for dropping an answer.
CLIENT_GONE = "client gone"
SLOW_CLIENT = "client does not read"
TOO_LATE = "too late"  # the client has stopped waiting

EVERY_S = 10.0  # at most one line per reason in this interval
AGAIN_S = (60.0, 600.0, 3600.0)  # backoff between lines about the same sender
MAX_SENDERS = 1000


class Statistics:
    """The transport's traffic and error counters, since it was created.

    Attributes:
        frames_sent, bytes_sent: frames passed to ZeroMQ, and their size.
        frames_received, bytes_received: frames accepted, and their size.
        messages_sent, messages_received: the messages in these frames.
        connections, handshakes: accepted connections, and those of them that have completed the handshake. The others
            were refused, or never sent anything; ZeroMQ does not report the reason for each.
        dropped: frames dropped, by reason. The core retransmits where necessary.
        refused: frames and connections that were refused, by reason (contract C4).
        client_requests: requests received from clients.
        client_errors: errors returned to clients, by class.
    """

    def __init__(self) -> None:
        self.frames_sent = 0
        self.bytes_sent = 0
        self.frames_received = 0
        self.bytes_received = 0
        self.messages_sent = 0
        self.messages_received = 0
        self.connections = 0
        self.handshakes = 0
        self.dropped: Counter[str] = Counter()
        self.refused: Counter[str] = Counter()
        self.client_requests = 0
        self.client_errors: Counter[str] = Counter()
        self._log = RefusalLog()

    def count_received(self, size_bytes: int, messages: int) -> None:
        """Count an accepted frame, and its messages."""
        self.frames_received += 1
        self.bytes_received += size_bytes
        self.messages_received += messages

    def count_error(self, error: Exception) -> None:
        """Count an error returned to a client. The number of classes is capped: state machines define their own."""
        name = type(error).__name__
        if name not in self.client_errors and len(self.client_errors) >= MAX_ERRORS:
            name = OTHER
        self.client_errors[name] += 1

    def refuse(self, reason: str, detail: str, source: str) -> None:
        """Count a refusal under one of `refusal.REASONS`, and log it subject to the rate limit."""
        self.refused[reason] += 1
        self._log.refuse(reason, detail, source)


@dataclass
class _SenderRecord:
    last_s: float  # time of the last refusal
    lines: int = 0
    due_s: float = 0.0
    count: int = 0  # refusals since the last log line


class RefusalLog:
    """Rate-limits the log lines about refused frames and connections."""

    def __init__(self) -> None:
        self._records: dict[tuple[str, str], _SenderRecord] = {}  # by reason and sender
        self._due_s: dict[str, float] = {}  # by reason

    def refuse(self, reason: str, detail: str, source: str) -> None:
        """Log a refusal, or count it for a later line."""
        now_s = time.monotonic()
        key = (reason, source.rpartition(":")[0] or source)  # ignore the port, which changes with each connection
        record = self._records.get(key)
        if record is None or now_s - record.last_s >= AGAIN_S[0]:  # after a pause, start over
            if len(self._records) >= MAX_SENDERS:
                del self._records[next(iter(self._records))]
            record = self._records[key] = _SenderRecord(now_s)
        record.last_s = now_s
        record.count += 1
        if now_s < max(record.due_s, self._due_s.get(reason, 0.0)):
            return
        self._due_s[reason] = now_s + EVERY_S
        record.due_s = now_s + AGAIN_S[min(record.lines, len(AGAIN_S) - 1)]
        more = f", {record.count:,} times since the last line" if record.lines else ""
        record.lines += 1
        record.count = 0
        what = f"{reason} ({detail})" if detail else reason
        remedy = f"; {REMEDIES[reason]}" if reason in REMEDIES else ""
        logger.warning("refused data from {}: {}{}{}", source, what, more, remedy)
