"""Majorities, computed independently of the core that is being checked."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping

from quorate.raft.membership import Configuration
from quorate.transport_sim.world.host import Host
from quorate.transport_sim.world.membership import Membership

type VoterSets = tuple[tuple[str, ...], ...]

NEVER = -1
FOREVER = 1 << 62


def voter_sets_of(configuration: Configuration) -> VoterSets:
    """Return a configuration's voter sets; a quorum needs a majority of each."""
    return (configuration.voters, configuration.outgoing) if configuration.outgoing else (configuration.voters,)


def is_quorum(members: Collection[str], voter_sets: VoterSets) -> bool:
    """Whether these members are a majority of each voter set."""
    for half in voter_sets:
        count = 0
        for voter in half:
            if voter in members:
                count += 1
        if 2 * count <= len(half):
            return False
    return True


def reached(values: Mapping[str, int], configuration: Configuration) -> int:
    """Return the highest of the voters' values that a quorum has reached; a missing value counts as `NEVER`."""
    lowest = FOREVER
    for voters in voter_sets_of(configuration):
        lowest = min(lowest, sorted([values.get(voter, NEVER) for voter in voters])[(len(voters) - 1) // 2])
    return lowest


def suffices(configurations: Iterable[Membership], up: Collection[Host]) -> bool:
    """Whether these hosts, with their current disks, can elect a leader in each of the configurations.

    A configuration with a witness requires all voters to be up, because a voter that is down may hold the only full
    copy of entries that the witness has acknowledged.
    """
    for configuration in configurations:
        voter_sets = configuration.voter_sets
        voters = [host.id for host in up if configuration.counts(host.id, host.disk.incarnation)]
        if configuration.witnesses and any(voter not in voters for half in voter_sets for voter in half):
            return False
        if not is_quorum(voters, voter_sets):
            return False
    return True
