"""What has really happened on one link, in one direction. The checks of progress judge each link by it."""

from __future__ import annotations

from collections import deque

MAX_LOSSES = 256  # that are remembered


class LinkHistory:
    """When a link last had each kind of trouble. A time lies in the future while its message is in flight.

    Attributes:
        changed_us: the link was cut or repaired, a connection was refused, or messages were intercepted.
        lossy_us: any of that, or a message was lost, late or replayed.
        disturbed_us: any of that, or a message was reordered or filtered out.
        astray_us: a message went to a wrong address.
        replicated_us: an append, or a response to one, arrived.
        losses: for each lost or late message, when it was sent and how likely its fate was.
    """

    def __init__(self) -> None:
        self.changed_us = 0
        self.lossy_us = 0
        self.disturbed_us = 0
        self.astray_us = 0
        self.replicated_us = 0
        self.losses: deque[tuple[int, float]] = deque(maxlen=MAX_LOSSES)

    def change(self, now_us: int) -> None:
        self.changed_us = now_us
        self.spoil(now_us)

    def lose(self, now_us: int, probability: float) -> None:
        self.losses.append((now_us, probability))
        self.spoil(now_us)

    def misdirect(self, now_us: int) -> None:
        self.astray_us = now_us
        self.spoil(now_us)

    def spoil(self, until_us: int) -> None:
        self.lossy_us = max(self.lossy_us, until_us)
        self.disturb(until_us)

    def disturb(self, until_us: int) -> None:
        self.disturbed_us = max(self.disturbed_us, until_us)
