"""Reports, in which a member says which cluster it belongs to (contract M18, M19).

They are the only frames that cross from one cluster to another, and may be lost. Members send them to find a cluster,
to agree on seats (M22), and when two clusters meet; a release before 0.3 refuses them. The body is big-endian:

    flags          1 byte    1: the sender wants a report in return; 2: its cluster has a leader; and `Standing`
    nonce          8 bytes   chosen by the member that asks, and repeated in the answer
    age            8 bytes   for how many milliseconds the sender has known its cluster
    length         2 bytes   of the reason
    reason                   why the sender's cluster yields; empty if it does not
    configuration            the newest one; without a cluster id, the one that the sender would bootstrap; may be empty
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

_HEAD = struct.Struct(">BQQH")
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
    UNLISTED = 64  # neither its `peers` nor its `discover` lists it, so it may be a one-off process
    ALL = STOPPING | WANTS_SEAT | KEEPS_SEATS | SETTLED | UNLISTED


class Report(NamedTuple):
    """The body of one frame; the module docstring describes the fields."""

    configuration: Configuration | None
    is_live: bool = False
    age_ms: int = 0
    reason: str = ""
    is_question: bool = False
    nonce: int = 0
    standing: Standing = Standing.NONE

    def encode(self) -> bytes:
        flags = _QUESTION * self.is_question | _LIVE * self.is_live | self.standing.value
        reason = self.reason.encode()
        configuration = b"" if self.configuration is None else _encode(self.configuration)
        return _HEAD.pack(flags, self.nonce, self.age_ms, len(reason)) + reason + configuration


def report_in(body: memoryview) -> Report:
    """Decode an untrusted body; raise `Refusal` if it is malformed."""
    try:
        flags, nonce, age_ms, length = _HEAD.unpack_from(body)
        reason = struct.unpack_from(f"{length}s", body, _HEAD.size)[0].decode()
        rest = bytes(body[_HEAD.size + length :])
        configuration = _decode(rest) if rest else None
    except struct.error, UnicodeDecodeError, MalformedConfiguration, ProgramTooOld:
        raise Refusal(MALFORMED, "a report of a member's cluster") from None
    if not is_plain(reason):
        raise Refusal(MALFORMED, "a report with control characters")
    standing = Standing(flags & Standing.ALL.value)
    return Report(configuration, bool(flags & _LIVE), age_ms, reason, bool(flags & _QUESTION), nonce, standing)
