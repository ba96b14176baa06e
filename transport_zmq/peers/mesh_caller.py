"""A client's end of the protocol in `micro/clients.py`: chooses a board, repeats requests and explains failures.

Reads have no effect, so they go to one board after another until one answers. A write starts with a read, which finds a
board that reaches a majority. It then stays in that session: only a board's word that it had no effect sends it
elsewhere.
"""

from __future__ import annotations

import os
import select
import socket
import time
from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, Protocol, cast

from quorate.actors.errors import Unavailable
from quorate.micro import clients
from quorate.micro.clients import ClientLink
from quorate.micro.values import decode, encode
from quorate.raft.errors import InvalidConfig, OutcomeUnknown, ProposalRefused
from quorate.transport_zmq.security.client_file import ClientFile
from quorate.transport_zmq.sockets.address import Address

REPEAT_MS = 250  # between copies of a request, which also keep its session alive
HEDGE_MS = 400  # until a read also goes to the next board
RETRY_MS = 500  # until a board that could not serve a read is asked again
REJECTED_MS = 1250  # until rejections end a call: they can be forged, so an authentic answer must have time to arrive
SILENT_MS = 2000  # until a silent session counts as lost; less than `clients.IDLE_MS`
LOST_MS = 10_000  # until a write gives up on a silent session, which the board has ended by then
TICK_MS = 50
MAX_BYTES = 65536  # of a response

TOO_LARGE = "the value is too large for a board; store less, or raise capacity_bytes"

SILENT = "no answer"
BUSY = "too many commands or watches at once"
UNCONFIRMED = "no majority has confirmed the read"
HINTS = {clients.WRONG_KEY: "rejects the key", clients.NO_SUCH_CLIENT: "does not know this client"}
_MAJORITY = "a majority of the boards must run and reach each other"
ADVICE = {  # the first reason that some board has given is the likely cause
    BUSY: f"a board serves {clients.MAX_SESSIONS} commands, of which {clients.MAX_WATCHES} may be watches; end one",
    clients.NO_LEADER: _MAJORITY,
    UNCONFIRMED: _MAJORITY,
    clients.NO_MAP: "only status works with a mesh that runs a state machine of its own",
    HINTS[clients.WRONG_KEY]: "client.json and each board.json must come from the same mesh directory",
    HINTS[clients.NO_SUCH_CLIENT]: "the client was revoked, or the boards were not restarted with their new board.json",
    SILENT: 'a board is silent if it is off, halted or unreachable, has no "clients" in its board.json, or runs a '
    "release that is too old to serve clients",
}


def explained(reason: str) -> str:
    """Return a board's reason, followed by the advice for it if there is any."""
    return f"{reason}; {ADVICE[reason]}" if reason in ADVICE else reason


class Network(Protocol):
    """Carries datagrams to and from boards, by id."""

    def now_ms(self) -> int: ...  # noqa: D102

    def send(self, board: str, datagram: bytes) -> None:
        """Send a datagram, or raise `OSError`."""

    def receive(self, timeout_ms: int) -> list[tuple[str, bytes]]:
        """Wait for datagrams, and return each with its board."""


class UdpNetwork:
    """A `Network` with a socket for each board, so that a board may answer from any of its addresses."""

    def __init__(self, file: ClientFile) -> None:
        self._file = file
        self._sockets: dict[str, tuple[socket.socket, Any]] = {}

    def now_ms(self) -> int:
        return int(time.monotonic() * 1000)

    def send(self, board: str, datagram: bytes) -> None:
        if board not in self._sockets:
            host, port = Address.of_board(self._file.boards[board].address)
            family, *_, address = min(socket.getaddrinfo(host, port, type=socket.SOCK_DGRAM))  # IPv4 first
            self._sockets[board] = socket.socket(family, socket.SOCK_DGRAM), address
        opened, address = self._sockets[board]
        opened.sendto(datagram, address)

    def receive(self, timeout_ms: int) -> list[tuple[str, bytes]]:
        boards = {opened: board for board, (opened, _) in self._sockets.items()}
        if not boards:  # no name has resolved yet, and Windows refuses to select on nothing
            time.sleep(timeout_ms / 1000)
            return []
        readable, _, _ = select.select(boards, [], [], timeout_ms / 1000)
        received = []
        for opened in readable:
            with suppress(ConnectionResetError):  # how Windows reports that an earlier datagram was undeliverable
                received.append((boards[opened], opened.recv(MAX_BYTES)))
        return received

    def close(self) -> None:
        for opened, _ in self._sockets.values():
            opened.close()


@dataclass(frozen=True)
class Page:
    """Keys and their values, in key order, as one board held them at a log index."""

    index: int
    staleness_ms: int | None
    has_more: bool
    values: dict[str, Any]


