"""Packs a batch of messages into as few frames as the size limit allows."""

from __future__ import annotations

from quorate.raft.messages import Message

from .codec import MessagePacker
from .frame import PEER, Header
from .rows import END, FULL_BYTES, FULL_ITEMS
from .versions import FIRST_SENT

KEPT_HEADERS = 256


class Framer:
    """Builds the frames of one member.

    Args:
        address: the member's advertised address, for the header; empty if unknown.

    Attributes:
        version: the wire version of the frames that it builds.
        client_address: the client address of the member, for the header; may be set before the first frame.
    """

    def __init__(self, member: str, address: str = "") -> None:
        self.client_address = ""
        self._member = member
        self._address = address
        self._packer = MessagePacker()
        self._headers: dict[tuple[str, int, int], bytes] = {}
        self.version = FIRST_SENT

    def set_version(self, version: int) -> None:
        """Build frames of this wire version from now on."""
        if version != self.version:
            self.version = version
            self._headers.clear()

    def set_address(self, address: str) -> None:
        """Put this address of the member into all frames from now on."""
        if address != self._address:
            self._address = address
            self._headers.clear()

    def greeting(self, receiver: str, cluster: int, incarnation: int) -> bytes:
        """Return a frame without messages."""
        return self._header(receiver, cluster, incarnation) + END

    def forget(self) -> None:
        """Clear the encoding cache at the end of a batch. The cache encodes an append once for all its receivers."""
        self._packer.forget()

    def frames(self, receiver: str, messages: list[Message]) -> list[bytes]:
        """Return the frames for these messages to a receiver, in order.

        The caller must keep the messages alive until the next `forget`.
        """
        frames = []
        pieces: list[bytes] = []
        size = items = 0
        signature = (0, 0)
        for message in messages:
            piece, count = self._packer.pack(message)
            signed = (message.cluster, message.incarnation)
            if pieces and (signed != signature or size + len(piece) > FULL_BYTES or items + count > FULL_ITEMS):
                frames.append(b"".join((self._header(receiver, *signature), *pieces, END)))
                pieces, size, items = [], 0, 0
            signature = signed
            pieces.append(piece)
            size += len(piece)
            items += count
        if pieces:
            frames.append(b"".join((self._header(receiver, *signature), *pieces, END)))
        return frames

    def _header(self, receiver: str, cluster: int, incarnation: int) -> bytes:
        known = (receiver, cluster, incarnation)
        header = self._headers.get(known)
        if header is None:
            if len(self._headers) >= KEPT_HEADERS:
                self._headers.clear()
            said = Header(PEER, cluster, incarnation, self._member, receiver, self._address, self.client_address)
            header = self._headers[known] = said.encode(self.version)
        return header
