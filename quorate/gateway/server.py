"""Runs the gateway: its port, its signals and its shutdown.

A request passes through `connections` and `admission` before it reaches a route of `app`.
"""

from __future__ import annotations

import asyncio
import gc
import logging
import socket
import ssl
import sys
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from types import FrameType
from typing import NamedTuple, NoReturn

import uvicorn
import uvloop

from quorate.actors.log import logger
from quorate.daemon.process import raise_open_file_limit
from quorate.runtime.keys import WatchedFile
from quorate.system import memory, processes, signals
from quorate.transport_zmq.errors import KeyFileError
from quorate.transport_zmq.security.keys import read_secret
from quorate.transport_zmq.sockets.address import Address, look_up
from quorate.transport_zmq.sockets.binding import listen_tcp

from .admission import Admission, OriginGuard
from .app import create_app
from .clients import ClientPool, Connect
from .connections import SWEEP_S, Connection, Listener
from .limits import FILES, Limits

BACKLOG = 4096
GRACE_S = 2.0  # how long requests in flight may take after SIGTERM
LAST_RESPONSES_S = 1.0  # after that, how long the remaining ones have to respond that their outcome is unknown
TICKS_PER_SWEEP = round(10 * SWEEP_S)  # uvicorn ticks ten times a second
TICKS_PER_COLLECTION = 20 * TICKS_PER_SWEEP
# Python's thread switch interval. While a thread translates a large body, the event loop waits this long for the GIL
# after each system call, so it is far below the default.
SWITCH_S = 0.0005
# The garbage collector's first threshold. It is high, because reference counting frees nearly all of a request.
YOUNG_OBJECTS = 20_000


class Certificate(NamedTuple):
    """The PEM files of a certificate chain and its private key."""

    chain: Path
    key: Path

    def load(self) -> ssl.SSLContext:
        """Return a server context for TLS 1.2 and later.

        Raises:
            KeyFileError: a file cannot be read or used, or other users can read the key.
        """
        try:
            ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).load_verify_locations(self.chain)
        except ssl.SSLError:
            raise KeyFileError(self.chain, "this is not a certificate in PEM format; check --tls-cert") from None
        except OSError as error:
            raise KeyFileError(self.chain, error.strerror or str(error)) from None
        read_secret(self.key, 0)
        context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
        context.options |= ssl.OP_NO_RENEGOTIATION
        try:
            context.load_cert_chain(self.chain, self.key, password=self._refuse_passphrase)
        except OSError as error:
            reason = getattr(error, "reason", None) or "not a private key in PEM format"
            why = reason.replace("_", " ").lower() if reason.isupper() else reason
            raise KeyFileError(self.key, f"cannot use this key with {self.chain}: {why}; check --tls-key") from None
        return context

    def _refuse_passphrase(self) -> NoReturn:
        """Keep OpenSSL from prompting on the terminal."""
        raise KeyFileError(self.key, "this key is encrypted; remove its passphrase with `openssl pkey`")


@dataclass(frozen=True)
class Settings:
    """What the command line says about a gateway.

    Attributes:
        timeout_s: how long each call to the cluster may take.
        requires_token, has_credentials: see `Admission`.
        hosts, origins: see `OriginGuard`.
    """

    listen: Address
    connect: Connect
    timeout_s: float
    certificate: Certificate | None
    requires_token: bool
    has_credentials: bool
    hosts: Sequence[str]
    origins: Sequence[str]


def run(settings: Settings) -> None:
    """Serve until SIGTERM or SIGINT. Call this on the main thread.

    Raises:
        KeyFileError: the certificate cannot be used.
        CannotListen: the port cannot be opened.
    """
    # Silence uvicorn, which would log tracebacks, and a line for each bad request.
    logging.getLogger("uvicorn.error").disabled = True
    memory.return_promptly()
    uvloop.run(_Server(settings, _affordable(Limits())).serve())


def _shrink(*, collect: bool) -> None:
    """Return unused memory to the system.

    Only allocations trigger Python's garbage collector, so an idle process needs `collect` to free its garbage.
    """
    if collect:
        gc.collect()
    memory.trim()


