"""Peers that are MicroPython boards. They share one UDP port, and each has its own link (see `micro.link`).

A member is a board if the board key file has a key for it. A board counts as connected unless it stops answering;
silence alone proves nothing, because only the leader hears from a witness regularly. If a board's datagrams come from a
new address, this member replies to that address and asks the cluster to commit it, as for any member that has moved.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator
from typing import Any

from quorate.actors.log import logger
from quorate.actors.runtime.loop import Stop
from quorate.actors.runtime.timers import MonotonicClock
from quorate.micro import link as links
from quorate.micro.link import Link, sender_of
from quorate.micro.requests import Request, Response
from quorate.raft.members.timekeeper import ClockNote
from quorate.raft.messages import Message
from quorate.transport_zmq.errors import InvalidAddress, NoBoardKey
from quorate.transport_zmq.refusal import FORGED, MALFORMED, NOT_OURS, RECEIVER, REPLAYED, UNKNOWN_KEY
from quorate.transport_zmq.security.board_keys import BoardKeys
from quorate.transport_zmq.sockets.address import BOARD, Address
from quorate.transport_zmq.sockets.datagrams import DatagramPort
from quorate.transport_zmq.sockets.network import Network
from quorate.transport_zmq.statistics import NO_PEER, QUEUE_FULL, TOO_LARGE_TO_SEND, UNCONNECTED
from quorate.transport_zmq.wire.framing import Framer

RESOLVE_INTERVAL_MS = 5000  # interval between DNS lookups for a silent board

_REFUSED = {links.OTHER: RECEIVER, links.FORGED: FORGED, links.REPLAYED: REPLAYED, links.MALFORMED: MALFORMED}
_DROPPED = {links.TOO_LARGE: TOO_LARGE_TO_SEND, links.QUEUE: QUEUE_FULL}


class Boards:
    """The UDP transport to all boards (microcontroller members) that this member has a key for.

    Args:
        listen: the UDP address; port 0 picks a free port.
        grace_ms: a board that has not answered for this long counts as disconnected.
    """

    def __init__(self, network: Network, member: str, listen: Address, keys: BoardKeys, grace_ms: int) -> None:
        self.network = network
        self.member = member
        self.keys = keys
        self.grace_ms = grace_ms
        self.now_ms = MonotonicClock().now_ms
        self._listen = listen
        self._port: DatagramPort | None = None
        self._boards: dict[str, Board] = {}
        self._deliver: Callable[[Board, list[Any], int], None] = lambda board, messages, size_bytes: None
        self.keys_changed()

    @property
    def address(self) -> str:
        """The bound address, with the actual port. Valid after `listen`."""
        assert self._port is not None, "the port is not open"
        return str(self._port.address)

    def listen(self, deliver: Callable[[Board, list[Any], int], None]) -> None:
        """Open the port.

        Args:
            deliver: called with the board, the messages and the size of each datagram that has messages.

        Raises:
            CannotListen: the port is in use.
        """
        self._deliver = deliver
        self._port = DatagramPort(self._listen, self.network.resolve, self._receive, self.network.loop)

    def get(self, name: str) -> Board | None:
        """Return a board; None if this member has no key for it."""
        return self._boards.get(name)

    def keys_changed(self) -> None:
        """After `reload`, reset boards whose key has changed and drop those whose key was removed."""
        for name in [name for name, board in self._boards.items() if board.key != self.keys.get(name)]:
            self._boards.pop(name).close()
        for name in self.keys:
            if name not in self._boards and name != self.member:
                self._boards[name] = Board(name, self)

    def send(self, datagrams: list[bytes], places: list[Address]) -> None:
        """Send every datagram to every address."""
        statistics = self.network.statistics
        for datagram in datagrams:
            for place in places:
                if self._port is None or not self._port.send(datagram, place):
                    statistics.dropped[UNCONNECTED] += 1
                    continue
                statistics.frames_sent += 1
                statistics.bytes_sent += len(datagram)

    def close(self) -> None:
        for board in self._boards.values():
            board.close()
        if self._port is not None:
            self._port.close()
            self._port = None

    def _receive(self, datagram: bytes, source: Address) -> None:
        name = sender_of(datagram)
        board = None if name is None else self._boards.get(name)
        if board is not None:
            messages = board.receive(datagram, source)
            if messages:
                self._deliver(board, messages, len(datagram))
        elif name is None:
            self.network.statistics.refuse(NOT_OURS, "", str(source))
        else:
            self.network.statistics.refuse(UNKNOWN_KEY, str(NoBoardKey(self.keys.path, name)), str(source))


class Board:
    """The link to one board (a microcontroller member), with the same interface as `Peer`.

    Attributes:
        key: the key that the board shares with this member.
        unresolved: the board's host names that do not resolve.
    """

    def __init__(self, name: str, boards: Boards) -> None:
        self.name = name
        self.key = boards.keys.key_of(name)
        self._boards = boards
        self._link = Link(boards.member, name, self.key, os.urandom)
        self._counted: dict[str, int] = {}  # link refusals already added to the statistics
        self._addresses: list[str] = []
        self._places: dict[str, list[Address]] = {}  # the latest lookup of each address
        self.unresolved: list[str] = []
        self._looked_up_ms = 0
        self._source: Address | None = None  # source of the last authenticated datagram
        self._unanswered_ms: int | None = None  # when the oldest unanswered message was sent
        self._stop_lookup: Stop | None = None
        self._alarm: tuple[int, Stop] | None = None  # due time, and how to cancel

    @property
    def connected(self) -> bool:
        """Whether the board has answered before, and no message has gone unanswered for too long."""
        waits_since = self._unanswered_ms
        is_patient = waits_since is None or self._boards.now_ms() - waits_since <= self._boards.grace_ms
        return self._link.connected and is_patient

    @property
    def reached(self) -> str:
        """The address that the board sends from, in its configured form if possible; empty if it is disconnected.

        A configured host name is kept, on the assumption that the name follows the board.
        """
        if self._source is None or not self.connected:
            return ""
        for text, places in self._places.items():
            if self._source in places or not Address.of_board(text).is_literal:
                return text
        return f"{BOARD}{self._source}"

    def set_addresses(self, addresses: list[str]) -> None:
        """Set the board's addresses. While the board is silent, datagrams go to all of them."""
        if addresses == self._addresses:
            return
        self._addresses = addresses
        self._places = {}
        for text in addresses:
            try:
                address = Address.of_board(text)
            except InvalidAddress:
                logger.error("{} is a board, but has the address {!r}; it must begin with {}", self.name, text, BOARD)
            else:
                self._places[text] = [address] if address.is_literal else []
        self._look_up()
        self._set_alarm()

    def greet(self, frame: bytes) -> None:
        """Do nothing: a board takes its peers' addresses from its own settings."""

    def send(self, framer: Framer, messages: list[Message]) -> None:
        """Send messages that already carry their incarnation and cluster."""
        by_signature: dict[tuple[int, int], list[Any]] = {}
        for message in messages:
            if type(message) is not ClockNote:  # a board has no wall clock, and no encoding for the question
                by_signature.setdefault((message.incarnation, message.cluster), []).append(message)
        for signature, signed in by_signature.items():
            self.send_signed(signed, signature)

    def refuse_requests(self, messages: list[Any], why: str, signature: tuple[int, int]) -> Iterator[Any]:
        """Refuse the reads and writes among the board's messages, and yield Raft's own messages."""
        for message in messages:
            if isinstance(message, Request):
                self.send_signed([Response(self._boards.member, message.number, why, None)], signature)
            elif not isinstance(message, Response):
                yield message

    def send_signed(self, messages: list[Any], signature: tuple[int, int]) -> None:
        """Send messages with this incarnation and cluster."""
        statistics = self._boards.network.statistics
        if not self._link.max_bytes_of_peer:
            statistics.dropped[NO_PEER] += 1  # no handshake yet
            return
        now = self._boards.now_ms()
        self._boards.send(self._link.send(messages, signature, now), self._to())
        self._unanswered_ms = now if self._unanswered_ms is None else self._unanswered_ms
        statistics.messages_sent += len(messages)
        self._count_refused(None)
        self._set_alarm()

    def receive(self, datagram: bytes, source: Address) -> list[Any]:
        """Return the messages in a datagram that claims to come from this board."""
        now = self._boards.now_ms()
        received = self._link.received
        messages, answers = self._link.receive(datagram, now)
        if self._link.received != received:
            self._source, self._unanswered_ms = source, None
        self._boards.send(answers, [source])
        self._count_refused(source)
        self._set_alarm()
        return messages

    def reconsider(self) -> None:
        """Do nothing: `Boards.keys_changed` replaces a board whose key has changed."""

    def close(self) -> None:
        """Stop sending to the board, except for replies."""
        self._addresses = []
        self._places = {}
        if self._stop_lookup is not None:
            self._stop_lookup()
            self._stop_lookup = None
        self._set_alarm()

    def _to(self) -> list[Address]:
        """Return the destinations: the board's source address if it is connected, else every candidate address."""
        if self._source is not None and self.connected:
            return [self._source]
        known = [place for places in self._places.values() for place in places]
        return list(dict.fromkeys(known if self._source is None else [*known, self._source]))

    def _set_alarm(self) -> None:
        """Schedule the link's next tick, if there is an address to send to."""
        due = self._link.deadline if self._addresses else None
        if self._alarm is not None:
            if self._alarm[0] == due:
                return
            self._alarm[1]()
            self._alarm = None
        if due is not None:
            wait_s = max(0, due - self._boards.now_ms()) / 1000
            self._alarm = (due, self._boards.network.loop.call_later(wait_s, self._ring))

    def _ring(self) -> None:
        if self._alarm is not None:
            self._alarm[1]()
            self._alarm = None
        now = self._boards.now_ms()
        self._boards.send(self._link.tick(now), self._to())
        if not self.connected and now - self._looked_up_ms >= RESOLVE_INTERVAL_MS:
            self._look_up()
        self._set_alarm()

    def _look_up(self) -> None:
        """Resolve the board's host names in the background."""
        self._looked_up_ms = self._boards.now_ms()
        if self._stop_lookup is None and any(not Address.of_board(text).is_literal for text in self._places):
            self._stop_lookup = self._boards.network.loop.spawn(self._resolve)

    async def _resolve(self) -> None:
        network = self._boards.network
        unresolved = []
        for text in list(self._places):
            address = Address.of_board(text)
            if not address.is_literal:
                hosts = await network.loop.run_blocking(network.resolve, address.host)
                if text in self._places:
                    self._places[text] = [Address(host, address.port) for host in hosts]
                if not hosts:
                    unresolved.append(address.host)
        self.unresolved = unresolved
        self._stop_lookup = None

    def _count_refused(self, source: Address | None) -> None:
        """Add the link's refusals to this node's statistics."""
        statistics = self._boards.network.statistics
        for reason, count in self._link.refused.items():
            if count == self._counted.get(reason, 0):
                continue
            self._counted[reason] = count
            if reason in _DROPPED:
                statistics.dropped[_DROPPED[reason]] += 1
            else:
                detail = "harmless if either side has just restarted" if reason == links.REPLAYED else ""
                statistics.refuse(_REFUSED.get(reason, MALFORMED), detail, f"{self.name} at {source}")
