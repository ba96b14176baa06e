"""Replays recorded steps on a fresh state machine. Runs in the second process, so it keeps its imports minimal."""

from __future__ import annotations

import hashlib
import pickle
import sys
import time
from collections.abc import Callable, Collection, Iterator, Sequence
from operator import attrgetter
from typing import Any

from raft.machines import result_codec
from raft.machines.chunks import chunks_of

APPLY = "apply"
Step = tuple[str, Any]  # a method of the machine, and its argument
Request = tuple[str, tuple[Any, ...]]  # a method of `Replayer`, and its arguments


class Replayer:
    """Serves the requests of a `SecondProcess`."""

    def __init__(self) -> None:
        self._make: Any = None
        self._problem = ""
        self._start_s = 0.0

    def __call__(self, request: Request) -> tuple[Any, str, float]:
        """Handle a request; return its result, any error from loading the machine, and the start-up CPU time."""
        method, arguments = request
        return getattr(self, f"_{method}")(*arguments), self._problem, self._start_s

    def _load(self, path: list[str], machine: bytes) -> None:
        sys.path[:] = path
        try:
            self._make, self._problem = pickle.loads(machine), ""
        except BaseException as error:  # a module may even exit when it is imported
            self._make, self._problem = (
                None,
                f"a second process cannot load the machine: {type(error).__name__}: {error}",
            )
        self._start_s = self._start_s or time.process_time()

    def _digests(self, steps: list[Step], probes: Collection[int]) -> list[bytes]:
        return [digest(output) for output in outputs(self._make, steps, probes)]

    def _output(self, steps: list[Step], probes: Collection[int], index: int) -> bytes:
        return list(outputs(self._make, steps, probes))[: index + 1][-1]


def digest(contents: bytes) -> bytes:
    """Return a short digest of a result or a snapshot."""
    return hashlib.blake2b(contents, digest_size=16).digest()


def outputs(make: Callable[[], Any], steps: Sequence[Step], probes: Collection[int]) -> Iterator[bytes]:
    """Yield each command's encoded result, and a snapshot after each step in `probes`. An exception ends the series."""
    try:
        machine = make()
        encode = getattr(machine, "encode_result", result_codec.encode)
        for number, (method, argument) in enumerate(steps):
            result = attrgetter(method)(machine)(argument)
            if method == APPLY:
                yield _encoded(encode, result)
            if number in probes:
                hooks = getattr(machine, "__quorate__", None)
                yield b"".join(chunks_of(machine.snapshot() if hooks is None else hooks.comparable()[1]))
    except Exception as error:
        yield f"{type(error).__name__}: {error}".encode()


def _encoded(encode: Callable[[Any], Any], result: object) -> bytes:
    try:
        encoded = encode(result)
    except result_codec.UnsupportedResult as error:
        return str(error).encode()
    return encoded if type(encoded) is bytes else b""
