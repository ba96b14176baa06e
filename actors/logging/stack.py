"""Formats stacks as one line, innermost call first. The output shows source locations, never values."""

from __future__ import annotations

import os
import sys
from types import CodeType, FrameType, TracebackType

MAX_CALLS = 25
_OF_LIBRARIES = {"quorate", "gevent", "greenlet", "pykka", *sys.stdlib_module_names}


def stack_of(frame: FrameType | None) -> str:
    """Format a call stack, given its innermost frame."""
    calls: list[str] = []
    while frame is not None and len(calls) < MAX_CALLS:
        calls.append(_call(frame.f_code, frame.f_lineno))
        frame = frame.f_back
    return " < ".join(calls)


def raised_at(traceback: TracebackType | None) -> str:
    """Format a traceback."""
    calls = []
    while traceback is not None:
        calls.append(_call(traceback.tb_frame.f_code, traceback.tb_lineno))
        traceback = traceback.tb_next
    return " < ".join(calls[: -MAX_CALLS - 1 : -1])


def innermost(traceback: TracebackType) -> TracebackType:
    """Return the traceback entry where the exception was raised."""
    while traceback.tb_next is not None:
        traceback = traceback.tb_next
    return traceback


def users_calls(traceback: TracebackType | None) -> list[TracebackType]:
    """Return the traceback entries that are in user code, outermost first."""
    calls = []
    while traceback is not None:
        module = str(traceback.tb_frame.f_globals.get("__name__", ""))
        if module.partition(".")[0] not in _OF_LIBRARIES:
            calls.append(traceback)
        traceback = traceback.tb_next
    return calls


def _call(code: CodeType, line: int | None) -> str:
    parts = code.co_filename.replace(os.sep, "/").split("/")
    return f"{code.co_name} {'/'.join(parts[-2:])}:{line}"
