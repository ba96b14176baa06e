"""Sync policies: when written data becomes durable, and what a crash may lose in return (contract D6).

* `always`: data is synced before it is acknowledged. A member that loses power keeps everything that it has
  acknowledged.
* `interval(ms)`: data is synced at most `ms` milliseconds after the write, plus the duration of a sync. Entries reach
  the operating system before they are acknowledged, so a killed process loses nothing. A machine that loses power, or
  whose disk fails to sync, may lose the entries of the last interval. Terms, votes, truncations, snapshots and
  membership changes are always synced first.

  For the cluster this means: an acknowledged write is lost if the members that lost it, together with members that
  never received it, can elect a leader. In a cluster of three a single power failure is enough, if one of the other
  members had not received the write and the third is cut off. A write that a majority has synced is safe from any power
  failure; this point is reached at most one interval after the majority has received the write. Otherwise a leader that
  still has the entries sends them to the member that lost them. If a lost write was committed, members that know it was
  committed stop with an error and must be restarted; if their snapshot covers the write, remove them and add them with
  an empty directory.
* `never`: data becomes durable whenever the operating system flushes it. A restart counts as a lost disk: the member
  starts with an empty directory and a new incarnation, and its peers reject it until it is removed and added again.
  Nothing is lost while a majority keeps running. Once a majority has stopped, the cluster cannot elect a leader again.
"""

from __future__ import annotations

from dataclasses import dataclass

from quorate.raft.errors import UsageError

MAX_INTERVAL_MS = 60_000


class InvalidPolicy(UsageError, ValueError):
    """A string is not a valid sync policy.

    Attributes:
        text: the invalid string.
    """

    def __init__(self, text: object) -> None:
        super().__init__(
            f"{text!r} is not a sync policy; use always, never, or interval(ms) with 1 to {MAX_INTERVAL_MS:,} "
            "milliseconds, for instance interval(100)"
        )
        self.text = text


@dataclass(frozen=True)
class SyncPolicy:
    """A policy for when a member syncs its log to disk.

    Attributes:
        text: the policy in its settings syntax, such as "always".
        interval_ms: the maximum delay before a written entry is synced; 0 for immediately, None for never.
    """

    text: str
    interval_ms: int | None

    @property
    def may_lose_acknowledged(self) -> bool:
        """Whether a member that loses power may restart without entries that it has acknowledged.

        False for `never`, because under that policy it restarts as a new member.
        """
        return bool(self.interval_ms)

    @classmethod
    def parse(cls, text: object) -> SyncPolicy:
        """Parse a policy, or raise `InvalidPolicy`."""
        if not isinstance(text, str):
            raise InvalidPolicy(text)
        if text == "always":
            return ALWAYS
        if text == "never":
            return NEVER
        digits = text.removeprefix("interval(").removesuffix(")")
        if text == f"interval({digits})" and digits.isascii() and digits.isdigit():
            interval_ms = int(digits)
            if 1 <= interval_ms <= MAX_INTERVAL_MS:
                return cls(text, interval_ms)
        raise InvalidPolicy(text)


ALWAYS = SyncPolicy("always", 0)
NEVER = SyncPolicy("never", None)
