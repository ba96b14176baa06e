"""systemd notifications (sd_notify): datagrams sent to `NOTIFY_SOCKET`. A no-op without systemd."""

from __future__ import annotations

import os
import socket
from contextlib import closing

from quorate.actors.log import logger
from quorate.actors.text import one_line
from quorate.system import local_sockets

READY = "READY=1"
STOPPING = "STOPPING=1"


def notify(status: str, *news: str) -> None:
    """Report the status of the daemon to systemd. A failure is logged and otherwise ignored.

    Args:
        status: human-readable. systemd reads each line as an instruction, so this is always sent as a single line.
        news: `READY` or `STOPPING`.
    """
    state = "\n".join([*news, f"STATUS={one_line(status)}"])
    where = os.environ.get("NOTIFY_SOCKET", "")
    if not where:
        return
    address = "\0" + where[1:] if where.startswith("@") else where
    try:
        with closing(local_sockets.unix_socket(socket.SOCK_DGRAM)) as sender:
            sender.connect(address)
            sender.send(state.encode())
    except OSError as error:
        logger.warning("cannot notify systemd of {!r} at {}: {}", state, where, error.strerror or error)
