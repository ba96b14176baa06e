"""Pipes over a loopback TCP port, for systems without Unix sockets.

Any user can connect to such a port, or bind it once it is free. So the port and a fresh secret are in a notice that
only this user can read, and each end proves that it has the secret before the other parses a message:

    process                           owner
    nonce                     ---->
                              <----   nonce, HMAC("owner", nonces)
    HMAC("process", nonces)   ---->
"""

from __future__ import annotations

import errno
import hmac
import os
import re
import time
from _socket import AF_INET, IPPROTO_TCP, SHUT_WR, SO_ERROR, SOL_SOCKET, TCP_NODELAY, socket
from collections.abc import Callable
from contextlib import ExitStack, closing, suppress
from pathlib import Path
from typing import Any

from gevent import Greenlet, Timeout, get_hub, spawn

from quorate.actors.runtime.default_loop import GEVENT
from quorate.system import local_sockets
from quorate.system.paths import is_file

from . import notices, sockets
from .protocol import Message, Pipe

HOST = "127.0.0.1"
TOKEN_BYTES = 32  # of the secret, a nonce and a proof
CONNECT_S = 1.0  # then a process checks whether the owner has gone; Windows takes 2 s to report a refusal
PROOF_S = 5.0  # how long an owner keeps a connection that has proved nothing
MAX_UNPROVEN = 32  # beyond that the oldest is dropped, so that idle connections keep nobody out
LINGER_S = 1.0
STALE_S = 60.0  # a younger notice may be unlocked because it is still being posted


class LoopbackPipe(sockets.SocketPipe):
    """A pipe that lingers. Closing with unread data resets a connection, and the other end loses the last messages."""

    _is_lingering = False

    def _release(self) -> None:
        if not self._is_lingering:
            self._is_lingering = True
            with suppress(OSError):
                self._socket.shutdown(SHUT_WR)
            GEVENT.spawn(self._linger)

    def send(self, *messages: Message) -> None:
        if not self._is_lingering:
            super().send(*messages)

    async def _linger(self) -> None:
        with suppress(OSError), Timeout(LINGER_S, False):
            while True:
                _receive(self._socket, sockets.READ_BYTES)
        sockets.close(self._socket)


class _Gate:
    """Passes on the connections that prove that they have the secret."""

    def __init__(self, secret: bytes, accept: Callable[[Pipe], object]) -> None:
        self._secret = secret
        self._accept = accept
        self._unproven: dict[socket, Greenlet[..., None]] = {}  # oldest first

    def admit(self, connection: socket) -> None:
        if len(self._unproven) >= MAX_UNPROVEN:
            self._drop(next(iter(self._unproven)))
        self._unproven[connection] = spawn(self._challenge, connection)

    def close(self) -> None:
        while self._unproven:
            self._drop(next(iter(self._unproven)))

    def _drop(self, connection: socket) -> None:
        challenge = self._unproven.pop(connection)
        challenge.link(lambda _: sockets.close(connection))  # not while the loop still watches it
        challenge.kill(block=False)

    def _challenge(self, connection: socket) -> None:
        is_proven = False
        with suppress(OSError), Timeout(PROOF_S, False):
            connection.setsockopt(IPPROTO_TCP, TCP_NODELAY, 1)
            nonce = os.urandom(TOKEN_BYTES)
            nonces = _receive(connection, TOKEN_BYTES) + nonce
            connection.sendall(nonce + _proof(self._secret, b"owner", nonces), local_sockets.NO_SIGPIPE)
            is_proven = hmac.compare_digest(_receive(connection, TOKEN_BYTES), _proof(self._secret, b"process", nonces))
        if self._unproven.pop(connection, None) is None:
            return  # it has just been dropped
        if is_proven:
            self._accept(LoopbackPipe(connection))
        else:
            sockets.close(connection)


def listen(path: Path, accept: Callable[[Pipe], object]) -> ExitStack:
    """Accept connections until the result is closed, from those who can read the notice that this posts at a path."""
    _sweep(path.parent)
    secret = os.urandom(TOKEN_BYTES)
    with ExitStack() as resources:
        listener = sockets.adopt(socket(AF_INET))
        resources.callback(sockets.close, listener)
        local_sockets.bind_exclusively(listener, (HOST, 0))
        _, port = listener.getsockname()
        gate = resources.enter_context(closing(_Gate(secret, accept)))
        sockets.serve(listener, gate.admit, resources)
        resources.callback(_remove_if_stale, path)
        resources.enter_context(notices.post(path, f"{port} {secret.hex()}"))
        return resources.pop_all()


def connect(path: Path) -> Pipe | None:
    """Connect to the port in a notice; return None if nobody answers at the moment, and raise any other `OSError`.

    Other tasks run meanwhile.
    """
    notice = notices.read(path)
    if notice is None:
        return None
    fields = re.match(r"(\d{1,5}) ([0-9a-f]{64})", notice)
    if fields is None:
        raise OSError(f"{path} is damaged; delete it")
    port = int(fields[1])
    secret = bytes.fromhex(fields[2])
    with ExitStack() as resources, suppress(ConnectionError), Timeout(CONNECT_S, False):
        connection = sockets.adopt(socket(AF_INET))
        resources.callback(sockets.close, connection)
        _dial(connection, port)
        nonce = os.urandom(TOKEN_BYTES)
        connection.sendall(nonce, local_sockets.NO_SIGPIPE)
        nonces = nonce + _receive(connection, TOKEN_BYTES)
        if not hmac.compare_digest(_receive(connection, TOKEN_BYTES), _proof(secret, b"owner", nonces)):
            raise OSError(f"another program answers at its socket, {HOST}:{port}")
        connection.sendall(_proof(secret, b"process", nonces), local_sockets.NO_SIGPIPE)
        resources.pop_all()
        return LoopbackPipe(connection)
    return None


def _proof(secret: bytes, role: bytes, nonces: bytes) -> bytes:
    return hmac.digest(secret, role + nonces, "sha256")


def _dial(connection: socket, port: int) -> None:
    connection.setsockopt(IPPROTO_TCP, TCP_NODELAY, 1)
    with suppress(BlockingIOError):
        connection.connect((HOST, port))
    _wait(connection, sockets.WRITABLE)
    if code := connection.getsockopt(SOL_SOCKET, SO_ERROR):
        raise OSError(f"its socket, {HOST}:{port}, fails with {errno.errorcode.get(code, code)}; check the firewall")


def _receive(connection: socket, size: int) -> bytes:
    data = b""
    while len(data) < size:
        _wait(connection, sockets.READABLE)
        with suppress(BlockingIOError):
            more = connection.recv(size - len(data))
            if not more:
                raise ConnectionResetError
            data += more
    return data


def _wait(connection: socket, event: int) -> None:
    watcher: Any = get_hub().loop.io(connection.fileno(), event)
    with closing(watcher):
        get_hub().wait(watcher)


def _sweep(folder: Path) -> None:
    """Delete the notices of killed owners, since nothing else cleans this folder."""
    for path in folder.iterdir():
        with suppress(OSError):
            if is_file(path) and path.stat().st_mtime < time.time() - STALE_S:
                _remove_if_stale(path)


def _remove_if_stale(path: Path) -> None:
    with suppress(OSError):
        if notices.read(path) is None:
            path.unlink()
