"""Checks that need to compare members: log matching (S3) and durability (S8)."""

from __future__ import annotations

from collections.abc import Sequence

from transport_sim.world.checker_state import InvariantError

from .canonical import Log
from .member import Member


def check_logs(members: Sequence[Member]) -> None:
    """Check log matching: logs that share an entry's index and term are identical up to that entry (S3)."""
    logs = [(member.id, log) for member in members for log in (member.log, member.stored)]
    for position, (id, log) in enumerate(logs):
        for other_id, other in logs[:position]:
            index = min(len(log), len(other))
            while index and log[index - 1][0] != other[index - 1][0]:
                index -= 1
            if log[:index] != other[:index]:
                raise InvariantError(
                    "S3", f"the logs of {other_id} and {id} have the same term at entry {index}, but differ before it"
                )


def check_commit(committed: Log, members: Sequence[Member]) -> None:
    """Check that a new commit is durable on a majority (S8)."""
    holders = [member.id for member in members if member.stored[: len(committed)] == committed]
    if 2 * len(holders) <= len(members):
        raise InvariantError("S8", f"committed entry {len(committed)} is durable only on {holders}, not a quorum")


def check_disks(committed: Log, members: Sequence[Member]) -> None:
    """Check that no member whose disk lacks a committed entry can be elected (S8).

    This includes members that are down, because they may restart.
    """
    ends = [(member.stored[-1][0] if member.stored else 0, len(member.stored)) for member in members]
    for member, end in zip(members, ends, strict=True):
        grants = [other for other in ends if other <= end]
        if member.stored[: len(committed)] != committed and 2 * len(grants) > len(members):
            raise InvariantError("S8", f"{member.id} could be elected without the committed entry {len(committed)}")
