"""The errors of an embedded member's lifecycle."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft.errors import FatalError, NoEffect, UsageError
from transport_zmq.errors import ClientClosed

if TYPE_CHECKING:
    from quorate.daemon.member import MemberRuntime


class MemberNotStarted(UsageError):
    """The member does not run in this process: it was never started, or it was started before a fork."""

    def __init__(self, name: str, is_forked: bool = False) -> None:
        super().__init__(
            f"member {name} runs in the parent of this forked process; start it after the fork, or connect to it "
            "with a Client"
            if is_forked
            else f"member {name} has not been started; use it inside `with member` or `async with member`, "
            "or pass member.lifespan to the web framework"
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

    def __init__(self, name: str, reason: str) -> None:
        super().__init__(f"member {name} has failed: {reason}")

    @classmethod
    def of(cls, runtime: MemberRuntime) -> MemberFailed:
        """Return the error for a runtime that has failed."""
        error = cls(runtime.settings.name, runtime.why_failed())
        error.__cause__ = runtime.failure
        return error
