"""Reports, in which a member says which cluster it belongs to (contract M18, M19).

They are the only frames that cross from one cluster to another, and may be lost. Members send them to find a cluster,
to agree on seats (M22), and when two clusters meet; a release before 0.3 refuses them. The body is big-endian:

    flags          1 byte    1: the sender wants a report in return; 2: its cluster has a leader; and `Standing`
    nonce          8 bytes   chosen by the member that asks, and repeated in the answer
    age            8 bytes   for how many milliseconds the sender has known its cluster
    length         2 bytes   of the reason
    reason                   why the sender's cluster yields; empty if it does not
    details                  optional, see below
    configuration            the newest one; without a cluster id, the one that the sender would bootstrap; may be empty

Release 0.4 refuses details, so they go only to a member whose reports have `READS_DETAILS`:

    marker         1 byte    0, with which no configuration begins
    flags          2 bytes   the next sixteen bits of `Standing`
    charter        8 bytes
    bucket         24 bytes  the three numbers of `BucketNews`
    count          1 byte    of the ids that its cluster replaces
    length         2 bytes   of the service
    replaces       8 bytes each
    service
"""

from __future__ import annotations

import struct
from enum import Flag
from functools import lru_cache
from typing import NamedTuple

from quorate.raft.changes import is_plain
from quorate.raft.errors import MalformedConfiguration, ProgramTooOld
from quorate.raft.membership import Configuration
from quorate.transport_zmq.refusal import MALFORMED, Refusal

REPORT = 9  # frame kind
ANYONE = "any member"  # the receiver of a question to an address; no setting allows this id
UNKNOWN_AGE_MS = (1 << 64) - 1  # the cluster was restored, or the sender got it from an earlier release

MAX_REPLACED = 32

_HEAD = struct.Struct(">BQQH")
_DETAILS = struct.Struct(">xHQ3QBH")
_QUESTION, _LIVE = 1, 2
# Nearly every report repeats one of a few configurations, which are most of its cost.
_encode = lru_cache(maxsize=8)(Configuration.encode)
_decode = lru_cache(maxsize=8)(Configuration.decode)


class Standing(Flag):
    """What a member says about seats. Release 0.3 sends none of these, and ignores them."""

    NONE = 0
    STOPPING = 4
    WANTS_SEAT = 8  # it has caught up, and would vote
    KEEPS_SEATS = 16  # it has `replicas`
    SETTLED = 32  # it leads, hears the receiver, and has no change of the membership to make
    UNLISTED = 64  # neither its `peers` nor its `discover` has ever listed it, so it may be a one-off process
    READS_DETAILS = 128
    # These travel with the details.
    LEAVING = 1 << 8  # it is stopping, and has no more calls to serve
    WANTS_TURN = 1 << 9  # it is about to become ready for the first time
    GIVES_TURN = 1 << 10  # it leads, and lets the receiver do so
    LISTS_RECEIVER = 1 << 11  # its last lookup has returned the receiver's host
    PAUSED = 1 << 12  # it leads, and has too few voters to accept writes
    MISSES_CLUSTER = 1 << 13  # it is empty, and knows that there has been a cluster, or may have been
    KEEPS_BUCKET = 1 << 14  # it has `bucket`
    UNCLEARED = 1 << 15  # it has yet to learn that its cluster may serve from that
    MAY_LEAVE = 1 << 16  # it leads, and the voters that are stopping need not wait for the cluster's last stop
    STANDS_IN = 1 << 17  # a command runs it, in its server's absence


_KNOWN_FLAGS = sum(each.value for each in Standing)


class BucketNews(NamedTuple):
    """What a member knows of its cluster's backups. All are 0 without a bucket.

    Attributes:
        fingerprint: of the bucket's address, once the cluster is known to hold it.
        backup_ms: when the newest backup was taken, in milliseconds since 1970.
        unsaved_ms: for how long there has been a change that this backup lacks.
    """

    fingerprint: int = 0
    backup_ms: int = 0
    unsaved_ms: int = 0


class Details(NamedTuple):
    """Which service and which cluster a member belongs to.

    Attributes:
        service: the name in its `discover`, with the search domain in which it was found; empty without one.
        charter, replaces: see `quorate.runtime.membership.charter.Lineage`.
    """

    service: str = ""
    charter: int = 0
    replaces: tuple[int, ...] = ()
    bucket: BucketNews = BucketNews()


class Report(NamedTuple):
    """The body of one frame; the module docstring describes the fields."""

    configuration: Configuration | None
    is_live: bool = False
    age_ms: int = 0
    reason: str = ""
    is_question: bool = False
    nonce: int = 0
    standing: Standing = Standing.NONE
    details: Details | None = None

    def encode(self) -> bytes:
        more_flags, flags = divmod(self.standing.value, 256)
        flags |= _QUESTION * self.is_question | _LIVE * self.is_live
        reason = self.reason.encode()
        parts = [_HEAD.pack(flags, self.nonce, self.age_ms, len(reason)), reason]
        if self.details is not None:
            service = self.details.service.encode()
            replaces = self.details.replaces
            parts.append(
                _DETAILS.pack(more_flags, self.details.charter, *self.details.bucket, len(replaces), len(service))
            )
            parts.append(struct.pack(f">{len(replaces)}Q", *replaces) + service)
        if self.configuration is not None:
            parts.append(_encode(self.configuration))
        return b"".join(parts)


def report_in(body: memoryview) -> Report:
    """Decode an untrusted body; raise `Refusal` if it is malformed."""
    details = None
    try:
        flags, nonce, age_ms, length = _HEAD.unpack_from(body)
        reason = struct.unpack_from(f"{length}s", body, _HEAD.size)[0].decode()
        rest = bytes(body[_HEAD.size + length :])
        if rest.startswith(b"\0"):
            more_flags, charter, *bucket, count, length = _DETAILS.unpack_from(rest)
            *replaces, service = struct.unpack_from(f">{count}Q{length}s", rest, _DETAILS.size)
            details = Details(service.decode(), charter, tuple(replaces), BucketNews(*bucket))
            flags |= more_flags << 8
            rest = rest[_DETAILS.size + 8 * count + length :]
        configuration = _decode(rest) if rest else None
    except struct.error, UnicodeDecodeError, MalformedConfiguration, ProgramTooOld:
        raise Refusal(MALFORMED, "a report of a member's cluster") from None
    if not is_plain(reason) or (details is not None and not is_plain(details.service)):
        raise Refusal(MALFORMED, "a report with control characters")
    standing = Standing(flags & _KNOWN_FLAGS)
    return Report(configuration, bool(flags & _LIVE), age_ms, reason, bool(flags & _QUESTION), nonce, standing, details)
