"""What a cache with `IGNORE_EXCEPTIONS` takes for an outage, and how it reports the calls that it has given up."""

from __future__ import annotations

import logging
import math
import time
from dataclasses import dataclass

from quorate.actors.errors import NotAppliedHere, Unavailable
from quorate.raft.errors import FatalError, OutcomeUnknown, ReadFailed
from quorate.transport_zmq.errors import ClientClosed

# The cluster or the member did not serve the call. All other errors are about the call itself, or the settings.
_OUTAGES = (Unavailable, OutcomeUnknown, NotAppliedHere, ReadFailed, FatalError, ClientClosed)

WARNING_INTERVAL_S = 60.0

logger = logging.getLogger("quorate.django")


@dataclass
class Ignored:
    """Counts one kind of ignored call in this process, and warns of them at intervals.

    The warning names no key, since that may be a secret. It takes no lock: a race only repeats a warning.
    """

    consequence: str
    count: int = 0
    warned_s: float = -math.inf

    def add(self, error: Exception) -> None:
        self.count += 1
        now_s = time.monotonic()
        if now_s >= self.warned_s + WARNING_INTERVAL_S:
            self.warned_s = now_s
            logger.warning("%s (%d so far in this process): %s", self.consequence, self.count, error)


class Ignoring:
    """A context manager that counts and suppresses an outage's error; with None, it suppresses nothing."""

    def __init__(self, ignored: Ignored | None) -> None:
        self._ignored = ignored

    def __enter__(self) -> None:
        pass

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> bool:
        if self._ignored is None or not isinstance(error, _OUTAGES):
            return False
        self._ignored.add(error)
        return True


misses = Ignored("the cache is unavailable, so IGNORE_EXCEPTIONS has turned a read into a miss")
lost_writes = Ignored(
    "the cache is unavailable, so IGNORE_EXCEPTIONS has dropped a write; after the outage, a key that was to be set or "
    "deleted may have its old value until it expires"
)
