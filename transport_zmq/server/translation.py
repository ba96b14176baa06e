"""Translates client requests into messages for the node, and its replies into answers."""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from secrets import randbelow
from typing import Any

from quorate.actors.supervision.node import NodeActor
from quorate.raft.changes import LEARNER, Change
from quorate.raft.driver.blocking_queries import WaitFor
from quorate.raft.driver.requests import LEASE, LINEARIZABLE, STALE, ChangeMembership, Propose, Read, TransferLeadership
from quorate.raft.errors import InvalidChange, ProposalRefused, RaftError, ReadFailed
from quorate.raft.machines import kv_quota, result_codec, revocations
from quorate.raft.machines.session_commands import (
    FIRST_CHOSEN,
    HEADER_BYTES,
    QUOTA,
    SESSION,
    STORE_KINDS,
    STORE_SESSION,
    TIME,
    TYPED_KINDS,
    StoreBytes,
    close,
    compare,
    expect_state,
    open_as,
    plain,
    register,
    release_command,
    set_limits,
    set_machine,
)
from quorate.raft.machines.session_table import APPLIED, UNSUPPORTED, Reply
from quorate.raft.machines.side_store import decode_query
from quorate.transport_zmq.errors import NotAnswerable
from quorate.transport_zmq.refusal import MALFORMED, SENDER, Refusal
from quorate.transport_zmq.sockets.address import is_board
from quorate.transport_zmq.wire.client_answers import DONE, decode_changes, of_reply
from quorate.transport_zmq.wire.client_codec import (
    CHANGE,
    HELLO,
    PROPOSE,
    READ,
    READ_LEASE,
    READ_STALE,
    TRANSFER,
    WATCH,
    Answer,
    Request,
)

from .client_session import Encode

_MAX_JOIN_BYTES = 2048  # enough for one change with the longest id and address

CONSISTENCIES = {READ: LINEARIZABLE, READ_LEASE: LEASE, READ_STALE: STALE}
"""The consistency of each kind of read."""

_QUERY_KINDS = (*CONSISTENCIES, WATCH, HELLO)  # the requests that a member may send to any other

UNCHECKED_BYTES = 4096
"""A command up to this size is harmless to decode, so only larger ones are checked before they enter the log."""

BATCHABLE_COMMAND = re.compile(
    b"(?!.{%d}%b)" % (HEADER_BYTES, re.escape(kv_quota.PREFIX))  # does not set the quota,
    + b"[%b]" % re.escape(bytes([SESSION, STORE_SESSION]))  # belongs to a session,
    + b".{0,%d}" % (UNCHECKED_BYTES - 1),  # and is small
    re.DOTALL,
)
"""Matches a whole command that needs no check of its own before it enters the log."""

_PLAIN = plain(b"")  # the prefix of a command without a session
_SESSIONLESS = _PLAIN, plain(StoreBytes())
_LIMITS = set_limits(b"")
_OF_MEMBERS = set_machine(b""), compare(), expect_state(0, 0)[:1], release_command(b""), bytes([TIME]), *TYPED_KINDS
_REGISTER = register()


def message_of(
    request: Request, reply: Callable[[Exception | None, Any], None], node: NodeActor, budget: result_codec.Budget
) -> Any:
    """Return the `raft.driver.actor` message for a request.

    A client that opens a session gets an unguessable id. `budget` limits
    decoding across all requests in a frame.

    Raises:
        RaftError: the argument is malformed, or too large.
    """
    kind, _, _, argument = request
    if kind == PROPOSE:
        assert type(argument) is bytes
        if argument[:1] == _LIMITS:
            raise ProposalRefused("only members may set session limits; see quorate serve --help")
        if argument[:1] in _OF_MEMBERS:
            raise ProposalRefused("only members may propose this internal state machine command")
        if len(argument) > UNCHECKED_BYTES and argument[:1] not in STORE_KINDS:
            node.check_command(argument[1 if argument[:1] == _PLAIN else HEADER_BYTES :])
        if argument == _REGISTER:
            argument = open_as(FIRST_CHOSEN + randbelow(FIRST_CHOSEN))
        return Propose(argument, reply)
    if kind == TRANSFER:
        assert argument is None or type(argument) is str
        return TransferLeadership(argument, reply)
    assert type(argument) is bytes
    if kind == CHANGE:
        try:
            changes = decode_changes(argument, budget)
        except ValueError as error:
            raise InvalidChange("somebody", str(error)) from None
        for change in changes:
            _check_board(change, node)
        return ChangeMembership(changes, reply)
    query = query_in(argument, budget)
    return WaitFor(query, reply) if kind == WATCH else Read(query, CONSISTENCIES[kind], reply)


