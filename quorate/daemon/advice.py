"""Advice for a member that the cluster refuses, shared by the log, `/readyz` and the status."""

from __future__ import annotations

from raft.events.observer import Refused

ADD_AGAIN = "remove the member, then add it again with an empty directory and --join"
LOST = "if a majority has lost its disks, run `quorate recover` on the directory of a member that still has its data"
AWAY = (
    "start them, or check their network and their logs; if they have moved, restart this member with their new "
    "addresses in --peers, including its own"
)
MOVED = AWAY  # alias for an old name
ONE_AWAY = "start it, or check its network and its log"
SLOW = "check its disk and its log"
NO_LEADER = "all other members are reachable, but no candidate wins a majority; check their logs"
REPLACED = (
    "if the others were restored or recovered, set this directory aside, and start with the one that `quorate "
    f"restore` created for this member, or {ADD_AGAIN}; if they have lost their disks and bootstrapped a new "
    "cluster, this directory may have the data: stop them, and run `quorate recover` on it"
)
REMOVED = "it was removed from the cluster; add it again with `quorate member add`, or stop it"


def on_refusal(refused: Refused) -> str:
    """Return a message that explains why peers reject this member, and how to fix it."""
    if not refused.bound:
        return (
            f"refused by {refused.by}: this directory is empty, and no member of the cluster has this id; "
            "add it with `quorate member add`, an empty directory and --join"
        )
    return f"refused by {refused.by}: its id belongs to another data directory; {ADD_AGAIN}; {LOST}"
