"""The lifecycle of a Maelstrom member: it gets its id from an init message, serves, and exits when stdin closes.

Maelstrom is the network, so there are no ports. All messages are lines on stdin and stdout; the log goes to stderr.
"""

from __future__ import annotations

import os
from collections import deque
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

import gevent
from gevent.event import Event

from quorate.actors.log import logger, loguru_logger
from quorate.actors.logging.process_log import ProcessLog
from quorate.actors.runtime.gevent_actor import describe
from quorate.actors.storage.ownership import names_a_folder
from quorate.daemon import signals
from quorate.daemon.service import CannotStart, cannot_start
from quorate.raft.membership import MAX_ID_LENGTH, MAX_MEMBERS
from quorate.raft.storage.errors import StorageError
from quorate.runtime.errors import FAILED, STOPPED, UNUSABLE_DIRECTORY, ConflictingSettings, InvalidSetting
from quorate.runtime.settings import DEFAULT, NOWHERE, Given, Settings, settle
from quorate.system import pipes
from quorate.system.support import require_unix
from quorate.transport_zmq.wire.limits import Limits

from .envelope import MALFORMED_REQUEST, TEMPORARILY_UNAVAILABLE, Envelope, Failure, NoEnvelope, decode
from .member import MaelstromMember

INIT = "init"
TOPOLOGY = "topology"
UNNAMED = "unnamed"  # until Maelstrom assigns an id
WAITING_BYTES = 64 * 1024 * 1024
GROWTH = 2  # maximum expansion factor of a base64 frame in JSON, or of a JSON-escaped value

MAELSTROM = "Maelstrom"
USED = (
    "data-dir",
    "election-timeout-ms",
    "heartbeat-interval-ms",
    "snapshot-entries",
    "snapshot-bytes",
    "snapshot-tail-entries",
    "stop-timeout-ms",
    "log-level",
    "log-format",
)

READ_BYTES = 64 * 1024


class MaelstromService:
    """Runs one cluster member as a Maelstrom node, over stdin and stdout.

    Raises:
        SettingsError: a value is invalid.
    """

    def __init__(self, given: Mapping[str, Given]) -> None:
        require_unix("a Maelstrom node")  # which polls its pipes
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
        if self._member is not None:
            failure = self._member.close()
            self._failure = self._failure or failure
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
            self._member = MaelstromMember(settings, ids, is_durable(self._given), self._send, self._end, self._log)
        except Exception as error:
            reason = cannot_start(error, settings.data_dir)
            if reason is None:
                raise
            raise reason from error
        return {"type": "init_ok"}

    def _reply(self, envelope: Envelope, body: dict[str, Any]) -> None:
        answer = {**body, "in_reply_to": envelope.body.get("msg_id")}
        self._lines.write(Envelope(self._id or envelope.destination, envelope.source, answer).encode())

    def _send(self, receiver: str, body: dict[str, Any]) -> None:
        self._lines.write(Envelope(self._id, receiver, body).encode())


def _are_ids(values: list[object]) -> bool:
    return len(values) <= MAX_MEMBERS and all(isinstance(id, str) and 1 <= len(id) <= MAX_ID_LENGTH for id in values)


# The settings of a Maelstrom member: the daemon's settings, minus addresses, keys and the member list.


def member_settings(given: Mapping[str, Given], member: str) -> Settings:
    """Return the settings of a member.

    Args:
        member: the id that Maelstrom has assigned.

    Raises:
        ConflictingSettings: an option is set that has no effect here.
        SettingsError: a value is invalid.
    """
    for name, value in given.items():
        if name not in USED and value.source not in (DEFAULT, NOWHERE):
            raise ConflictingSettings(
                ("maelstrom", name),
                f"{name} is set ({value.source}), but has no effect with --maelstrom, where Maelstrom names the "
                f"members and carries all messages; remove it (these options have an effect: {', '.join(USED)})",
            )
    if not names_a_folder(member):
        raise InvalidSetting("name", member, "an id that can be the name of a directory", MAELSTROM)
    folder = given["data-dir"].text
    own = Given(str(Path(folder or ".") / member), given["data-dir"].source)
    return settle({**given, "name": Given(member, MAELSTROM), "data-dir": own})


def is_durable(given: Mapping[str, Given]) -> bool:
    """Return whether members persist their state; otherwise the state is lost when they exit."""
    return given["data-dir"].text is not None


class Lines:
    """Reads lines from one file descriptor and writes lines to another; both may be pipes, sockets or terminals.

    Args:
        longest_bytes: maximum length of a line that is read; longer ones are dropped, with rate-limited logging.
        waiting_bytes: maximum size of the write queue; further lines are dropped, as a network would drop them.

    Attributes:
        dropped: number of dropped lines, in both directions.
    """

    def __init__(self, incoming: int, outgoing: int, longest_bytes: int, waiting_bytes: int) -> None:
        self.dropped = 0
        self._incoming = incoming
        self._outgoing = outgoing
        self._max_line_bytes = longest_bytes
        self._waiting_bytes = waiting_bytes
        self._waiting: deque[bytes] = deque()
        self._size = 0
        self._closing = False
        self._some = Event()
        pipes.set_blocking(incoming, False)
        pipes.set_blocking(outgoing, False)
        self._writer = gevent.spawn(self._write_all)

    def read(self) -> Iterator[bytes]:
        """Yield lines, without newlines, until EOF."""
        rest = bytearray()
        skips = False  # whether the next data belongs to a line that was too long
        while data := pipes.read(self._incoming, READ_BYTES):
            *ends, beginning = data.split(b"\n")
            for end in ends:
                line = bytes(rest + end)
                rest.clear()
                if skips or len(line) > self._max_line_bytes:
                    self._drop(f"a line of more than {self._max_line_bytes} bytes")
                    skips = False
                elif line:
                    yield line
            rest += beginning
            if len(rest) > self._max_line_bytes:
                rest.clear()
                skips = True

    def write(self, line: bytes) -> None:
        """Queue a newline-terminated line for writing."""
        if self._waiting and self._size + len(line) > self._waiting_bytes:
            self._drop("a line because Maelstrom is not reading stdout")
            return
        self._waiting.append(line)
        self._size += len(line)
        self._some.set()

    def close(self, timeout_s: float) -> None:
        """Flush queued lines, up to the timeout, and make the descriptors blocking again."""
        self._closing = True
        self._some.set()
        self._writer.join(timeout_s)
        self._writer.kill()
        pipes.set_blocking(self._incoming, True)
        pipes.set_blocking(self._outgoing, True)

    def _write_all(self) -> None:
        try:
            while self._waiting or not self._closing:
                self._some.wait()
                self._some.clear()
                while self._waiting:
                    self._write_line(self._waiting[0])
                    self._size -= len(self._waiting.popleft())
        except OSError as error:  # the reader is gone, so the input will end soon, too
            logger.warning("cannot write to stdout: {}", error.strerror or error)

    def _write_line(self, line: bytes) -> None:
        left = memoryview(line)
        while left:
            left = left[pipes.write(self._outgoing, left) :]

    def _drop(self, what: str) -> None:
        self.dropped += 1
        if self.dropped & (self.dropped - 1) == 0:  # log only at powers of two
            logger.warning("dropped {} ({} lines so far)", what, self.dropped)
