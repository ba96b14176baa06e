"""Checks by content that a typed machine's state, captured in slices, is that of one entry (contract N11)."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from contextvars import copy_context
from typing import Any, NoReturn

from greenlet import greenlet

from quorate.actors.runtime import slices

from .checker_state import InvariantError


def at_once[T](call: Callable[..., T], *arguments: Any) -> T:
    """Call a function without letting it pause, as a check must, also from within sliced work."""
    if not slices.can_pause():
        return call(*arguments)
    result: T = greenlet(copy_context().run).switch(call, *arguments)
    return result


def in_runs_of[T](run_items: int, call: Callable[[], T]) -> T:
    """Like `at_once`, but collections of more items than this take the path of large ones."""
    results = []
    list(slices.steps(lambda: results.append(call()), lambda: lambda: False, run_items))
    return results[0]


class Captures:
    """Compares each capture of one replica with a copy that was encoded at once, just before.

    Attributes:
        violation: the last one raised. The node takes it for a failed snapshot or digest, and continues.
        corruptions: counts the calls of `note_corruption`.
    """

    def __init__(self, owner: str) -> None:
        self.violation: InvariantError | None = None
        self._owner = owner
        self.corruptions = 0

    def note_corruption(self) -> None:
        """Record that a fault has changed the state behind the node's back, which a capture in flight may show."""
        self.corruptions += 1

    def checked(self, what: str, capture: Callable[[], Iterable[bytes]], expected: bytes) -> Iterator[bytes]:
        """Call `capture`, which may pause. Return its chunks, which are compared once they have all been read."""
        corruptions = self.corruptions
        try:
            chunks = capture()
        except Exception as error:
            self._fail(what, f"its capture raises {error!r}")
        return self._compared(what, chunks, expected) if corruptions == self.corruptions else iter(chunks)

    def _compared(self, what: str, chunks: Iterable[bytes], expected: bytes) -> Iterator[bytes]:
        content = bytearray()
        try:
            for chunk in chunks:
                content += chunk
                yield chunk
        except Exception as error:
            self._fail(what, f"its encoding raises {error!r}")
        if content != expected:
            self._fail(what, "its content differs from the state at its entry")

    def _fail(self, what: str, evidence: str) -> NoReturn:
        self.violation = InvariantError("N11", f"on {self._owner}, a {what} mixes two states: {evidence}")
        raise self.violation