@dataclass
class _Session:
    link: ClientLink
    heard_ms: int
    number: int = 0
    request: bytes = b""  # empty unless a request is in flight
    repeat_ms: int = 0
    outcome: int = clients.PENDING
    result: Any = None


class MeshCaller:
    """Sends one request at a time to a mesh, and blocks until it has the outcome. Timeouts are in seconds.

    Reads and writes raise `Unavailable` if they had no effect because they timed out or all boards rejected the client,
    and `ProposalRefused` if a retry would be refused too.
    """

    def __init__(self, file: ClientFile, network: Network, random: Callable[[int], bytes] = os.urandom) -> None:
        self._file = file
        self._network = network
        self._random = random
        self._boards = sorted(file.boards, key=lambda _: random(4))  # spreads commands over the boards
        self._sessions: dict[str, _Session] = {}
        self._reasons: dict[str, str] = {}  # by board: why it has not served the current call

    def read(
        self,
        key: str,
        timeout: float,
        *,
        start: str | None = None,
        is_stale: bool = False,
        index: int = 0,
        board: str | None = None,
    ) -> Page:
        """Read a key or a page; `Clients._read` explains the arguments. Ask only `board`, if given."""
        if board is not None and board not in self._boards:
            raise InvalidConfig("the node", board, f"one of {', '.join(sorted(self._boards))}")
        self._reasons = {}
        boards = self._boards if board is None else [board]
        hold_ms = clients.HOLD_MS if index > 1 else 0
        request = [clients.READ, key, start, is_stale, index]
        return self._read(request, boards, self._deadline(timeout), timeout, hold_ms)[1]

    def write(self, key: str, value: Any, timeout: float) -> bool:
        """Store a value at most once, or delete the key if the value is None; return whether the key existed before.

        Raises:
            OutcomeUnknown: the write may have taken effect, or may still do so.
        """
        self._reasons = {}
        deadline_ms = self._deadline(timeout)
        request = [clients.DELETE, key] if value is None else [clients.PUT, key, encode(value)]
        if value is not None and len(request[2]) > MAX_BYTES // 2:
            raise ProposalRefused(TOO_LARGE)
        while True:
            board, page = self._read([clients.READ, key, None, False, 0], self._boards, deadline_ms, timeout)
            if value is None and not page.values:
                return False
            session = self._ask(board, request)
            if len(session.request) > session.link.max_bytes_of_peer:
                session.request = b""
                raise ProposalRefused(TOO_LARGE)
            while session.request and self._network.now_ms() < deadline_ms:
                if self._network.now_ms() - session.heard_ms > LOST_MS:
                    session.result = SILENT
                    break
                self._exchange()
            if session.outcome == clients.DONE:
                return bool(page.values)
            self._close(board)
            if session.outcome == clients.REFUSED:
                raise ProposalRefused(session.result)
            if session.outcome != clients.UNAVAILABLE:
                raise OutcomeUnknown(f"{board}: {session.result or f'no confirmation within {timeout:g} s'}")
            self._boards.remove(board)
            self._boards.append(board)

    def status(self, timeout: float) -> dict[str, dict[str, Any] | str]:
        """Return each board's status, or else the reason why there is none."""
        self.close()
        self._reasons = {}
        deadline_ms = self._deadline(timeout)
        found: dict[str, dict[str, Any] | str] = {}
        retry_ms = dict.fromkeys(self._boards, 0)
        give_up_ms = self._network.now_ms() + REJECTED_MS
        while (missing := self._boards - found.keys()) and (now := self._network.now_ms()) < deadline_ms:
            if now >= give_up_ms and self._is_rejected_by(missing):
                break
            for board in self._boards:
                if board not in found and board not in self._sessions and retry_ms[board] <= now:
                    self._ask(board, [clients.STATUS])
            self._exchange()
            for board, session in self._ended():
                self._close(board)
                retry_ms[board] = self._network.now_ms() + RETRY_MS
                if session.outcome == clients.DONE:
                    found[board] = session.result
        self.close()
        return {board: found.get(board) or self._reasons.get(board, SILENT) for board in sorted(self._boards)}

    def close(self) -> None:
        """End all sessions, which frees their places on the boards at once."""
        for board in list(self._sessions):
            self._close(board)

    def _deadline(self, timeout: float) -> float:
        return self._network.now_ms() + 1000 * timeout

    def _read(
        self, request: list[Any], boards: list[str], deadline_ms: float, timeout: float, hold_ms: int = 0
    ) -> tuple[str, Page]:
        """Return the first board that serves a read, whose session stays open, and its result."""
        for board, session in list(self._sessions.items()):
            if board not in boards or self._is_silent(session):
                self._close(board)
        hedge_ms = started_ms = self._network.now_ms()
        retry_ms = dict.fromkeys(boards, 0)
        for board in list(self._sessions):
            self._ask(board, request)
            hedge_ms += hold_ms + HEDGE_MS
        while (now := self._network.now_ms()) < deadline_ms:
            if now >= started_ms + REJECTED_MS and self._is_rejected_by(boards):
                timeout = (now - started_ms) / 1000
                break
            ready = [board for board in boards if board not in self._sessions and retry_ms[board] <= now]
            if ready and (now >= hedge_ms or not self._sessions):
                self._ask(min(ready, key=retry_ms.__getitem__), request)
                hedge_ms = now + HEDGE_MS
            self._exchange()
            for board, session in self._ended():
                if session.outcome == clients.DONE:
                    for other in self._sessions.keys() - {board}:
                        self._close(other)
                    index, staleness_ms, has_more, *pairs = session.result
                    values = dict(zip(pairs[::2], map(decode, pairs[1::2]), strict=True))
                    return board, Page(index, staleness_ms, has_more, values)
                self._close(board)
                if session.outcome == clients.REFUSED:
                    raise ProposalRefused(f"{board}: {explained(session.result)}")
                retry_ms[board] = self._network.now_ms() + RETRY_MS
                hedge_ms = now
        self.close()
        advice = next((ADVICE[reason] for reason in ADVICE if reason in self._reasons.values()), "see quorate status")
        raise Unavailable("no board served the request", timeout, self._reasons, advice)

    def _ask(self, board: str, request: list[Any]) -> _Session:
        if board not in self._sessions:
            link = ClientLink(self._file.id, board, self._file.boards[board].key, self._random, max_bytes=MAX_BYTES)
            self._sessions[board] = _Session(link, self._network.now_ms())
        self._reasons.setdefault(board, SILENT)
        session = self._sessions[board]
        session.number += 1
        session.request = encode([session.number, *request])
        session.repeat_ms, session.outcome, session.result = 0, clients.PENDING, None
        return session

    def _ended(self) -> list[tuple[str, _Session]]:
        """Return the sessions that have an outcome, or are lost."""
        for board, session in self._sessions.items():
            if self._is_silent(session) and session.link.connected:
                self._reasons[board] = SILENT
        return [(board, each) for board, each in self._sessions.items() if not each.request or self._is_silent(each)]

    def _is_silent(self, session: _Session) -> bool:
        return self._network.now_ms() - session.heard_ms > SILENT_MS

    def _is_rejected_by(self, boards: Iterable[str]) -> bool:
        return all(self._reasons.get(board) in HINTS.values() for board in boards)

    def _exchange(self) -> None:
        """Send what is due, and handle what arrives within a tick."""
        now = self._network.now_ms()
        for board, session in self._sessions.items():
            link = session.link
            self._send(board, link.tick(now))
            is_sending_fragments = link.connected and link.deadline is not None
            if session.request and now >= session.repeat_ms and not is_sending_fragments:
                self._send(board, link.send_body(session.request, now))
                session.repeat_ms = now + REPEAT_MS
        for board, datagram in self._network.receive(TICK_MS):
            if board in self._sessions:
                self._receive(board, self._sessions[board], datagram)

    def _receive(self, board: str, session: _Session, datagram: bytes) -> None:
        link, now = session.link, self._network.now_ms()
        if datagram in HINTS and not link.connected:
            self._reasons[board] = HINTS[datagram]
        counted = link.received
        bodies, answers = link.receive(datagram, now)
        self._send(board, answers)
        if link.received > counted:
            session.heard_ms = now
            if self._is_rejected_by([board]):
                self._reasons[board] = SILENT  # the rejection was forged, or is out of date
            if not link.connected:
                session.repeat_ms = 0  # the handshake has just produced a session to send the request in
        for body in bodies:
            try:
                number, outcome, result = decode(cast("bytes", body))
            except TypeError, ValueError:
                continue
            if not session.request or number not in (0, session.number):
                continue
            if outcome == clients.PENDING:
                self._reasons[board] = UNCONFIRMED
                continue
            session.request, session.outcome, session.result = b"", outcome, result
            if outcome != clients.DONE:
                self._reasons[board] = BUSY if outcome == clients.BUSY else str(result)

    def _close(self, board: str) -> None:
        link = self._sessions.pop(board).link
        for _ in range(2):  # nothing acknowledges it; if both are lost, the board ends the session once it is idle
            self._send(board, link.send_body(encode([0]), self._network.now_ms()))

    def _send(self, board: str, datagrams: list[bytes]) -> None:
        try:
            for datagram in datagrams:
                self._network.send(board, datagram)
        except OSError as error:
            self._reasons[board] = error.strerror or str(error)
