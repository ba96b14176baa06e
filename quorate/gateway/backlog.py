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

    A caller is an address and the token that it claims, which TLS hides. Anyone can make up claims, so every other turn
    goes to the oldest socket: none waits more than twice as long as it would in order of arrival.
    """

    def __init__(self) -> None:
        self._queues: OrderedDict[int, deque[socket.socket]] = OrderedDict()
        self._arrived: OrderedDict[socket.socket, int] = OrderedDict()  # with the caller
        self._is_turn_of_oldest = False

    def __len__(self) -> int:
        return len(self._arrived)

    @property
    def callers(self) -> int:
        """The number of queues."""
        return len(self._queues)

    def add(self, accepted: socket.socket, address: tuple[object, ...]) -> None:
        """Queue a socket behind the others of its caller. Large requests have a queue of their own."""
        accepted.setblocking(False)
        try:
            start = accepted.recv(PEEK_BYTES, socket.MSG_PEEK)
        except OSError:  # nothing has arrived yet, or the client is gone
            start = b""
        claim = _AUTHORIZATION.search(start)
        caller = hash((address[0], claim and claim[0], len(start) == PEEK_BYTES))  # keeps none of the input
        self._queues.setdefault(caller, deque()).append(accepted)
        self._arrived[accepted] = caller

    def pop(self) -> socket.socket:
        """Remove and return the oldest socket of the caller whose turn it is."""
        caller = next(iter(self._arrived.values() if self._is_turn_of_oldest else self._queues))
        self._is_turn_of_oldest = not self._is_turn_of_oldest
        queue = self._queues.pop(caller)
        accepted = queue.popleft()
        if queue:
            self._queues[caller] = queue
        del self._arrived[accepted]
        return accepted
