"""Maelstrom messages: one JSON object per line, with a sender, a receiver and a body."""

from __future__ import annotations

import json
from typing import Any, NamedTuple

from quorate.raft.errors import PortableError

# Maelstrom's error codes. A *definite* error means that the request has had no effect, and never will.
TIMEOUT = 0  # indefinite
NOT_SUPPORTED = 10
TEMPORARILY_UNAVAILABLE = 11
MALFORMED_REQUEST = 12
CRASH = 13  # indefinite
ABORT = 14
KEY_DOES_NOT_EXIST = 20
PRECONDITION_FAILED = 22


class Failure(PortableError):
    """Raised to answer a request with a Maelstrom error.

    Args:
        code: a Maelstrom error code; use a definite code only if the request is known to have had no effect.
    """

    def __init__(self, code: int, text: str) -> None:
        super().__init__(text)
        self.code = code
        self.text = text

    @property
    def body(self) -> dict[str, Any]:
        return {"type": "error", "code": self.code, "text": self.text}


class NoEnvelope(Exception):
    """A line is not a valid Maelstrom message."""


class Envelope(NamedTuple):
    """One Maelstrom message.

    Attributes:
        source: the sender: a node, n1, n2, …, or a client, c1, c2, ….
        body: the content; its `type` is required.
    """

    source: str
    destination: str
    body: dict[str, Any]

    @property
    def type(self) -> str:
        return str(self.body["type"])

    def encode(self) -> bytes:
        line = {"src": self.source, "dest": self.destination, "body": self.body}
        return json.dumps(line, separators=(",", ":")).encode() + b"\n"


def decode(line: bytes) -> Envelope:
    """Parse a line into a message.

    Raises:
        NoEnvelope: the line is malformed. No other error is ever raised, whatever the bytes.
    """
    try:
        found = json.loads(line)
    except (ValueError, RecursionError) as error:
        raise NoEnvelope(f"not valid JSON: {error}") from None
    if not isinstance(found, dict):
        raise NoEnvelope("it must be a JSON object")
    source, destination, body = found.get("src"), found.get("dest"), found.get("body")
    if not isinstance(source, str) or not isinstance(destination, str):
        raise NoEnvelope("src and dest must be strings")
    if not isinstance(body, dict) or not isinstance(body.get("type"), str):
        raise NoEnvelope("body must be an object with a type")
    return Envelope(source, destination, body)
