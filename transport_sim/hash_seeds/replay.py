"""Applies the recorded steps of a state machine to a new one. Runs in the second process, so it imports little."""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Collection, Iterator, Sequence
from typing import Any

from raft.machines import result_codec
from raft.machines.chunks import chunks_of

APPLY = "apply"
Step = tuple[str, Any]
"""A method of the machine, and its argument."""


def digest(contents: bytes) -> bytes:
    """Return a short digest of a result or a snapshot."""
    return hashlib.blake2b(contents, digest_size=16).digest()


def outcomes(make: Callable[[], Any], steps: Sequence[Step], looks: Collection[int]) -> Iterator[tuple[int, bytes]]:
    """Yield what can be seen of a machine: the result of every command, and some snapshots. An exception is the last.

    Args:
        make: creates the machine.
        steps: the steps.
        looks: the numbers of the steps after which a snapshot is taken, from 0.

    Yields:
        The number of the step, and the encoded result or the snapshot.
    """
    number = 0
    try:
        machine = make()
        encode = getattr(machine, "encode_result", result_codec.encode)
        for number, (method, argument) in enumerate(steps):
            result = getattr(machine, method)(argument)
            if method == APPLY:
                yield number, _encoded(encode, result)
            if number in looks:
                hooks = getattr(machine, "__quorate__", None)
                yield number, b"".join(chunks_of(machine.snapshot() if hooks is None else hooks.comparable()[1]))
    except Exception as error:
        yield number, f"{type(error).__name__}: {error}".encode()


def _encoded(encode: Callable[[Any], Any], result: object) -> bytes:
    try:
        encoded = encode(result)
    except result_codec.UnsupportedResult as error:
        return str(error).encode()
    return encoded if type(encoded) is bytes else b""
