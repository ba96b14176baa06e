"""Handles client requests: locally if this node can serve them, otherwise by forwarding them to the leader.

Each request gets one response. A command is resent only after a refusal, which guarantees that it did not enter the
log, so it takes effect at most once without needing a session. If a leader accepts a command and then stops responding,
the outcome is unknown, and the client gets an indefinite error.
"""

from __future__ import annotations

import base64
import binascii
import json
from collections.abc import Callable
from functools import partial
from typing import Any

import gevent
from gevent.pool import Pool
from pykka import Timeout

from quorate.actors.client.deadline import SOON_S, Deadline, Pause
from quorate.actors.runtime.gevent_actor import GeventFuture
from quorate.actors.supervision.node import NodeActor
from quorate.raft.driver.requests import LINEARIZABLE, Propose, Read
from quorate.raft.errors import OutcomeUnknown, ProposalRefused, ReadFailed
from quorate.raft.machines import kv_commands
from quorate.raft.machines.kv import CONFLICT, INVALID, KeyValue, Result
from quorate.raft.machines.kv_commands import OutOfBounds
from quorate.raft.machines.session_commands import plain
from quorate.raft.machines.session_table import APPLIED, Reply

from .envelope import (
    ABORT,
    CRASH,
    KEY_DOES_NOT_EXIST,
    MALFORMED_REQUEST,
    NOT_SUPPORTED,
    PRECONDITION_FAILED,
    TEMPORARILY_UNAVAILABLE,
    TIMEOUT,
    Envelope,
    Failure,
)

FORWARD = "forward"
FORWARDED = "forward_ok"
ERROR = "error"
TIMEOUT_S = 4.0  # Maelstrom's clients give up after 5 s, and need a definite answer before that
MAX_PENDING_REQUESTS = 4096  # maximum number of concurrent requests

Body = dict[str, Any]

READ = "read"
WRITE = "write"
CAS = "cas"
TYPES = (READ, WRITE, CAS)


class _Refused(Exception):
    """The request was rejected without taking effect, and is safe to retry."""


class _NoBytes(Exception):
    """A message from another node lacks a required field."""


class RequestHandler:
    """Handles client requests, including those forwarded by other nodes.

    Args:
        machine: the node's state machine, used to encode results.
        send: called with (receiver, body) to send a message through Maelstrom.
    """

    def __init__(self, actor: NodeActor, machine: KeyValue, send: Callable[[str, Body], None]) -> None:
        self._actor = actor
        self._machine = machine
        self._send = send
        self._pool = Pool(MAX_PENDING_REQUESTS)
        self._forwarded: dict[tuple[str, object], GeventFuture[Body]] = {}  # pending, by (leader, request id)
        self._last = 0  # id of the last forwarded request

    def take(self, envelope: Envelope) -> None:
        """Start handling a message other than a Raft frame."""
        if envelope.type in (FORWARDED, ERROR):
            number = envelope.body.get("in_reply_to")
            future = self._forwarded.pop((envelope.source, number), None) if isinstance(number, int) else None
            if future is not None:
                future.set(envelope.body)
        elif self._pool.full():
            self._answer(
                envelope, Failure(TEMPORARILY_UNAVAILABLE, f"{MAX_PENDING_REQUESTS} requests are pending here").body
            )
        else:
            self._pool.spawn(self._handle_request, envelope)

    def close(self) -> None:
        """Stop handling requests. The outcome of any unanswered request is unknown to its client."""
        self._pool.kill()

    def _handle_request(self, envelope: Envelope) -> None:
        try:
            body = self._done(envelope.body)
        except Failure as failure:
            body = failure.body
        self._answer(envelope, body)

    def _answer(self, envelope: Envelope, body: Body) -> None:
        self._send(envelope.source, {**body, "in_reply_to": envelope.body.get("msg_id")})

    def _done(self, body: Body) -> Body:
        """Execute a request, and return the response.

        Raises:
            Failure: the error to send as the response.
        """
        deadline = Deadline(TIMEOUT_S)
        if body["type"] == FORWARD:
            try:
                encoded = self._machine.encode_result(self._propose(_bytes_in(body, "command"), deadline))
            except _NoBytes as error:
                raise Failure(MALFORMED_REQUEST, str(error)) from None
            except _Refused as refusal:
                raise Failure(TEMPORARILY_UNAVAILABLE, str(refusal)) from None
            return {"type": FORWARDED, "result": base64.b64encode(encoded).decode()}
        if body["type"] not in TYPES:
            raise Failure(NOT_SUPPORTED, f"unknown type {body['type']!r}; this node supports lin-kv, init and topology")
        command = command_in(body)
        ask = self._read if body["type"] == READ else self._execute_or_forward
        return answer(body, self._asked(partial(ask, command, deadline), deadline))

    def _asked(self, ask: Callable[[], Result], deadline: Deadline) -> Result:
        """Retry a request until it is accepted or the deadline passes."""
        pause = Pause(deadline, SOON_S)
        while True:
            try:
                return ask()
            except _Refused as refusal:
                if not deadline.left_s:
                    raise Failure(TEMPORARILY_UNAVAILABLE, f"{refusal}; the request had no effect") from None
            gevent.sleep(pause.take_s())

    # Reads, which any node serves (contract L1)

    def _read(self, query: bytes, deadline: Deadline) -> Result:
        future: GeventFuture[Result] = GeventFuture()
        self._actor.actor_ref.tell(Read(query, LINEARIZABLE, future.answer))
        try:
            result: Result = future.get(timeout=deadline.left_s)
        except (ReadFailed, ProposalRefused, Timeout) as error:
            raise _Refused(f"the read failed ({error})") from None
        return result

    # Commands, which only the leader accepts

    def _execute_or_forward(self, command: bytes, deadline: Deadline) -> Result:
        leader = self._actor.leader
        if leader is None:
            raise _Refused("no leader is known")
        return (
            self._propose(command, deadline) if leader == self._actor.id else self._forward(leader, command, deadline)
        )

    def _propose(self, command: bytes, deadline: Deadline) -> Result:
        future: GeventFuture[Reply] = GeventFuture()
        self._actor.actor_ref.tell(Propose(plain(command), future.answer))
        try:
            reply: Reply = future.get(timeout=deadline.left_s)
        except ProposalRefused as error:
            raise _Refused(str(error)) from None
        except OutcomeUnknown as error:
            raise Failure(CRASH, str(error)) from None
        except Timeout:
            raise Failure(TIMEOUT, "the command is in the log, but not known to be committed") from None
        assert reply.outcome == APPLIED, reply
        result: Result = reply.value  # type: ignore[assignment]  # without a session this is the result object
        return result

    def _forward(self, leader: str, command: bytes, deadline: Deadline) -> Result:
        self._last += 1
        number = self._last
        future: GeventFuture[Body] = GeventFuture()
        self._forwarded[leader, number] = future
        self._send(leader, {"type": FORWARD, "msg_id": number, "command": base64.b64encode(command).decode()})
        try:
            body = future.get(timeout=deadline.left_s)
        except Timeout:
            raise Failure(TIMEOUT, f"{leader} received the command but did not answer in time") from None
        finally:
            self._forwarded.pop((leader, number), None)
        if body["type"] == FORWARDED:
            try:
                return self._machine.decode_result(_bytes_in(body, "result"))
            except _NoBytes, ValueError, IndexError:
                raise Failure(CRASH, f"{leader} sent a malformed response") from None
        if body.get("code") == TEMPORARILY_UNAVAILABLE:
            raise _Refused(f"{leader}: {body.get('text')}")
        raise Failure(CRASH, f"{leader}: {body.get('text')}")


