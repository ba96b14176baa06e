"""Members that are boards: all are reached over one UDP port, each by a link of its own (see `micro.link`).

A key on file makes a member a board. It counts as connected while it answers: only the leader hears a witness all the
time. Its datagrams may come from another address than the known one. Then this member answers there, and has the
cluster agree on it, as for every member that has moved.
"""

from __future__ import annotations

import os
from collections.abc import Callable
from typing import Any

from actors.log import logger
from actors.runtime.loop import Stop
from actors.runtime.timers import MonotonicClock
from micro import link as links
from micro.link import Link, sender_of
from raft.messages import Message
from transport_zmq.errors import InvalidAddress, NoBoardKey
from transport_zmq.refusal import FORGED, MALFORMED, NOT_OURS, RECEIVER, REPLAYED, UNKNOWN_KEY
from transport_zmq.security.board_keys import BoardKeys
from transport_zmq.sockets.address import BOARD, Address
from transport_zmq.sockets.datagrams import DatagramPort
from transport_zmq.sockets.network import Network
from transport_zmq.statistics import NO_PEER, QUEUE_FULL, TOO_LARGE_TO_SEND, UNCONNECTED
from transport_zmq.wire.framing import Framer

LOOK_AGAIN_MS = 5000  # interval of lookups of the names of a board that is silent

_REFUSED = {links.OTHER: RECEIVER, links.FORGED: FORGED, links.REPLAYED: REPLAYED, links.MALFORMED: MALFORMED}
_DROPPED = {links.TOO_LARGE: TOO_LARGE_TO_SEND, links.QUEUE: QUEUE_FULL}


class Boards:
    """All boards that this member has a key for.

    Args:
        network: of this node.
        member: its id.
        listen: the address for datagrams; port 0 picks a free port.
        keys: that it shares with boards.
        patience_ms: time without an answer after which a board is no longer connected.
    """

    def __init__(self, network: Network, member: str, listen: Address, keys: BoardKeys, patience_ms: int) -> None:
        self.network = network
        self.member = member
        self.keys = keys
        self.patience_ms = patience_ms
        self.now_ms = MonotonicClock().now_ms
        self._listen = listen
        self._port: DatagramPort | None = None
        self._boards: dict[str, Board] = {}
        self._deliver: Callable[[Board, list[Any], int], None] = lambda board, messages, size_bytes: None
        self.keys_changed()

    @property
    def address(self) -> str:
        """The address on which it listens, with the chosen port; `listen` must have been called."""
        assert self._port is not None, "the port is not open"
        return str(self._port.address)

    def listen(self, deliver: Callable[[Board, list[Any], int], None]) -> None:
        """Open the port.

        Args:
            deliver: is called with the board, the messages and the size of each datagram that has any.

        Raises:
            CannotListen: another program listens there.
        """
        self._deliver = deliver
        self._port = DatagramPort(self._listen, self.network.resolve, self._receive, self.network.loop)

    def get(self, name: str) -> Board | None:
        """Return a board; None if this member has no key for it."""
        return self._boards.get(name)

    def keys_changed(self) -> None:
        """Begin anew with boards that have another key, and forget those that have none; called after `reload`."""
        for name in [name for name, board in self._boards.items() if board.key != self.keys.get(name)]:
            self._boards.pop(name).close()
        for name in self.keys:
            if name not in self._boards and name != self.member:
                self._boards[name] = Board(name, self)

    def send(self, datagrams: list[bytes], places: list[Address]) -> None:
        """Send datagrams to each of some places."""
        statistics = self.network.statistics
        for datagram in datagrams:
            for place in places:
                if self._port is None or not self._port.send(datagram, place):
                    statistics.dropped[UNCONNECTED] += 1
                    continue
                statistics.frames_sent += 1
                statistics.bytes_sent += len(datagram)

    def close(self) -> None:
        """Close the port."""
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
    """One board; this member uses it like a `Peer`.

    Args:
        name: the id of the member.
        boards: to which it belongs.

    Attributes:
        name: see above.
        key: that it shares with this member.
        unresolved: the host names in its addresses that have no IP address.
    """

    def __init__(self, name: str, boards: Boards) -> None:
        self.name = name
        self.key = boards.keys.key_of(name)
        self._boards = boards
        self._link = Link(boards.member, name, self.key, os.urandom)
        self._counted: dict[str, int] = {}  # of what the link has refused
        self._addresses: list[str] = []
        self._places: dict[str, list[Address]] = {}  # by address, as it was looked up last
        self.unresolved: list[str] = []
        self._looked_up_ms = 0
        self._source: Address | None = None  # of its last authentic datagram
        self._unanswered_ms: int | None = None  # when it was sent the first message since then
        self._stop_lookup: Stop | None = None
        self._alarm: tuple[int, Stop] | None = None  # when it rings

    @property
    def connected(self) -> bool:
        """Whether it has answered, and does not leave a message without an answer for long."""
        waits_since = self._unanswered_ms
        is_patient = waits_since is None or self._boards.now_ms() - waits_since <= self._boards.patience_ms
        return self._link.connected and is_patient

    @property
    def reached(self) -> str:
        """The address from which it speaks, as configured if possible; empty if it is not connected.

        A configured name remains: whoever uses names has them follow the board.
        """
        if self._source is None or not self.connected:
            return ""
        for text, places in self._places.items():
            if self._source in places or not Address.of_board(text).is_literal:
                return text
        return f"{BOARD}{self._source}"

    def set_addresses(self, addresses: list[str]) -> None:
        """Use these addresses, all at the same time while the board is silent."""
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
        """Do nothing: a board knows the addresses of the others from its own settings."""

    def send(self, framer: Framer, messages: list[Message]) -> None:
        """Send messages, which are signed already."""
        by_signature: dict[tuple[int, int], list[Any]] = {}
        for message in messages:
            by_signature.setdefault((message.incarnation, message.cluster), []).append(message)
        for signature, signed in by_signature.items():
            self.send_signed(signed, signature)

    def send_signed(self, messages: list[Any], signature: tuple[int, int]) -> None:
        """Send messages with this incarnation and cluster."""
        statistics = self._boards.network.statistics
        if not self._link.max_bytes_of_peer:
            statistics.dropped[NO_PEER] += 1  # the two have not spoken yet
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
        """Do nothing: `Boards.keys_changed` replaces boards with another key."""

    def close(self) -> None:
        """Speak to it no more, except to answer."""
        self._addresses = []
        self._places = {}
        if self._stop_lookup is not None:
            self._stop_lookup()
            self._stop_lookup = None
        self._set_alarm()

    def _to(self) -> list[Address]:
        """Return the places to send to: where it speaks from, or all where it may be."""
        if self._source is not None and self.connected:
            return [self._source]
        known = [place for places in self._places.values() for place in places]
        return list(dict.fromkeys(known if self._source is None else [*known, self._source]))

    def _set_alarm(self) -> None:
        """Have the link look after its datagrams when it must, if there is anywhere to send them."""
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
        if not self.connected and now - self._looked_up_ms >= LOOK_AGAIN_MS:
            self._look_up()
        self._set_alarm()

    def _look_up(self) -> None:
        """Look up the names in its addresses; nobody waits for that."""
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
        """Enter what the link has refused in the counters of this node."""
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
