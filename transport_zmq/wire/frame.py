"""Frames, the unit that one member sends to another: a header and a body.

    magic    4 bytes   b"QUOR"
    version  1 byte    of everything after it
    kind     1 byte    of the body
    cluster  8 bytes   id of the sender's cluster, 0 while it does not know it
    incarnation 8      of the sender's storage, 0 for none
    lengths  3 x 2     of the three strings that follow, in bytes
    sender             id of the member that sends it
    receiver           id of the member that it is meant for
    address            where the sender can be reached, empty if not advertised; from version 3 on followed by a space
                       and its client address, `host:port`, or `:port` if the host is the same

All numbers are big-endian. The header names the receiver because addresses are reused: a vote meant for another member
must not count here. The address lets a member answer a sender that is not in its configuration yet.
"""

from __future__ import annotations

import struct
from functools import lru_cache
from typing import NamedTuple

from quorate.raft.membership import MAX_ADDRESS_LENGTH, MAX_ID_LENGTH
from quorate.transport_zmq.refusal import CLUSTER, FRAME_KIND, NOT_OURS, RECEIVER, TRUNCATED, VERSION, Refusal

from .versions import CLIENT_ADDRESSES, OLDEST, readable

MAGIC = b"QUOR"
PEER = 1  # the kind of frame that carries Raft messages
KNOCK = b"quorate guest 1"  # a whole frame without a header, since a guest has no id and may not know the member's

_HEAD = struct.Struct(">4sBBQQHHH")
_LENGTHS = struct.Struct(">HHH")
HEAD_BYTES = _HEAD.size
MAX_ADDRESSES_LENGTH = 2 * MAX_ADDRESS_LENGTH + 1
# UTF-8 has at most 4 bytes per character
MAX_HEADER_BYTES = HEAD_BYTES + 4 * (2 * MAX_ID_LENGTH + MAX_ADDRESSES_LENGTH)
KEPT_HEADERS = 64  # the maximum number of members


class Header(NamedTuple):
    """A frame's header; the module docstring describes the fields."""

    kind: int
    cluster: int
    incarnation: int
    sender: str
    receiver: str
    address: str = ""
    client_address: str = ""

    def encode(self, version: int = OLDEST) -> bytes:
        """Return the header as bytes, in a given wire version."""
        places = self.address
        if version >= CLIENT_ADDRESSES and self.client_address:
            places += f" {self.client_address}"
        sender, receiver, address = self.sender.encode(), self.receiver.encode(), places.encode()
        head = _HEAD.pack(
            MAGIC,
            version,
            self.kind,
            self.cluster,
            self.incarnation,
            len(sender),
            len(receiver),
            len(address),
        )
        return head + sender + receiver + address

    def check(self, kind: int, receiver: str, cluster: int) -> None:
        """Check that a frame is of this `kind`, and addressed to this member and cluster.

        Args:
            cluster: this member's cluster id; 0 accepts any, while the id is unknown.

        Raises:
            Refusal: the kind, receiver or cluster does not match.
        """
        if self.kind != kind:
            raise Refusal(FRAME_KIND, f"{self.kind}; this port reads only {kind}")
        if self.receiver != receiver:
            raise Refusal(RECEIVER, f"this member is {receiver}")
        if cluster and self.cluster and self.cluster != cluster:
            raise Refusal(CLUSTER, f"got cluster id {self.cluster:x}, expected {cluster:x}")


def split(frame: bytes) -> tuple[Header, memoryview]:
    """Split an untrusted frame into header and body.

    Raises:
        Refusal: the header is malformed. No other error is ever raised, whatever the bytes.
    """
    if frame[:4] != MAGIC:
        raise Refusal(NOT_OURS)
    if len(frame) < HEAD_BYTES:
        raise Refusal(TRUNCATED, "in the header")
    end = HEAD_BYTES + sum(_LENGTHS.unpack_from(frame, HEAD_BYTES - _LENGTHS.size))
    head = frame[: min(end, MAX_HEADER_BYTES)]
    return _header(head), memoryview(frame)[end:]


@lru_cache(maxsize=KEPT_HEADERS)
def _header(head: bytes) -> Header:
    """Decode a frame header; cached, because consecutive frames repeat the same header."""
    _, version, kind, cluster, incarnation, *lengths = _HEAD.unpack_from(head)
    if version not in readable():
        raise Refusal(VERSION, f"{version}; this release reads versions up to {readable()[-1]}")
    longest_places = MAX_ADDRESS_LENGTH if version < CLIENT_ADDRESSES else MAX_ADDRESSES_LENGTH
    end = HEAD_BYTES
    texts = []
    for length, longest in zip(lengths, (MAX_ID_LENGTH, MAX_ID_LENGTH, longest_places), strict=True):
        begin, end = end, end + length
        if length > 4 * longest:
            raise Refusal(NOT_OURS, "an id or address is too long")
        if end > len(head):
            raise Refusal(TRUNCATED, "in the header")
        try:
            text = head[begin:end].decode()
        except UnicodeDecodeError:
            raise Refusal(NOT_OURS, "an id or address must be UTF-8 text") from None
        if len(text) > longest:
            raise Refusal(NOT_OURS, "an id or address is too long")
        texts.append(text)
    sender, receiver, address = texts
    client_address = ""
    if version >= CLIENT_ADDRESSES:
        address, _, client_address = address.partition(" ")
    if not sender or not receiver:
        raise Refusal(NOT_OURS, "the sender or the receiver is missing")
    return Header(kind, cluster, incarnation, sender, receiver, address, client_address)