def _bytes_in(body: Body, field: str) -> bytes:
    try:
        return base64.b64decode(body[field], validate=True)
    except KeyError, TypeError, ValueError, binascii.Error:
        raise _NoBytes(f"the field {field!r} is required, in base64") from None


# The `lin-kv` workload: a linearizable map from JSON keys to JSON values, backed by the key-value store.


def command_in(body: dict[str, Any]) -> bytes:
    """Return the command for a request, or the query for a read.

    Raises:
        Failure: a field is missing, or too large.
    """
    try:
        key = _encoded(body["key"])
        if body["type"] == READ:
            return kv_commands.get(key)
        if body["type"] == WRITE:
            return kv_commands.put(key, _encoded(body["value"]))
        return kv_commands.cas(key, _encoded(body["from"]), _encoded(body["to"]))
    except KeyError as missing:
        raise Failure(MALFORMED_REQUEST, f"a {body['type']} request needs the field {missing.args[0]!r}") from None
    except OutOfBounds as error:
        raise Failure(MALFORMED_REQUEST, f"{error}, when encoded as JSON") from None
    except RecursionError:
        raise Failure(MALFORMED_REQUEST, "the request is nested too deeply") from None


def answer(body: dict[str, Any], result: Result) -> dict[str, Any]:
    """Return the response to a request that the store has executed.

    Raises:
        Failure: the key does not exist, or does not hold the expected value; nothing has changed.
    """
    kind = body["type"]
    if result.outcome == INVALID:
        raise Failure(ABORT, f"the store refused the request: {result.problem}")
    if kind == READ:
        if result.value is None:
            raise _absent(body)
        return {"type": "read_ok", "value": json.loads(result.value)}
    if result.outcome == CONFLICT:
        if result.value is None:
            raise _absent(body)
        raise Failure(PRECONDITION_FAILED, f"expected {body['from']!r}, but had {json.loads(result.value)!r}")
    return {"type": f"{kind}_ok"}


def _absent(body: dict[str, Any]) -> Failure:
    return Failure(KEY_DOES_NOT_EXIST, f"there is no key {body['key']!r}")


def _encoded(value: Any) -> bytes:
    """Encode a JSON value canonically, so that equal values produce equal bytes."""
    return json.dumps(value, sort_keys=True, separators=(",", ":")).encode()