def screen_outsider(requests: list[Request], sender: str, node: NodeActor | None) -> ReadFailed | None:
    """Return the error that answers a sender that is not in the configuration, or None if it only asks to be added.

    Raises:
        Refusal: the requests get no answer.
    """
    if all(adds_learner(request, sender) for request in requests):
        return None
    knows_members = node is not None and bool(node.configuration.members)
    if not knows_members and all(request.kind in _QUERY_KINDS for request in requests):
        # The sender may well be a member. Silence would hold its call up for a whole attempt.
        return ReadFailed("this node does not know its cluster's members yet")
    raise Refusal(SENDER, f"{sender} is not a member, so it may only ask to join")


def adds_learner(request: Request, member: str) -> bool:
    """Whether a request does nothing but add this member as a learner."""
    if request.kind != CHANGE or type(request.argument) is not bytes or len(request.argument) > _MAX_JOIN_BYTES:
        return False
    try:
        return [(each.member, each.part) for each in decode_changes(request.argument)] == [(member, LEARNER)]
    except ValueError:
        return False


def sets_quota(request: Request) -> bool:
    """Whether a request proposes a command that sets a quota: the machine's, or the store's in any form."""
    command = request.argument
    if request.kind != PROPOSE or type(command) is not bytes:
        return False
    if command and command[0] == QUOTA:
        return True
    return command.startswith(kv_quota.PREFIX, 1 if command[:1] in _SESSIONLESS else HEADER_BYTES)


def manages_tokens(request: Request) -> bool:
    """Whether a request proposes the command that revokes, reinstates or lists tokens."""
    return request.kind == PROPOSE and type(request.argument) is bytes and request.argument[:1] == revocations.PREFIX


def query_in(argument: bytes, budget: result_codec.Budget) -> Any:
    """Decode a request's query.

    Raises:
        RaftError: the query is malformed, or too large.
    """
    is_first = budget.is_whole
    try:
        return decode_query(argument, budget)
    except result_codec.TooManyValues as error:
        if is_first:
            raise NotAnswerable(str(error)) from None
        raise ReadFailed("earlier requests in the same frame used up the decoding budget") from None
    except ValueError as error:
        raise NotAnswerable(str(error)) from None


def queries_in(arguments: Sequence[bytes], budget: result_codec.Budget) -> list[Any]:
    """Decode several queries like `query_in`. If one is refused, the budget is restored."""
    left = budget.left
    try:
        return [query_in(argument, budget) for argument in arguments]
    except RaftError:
        budget.left = left
        raise


def _check_board(change: Change, node: NodeActor) -> None:
    """Refuse to add or move a board that could not work in this cluster.

    Raises:
        InvalidChange: the board would need the state machine.
    """
    if change.address is None or not is_board(change.address):
        return
    if not change.witness and change.member not in node.configuration.witnesses:
        raise InvalidChange(
            change.member, "it is a board, which lacks the state machine of this cluster; add it as a witness"
        )


def farewell(request: Request) -> Propose:
    """Return the message that closes the request's session. The client expects no answer.

    Raises:
        Refusal: the session id is invalid.
    """
    assert type(request.argument) is int
    try:
        return Propose(close(request.argument), lambda error, reply: None)
    except ValueError as error:
        raise Refusal(MALFORMED, str(error)) from None


class Translator:
    """Translates a node's replies into answers, using `encode` for the results of its state machine."""

    def __init__(self, encode: Callable[[Any], bytes]) -> None:
        self._encode = encode

    def encode(self, result: Any) -> bytes:
        """Encode the result of a query. The state machine's encoder may raise anything."""
        return bytes(result) if type(result) is StoreBytes else self._encode(result)

    def encoder(self, request: Request) -> Encode:
        """Return the function that encodes the answer to a request. That function may raise anything."""
        if request.kind == PROPOSE:
            # A session stores a command's result as bytes; a plain command returns the object itself.
            assert type(request.argument) is bytes
            return self._of_plain if request.argument[:1] == _PLAIN else of_reply
        if request.kind == READ_STALE:
            return self._of_stale
        if request.kind == WATCH:
            return self._of_watch
        if request.kind in CONSISTENCIES:
            return self._of_read
        return _of_other

    def _of_plain(self, number: int, reply: Reply) -> Answer:
        if reply.outcome == APPLIED:
            try:
                reply = Reply(APPLIED, self._encode(reply.value))
            except Exception as problem:  # the command was applied, whatever the encoder raises
                reply = Reply(UNSUPPORTED, str(problem))
        return of_reply(number, reply)

    def _of_read(self, number: int, result: Any) -> Answer:
        return Answer(number, DONE, self.encode(result))

    def _of_watch(self, number: int, result: Any) -> Answer:
        return Answer(number, DONE, None if result is None else self.encode(result))

    def _of_stale(self, number: int, result: Any) -> Answer:
        value, staleness_ms = result
        return Answer(number, DONE, result_codec.encode((self.encode(value), staleness_ms)))


def of_encoded(number: int, result: bytes) -> Answer:
    """Return the answer to a read whose result is encoded already."""
    return Answer(number, DONE, result)


def _of_other(number: int, result: Any) -> Answer:
    return Answer(number, DONE, result_codec.encode(result))
