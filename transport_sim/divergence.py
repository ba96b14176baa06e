"""A memory fault at the end of a run, which the comparison of states must detect (contract M16)."""

from raft.machines.session_commands import MACHINE_LEVEL, stamp
from raft.members.state_comparison import PROMPT_LEVEL
from transport_sim.world.checker_state import InvariantError
from transport_sim.world.host import Host

from .cluster import Cluster

SHARE = 0.5  # of the runs that compare by entry count alone; all that compare on a timer get the fault
DETECTION_S = 20  # at two entries a second, too short for the usual entry count to stand in for the timer


def diverge(cluster: Cluster, members: list[Host]) -> None:
    """Corrupt a follower. It must stop if there is a majority against it; otherwise the leader must report it."""
    rng, setting, level = cluster.rng.fork("divergence"), cluster.setting, members[0].feature_level
    states = {host: host.sessions.state for host in members if host.sessions is not None}
    has_timer = setting.compare_ms and level >= PROMPT_LEVEL
    can_compare = len(states) > 1 and level >= MACHINE_LEVEL and all(state.is_cheap() for state in states.values())
    if setting.boards or not can_compare or not (has_timer or rng.happens(SHARE)):
        return
    victim = rng.pick([host for host in states if host is not cluster.leader()])
    cluster.allow_divergence(victim)
    for state in () if has_timer else states.values():
        state.every_entries = 2

    def is_noticed() -> bool:
        is_reported = any(victim.id in state.diverged for state in states.values())
        return is_reported and (victim.actor is None or len(states) == 2)

    for _ in range(DETECTION_S):
        victim.machine._moments += 1  # again, since a snapshot from the leader repairs it
        for host in [*states] * 2:
            host.propose(stamp(), lambda *_: None)
        if cluster.scheduler.run_until(cluster.scheduler.now_us + 1_000_000, is_noticed):
            return
    raise InvariantError("M16", f"the state of {victim.id} differs from that of the other members, and nobody notices")
