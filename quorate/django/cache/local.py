"""Reads from this process's own copy of the store, for the option `LOCAL_READS`.

Unlike `member.local_store`, they never wait for the member, and refuse an old state: keys expire only through the log,
so a member that is cut off would serve them for ever.
"""

from __future__ import annotations

from quorate.actors.runtime import background
from quorate.member.local import Replica, stored_value
from quorate.member.member import Member
from quorate.raft.errors import QuorateError
from quorate.raft.machines import kv_commands

MAX_STALENESS_S = 5.0  # longer than an election, during which nothing changes anyway


def recent_replica(member: Member) -> Replica | None:
    """Return this process's state if it is recent, or None if a read must ask the cluster."""
    lifecycle = member._lifecycle
    if not lifecycle.is_open:
        return None
    try:
        process = lifecycle.running()
        replica = process.replica()
    except QuorateError:
        return None
    if replica is None:
        if not lifecycle.settings.is_guest:  # a command that reads a few keys should not fetch the whole state
            background.call_soon(process.attachment.ask_for_copy)
        return None
    staleness_s = process.staleness_s
    if staleness_s is None or staleness_s > MAX_STALENESS_S:
        return None
    return replica


def value_at(replica: Replica, key: bytes) -> bytes | None:
    """Return the value of a key in this state."""
    return replica.state_lock.read(stored_value, replica, kv_commands.get(key))
