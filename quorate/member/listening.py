"""Advice for a member whose address in `peers` is not one that it can usefully listen on."""

from __future__ import annotations

import errno
import os

from actors.log import logger
from quorate.daemon.settings import Settings
from transport_zmq.errors import CannotListen
from transport_zmq.sockets.address import Address, is_board, resolve


def explain_listen_error(error: CannotListen, settings: Settings) -> CannotListen:
    """Suggest `listen` if the member's address belongs to a NAT gateway or a load balancer."""
    why = os.strerror(errno.EADDRNOTAVAIL)
    if error.address != str(settings.listen) or why not in str(error):
        return error
    advice = f"if that address is forwarded to this machine, as behind NAT, {_listen_everywhere(settings)}"
    return CannotListen(error.address, why, advice)


def warn_if_only_loopback(settings: Settings) -> None:
    """Warn if the member's host name resolves to a loopback address, as a machine's own name does on Debian."""
    own = settings.listen
    hosts = {Address.parse(address).host for address in settings.peers.values() if not is_board(address)}
    if own.is_literal or own.is_loopback or not hosts - {own.host}:
        return
    found = resolve(own.host)
    if found and all(Address(host, own.port).is_loopback for host in found):
        logger.warning(
            "{} resolves to {} here, which members on other machines cannot reach; {}",
            own.host,
            found[0],
            _listen_everywhere(settings),
        )


def _listen_everywhere(settings: Settings) -> str:
    return f'pass listen="0.0.0.0:{settings.listen.port}"'
