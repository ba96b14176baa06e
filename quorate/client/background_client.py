"""A blocking client in the background thread, for what must go on while the thread of an asyncio client is busy."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

from actors.runtime import background
from transport_zmq.errors import ClientClosed

if TYPE_CHECKING:
    from .client import Client


class BackgroundClient:
    """The client is made when it is first needed.

    Args:
        make: makes it, in the background thread.
    """

    # Only the background thread makes and closes the client, so neither can interrupt the other.

    def __init__(self, make: Callable[[], Client]) -> None:
        self._make = make
        self._client: Client | None = None
        self._is_closed = False
        self._is_wanted = False

    def want(self) -> Callable[[], Client]:
        """Return a function that returns the client. Call it in the background thread.

        Raises:
            ClientClosed: `close` was called.
        """
        self._is_wanted = True
        return self._get

    def close(self) -> None:
        """Close the client, if there is one."""
        self._is_closed = True
        if self._is_wanted:
            background.spawn(self._end)

    def _get(self) -> Client:
        if self._is_closed:
            raise ClientClosed
        if self._client is None:
            self._client = self._make()
        return self._client

    def _end(self) -> None:
        if self._client is not None:
            self._client.close()
