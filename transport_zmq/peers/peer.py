"""Another member, as seen from this one: a link to each of its candidate addresses."""

from __future__ import annotations

import secrets
from collections.abc import Callable
from dataclasses import dataclass

from quorate.actors.log import logger
from quorate.raft.messages import Message, SnapshotChunk
from quorate.system.processes import open_file_limit
from quorate.transport_zmq.errors import InvalidAddress
from quorate.transport_zmq.sockets.address import Address, is_board
from quorate.transport_zmq.sockets.channel import Channel
from quorate.transport_zmq.sockets.connection import Connection, Route
from quorate.transport_zmq.sockets.network import Network
from quorate.transport_zmq.statistics import NO_PEER, TOO_LARGE_TO_SEND
from quorate.transport_zmq.wire.framing import Framer
from quorate.transport_zmq.wire.limits import Limits

FEW_FILES = 256  # macOS's default limit on open files


@dataclass
class Link:
    """A pair of channels to one peer address, so that heartbeats never queue behind snapshot chunks or calls."""

    channel: Channel
    snapshot_channel: Channel  # the same one if `_gets_one_channel`
    nonce: int = 0  # identifies probes on the current connection
    answered_by: int = 0  # the incarnation that echoed the nonce


class Peer:
    """The links to one other member.

    Reaching another member by mistake is harmless: each frame names its receiver, and with key files the keys differ.

    Args:
        on_connected: called whenever a link connects.
        on_refused: called when the peer's host refuses a connection, which suggests that its process has exited.

    Attributes:
        links: the `Link` to each of the peer's addresses.
        accepts_calls: whether the peer has sent or answered a probe since the last connect, and so can respond.
    """

    def __init__(
        self,
        name: str,
        network: Network,
        limits: Limits,
        on_connected: Callable[[Peer], None],
        on_refused: Callable[[Peer], None] = lambda _: None,
    ) -> None:
        self.name = name
        self.links: dict[str, Link] = {}
        self.accepts_calls = False
        self._on_connected = on_connected
        self._network = network
        self._limits = limits
        self._on_refused = on_refused
        self._hints: list[str] = []
        self._used: dict[str, Link] = {}
        self._channels: list[Channel] = []  # those of `_used`

    @property
    def connected(self) -> bool:
        """Whether the peer is connected, so that frames can be sent."""
        return any(link.channel.connected for link in self._used.values())

    @property
    def proofs(self) -> dict[str, int]:
        """The incarnation that answered a probe, for each peer address that is still connected."""
        return {at: link.answered_by for at, link in self.links.items() if link.answered_by and link.channel.connected}

    @property
    def reached(self) -> str:
        """The connected address that answered a probe; empty if there is none."""
        return next((at for at in self._used if at in self.proofs), "")

    @property
    def call_link(self) -> Link | None:
        """The link for forwarded calls, or None. There is only one, because a call must not arrive twice."""
        links = [link for link in self._used.values() if link.channel.connected and link.snapshot_channel.connected]
        return links[0] if len(links) == 1 else next((link for link in links if link.answered_by), None)

    @property
    def has_other_key(self) -> bool:
        """Whether the peer is listening, but seems to have none of the expected keys."""
        return any(link.channel.has_other_key for link in self._used.values())

    @property
    def unresolved(self) -> list[str]:
        """The peer's host names that do not resolve."""
        return [host for link in self._used.values() for host in link.channel.unresolved]

    def set_addresses(self, addresses: list[str], hints: list[str] | None = None) -> None:
        """Set the peer's addresses: frames go to all `addresses`, and links stay open to all `hints`, a superset."""
        hints = addresses if hints is None else hints
        for text in self.links.keys() - hints:
            link = self.links.pop(text)
            link.channel.close()
            link.snapshot_channel.close()
        for text in hints:
            if text not in self._hints and (address := self._parse(text)):
                self.links[text] = self._link(address)
        self._hints = hints
        self._used = {text: self.links[text] for text in addresses if text in self.links}
        self._channels = [link.channel for link in self._used.values()]

    def prove(self, nonce: int, incarnation: int) -> bool:
        """Record an incarnation's answer to a probe; return whether the probe was sent on a current connection."""
        links = [link for link in self.links.values() if link.nonce == nonce != 0]
        for link in links:
            link.answered_by = incarnation
            self.accepts_calls = True
        return bool(links)

    def greet(self, frame: bytes) -> None:
        """Send a frame without messages."""
        for link in self._used.values():
            if link.channel.connected:
                link.channel.send(frame)

    def send(self, framer: Framer, messages: list[Message]) -> None:
        """Send messages in as few frames as possible. Snapshot chunks use their own channel.

        Only one chunk is in flight, and the leader resends it within an election timeout. On a slow link the resends
        would pile up ahead of the next chunk, so they are dropped while the first copy is still being sent.
        """
        if SnapshotChunk in map(type, messages):
            links = self._used.values()
            chunks: list[Message] = [message for message in messages if type(message) is SnapshotChunk]
            messages = [message for message in messages if type(message) is not SnapshotChunk]
            if idle := [link.snapshot_channel for link in links if not link.snapshot_channel.sends_bulk]:
                self._send(idle, framer, chunks)
        self._send(self._channels, framer, messages)

    def reconsider(self) -> None:
        """Recheck the connections after the keys have changed."""
        for link in self.links.values():
            link.channel.reconsider()
            link.snapshot_channel.reconsider()

    def close(self) -> None:
        self.set_addresses([])

    def _channel(self, address: Address, on_connected: Callable[[], None] = lambda: None) -> Channel:
        return Channel(address, self._network.resolve, self._server_keys, self._connect, on_connected=on_connected)

    def _link(self, address: Address) -> Link:
        def on_connected() -> None:
            link.nonce, link.answered_by = secrets.randbits(64) or 1, 0  # another process may listen there now
            self.accepts_calls = False
            self._on_connected(self)

        channel = self._channel(address, on_connected)
        link = Link(channel, channel if _gets_one_channel(address) else self._channel(address))
        return link

    def _server_keys(self) -> list[str | None]:
        security = self._network.security
        return [None] if security is None else [*security.keys_of_member(self.name)]

    def _connect(self, route: Route, on_change: Callable[[], None]) -> Connection:
        return Connection(self._network, route, self._limits.queue_bytes, on_change, on_refused=self._refused)

    def _refused(self) -> None:
        if not self.connected:  # otherwise the peer is reachable at another address
            self._on_refused(self)

    def _send(self, channels: list[Channel], framer: Framer, messages: list[Message]) -> None:
        statistics = self._network.statistics
        for frame in framer.frames(self.name, messages):
            if len(frame) > self._limits.frame_bytes:
                statistics.dropped[TOO_LARGE_TO_SEND] += 1
                logger.error(
                    "cannot send {} bytes to {}: a frame must have at most {}; raise max_entry_bytes on all members",
                    len(frame),
                    self.name,
                    self._limits.frame_bytes,
                )
                continue
            has_route = False
            for channel in channels:
                has_route |= channel.send(frame)
            if not has_route:
                statistics.dropped[NO_PEER] += 1
        statistics.messages_sent += len(messages)

    def _parse(self, text: str) -> Address | None:
        try:
            return Address.parse(text)
        except InvalidAddress as error:
            if is_board(text):
                logger.error(
                    "cannot reach {} at {}, because it is a board for which this member has no key; set listen-udp and "
                    "board-keys, see quorate boards --help",
                    self.name,
                    text,
                )
            else:
                logger.error("{} has an invalid address: {}", self.name, error)
            return None


def _gets_one_channel(address: Address) -> bool:
    """Whether to save the second channel, which takes eight descriptors on macOS if both ends are in this process.

    That is worth it only where descriptors are scarce, and safe only on the loopback, where frames hardly queue.
    """
    files = open_file_limit()
    return address.is_loopback and files is not None and files <= FEW_FILES
