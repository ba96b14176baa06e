"""The lifecycle of a Maelstrom member: it gets its id from an init message, serves, and exits when stdin closes.

Maelstrom is the network, so there are no ports. All messages are lines on stdin and stdout; the log goes to stderr.
"""

from __future__ import annotations

import os
from collections.abc import Mapping
from typing import Any

import gevent
from gevent.event import Event

from actors.log import logger, loguru_logger
from actors.logging.process_log import ProcessLog
from actors.runtime.gevent_actor import describe
from quorate.daemon import signals
from quorate.daemon.errors import FAILED, STOPPED, UNUSABLE_DIRECTORY
from quorate.daemon.service import CannotStart, cannot_start
from quorate.daemon.settings import Given
from raft.membership import MAX_ID_LENGTH, MAX_MEMBERS
from raft.storage.errors import StorageError
from transport_zmq.wire.limits import Limits

from .envelope import MALFORMED_REQUEST, TEMPORARILY_UNAVAILABLE, Envelope, Failure, NoEnvelope, decode
from .lines import Lines
from .member import MaelstromMember
from .settings import is_durable, member_settings

INIT = "init"
TOPOLOGY = "topology"
UNNAMED = "unnamed"  # until Maelstrom assigns an id
WAITING_BYTES = 64 * 1024 * 1024
GROWTH = 2  # maximum expansion factor of a base64 frame in JSON, or of a JSON-escaped value


class MaelstromService:
    """Runs one cluster member as a Maelstrom node, over stdin and stdout.

    Raises:
        SettingsError: a value is invalid.
    """

    def __init__(self, given: Mapping[str, Given]) -> None:
        self._given = given
        self.settings = member_settings(given, UNNAMED)  # report invalid settings before the init message arrives
        self._member: MaelstromMember | None = None
        self._id = ""
        self._log: ProcessLog | None = None
        self._over = Event()
        self._failure: BaseException | None = None
        self._lines: Lines

    def run(self, log: ProcessLog | None = None) -> int:
        """Serve until stdin ends or a signal arrives; return the exit code.

        Args:
            log: the process log; None if the caller manages logging.

        Raises:
            CannotStart: the data directory cannot be used.
        """
        self._log = log
        outgoing = os.dup(1)
        os.dup2(2, 1)  # so that stray output is never mistaken for a message
        longest_bytes = GROWTH * Limits.of(self.settings.config).frame_bytes
        self._lines = Lines(0, outgoing, longest_bytes, WAITING_BYTES)
        signals.listen(lambda name: self._over.set(), lambda: None)
        reader = gevent.spawn(self._read)
        self._over.wait()
        reader.kill()
        try:
            if self._member is not None:
                self._member.close()
        except OSError as error:
            self._failure = self._failure or error
        self._lines.close(self.settings.stop_timeout_ms / 1000)
        signals.ignore()
        if self._log is not None:
            self._log.flush_summaries()
        if self._failure is None:
            return STOPPED
        if isinstance(self._failure, CannotStart):
            raise self._failure
        logger.error("the node has failed, exiting: {}", describe(self._failure))
        return UNUSABLE_DIRECTORY if isinstance(self._failure, StorageError) else FAILED

    def _read(self) -> None:
        try:
            for line in self._lines.read():
                try:
                    envelope = decode(line)
                except NoEnvelope as error:
                    logger.warning("dropped a line of stdin: {}", error)
                    continue
                self._take(envelope)
        except Exception as error:
            self._end(error)
        else:
            self._end(None)

    def _end(self, failure: BaseException | None) -> None:
        self._failure = self._failure or failure
        self._over.set()

    def _take(self, envelope: Envelope) -> None:
        if envelope.type == INIT:
            self._reply(envelope, self._begun(envelope.body))
        elif envelope.type == TOPOLOGY:
            self._reply(envelope, {"type": "topology_ok"})  # ignored: all members communicate with each other
        elif self._member is not None:
            self._member.receive(envelope)
        elif "msg_id" in envelope.body:
            self._reply(envelope, Failure(TEMPORARILY_UNAVAILABLE, "this node has not received init yet").body)

    def _begun(self, body: dict[str, Any]) -> dict[str, Any]:
        """Start the member named in an init message, and return the response."""
        id, ids = body.get("node_id"), body.get("node_ids")
        if not (isinstance(id, str) and isinstance(ids, list) and id in ids and _are_ids(ids)):
            needed = f"node_ids, 1 to {MAX_MEMBERS} strings of at most {MAX_ID_LENGTH} characters"
            return Failure(MALFORMED_REQUEST, f"init must have {needed}, and a node_id that is in node_ids").body
        if self._member is not None:
            return Failure(
                MALFORMED_REQUEST, f"this node is already initialized as {self._id}; start another process"
            ).body
        settings = member_settings(self._given, id)
        loguru_logger().configure(extra={"node": id})
        self._id = id
        try:
            self._member = MaelstromMember(settings, ids, is_durable(self._given), self._send, self._end)
        except Exception as error:
            reason = cannot_start(error, settings.data_dir)
            if reason is None:
                raise
            raise reason from error
        if self._log is not None:
            member = self._member
            self._log.position = lambda: member.position
        return {"type": "init_ok"}

    def _reply(self, envelope: Envelope, body: dict[str, Any]) -> None:
        answer = {**body, "in_reply_to": envelope.body.get("msg_id")}
        self._lines.write(Envelope(self._id or envelope.destination, envelope.source, answer).encode())

    def _send(self, receiver: str, body: dict[str, Any]) -> None:
        self._lines.write(Envelope(self._id, receiver, body).encode())


def _are_ids(values: list[object]) -> bool:
    return len(values) <= MAX_MEMBERS and all(isinstance(id, str) and 1 <= len(id) <= MAX_ID_LENGTH for id in values)
