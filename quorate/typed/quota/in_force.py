"""The replicated part of the quota, which decides whether a command is refused."""

from __future__ import annotations

from typing import Any

from quorate.raft.machines.machine_quota import ADVISE, DEFAULT, MEASURED, SET

from ..errors import StateTooLarge

# Sessions keep this in their replies, so rewording it takes a new feature level.
_REFUSAL = (
    "the state of {} has reached {:,} bytes, and its quota is {:,}; delete data with a @command(frees=True), or raise "
    "the quota with `quorate quota set --machine SIZE` or cluster.set_machine_quota()"
)


class QuotaInForce:
    """One replica's view of the quota.

    Attributes:
        limit_bytes: 0 until the log has a quota.
        is_advisory: whether members only warn, because the state was too large when the cluster was upgraded.
        full_bytes: the size at which the leader has found the state too large; 0 while it may grow.
        has_freed: whether a command may have made space in a full state since it was last counted. Not replicated.
    """

    def __init__(self) -> None:
        self.limit_bytes = 0
        self.is_advisory = False
        self.full_bytes = 0
        self.has_freed = False

    def saved(self) -> list[Any]:
        """Return the replicated state."""
        return [self.limit_bytes, self.is_advisory, self.full_bytes]

    def restore(self, saved: list[Any] | None) -> None:
        """Continue from a snapshot."""
        self.limit_bytes, self.is_advisory, self.full_bytes = saved or (0, False, 0)

    def apply(self, payload: bytes) -> None:
        """Apply a `QUOTA` entry. Every replica ignores one that is malformed."""
        if len(payload) != 9:
            return
        operation = payload[:1]
        size_bytes = int.from_bytes(payload[1:])
        if operation == MEASURED:
            self.full_bytes = size_bytes
        elif operation == SET or (operation in (DEFAULT, ADVISE) and not self.limit_bytes):
            self.limit_bytes = size_bytes
            self.is_advisory = operation == ADVISE
        if not self.forbids(self.full_bytes):
            self.full_bytes = 0

    def forbids(self, size_bytes: int) -> bool:
        """Whether a state of this size must not grow."""
        return 0 < self.limit_bytes < size_bytes and not self.is_advisory

    def admit(self, machine: str, frees: bool) -> None:
        """Let a command run on a full state, or raise `StateTooLarge`."""
        if not frees:
            raise StateTooLarge(_REFUSAL.format(machine, self.full_bytes, self.limit_bytes))
        self.has_freed = True
