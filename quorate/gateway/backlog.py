"""Connections that wait to be opened.

The kernel's backlog is first in, first out, so one caller's burst of connections would keep all others waiting.
Accepting costs little compared with serving, so the gateway empties that backlog into one in which callers take turns.
"""

from __future__ import annotations

import re
import socket
from collections import OrderedDict, deque

PEEK_BYTES = 4096

_AUTHORIZATION = re.compile(rb"\nauthorization:[^\r]*", re.IGNORECASE)


class Backlog:
    """Accepted sockets, with one queue for each caller. Their input stays in the kernel.

    A caller is an address and the token that it claims, which TLS hides. The claim decides nothing but the order.
    """

    def __init__(self) -> None:
        self._queues: OrderedDict[int, deque[socket.socket]] = OrderedDict()
        self._count = 0

    def __len__(self) -> int:
        return self._count

    @property
    def callers(self) -> int:
        """The number of queues."""
        return len(self._queues)

    def add(self, accepted: socket.socket, address: tuple[object, ...]) -> None:
        """Queue a socket behind the others of its caller. Large requests have a queue of their own."""
        try:
            start = accepted.recv(PEEK_BYTES, socket.MSG_PEEK | socket.MSG_DONTWAIT)
        except OSError:  # nothing has arrived yet, or the client is gone
            start = b""
        claim = _AUTHORIZATION.search(start)
        caller = hash((address[0], claim and claim[0], len(start) == PEEK_BYTES))  # keeps none of the input
        self._queues.setdefault(caller, deque()).append(accepted)
        self._count += 1

    def pop(self) -> socket.socket:
        """Remove and return the oldest socket of the caller whose turn it is."""
        caller, queue = self._queues.popitem(last=False)
        if len(queue) > 1:
            self._queues[caller] = queue
        self._count -= 1
        return queue.popleft()
