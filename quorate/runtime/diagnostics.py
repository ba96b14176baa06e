"""What an operator can ask of a running member in order to look into it: another log level, and a dump."""

from __future__ import annotations

import json
import sys
import time
from typing import TYPE_CHECKING

from quorate.actors.debugging import insides
from quorate.actors.debugging.loop_watch import LoopWatch
from quorate.actors.debugging.redaction import without_passwords
from quorate.actors.log import logger
from quorate.actors.supervision.node import NodeActor
from quorate.transport_zmq.errors import NotAnswerable
from quorate.transport_zmq.server.client_port import ClientPort

from .errors import MAX_SHOWN
from .observers import Records
from .options import LOG_LEVELS
from .ports import Ports
from .settings import Settings

if TYPE_CHECKING:
    from quorate.actors.logging.process_log import ProcessLog

_DERIVED = ("config", "machine_source", "machine_class", "files", "defaulted")  # derived from other settings


class Diagnostics:
    """The log level and the dump of one member.

    Args:
        log: the process log; None if the caller manages logging.
    """

    def __init__(
        self,
        settings: Settings,
        ports: Ports,
        node: NodeActor,
        clients: ClientPort,
        records: Records,
        log: ProcessLog | None,
    ) -> None:
        self._settings = settings
        self._ports = ports
        self._node = node
        self._clients = clients
        self._records = records
        self._log = log
        self._log_level = settings.log_level
        self._loop_watch: LoopWatch | None = None

    def watch_loop(self) -> None:
        """Report from now on when the event loop is blocked or, in a host program, starved."""
        if self._ports.watch_loop is not None:
            self._loop_watch = self._ports.watch_loop()

    @property
    def starved_s(self) -> float:
        """See `LoopWatch`; 0 without one."""
        return 0.0 if self._loop_watch is None else self._loop_watch.starved_s

    def close(self) -> None:
        if self._loop_watch is not None:
            self._loop_watch.close()

    def set_log_level(self, level: str | None) -> str:
        """Set the log level until the next restart, and return the current level. Pass None to only read the level.

        Raises:
            NotAnswerable: there is no such level.
        """
        if level is None:
            return self._log_level
        if level not in LOG_LEVELS:
            raise NotAnswerable(f"there is no log level {level[:MAX_SHOWN]!r}; use one of {', '.join(LOG_LEVELS)}")
        if level != self._log_level:
            logger.info("log level changed from {} to {}", self._log_level, level)
            self._log_level = level
            self._records.log.set_level(level)
            self._node.listen(self._records.level)
            if self._log is not None:
                self._log.set_level(level.upper())
        return level

    def dump(self) -> bytes:
        """Return the member's internal state as JSON for troubleshooting, without user data."""
        given = vars(self._settings).items()
        settings = {name: without_passwords(str(value)) for name, value in given if name not in _DERIVED}
        found = {
            "at_ms": time.time_ns() // 1_000_000,
            "python": sys.version,
            "settings": {**settings, "log_level": self._log_level},
            "status": self._clients.status(),
            "raft": self._node.insides(),
            "actors": insides.of_actors(),
            "clients": self._clients.load(),
            "blocks": [] if self._loop_watch is None else self._loop_watch.blocks(),
            "threads": insides.of_threads(),
            "events": self._records.recorder.events(),
        }
        return json.dumps(found, default=str).encode()
