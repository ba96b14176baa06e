"""Lets the node run during a long export: with a thousand queues, that takes longer than a heartbeat interval."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator

import gevent

BATCH_SAMPLES = 1000
PAUSE_S = 0.001  # not 0, which need not poll the sockets


def paced[T](items: Iterable[T], samples_in: Callable[[T], int] = lambda _: 1) -> Iterator[T]:
    """Yield items, and pause after each batch of samples. Other greenlets must not change the items meanwhile."""
    count = 0
    for item in items:
        yield item
        count += samples_in(item)
        if count >= BATCH_SAMPLES:
            count = 0
            gevent.sleep(PAUSE_S)
