"""Formats the commands and results of a state machine for failure messages."""

from __future__ import annotations

from typing import Any

from quorate.raft.machines.capabilities import Capabilities

MAX_COMMAND_LENGTH = 200
"""Maximum length of a formatted command, in characters."""

AROUND = 30
"""Number of bytes shown before and after the first difference between two results."""

NOT_ENCODED = "a result that cannot be encoded"


def text_of(machine: object, command: bytes) -> str:
    """Format a command with the machine's `describe`, falling back to `repr`; long results are truncated."""
    describe = getattr(machine, "describe", None)
    if callable(describe):
        try:
            text = describe(command)
        except Exception:  # a broken `describe` must not abort the run
            text = None
        if isinstance(text, str):
            return shortened(text)
    return shortened(repr(command))


def shortened(text: str, longest: int = MAX_COMMAND_LENGTH) -> str:
    """Truncate a string to one line of at most `longest` characters."""
    text = text[: longest + 1].replace("\n", "\\n")
    return text if len(text) <= longest else text[: longest - 1] + "…"


# Formats the results of a user's state machine for failure messages.


def differing(
    command: bytes, machines: tuple[object, object], results: tuple[bytes | None, bytes | None]
) -> tuple[str, str]:
    """Format two differing results of one command. For long bytes and same-keyed dicts, show only the difference.

    `results` are encoded, or None where encoding failed.
    """
    one, other = [_decoded(machine, command, result) for machine, result in zip(machines, results, strict=True)]
    if isinstance(one, dict) and isinstance(other, dict) and one.keys() == other.keys():
        keys = [key for key in one if one[key] != other[key]]
        shown = [", ".join([f"{key!r}: {result[key]!r}" for key in keys]) for result in (one, other)]
        return shortened(f"{{{shown[0]}, …}}"), shortened(f"{{{shown[1]}, …}}")
    if isinstance(one, bytes) and isinstance(other, bytes) and max(len(one), len(other)) > 2 * AROUND:
        begin = max(0, first_difference(one, other) - AROUND)
        return f"…{one[begin : begin + 2 * AROUND]!r}…", f"…{other[begin : begin + 2 * AROUND]!r}…"
    return shortened(repr(one)), shortened(repr(other))


def first_difference(one: bytes, other: bytes) -> int:
    """Return the first offset at which two byte strings differ, or the length of the shorter one."""
    pairs = enumerate(zip(one, other, strict=False))
    return next((at for at, (mine, theirs) in pairs if mine != theirs), min(len(one), len(other)))


def _decoded(machine: Any, command: bytes, result: bytes | None) -> Any:
    if result is None:
        return NOT_ENCODED
    try:
        if callable(getattr(machine, "decode_answer", None)):  # a typed machine
            return machine.decode_answer(command, result)
        return Capabilities(machine).decode_result(result)
    except Exception:  # the result is an exception message
        return result.decode("utf-8", "replace")
