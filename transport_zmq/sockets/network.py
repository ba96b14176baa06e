"""Resources shared by all of a node's ports: the ZeroMQ context, the keys and the counters."""

from __future__ import annotations

from typing import Any

import zmq

from quorate.actors.log import logger
from quorate.actors.runtime.default_loop import GEVENT
from quorate.actors.runtime.loop import Loop
from quorate.transport_zmq.errors import InsecureBind
from quorate.transport_zmq.statistics import Statistics

from .address import Address, Resolve, resolve
from .security import Authenticator, Security


class _Context(zmq.Context["zmq.Socket[bytes]"]):
    """A context that can be garbage-collected with open sockets.

    pyzmq tracks sockets by weak references, which the collector clears before it runs finalizers. The context's
    finalizer would then find no socket to close, and wait forever for them to be closed.
    """

    _open: list[zmq.Socket[bytes]] = []  # noqa: RUF012 (pyzmq takes undeclared attributes for socket options)

    def socket(self, *arguments: Any, **options: Any) -> zmq.Socket[bytes]:
        socket = super().socket(*arguments, **options)
        self._open = [*(each for each in self._open if not each.closed), socket]
        return socket

    def destroy(self, linger: int | None = None) -> None:
        for socket in self._open:
            socket.close(linger)
        super().destroy(linger)


class Network:
    """One node's access to the network. Create it, and everything that uses it, on the event loop's thread.

    Args:
        security: the node's keys and allow-list. None disables encryption and authentication.
        insecure_bind: whether other machines may reach ports without `security`.
    """

    def __init__(
        self,
        security: Security | None = None,
        *,
        insecure_bind: bool = False,
        resolve: Resolve = resolve,
        loop: Loop = GEVENT,
    ) -> None:
        self.security = security
        self.resolve = resolve
        self.loop = loop
        self.statistics = Statistics()
        self._context: _Context | None = None
        self._insecure_bind = insecure_bind
        self._authenticator: Authenticator | None = None
        if security is not None:
            # Start this first: connections are refused until an authenticator answers.
            self._authenticator = Authenticator(self.context, security, self.statistics, loop)

    @property
    def has_credentials(self) -> bool:
        """Whether a client was given keys, a token or a secret, and so connects only to nodes that have keys."""
        return self.security is not None and self.security.account_file is None

    @property
    def context(self) -> zmq.Context[zmq.Socket[bytes]]:
        """ZeroMQ's context. A node whose peers are not reached through sockets never creates one."""
        if self._context is None:
            self._context = _Context()
        return self._context

    def check_bind(self, address: Address) -> None:
        """Check that a port may be opened at an address.

        Raises:
            InsecureBind: there are no keys, and other machines could reach the address.
        """
        if self.security is not None:
            return
        if address.is_loopback:
            if self._insecure_bind:
                logger.warning("INSECURE: {} has no keys, so every account on this host can use it", address)
            return
        if not self._insecure_bind:
            raise InsecureBind(str(address))
        logger.warning(
            "INSECURE: {} can be reached from other machines, and there are no keys. Everyone who reaches it can pose "
            "as a member, and read and change everything. Do this only in a network in which you trust every machine.",
            address,
        )

    def close(self) -> None:
        """Release all network resources. All users of the network must be closed first."""
        self.leave()
        self.end()

    def leave(self) -> None:
        """Detach the network from the event loop."""
        if self._authenticator is not None:
            self._authenticator.close()

    def end(self) -> None:
        """Wait for ZeroMQ's I/O thread to exit. Call after `leave`, from any thread."""
        if self._context is not None:
            self._context.destroy(linger=0)  # `term` would wait forever for a socket that was not closed
