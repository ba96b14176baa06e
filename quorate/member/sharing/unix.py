"""The `Rendezvous` of real processes: a lock on the data directory itself, and a Unix socket in it.

A daemon takes only the directory's lock file. So whoever holds this lock is an owner, and will soon listen.
"""

from __future__ import annotations

import _socket
import os
import struct
import sys
from _socket import SHUT_RDWR, SOCK_STREAM, SOMAXCONN, socket  # which no library monkey-patches
from collections.abc import Callable
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any

import msgpack
from gevent import get_hub

from quorate.actors.log import logger
from quorate.actors.runtime import forks
from quorate.actors.runtime.default_loop import GEVENT
from quorate.actors.runtime.native_threads import start_thread
from quorate.actors.storage.ownership import SOCKET
from quorate.actors.storage.real_disk import make_directory
from quorate.member.errors import in_use
from quorate.system import files

from .protocol import Message, Pipe, Receiver
from .roster import FileRoster

READ_BYTES = 1 << 16
ACCEPT_PAUSE_S = 0.1  # after running out of descriptors
# libev's events
_READABLE = 1
_WRITABLE = 2
_NO_SIGPIPE = getattr(_socket, "MSG_NOSIGNAL", 0)

_directories: set[tuple[int, int]] = set()  # the inodes of those that members of this process use
forks.on_fork(_directories.clear)


class UnixRendezvous:
    """Where the processes that use one data directory meet. Raises `DirectoryInUse` if this process already does."""

    def __init__(self, directory: Path) -> None:
        self.roster = FileRoster(directory)
        self._directory = directory
        self._descriptor = -1
        self._path = directory / SOCKET
        self._listening = ExitStack()
        try:
            if not directory.is_dir():
                make_directory(directory)
            found = directory.stat()
            self._inode = found.st_dev, found.st_ino
            if self._inode in _directories:
                raise in_use(directory, "another member of this process; use one Member object throughout a program")
            descriptor = os.open(directory, os.O_RDONLY)
            self._descriptor = forks.withhold(descriptor)  # a child's copy would keep the lock after this process exits
            _directories.add(self._inode)
        except OSError:
            return  # the storage reports this, with the remedy
        alias = Path(f"/proc/self/fd/{self._descriptor}")
        if alias.is_dir():
            self._path = alias / SOCKET  # a socket's path has at most 107 bytes

    def lock(self) -> bool:
        if _is_too_late_for_threads():
            self.roster.withdraw()
            return False  # a member needs them; another process can still serve this one's exit handlers
        try:
            return files.try_lock(self._descriptor)
        except (OSError, ValueError):
            pass  # nothing can be shared here, and the storage's own lock turns other processes away
        return True

    def listen(self, accept: Callable[[Pipe], object]) -> None:
        if sys.platform == "win32":
            return
        listener = _new_socket()
        self._listening.callback(_close, listener)
        try:
            if self._path.is_socket():
                self._path.unlink()  # left by an owner that was killed
            listener.bind(str(self._path))
            self._listening.callback(self._path.unlink)
            self._path.chmod(0o600)  # before anyone can connect
            listener.listen(SOMAXCONN)
        except OSError as error:
            logger.warning("other processes cannot share this member: no Unix socket in {}: {}", self._directory, error)
            self.unlock()  # so that the others fail at the storage's lock, instead of waiting for this socket
            return

        async def serve() -> None:
            while True:
                get_hub().wait(readable)
                try:
                    descriptor, _ = listener._accept()  # type: ignore[attr-defined]
                    accept(UnixPipe(_new_socket(descriptor)))
                except OSError:
                    await GEVENT.sleep(ACCEPT_PAUSE_S)

        readable: Any = get_hub().loop.io(listener.fileno(), _READABLE)
        self._listening.callback(readable.close)
        stop_serving = GEVENT.spawn(serve)
        self._listening.callback(stop_serving)

    def unlock(self) -> None:
        # The socket's file goes first. Once the lock is free, that path may be the next owner's.
        with suppress(OSError):  # the directory is gone
            self._listening.close()
        with suppress(OSError, ValueError):
            files.unlock(self._descriptor)

    def connect(self) -> Pipe | None:
        connection = None
        try:
            if self._path.lstat().st_uid != os.geteuid():
                raise PermissionError  # even root: after a takeover, the files would be its own
            connection = _new_socket()
            connection.connect(str(self._path))
        except OSError as error:
            if connection is not None:
                _close(connection)
            if isinstance(error, PermissionError):
                raise in_use(self._directory, "a process of another user; run all its processes as one user") from None
            return None
        return UnixPipe(connection)

    def close(self) -> None:
        self.roster.withdraw()
        if self.roster.has_folder and not self.roster.present():
            with suppress(OSError, ValueError):
                if files.try_lock(self._descriptor):
                    self.roster.remove_if_empty()
        self.unlock()
        if self._descriptor >= 0:
            forks.close(self._descriptor)
            _directories.remove(self._inode)


class UnixPipe:
    """A `Pipe` on this thread's gevent loop."""

    def __init__(self, connection: socket) -> None:
        self._socket = connection
        self._backlog = bytearray()
        self._pack = msgpack.Packer(unicode_errors="backslashreplace").pack
        self._unpacker = msgpack.Unpacker(max_buffer_size=0, strict_map_key=False)
        self._readable: Any = get_hub().loop.io(connection.fileno(), _READABLE)
        self._writable: Any = get_hub().loop.io(connection.fileno(), _WRITABLE)
        self._receiver = Receiver()

    @property
    def backlog_bytes(self) -> int:
        return len(self._backlog)

    @property
    def peer_pid(self) -> int:
        if sys.platform != "linux":
            return 0
        credentials = self._socket.getsockopt(_socket.SOL_SOCKET, _socket.SO_PEERCRED, struct.calcsize("3i"))
        pid, _, _ = struct.unpack("3i", credentials)
        return int(pid)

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
            _close(self._socket)

    def _write(self) -> None:
        try:
            sent_bytes = self._socket.send(self._backlog, _NO_SIGPIPE)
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
        except (OSError, ValueError):
            # A broken connection, or bytes that are not msgpack, count as the end.
            data = b""
            batches = []
        for messages in batches:
            self._receiver.receive_all(messages)
        if not data:
            receiver = self._receiver
            self.close()
            receiver.closed()


def _is_too_late_for_threads() -> bool:
    """Whether the interpreter refuses new threads because it exits, as Python 3.12 does."""
    try:
        start_thread(lambda: None)
    except RuntimeError as error:
        return "shutdown" in str(error)
    return False


def _new_socket(descriptor: int | None = None) -> socket:
    new = socket(_socket.AF_UNIX, SOCK_STREAM, 0, descriptor)
    forks.withhold(new.fileno())  # a child's copy would hide this process's exit from the others
    new.setblocking(False)
    return new


def _shut_down(old: socket) -> None:
    with suppress(OSError):
        old.shutdown(SHUT_RDWR)


def _close(old: socket) -> None:
    _shut_down(old)  # a child that was forked from C may have a copy
    forks.close(old.detach())
