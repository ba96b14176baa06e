"""The commands of a user's state machine as text, for traces and failures."""

from __future__ import annotations

MAX_COMMAND_LENGTH = 200
"""Maximum length of a command in texts, in characters."""


def text_of(machine: object, command: bytes) -> str:
    """Return a command as the machine's `describe(command)` shows it, or else its bytes; shortened if it is long."""
    describe = getattr(machine, "describe", None)
    if callable(describe):
        try:
            text = describe(command)
        except Exception:  # it only serves people, so it must not end a run
            text = None
        if isinstance(text, str):
            return shortened(text)
    return shortened(repr(command))


def shortened(text: str, longest: int = MAX_COMMAND_LENGTH) -> str:
    """Return a text with at most `longest` characters, on one line."""
    text = text[: longest + 1].replace("\n", "\\n")
    return text if len(text) <= longest else text[: longest - 1] + "…"
