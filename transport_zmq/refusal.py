"""Reasons for refusing network input. They are metric labels, so their text must not change (contract C4)."""

from __future__ import annotations

from quorate.raft.errors import NoEffect

TOO_LARGE = "too large"
NOT_OURS = "not a frame of ours"
FLOOD = "more than can be taken"
PARTS = "a message of several parts"
UNFINISHED = "more unfinished messages than there is room for"
VERSION = "another wire version"
FRAME_KIND = "unknown kind of frame"
TRUNCATED = "cut off"
CLUSTER = "another cluster"
RECEIVER = "meant for another member"
SENDER = "sender is not who its key says"
FORGED = "not signed with the key of the board"
REPLAYED = "a datagram of another session"
REVOKED = "key is not allowed any more"
MALFORMED = "malformed"
MESSAGE_KIND = "unknown kind of message"
TOO_MANY = "too many messages or entries"
TOO_MANY_REQUESTS = "too many requests under way"
TOO_MANY_CLIENTS = "too many clients"
DEAF = "questions whose answers are not read"
NOT_ADMIN = "key has not the role admin"

# Reasons for refusing a connection, before any frame arrives.
UNKNOWN_KEY = "unknown key"
ROLE = "key has not the role"
MECHANISM = "another mechanism"
HANDSHAKE = "handshake failed"
TOO_MANY_CONNECTIONS = "too many connections"

# Reasons for refusing an HTTP request.
HOST = "HTTP under a name that is not known"
UNREAD = "HTTP that is not read"
PAGE = "an HTTP stream for a page from elsewhere"

REASONS = (
    TOO_LARGE,
    NOT_OURS,
    FLOOD,
    PARTS,
    UNFINISHED,
    VERSION,
    FRAME_KIND,
    TRUNCATED,
    CLUSTER,
    RECEIVER,
    SENDER,
    FORGED,
    REPLAYED,
    REVOKED,
    MALFORMED,
    MESSAGE_KIND,
    TOO_MANY,
    TOO_MANY_REQUESTS,
    TOO_MANY_CLIENTS,
    DEAF,
    NOT_ADMIN,
    UNKNOWN_KEY,
    ROLE,
    MECHANISM,
    HANDSHAKE,
    TOO_MANY_CONNECTIONS,
    HOST,
    UNREAD,
    PAGE,
)


_KEY = (
    "if it is yours, add its key to the allow-list with the required role: see `quorate keys --help`; "
    "with a shared secret, give it a valid token"
)
_OTHER_MEMBER_REMEDY = "if it is yours, compare its peers and its data directory with those of this member"
_OTHER_RELEASE_REMEDY = "if it is yours, upgrade the side that runs the older release"
_OVERLOAD_REMEDY = "if it is yours, make it reuse one connection and send fewer requests at a time"
_UNKNOWN_PEER_REMEDY = "if it is not yours, block it with a firewall"
REMEDIES = {
    **dict.fromkeys((UNKNOWN_KEY, REVOKED, ROLE, MECHANISM, NOT_ADMIN), _KEY),
    **dict.fromkeys((CLUSTER, RECEIVER, SENDER), _OTHER_MEMBER_REMEDY),
    **dict.fromkeys((VERSION, FRAME_KIND, MESSAGE_KIND), _OTHER_RELEASE_REMEDY),
    **dict.fromkeys((TOO_MANY_CLIENTS, TOO_MANY_CONNECTIONS, TOO_MANY_REQUESTS, FLOOD, DEAF), _OVERLOAD_REMEDY),
    **dict.fromkeys((NOT_OURS, MALFORMED, TRUNCATED, TOO_LARGE, PARTS, UNFINISHED), _UNKNOWN_PEER_REMEDY),
    HANDSHAKE: "it disconnected early, as a port probe does, or its keys do not match",
}


class Refusal(NoEffect):
    """A received frame was rejected.

    Attributes:
        reason: one of `REASONS`.
        detail: details for the log; never any of the frame's content.
    """

    def __init__(self, reason: str, detail: str = "") -> None:
        super().__init__(f"{reason}: {detail}" if detail else reason)
        self.reason = reason
        self.detail = detail
