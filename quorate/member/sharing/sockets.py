"""Stream sockets between the processes of a host, on this thread's gevent loop."""

from __future__ import annotations

from _socket import SHUT_RDWR, SOCK_STREAM, SOMAXCONN, socket  # which no library monkey-patches
from collections.abc import Callable
from contextlib import ExitStack, suppress
from typing import Any

import msgpack
from gevent import get_hub

from quorate.actors.runtime import forks
from quorate.actors.runtime.default_loop import GEVENT
from quorate.system import processes
from quorate.system.local_sockets import NO_SIGPIPE

from .protocol import Message, Receiver

READ_BYTES = 1 << 16
ACCEPT_PAUSE_S = 0.1  # after running out of descriptors
# libev's events
READABLE = 1
WRITABLE = 2


class SocketPipe:
    """A `Pipe` on this thread's gevent loop."""

    def __init__(self, connection: socket, peer_pid: int = 0) -> None:
        self.peer_pid = peer_pid
        self._socket = connection
        self._backlog = bytearray()
        self._pack = msgpack.Packer(unicode_errors="backslashreplace").pack
        self._unpacker = msgpack.Unpacker(max_buffer_size=0, strict_map_key=False)
        self._readable: Any = get_hub().loop.io(connection.fileno(), READABLE)
        self._writable: Any = get_hub().loop.io(connection.fileno(), WRITABLE)
        self._receiver = Receiver()

    @property
    def backlog_bytes(self) -> int:
        return len(self._backlog)

    def open(self, receiver: Receiver) -> None:
        self._receiver = receiver
        self._readable.start(self._read)

    def send(self, *messages: Message) -> None:
        self._backlog += self._pack(messages)
        self._write()
        if self._backlog and not self._writable.active:
            self._writable.start(self._resume)

    def close(self) -> None:
        self._receiver = Receiver()  # which ignores the messages that have already been read
        if self._socket.fileno() >= 0:
            self._readable.close()
            self._writable.close()
            self._release()

    def _release(self) -> None:
        close(self._socket)

    def _write(self) -> None:
        try:
            sent_bytes = self._socket.send(self._backlog, NO_SIGPIPE)
            del self._backlog[:sent_bytes]
        except BlockingIOError:
            pass
        except OSError:
            self._backlog.clear()
            _shut_down(self._socket)  # `_read` then reports the end, after all that has arrived

    def _resume(self) -> None:
        self._write()
        if not self._backlog:
            self._writable.stop()
            self._receiver.drained()

    def _read(self) -> None:
        try:
            data = self._socket.recv(READ_BYTES)
            self._unpacker.feed(data)
            batches = list(self._unpacker)
        except BlockingIOError:
            return
        except OSError, ValueError:
            # A broken connection, or bytes that are not msgpack, count as the end.
            data = b""
            batches = []
        for messages in batches:
            self._receiver.receive_all(messages)
        if not data:
            receiver = self._receiver
            self.close()
            receiver.closed()


def serve(listener: socket, accept: Callable[[socket], object], resources: ExitStack) -> None:
    """Accept the connections to a bound socket, until the resources are closed."""

    async def accept_all() -> None:
        while True:
            get_hub().wait(readable)
            try:
                descriptor, _ = listener._accept()  # type: ignore[attr-defined]
                accept(adopt(socket(listener.family, SOCK_STREAM, 0, descriptor)))
            except OSError:
                await GEVENT.sleep(ACCEPT_PAUSE_S)

    listener.listen(SOMAXCONN)
    readable: Any = get_hub().loop.io(listener.fileno(), READABLE)
    resources.callback(readable.close)
    stop_accepting = GEVENT.spawn(accept_all)
    resources.callback(stop_accepting)


def adopt(new: socket) -> socket:
    """Prepare a new socket for the loop. It must be closed with `close`."""
    if processes.CAN_FORK:
        forks.withhold(new.fileno())  # a child's copy would hide this process's exit from the others
    new.setblocking(False)
    return new


def close(old: socket) -> None:
    """Close an adopted socket."""
    if processes.CAN_FORK:
        _shut_down(old)  # a child that was forked from C may have a copy
        forks.close(old.detach())
    else:
        old.close()


def _shut_down(old: socket) -> None:
    with suppress(OSError):
        old.shutdown(SHUT_RDWR)
