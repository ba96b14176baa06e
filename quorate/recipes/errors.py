"""Errors raised by the recipes."""

from __future__ import annotations

from quorate.raft.errors import FatalError, UsageError


class PlaceLost(FatalError):
    """The holder's key was deleted or its lease was not renewed in time, so another client may hold the lock.

    Also raised for a semaphore permit, a leadership and a position in a barrier.

    Attributes:
        name: the name of the lock.
    """

    def __init__(self, name: bytes) -> None:
        super().__init__(
            f"{name!r} may have another holder: its key was deleted or overwritten, or its lease was not renewed in "
            "time because the cluster did not respond or this process stalled; stop, or continue only with work that "
            "the fencing token protects"
        )
        self.name = name


class NotHeld(UsageError):
    """This object does not hold the lock that it tried to release or use; nothing was done.

    Attributes:
        name: the name of the lock.
    """

    def __init__(self, name: bytes) -> None:
        super().__init__(f"{name!r} is not held by this object; acquire it first")
        self.name = name


class AlreadyHeld(UsageError):
    """The calling thread or task has already acquired this object, or a barrier was entered twice; nothing was done.

    Attributes:
        name: the name of the lock.
    """

    def __init__(self, name: bytes) -> None:
        super().__init__(f"this object already holds {name!r} or is waiting for it; release it, or use another object")
        self.name = name
