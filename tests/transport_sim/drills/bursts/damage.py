"""Ways to damage bytes and arguments, and the check that the product refuses the result."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any

from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.rng import RandomSource


def chunked(rng: RandomSource, data: bytes) -> Iterator[bytes]:
    """Cut bytes anywhere."""
    at = 0
    while at < len(data):
        size = rng.pick((0, 1, 7, 60, 200, 200))
        yield data[at : at + size]
        at += size


def truncated(rng: RandomSource, data: bytes) -> bytes:
    """Remove at least the last byte."""
    return data[: max(rng.pick((rng.between(0, len(data) - 1), len(data) - rng.between(1, 9))), 0)]


def flipped(rng: RandomSource, data: bytes) -> bytes:
    """Replace a byte. Those at the start are likelier, since they tend to describe the rest."""
    at = int(len(data) * rng.unit() * rng.pick((1, 1, rng.unit() * rng.unit())))
    byte = rng.pick((0, 1, 255, 255, rng.between(0, 255)))
    return data[:at] + bytes([byte]) + data[at + 1 :]


def spoiled(fields: Sequence[Any], wrong: Mapping[type, Sequence[object]]) -> Iterator[tuple[Any, ...]]:
    """Yield copies of nested fields, each with one field replaced by a wrong value for its type."""
    for at, field in enumerate(fields):
        for other in spoiled(field, wrong) if isinstance(field, tuple | list) else wrong.get(type(field), ()):
            yield *fields[:at], other, *fields[at + 1 :]


def refusal(promise: str, what: str, error: Any, call: Callable[..., object], *arguments: object) -> Any:
    """Return the exception of a call that must raise `error`."""
    try:
        call(*arguments)
    except error as raised:
        return raised
    raise InvariantError(promise, f"{what} is not refused")


def check_truncation(problem: object) -> None:
    """Check that the refusal of truncated bytes does not blame something else."""
    if "follow its end" in str(problem) or "it must have" in str(problem):
        raise InvariantError("C2", f"truncated bytes are refused because {problem}")


def check_equal(promise: str, what: str, found: object, expected: object) -> None:
    """Raise `InvariantError` if two values differ."""
    if found != expected:
        raise InvariantError(promise, f"{what} is {found!r:.400} instead of {expected!r:.400}")


def check_comparison(one: Any, other: Any) -> None:
    """Check that two results or replies are equal exactly when their fields are."""
    is_same = all(getattr(one, name) == getattr(other, name) for name in one.__slots__)
    if (one == other) != is_same or len({one, other}) != 2 - is_same or one == repr(one):
        raise InvariantError("C1", f"{one} and {other} are compared wrongly")
