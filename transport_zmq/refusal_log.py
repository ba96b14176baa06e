"""Logs refused input: the sender, the reason and the remedy.

Logging is rate-limited, so that bad frames cannot flood the log and one persistent sender cannot hide the others.
"""

from __future__ import annotations

import time
from dataclasses import dataclass

from actors.log import logger

from .refusal import REMEDIES

EVERY_S = 10.0  # at most one line per reason in this interval
AGAIN_S = (60.0, 600.0, 3600.0)  # backoff between lines about the same sender
MAX_SENDERS = 1000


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
        told = self._records.get(key)
        if told is None or now_s - told.last_s >= AGAIN_S[0]:  # after a pause, start over
            if len(self._records) >= MAX_SENDERS:
                del self._records[next(iter(self._records))]
            told = self._records[key] = _SenderRecord(now_s)
        told.last_s = now_s
        told.count += 1
        if now_s < max(told.due_s, self._due_s.get(reason, 0.0)):
            return
        self._due_s[reason] = now_s + EVERY_S
        told.due_s = now_s + AGAIN_S[min(told.lines, len(AGAIN_S) - 1)]
        more = f", {told.count:,} times since the last line" if told.lines else ""
        told.lines += 1
        told.count = 0
        what = f"{reason} ({detail})" if detail else reason
        remedy = f"; {REMEDIES[reason]}" if reason in REMEDIES else ""
        logger.warning("refused data from {}: {}{}{}", source, what, more, remedy)
