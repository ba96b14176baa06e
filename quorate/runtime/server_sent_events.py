"""Server-sent events for live pages: each change is pushed, and nothing is computed while no page watches.

Nothing is queued for a page. A page receives the current status as soon as it has read the previous status, so a slow
reader misses intermediate states but costs no memory.
"""

from __future__ import annotations

import errno
import json
from collections.abc import Callable
from socket import SO_SNDBUF, SOL_SOCKET
from typing import Any, Protocol

import gevent
from gevent import get_hub
from gevent.event import Event

from quorate.actors.runtime.alarm import Alarm

from .event_history import EventHistory

MAX_STREAMS = 16  # leaves the remaining connections for ordinary requests
PUSH_S = 0.2  # changes within this time are pushed together
LARGE_PUSH_S = 2.0  # the same for a large status, which takes the node long to compute
LARGE_BYTES = 16 * 1024  # about 150 queues and schedules
BEAT_S = 5.0  # maximum interval between messages, so that a page notices when its node hangs
SEND_S = 10.0  # a page that has not read within this time is disconnected
BUFFER_BYTES = 64 * 1024  # kernel send buffer per stream
RETRY_MS = 1000
MAX_DIGITS = 16  # of an event number

# These fields change constantly. They are sent along with other changes, but do not trigger a push.
_VOLATILE_FIELDS = ("uptime_s", "wall_ms", "staleness_ms", "disk_bytes", "transport")

_READ = 1
_END = b"event: end\ndata: {}\n\n"


class Connection(Protocol):
    """The connection of a live page."""

    @property
    def socket(self) -> Any:
        """The connection's underlying socket."""


class Streams:
    """Streams a node's status and events to live pages (browser dashboards) as server-sent events.

    Args:
        tell: returns the status of the node as a JSON object; must not block or raise.
    """

    def __init__(self, tell: Callable[[], dict[str, Any]]) -> None:
        self.history = EventHistory(self.notify)
        self._tell = tell
        self._streams: set[_Stream] = set()
        self._alarm = Alarm(PUSH_S, self._push)
        self._large_alarm = Alarm(LARGE_PUSH_S, self._push)
        self._is_large = False
        self._closed = False

    @property
    def full(self) -> bool:
        """Whether the maximum number of pages are connected."""
        return len(self._streams) >= MAX_STREAMS

    def notify(self) -> None:
        """Signal that the status or events may have changed. A no-op while no live page is connected."""
        if self._streams:
            alarm = self._large_alarm if self._is_large else self._alarm
            alarm.set()

    def serve(self, connection: Connection, write: Callable[[bytes], object], last_seen: str) -> None:
        """Serve one page until it disconnects, or `close` is called.

        Args:
            last_seen: id of the last event that the page has received on an earlier stream; empty if none.

        Raises:
            OSError: the page has disconnected, or does not read.
        """
        stream = _Stream(connection.socket, self._number_in(last_seen))
        self._streams.add(stream)
        try:
            _send(write, b"retry: %d\n\n" % RETRY_MS)
            while not self._closed and not stream.gone:
                stream.woken.clear()
                _send(write, self._frame(stream))
                stream.woken.wait(BEAT_S)
            if self._closed:
                _send(write, self._frame(stream) + _END)
        finally:
            self._streams.discard(stream)
            stream.close()

    def close(self) -> None:
        """End all streams, and accept no new ones."""
        self._closed = True
        self._alarm.cancel()
        self._large_alarm.cancel()
        for stream in self._streams:
            stream.woken.set()

    def _push(self) -> None:
        lasting = _lasting(self._tell())
        for stream in self._streams:
            if stream.lasting != lasting or stream.number != self.history.newest:
                stream.woken.set()

    def _frame(self, stream: _Stream) -> bytes:
        status = self._tell()
        stream.lasting = _lasting(status)
        frame = f"event: status\ndata: {json.dumps(status)}\n\n"
        self._is_large = len(frame) > LARGE_BYTES
        events = self.history.after(stream.number)
        if events:
            stream.number = self.history.newest
            frame += f"id: {self.history.run}.{stream.number}\nevent: happened\ndata: {json.dumps(events)}\n\n"
        return frame.encode()

    def _number_in(self, last_seen: str) -> int:
        run, _, number = last_seen.partition(".")
        is_known = run == self.history.run and number.isascii() and number.isdigit() and len(number) < MAX_DIGITS
        return min(int(number), self.history.newest) if is_known else 0


class _Stream:
    """The server-sent event stream to one live page.

    Attributes:
        number: the number of the last event sent.
        lasting: the last status that was sent, without its volatile fields.
        woken: an event that is set when there is something to send, or the page has disconnected.
        gone: whether the page has disconnected. A page that sends more data counts as gone, too.
    """

    def __init__(self, socket: Any, number: int) -> None:
        self.number = number
        self.lasting: dict[str, Any] = {}
        self.woken = Event()
        self.gone = False
        socket.setsockopt(SOL_SOCKET, SO_SNDBUF, BUFFER_BYTES)
        self._heard: Any = get_hub().loop.io(socket.fileno(), _READ)
        self._heard.start(self._on_disconnect)

    def close(self) -> None:
        self._heard.stop()
        self._heard.close()

    def _on_disconnect(self) -> None:
        self._heard.stop()
        self.gone = True
        self.woken.set()


def _send(write: Callable[[bytes], object], data: bytes) -> None:
    with gevent.Timeout(SEND_S, BrokenPipeError(errno.EPIPE, "the page does not read")):
        write(data)


def _lasting(status: dict[str, Any]) -> dict[str, Any]:
    """Return a status without its volatile fields."""
    lasting = {name: value for name, value in status.items() if name not in _VOLATILE_FIELDS}
    lasting["connected"] = status.get("transport", {}).get("connected")
    followers = status.get("followers", ())
    lasting["followers"] = [{**follower, "silent_ms": None} for follower in followers]
    if status.get("release"):
        lasting["release"] = {**status["release"], "mixed_s": None}
    if status.get("bucket"):
        lasting["bucket"] = {**status["bucket"], "backup_age_s": None, "unsaved_s": None}
    return lasting
