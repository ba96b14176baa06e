"""Which requests a client's key or token allows."""

from __future__ import annotations

from collections.abc import Mapping

from quorate.actors.supervision.node import NodeActor
from quorate.raft.errors import NotLeader, TermNotCommitted
from quorate.transport_zmq.errors import Unauthorized
from quorate.transport_zmq.refusal import NOT_ADMIN, ROLE
from quorate.transport_zmq.security.allow_list import ADMIN, CLIENT, Grant
from quorate.transport_zmq.security.tokens import TokenGrant
from quorate.transport_zmq.statistics import Statistics
from quorate.transport_zmq.wire.client_codec import (
    BACKUP,
    CHANGE,
    DUMP,
    LEAVE,
    LOG_LEVEL,
    MANAGE,
    PIECE,
    PROPOSE,
    TRANSFER,
    Request,
)

from .translation import manages_tokens, sets_quota

NOT_ADMIN_TOKEN = "the token {} lacks the admin role, which this request needs; create one with --role admin"
READS_ONLY = "{} has the reader role, which allows only reads, watches and queries; writes need the client role"
AT_WITNESS = "{} is a witness, which does not know the revoked tokens; use the members' secret for this request"
REVOKED_TOKEN = "the token {} has been revoked; use another one, or ask an admin to reinstate it"
NEEDS_SECRET = "a token cannot create or replace a cluster; use the members' secret for this request"

LEADER_KINDS = frozenset((PROPOSE, CHANGE, TRANSFER, LEAVE))
# A backup contains every client's session (contract A2).
_ADMIN_KINDS = (CHANGE, TRANSFER, LOG_LEVEL, DUMP, BACKUP, PIECE, MANAGE)


class Permissions:
    """Checks the requests at one member's client port. A grant of None stands for a member, or a port without keys.

    Args:
        addresses: the members' client addresses, for redirecting clients to the leader.
    """

    def __init__(self, member: str, addresses: Mapping[str, str], statistics: Statistics) -> None:
        self._member = member
        self._addresses = addresses
        self._statistics = statistics

    def check(self, request: Request, grant: Grant | None, actor: NodeActor | None) -> None:
        """Raise `Unauthorized` if the request is not allowed, or a redirect if only the leader can tell."""
        if grant is None:
            return
        kind = request.kind
        is_token = type(grant) is TokenGrant
        if kind == MANAGE and is_token:  # it is for members without a leader, which may have missed a revocation
            self._statistics.refuse(NOT_ADMIN, "", grant.name)
            raise Unauthorized(grant.name, NEEDS_SECRET)
        if (kind in _ADMIN_KINDS or sets_quota(request) or manages_tokens(request)) and not grant.may_act_as(ADMIN):
            self._statistics.refuse(NOT_ADMIN, "", grant.name)
            raise Unauthorized(grant.name, NOT_ADMIN_TOKEN.format(grant.name) if is_token else "")
        if kind in LEADER_KINDS and not grant.may_act_as(CLIENT):
            self._statistics.refuse(ROLE, "a reader may not write", grant.name)
            raise Unauthorized(grant.name, READS_ONLY.format(grant.name))
        if actor is None or not _may_be_revoked(grant, actor):
            return
        # Reads are harmless: this node's data is older than any revocation that it has missed.
        if kind in (PROPOSE, CHANGE, TRANSFER):
            if actor.leader == self._member:
                raise TermNotCommitted(actor.position["term"])
            raise NotLeader(actor.leader, self._addresses.get(actor.leader or ""))
        if kind in (LOG_LEVEL, DUMP) and actor.revocations is None:
            raise Unauthorized(grant.name, AT_WITNESS.format(self._member))


def screen_revoked(grant: Grant | None, actor: NodeActor | None) -> Unauthorized | None:
    """Return the error for a revoked token's requests, which a follower may pass on until it has applied that entry."""
    if type(grant) is not TokenGrant or actor is None or grant.name not in (actor.revocations or ()):
        return None
    return Unauthorized(grant.name, REVOKED_TOKEN.format(grant.name))


def may_batch(kind: int, grant: Grant | None, actor: NodeActor | None) -> bool:
    """Whether batchable requests of this kind are certain to pass `Permissions.check`."""
    return grant is None or ((kind != PROPOSE or grant.may_act_as(CLIENT)) and not _may_be_revoked(grant, actor))


def _may_be_revoked(grant: Grant, actor: NodeActor | None) -> bool:
    """Whether the client has a token, and the node may have missed its revocation."""
    return type(grant) is TokenGrant and actor is not None and not actor.is_current