def _affordable(limits: Limits) -> Limits:
    """Raise the limit of open files, and lower the gateway's limits if that is not enough."""
    raise_open_file_limit()
    files = processes.open_file_limit()
    lowered = limits if files is None else limits.within(files)
    if lowered.connections < limits.connections:
        logger.warning(
            "only {} files may be open, which allows {} connections and {} streams; raise `ulimit -Hn` to {}",
            *(files, lowered.connections, lowered.streams, FILES),
        )
    return lowered


class _Server(uvicorn.Server):
    """uvicorn's server, with the gateway's own `Listener`."""

    def __init__(self, settings: Settings, limits: Limits) -> None:
        self._settings = settings
        self._clients = ClientPool(settings.connect, limits, settings.timeout_s)
        routes = create_app(None, timeout=settings.timeout_s, requires_token=settings.requires_token)
        self._app_state = routes.state
        admission = Admission(
            routes,
            self._clients,
            limits,
            requires_token=settings.requires_token,
            has_credentials=settings.has_credentials,
        )
        config = uvicorn.Config(
            OriginGuard(admission, [*settings.hosts, settings.listen.host], settings.origins),
            http=Connection,
            ws="none",
            lifespan="off",
            log_config=None,
            access_log=False,
            proxy_headers=False,
            server_header=False,
        )
        super().__init__(config)
        self._certificate_files = [WatchedFile(path) for path in settings.certificate or ()]
        tls = None if settings.certificate is None else settings.certificate.load()
        self._listener = Listener(config, self.server_state, limits, tls)

    async def startup(self, sockets: list[socket.socket] | None = None) -> None:
        settings = self._settings
        self._socket = listen_tcp(settings.listen, look_up, BACKLOG, socket.socket)
        self._accepting = asyncio.create_task(self._listener.accept(self._socket))
        if settings.certificate is not None:
            for number in signals.HANGUP:
                asyncio.get_running_loop().add_signal_handler(number, self._reload, settings.certificate)
        sys.setswitchinterval(SWITCH_S)
        gc.freeze()
        gc.set_threshold(YOUNG_OBJECTS)
        self.started = True
        address = Address(settings.listen.host, self._socket.getsockname()[1])
        logger.info("listening on {}://{}", "http" if settings.certificate is None else "https", address)

    async def on_tick(self, counter: int) -> bool:
        if counter % TICKS_PER_SWEEP == 0:
            self._listener.expire()
            self._clients.expire()
            self._app_state.is_short_of_memory = memory.resident_bytes() > self._listener.limits.resident_bytes
            if self._app_state.is_short_of_memory:
                _shrink(collect=counter % TICKS_PER_COLLECTION == 0)
            changed = [file.poll() for file in self._certificate_files]
            if any(changed) and self._settings.certificate is not None:
                self._reload(self._settings.certificate)
        return await super().on_tick(counter)

    def handle_exit(self, sig: int, frame: FrameType | None) -> None:
        """Begin to shut down. Unlike uvicorn, do not raise the signal again afterwards, so that the exit code is 0."""
        self.should_exit = True

    async def shutdown(self, sockets: list[socket.socket] | None = None) -> None:
        self._accepting.cancel()
        await asyncio.wait([self._accepting])
        self._socket.close()
        self._listener.shutdown()
        await self._wait_for_requests(GRACE_S)
        await self._clients.close()
        await self._wait_for_requests(LAST_RESPONSES_S)
        self._listener.abort()
        logger.info("stopped")

    async def _wait_for_requests(self, timeout_s: float) -> None:
        if self.server_state.tasks:
            await asyncio.wait(self.server_state.tasks, timeout=timeout_s)

    def _reload(self, certificate: Certificate) -> None:
        for file in self._certificate_files:
            file.mark_read()
        try:
            self._listener.tls = certificate.load()
        except KeyFileError as error:
            logger.error("keeping the previous certificate: {}", error)
        else:
            logger.info("reloaded the certificate")
