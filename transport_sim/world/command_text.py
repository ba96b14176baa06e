"""Formats the commands of a user's state machine for traces and failure messages."""

from __future__ import annotations

MAX_COMMAND_LENGTH = 200
"""Maximum length of a formatted command, in characters."""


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
