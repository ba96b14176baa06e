"""The errors of the recipes."""

from __future__ import annotations

from raft.errors import FatalError, NoEffect, UsageError


class PlaceLost(FatalError):
    """The lease of a holder was not renewed in time, so another client may hold its lock.

    The same is raised for a permit of a semaphore, a leadership, and a place in a barrier.

    Attributes:
        name: the name of the lock.
    """

    def __init__(self, name: bytes) -> None:
        super().__init__(
            f"{name!r} may have another holder: its lease was not renewed in time, because the cluster did not answer "
            "or this process stalled; stop, or continue only with work that the fencing token protects"
        )
        self.name = name


class NotHeld(UsageError):
    """This object does not hold the lock that it should release or use; nothing was done.

    Attributes:
        name: the name of the lock.
    """

    def __init__(self, name: bytes) -> None:
        super().__init__(f"{name!r} is not held by this object; acquire it first")
        self.name = name


class AlreadyHeld(UsageError):
    """This object already holds the lock, or waits for it; nothing was done.

    Attributes:
        name: the name of the lock.
    """

    def __init__(self, name: bytes) -> None:
        super().__init__(f"this object already holds {name!r} or waits for it; release it, or use another object")
        self.name = name


class NotANumber(NoEffect):
    """The key of a counter holds something that is not a number; nothing was changed.

    Attributes:
        key: the counter's key.
        value: the value of the key.
    """

    def __init__(self, key: bytes, value: bytes) -> None:
        super().__init__(f"{key!r} holds {value[:40]!r}, which is not a whole number; delete it, or use another key")
        self.key = key
        self.value = value
