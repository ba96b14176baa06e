"""Names the promise that an exception breaks, so that no run ends in a bare error."""

from __future__ import annotations

import linecache
import re
import traceback
from pathlib import PurePath
from types import FrameType

from quorate.raft.errors import CommittedEntryConflict, StateDiffers

from .checker_state import InvariantError

_NAMED = re.compile(r"([A-Z][0-9]+): (.+)", re.DOTALL)
# With these, a member stops because it has noticed a violation itself.
_DETECTED: dict[type, str] = {CommittedEntryConflict: "R1", StateDiffers: "M16"}


def as_violation(error: BaseException, subject: str = "the run") -> InvariantError:
    """Return the violation behind an error that stopped `subject`. It is S9, unless the error implies another promise.

    An assertion of the product names its promise at the start of its message, as in "S7: committed beyond the end".
    """
    if isinstance(error, InvariantError):
        return error
    location = _location(error)
    if not isinstance(error, AssertionError):
        message = f"{subject} stopped with {type(error).__name__}: {error} ({location})"
        return InvariantError(_DETECTED.get(type(error), "S9"), message, place_of(error))
    if named := _NAMED.fullmatch(str(error)):
        return InvariantError(named[1], f"{subject} stopped: {named[2]} ({location})")
    frame, line = _origin(error)
    detail = str(error) or linecache.getline(frame.f_code.co_filename, line).strip()
    message = f"{subject} reached a state that {frame.f_code.co_qualname} rules out: {detail} ({location})"
    return InvariantError("S9", message, place_of(error))


def without_user(broken: InvariantError) -> InvariantError:
    """Name a promise instead of blaming the machine or a client, for a run in which both are our own."""
    if broken.invariant not in ("machine", "client"):
        return broken
    if broken.__cause__ is None:
        ours = InvariantError("S5", broken.message)  # nothing has raised, so replicas differ
    else:
        cause = as_violation(broken.__cause__, "it")
        ours = InvariantError(cause.invariant, f"{broken.message}; {cause.message}", cause.place)
    ours.node = broken.node
    return ours


def place_of(error: BaseException) -> str:
    """Return a key that identifies an error: its type and source location."""
    return f"{type(error).__name__} at {_location(error)}"


def _location(error: BaseException) -> str:
    """Return where an error was raised. The path starts at the package, so that a trace is the same on any computer."""
    if error.__traceback__ is None:  # passed to a callback, and never raised
        return "an unknown location"
    frame, line = _origin(error)
    package = frame.f_globals.get("__package__") or ""
    path = PurePath(*package.split("."), PurePath(frame.f_code.co_filename).name)
    return f"{path.as_posix()}:{line}"


def _origin(error: BaseException) -> tuple[FrameType, int]:
    return list(traceback.walk_tb(error.__traceback__))[-1]
