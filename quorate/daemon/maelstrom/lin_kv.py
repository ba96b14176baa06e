"""The `lin-kv` workload: a linearizable map from JSON keys to JSON values, backed by the key-value store."""

from __future__ import annotations

import json
from typing import Any

from raft.machines import kv_commands
from raft.machines.kv import CONFLICT, INVALID, Result
from raft.machines.kv_commands import OutOfBounds

from .envelope import ABORT, KEY_DOES_NOT_EXIST, MALFORMED_REQUEST, PRECONDITION_FAILED, Failure

READ = "read"
WRITE = "write"
CAS = "cas"
TYPES = (READ, WRITE, CAS)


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
