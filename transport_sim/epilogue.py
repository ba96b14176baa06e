"""Runs operational procedures on the healed cluster at the end of a run, each with one member down or restarted.

A procedure takes many steps, so it seldom completes amid random faults, and the next election hides any damage. Here
nothing else happens, so a member that is wrongly rejected or unreachable never catches up (contract M5, M6, M11).
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from itertools import permutations

from quorate.raft.changes import LEARNER, REMOVED, VOTER, Change
from quorate.raft.machines.session_commands import MACHINE_LEVEL, plain, stamp
from quorate.raft.machines.state_digest import PROMPT_LEVEL
from quorate.transport_sim.checks.quorums import suffices
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.exemptions import Exemption
from quorate.transport_sim.world.host import Host
from quorate.transport_sim.world.watchers import Reply

from .cluster import Cluster
from .faults import partitions
from .recovery import HEALING_TIMEOUTS, Recovery

SHARE = 0.2  # share of runs for each membership procedure; address changes happen in all runs that allow them
INVALID_TEXTS = ("two\nlines", "x" * 256)  # as an id or an address
BACKLOG = 60  # commands that an overloaded member receives just before its election

DIVERGENCE_SHARE = 0.5  # of the runs that compare by entry count alone; all that compare on a timer get the fault
DETECTION_S = 20  # at two entries a second, too short for the usual entry count to stand in for the timer


class Epilogue:
    """Runs a random selection of operational procedures, such as replacing or moving a member.

    The order is random. Each procedure leaves all members running and all links healed.
    """

    def __init__(self, cluster: Cluster, recovery: Recovery) -> None:
        self._cluster = cluster
        self._recovery = recovery
        self._rng = cluster.rng.fork("epilogue")
        self._timeout_us = cluster.timeout_us

    def run(self) -> None:
        """Run the procedures; raise `InvariantError` if the logs do not converge before each one."""
        possible = (self._replace_member, self._retire_new_leader, self._elect_overloaded, self._add_dead_voter)
        procedures = [each for each in possible if self._rng.happens(SHARE)]
        if self._cluster.network.places is not None:
            procedures += [self._move_and_return, self._move_past_new_leader]
        mistakes = [self._make_mistakes] if self._rng.fork("mistakes").happens(SHARE) else []
        for procedure in self._rng.shuffle(procedures) + mistakes:
            self._recovery.converge()
            leader = self._cluster.leader()
            assert leader is not None
            followers = [host for host in self._rng.shuffle(self._recovery.settled) if host is not leader]
            procedure(leader, followers)
            for host in (leader, *followers):
                if host.actor is None:
                    host.start()
            self._recovery.answer()

    def _replace_member(self, leader: Host, followers: list[Host]) -> None:
        """Replace a member's disk while another member is down, then isolate the two together."""
        if not followers or not self._can_spare(followers[:1]):
            return
        away = followers[:2] if self._can_spare(followers[:2]) else followers[:1]
        replaced = away[0]
        for host in away:
            host.crash()
        if not self._replace(leader, replaced, witness=self._rng.happens(0.3)):
            return
        self._cluster.situations.reach("member-replaced")
        self._wait(1)
        replaced.crash()  # resets its commit index
        network = self._cluster.network
        others = [host.id for host in self._cluster.hosts if host not in away]
        network.cut = partitions.between([host.id for host in away], others)
        for host in away:
            host.start()
        self._wait(3)
        network.heal()

    def _elect_overloaded(self, leader: Host, followers: list[Host]) -> None:
        """Replace a member by an overloaded machine, and make it the leader while it is still applying the log."""
        if not followers or not self._can_spare(followers[:1]):
            return
        replaced = followers[0]
        replaced.is_overloaded = True
        if self._replace(leader, replaced, witness=False):
            for number in range(BACKLOG):
                leader.propose(plain(b"backlog-%d" % number), lambda error, result: None)
            self._succeeds(lambda reply: leader.transfer(replaced.id, reply))
            self._recovery.converge()
        replaced.is_overloaded = False

    def _add_dead_voter(self, leader: Host, followers: list[Host]) -> None:
        """Add a standby machine that dies before it has caught up, so that the leader must give up on it (M4)."""
        for spare in [host for host in self._cluster.hosts if host is not leader and host not in followers][:1]:
            spare.prepare_to_join()
            spare.crash()
            self._add(leader, spare)
            spare.start()

    def _make_mistakes(self, leader: Host, followers: list[Host]) -> None:
        """Request invalid changes, then one that would leave only the leader and a dead voter (M17)."""
        id, voters = leader.id, leader.node.configuration.voters
        for changes in (
            [Change(id, VOTER), Change(id, VOTER)],
            [Change(id, "votre")],
            [Change("new", LEARNER)],
            [Change(id, VOTER, incarnation=leader.disk.incarnation + 1)],
            [Change(id, VOTER, witness=True)],
            [Change(id, VOTER, priority=1001)],
            [Change(id, VOTER, "shared"), Change("new", LEARNER, "shared", 1)],
            *([Change(id, VOTER, text)] for text in INVALID_TEXTS),
            *([Change(text, LEARNER, incarnation=1)] for text in INVALID_TEXTS),
        ):
            if self._change(leader, *changes):
                raise InvariantError("M2", f"{id} does not refuse {changes!r:.200}")
        if len(voters) > 2 and followers[0].id in voters and self._can_spare(followers[:1]):
            followers[0].crash()
            self._change(leader, *(Change(voter, LEARNER) for voter in voters if voter not in (id, followers[0].id)))

    def _retire_new_leader(self, leader: Host, followers: list[Host]) -> None:
        """Make a new member the leader, have it remove itself, and restart it once the removal is on its disk."""
        successor = self._hand_over_to_spare(leader, followers)
        if successor is None:
            return
        self._recovery.converge()
        # The leadership transfer must fail, so that the new leader writes the last entry of the change itself.
        network, others = self._cluster.network, [host.id for host in self._cluster.hosts if host is not successor]
        network.cut = set(permutations(others, 2))
        known, disk = successor.node.log.configurations, successor.disk
        successor.change([Change(successor.id, REMOVED)], lambda error, index: None)
        self._wait(HEALING_TIMEOUTS, lambda: not known.newest.votes(successor.id) and disk.end[1] >= known.newest_index)
        successor.crash()
        successor.start()
        network.heal()

    def _move_and_return(self, leader: Host, followers: list[Host]) -> None:
        """Move a few members while the others are at temporary addresses, leaving the few with stale peer addresses."""
        members = self._rng.shuffle([leader, *followers])
        few = self._rng.pick((1, 1, 1, 2))
        self._move(members[few:])
        self._move(members[:few])
        self._move(members[few:], back=True)

    def _move_past_new_leader(self, leader: Host, followers: list[Host]) -> None:
        """Move a member that was down while the leader joined, so that neither knows the other's address."""
        if followers:
            followers[0].crash()
            self._hand_over_to_spare(leader, followers)
            self._move(followers[:1])

    # Steps

    def _can_spare(self, hosts: Sequence[Host]) -> bool:
        """Whether the cluster can run without these hosts (assumption 1 of docs/contract.md)."""
        others = [host for host in self._recovery.settled if host not in hosts]
        return not Exemption.LAST_MAJORITY.covers(not suffices(self._cluster.checker.configurations(), others))

    def _replace(self, leader: Host, host: Host, witness: bool) -> bool:
        host.crash()
        if not self._change(leader, Change(host.id, REMOVED)):
            return False
        host.lose_disk(witness=witness)
        host.start()
        return self._add(leader, host)

    def _hand_over_to_spare(self, leader: Host, followers: list[Host]) -> Host | None:
        """Add a standby machine and make it the leader. Return it, or None on failure."""
        spares = [host for host in self._cluster.hosts if host is not leader and host not in followers]
        if not spares:
            return None
        spare = self._rng.pick(spares)
        spare.prepare_to_join()
        if spare.actor is None or not self._add(leader, spare):
            return None
        if not self._succeeds(lambda reply: leader.transfer(spare.id, reply)):
            return None
        self._cluster.situations.reach("spare-took-over")
        return spare

    def _move(self, hosts: Sequence[Host], back: bool = False) -> None:
        places = self._cluster.network.places
        assert places is not None
        self._cluster.faults["move"] += 1
        for host in hosts:
            host.crash()
        if back:
            places.move_back(hosts)
        else:
            places.move(hosts, swap=False)
        for host in hosts:
            host.start()

    def _add(self, leader: Host, host: Host) -> bool:
        return self._change(leader, Change(host.id, VOTER, host.address, host.disk.incarnation, host.is_witness))

    def _change(self, leader: Host, *changes: Change) -> bool:
        return self._succeeds(lambda reply: leader.change(list(changes), reply))

    def _succeeds(self, request: Callable[[Reply], bool]) -> bool:
        errors: list[Exception | None] = []
        request(lambda error, _: errors.append(error))
        self._wait(HEALING_TIMEOUTS, lambda: bool(errors))
        return errors == [None]

    def _wait(self, timeouts: int, done: Callable[[], bool] | None = None) -> None:
        scheduler = self._cluster.scheduler
        scheduler.run_until(scheduler.now_us + timeouts * self._timeout_us, done)


def _has_quick_snapshots(host: Host) -> bool:
    snapshots = None if host.actor is None else host.actor.behaviour.snapshots
    return snapshots is None or snapshots.is_unobtrusive()


def diverge(cluster: Cluster, members: list[Host]) -> None:
    """Corrupt a follower. It must stop if there is a majority against it; otherwise the leader must report it."""
    rng, setting, level = cluster.rng.fork("divergence"), cluster.setting, members[0].feature_level
    states = {host: host.sessions.state for host in members if host.sessions is not None}
    has_timer = setting.compare_ms and level >= PROMPT_LEVEL
    can_compare = len(states) > 1 and level >= MACHINE_LEVEL and all(map(_has_quick_snapshots, states))
    if setting.boards or not can_compare or not (has_timer or rng.happens(DIVERGENCE_SHARE)):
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
