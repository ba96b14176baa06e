"""Runs calls on the background thread, and enforces their timeouts even if that thread is blocked."""

from __future__ import annotations

from collections.abc import Callable
from typing import TypeVar

from actors.errors import Unavailable
from actors.runtime import background
from raft.errors import OutcomeUnknown

T = TypeVar("T")

LATE_S = 1.0  # grace period after the timeout; a call that takes longer means that the thread is blocked
BLOCKED = "the background thread is blocked, possibly by a state machine"


def in_time(call: Callable[[], T], timeout: float, *, is_read: bool = False) -> T:
    """Run a call in the background thread.

    Args:
        call: the function to run. It takes no arguments, and finishes within `timeout` seconds if nothing blocks the
            thread.
        is_read: whether the call is free of side effects.

    Raises:
        Unavailable: the thread is blocked. The call had no effect.
        OutcomeUnknown: the thread is blocked. The call may have taken effect, or may do so later.
    """
    try:
        return background.call(call, timeout + LATE_S)
    except background.Late as late:
        if late.has_begun and not is_read:
            raise OutcomeUnknown(BLOCKED) from None
        raise Unavailable("there was no answer", timeout, {}, BLOCKED) from None
