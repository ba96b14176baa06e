"""The errors of an embedded member's lifecycle."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

from quorate.actors.storage.real_disk import DirectoryInUse
from quorate.raft.errors import FatalError, NoEffect, UsageError
from quorate.transport_zmq.errors import ClientClosed

if TYPE_CHECKING:
    from quorate.runtime.member import MemberRuntime

# Why a local read fails.
NO_ANSWER = "this process has no copy of the state, and the one that runs the member does not answer (pid {})"
NOT_REPLAYED = (
    "member {} has not caught up since it started, so its state may be older than before; it needs a majority of the "
    "members to catch up, so wait until it is ready"
)


class MemberNotStarted(UsageError):
    """The member has not been started, neither in this process nor before it was forked."""

    def __init__(self, name: str, is_forked: bool = False) -> None:
        where = " in this forked process" if is_forked else ""
        super().__init__(
            f"member {name} has not been started{where}; call member.start(), use it "
            "inside `with member` or `async with member`, or pass member.lifespan to the web framework"
        )


class MemberClosed(ClientClosed):
    """The member has been closed."""

    def __init__(self, name: str) -> None:
        UsageError.__init__(self, f"member {name} is closed; start it again before you use it")


class MemberNotReady(NoEffect):
    """The member did not become ready in time.

    Attributes:
        reason: why it is not ready.
    """

    def __init__(self, name: str, timeout_s: float, reason: str) -> None:
        super().__init__(f"member {name} is not ready after {timeout_s:g} s: {reason}")
        self.reason = reason


class MemberFailed(FatalError):
    """The member has stopped because its disk or its state machine failed. `__cause__` is the original exception."""

    def __init__(self, name: str, reason: str, cause: BaseException | None = None) -> None:
        super().__init__(f"member {name} has failed: {reason}")
        self.__cause__ = cause

    @classmethod
    def of(cls, runtime: MemberRuntime) -> MemberFailed:
        """Return the error for a runtime that has failed."""
        return cls(runtime.settings.name, runtime.why_failed(), runtime.failure)


def in_use(directory: Path, user: str) -> Exception:
    """Return the error for a data directory that this process cannot share. `user` describes who is using it."""
    return DirectoryInUse.received(f"{directory} is in use by {user}", {"directory": directory})
