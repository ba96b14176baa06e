"""Checks that the followers of a leader that was reported down do not all campaign at once (contract E13)."""

from __future__ import annotations

from raft.follower import Follower
from transport_sim.world.checker_state import InvariantError
from transport_sim.world.host import Host


def check_campaign_slot(host: Host, down: str) -> None:
    """Check that a follower that campaigns early after a leader failure lets higher-ranked members go first.

    This checks the planned time, not the outcome: lost messages and clock drift may spoil any single election.
    """
    node = host.node
    role = node.role
    if not isinstance(role, Follower) or role.leader != down or not node.eligibility.may_campaign:
        return
    if role.deadline is None or role.deadline >= role.timer_start_ms + role.timeout_ms:
        return
    configuration = node.configuration
    order = sorted(configuration.voters, key=lambda id: (-configuration.priority(id), id))
    if host.id not in order:
        return
    ahead = [
        id
        for id in order[: order.index(host.id)]
        if id != down and id in configuration.incarnations and id not in configuration.witnesses
    ]
    left_ms = role.deadline - node.eligibility.promised_until_ms
    if ahead and left_ms < len(ahead) * node.config.heartbeat_interval_ms:
        raise InvariantError(
            "E13",
            f"{host.id} plans to campaign too soon after the lease promises expire, "
            f"leaving no slot for {', '.join(ahead)} to campaign first",
        )
