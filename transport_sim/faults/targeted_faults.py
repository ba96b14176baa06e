"""Injects faults in time windows too short for random faults to hit often: one message delay or one write.

A *moment* is a state that a node has just entered, such as campaigning, holding an unsynced vote, leading a joint
configuration, or installing a snapshot. A *race* pairs a moment with a fault: selected messages are delayed or
replayed, the disk stalls, the node restarts, or the leader is deposed. Each run uses a random subset of the races in
its themes, because races, like faults, can mask each other. All of this is within Raft's fault model: no message is
forged or altered.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from itertools import permutations

from quorate.raft.candidate import Candidate
from quorate.raft.driver.requests import LEASE, LINEARIZABLE
from quorate.raft.messages import (
    Append,
    AppendAccepted,
    AppendRejected,
    Heartbeat,
    HeartbeatEcho,
    HigherTerm,
    Message,
    PreVoteReply,
    ReadReply,
    ReadRequest,
    SnapshotChunk,
    SnapshotReceived,
    TimeoutNow,
    VoteReply,
    VoteRequest,
)
from quorate.transport_sim.cluster import Cluster
from quorate.transport_sim.world.host import Host
from quorate.transport_sim.world.network import Hold

from . import partitions
from .fault_profile import FaultProfile
from .injector import Injector
from .operator import Operator
from .source import FaultSource

CHOSEN = 0.8  # share of a theme's races that a run uses
LEASE_READS = 30  # reads sent around the time that a lease expires
READS = 8  # reads sent during any other race

Steps = Iterator[float]
"""A multi-step fault: a generator that yields the delay before each step, in election timeouts."""


@dataclass
class Race:
    """A targeted fault, and the protocol state (*moment*) that triggers it.

    Attributes:
        moment: the triggering state; see `TargetedFaults._moments_of`.
        strike: injects the fault on the host that reached the moment.
        rest: maximum cooldown in election timeouts, which lets the cluster make progress in between.
        likely: the probability that the moment triggers the fault.
    """

    moment: str
    strike: Callable[[Host], Steps | None]
    rest: float = 0
    likely: float = 0.6
    due_us: int = 0


class TargetedFaults(FaultSource):
    """Injects faults when a node reaches a vulnerable protocol state, such as an unsynced vote.

    Nodes are inspected after each batch, while `injector` is active.

    Args:
        read: sends a read with the given consistency to a host.
        propose: starts proposing commands to a host, and returns a function that stops the proposals.
    """

    def __init__(
        self,
        cluster: Cluster,
        profile: FaultProfile,
        injector: Injector,
        operator: Operator,
        read: Callable[[Host, str], object],
        propose: Callable[[Host], Callable[[], None]],
    ) -> None:
        super().__init__(cluster, cluster.rng.fork("aim"))
        self._injector = injector
        self._operator = operator
        self._read = read
        self._propose = propose
        self._read_in = 0  # the last term in which lease reads were sent
        self._moments: dict[str, dict[str, object]] = {host.id: {} for host in cluster.hosts}
        self._starved: dict[str, Hold] = {}  # the appends last withheld from each follower
        races = [
            Race("joint", self._partition_voter_sets, likely=profile.worst_moments),
            Race("download", self._stall_install, likely=profile.worst_moments),
            Race("overtaken", injector.switch_off, likely=profile.worst_moments),
            Race("quiescent", injector.switch_off, likely=profile.worst_moments),
            Race("lease ends", self._read_until_lease_expires, likely=profile.worst_moments),
        ]
        if profile.themes:
            races += [Race(moment, self._snapshot, rest=8, likely=0.2) for moment in ("configuration", "campaign")]
            races.append(Race("elected", self._write, rest=6, likely=1))
            self._network.remember()
        if profile.focus:
            races.append(Race("quiescent", lambda host: injector.switch_off(host, self._lasts_us(7, 9)), likely=1))
        if "failover" in profile.focus:
            races.append(Race("applied", lambda host: injector.switch_off(host, self._lasts_us(1, 2)), rest=8))
        choice = cluster.rng.fork("races")
        for theme in profile.themes:
            races += [race for race in self._themes()[theme] if choice.happens(CHOSEN)]
        self._races: dict[str, list[Race]] = {}
        for race in races:
            race.due_us = self._lasts_us(0, race.rest) if race.rest else 0  # or all would strike at the first chance
            self._races.setdefault(race.moment, []).append(race)

    def _themes(self) -> dict[str, list[Race]]:
        def replay(*types: type[Message]) -> Callable[[Host], None]:
            return partial(self._replay, types)

        def hold_to(*types: type[Message]) -> Callable[[Host], None]:
            return lambda host: self._hold([(other, host.id) for other in self._some_except(host)], types)

        def hold_from(*types: type[Message]) -> Callable[[Host], None]:
            return lambda host: self._hold([(host.id, other) for other in self._some_except(host)], types)

        transfer = partial(self._operator.prompt, "transfer")
        change = partial(self._operator.prompt, "membership")
        return {
            "elections": [
                Race("uncommitted", transfer, rest=4),
                Race("uncommitted", self._strand, rest=12),
                Race("campaign", hold_from(VoteRequest, HigherTerm), rest=4),
                Race("uncommitted", self._split_vote, rest=12),
                Race("votes", replay(VoteReply), likely=1),
                Race("rivals", self._tempt_voter, rest=1),
                Race("campaign", hold_to(VoteReply), rest=8),
                Race("campaign", replay(VoteReply, PreVoteReply)),
                Race("unsynced vote", replay(VoteRequest)),
                Race("unsynced vote", self._restart, rest=4),
                Race("no leader", replay(VoteRequest, TimeoutNow, Append, Heartbeat)),
                Race("transfer", self._delay_timeout_now, rest=4),
            ],
            "replication": [
                Race("uncommitted", transfer, rest=4),
                Race("uncommitted", self._strand, rest=10),
                Race("uncommitted", self._delay_acknowledgements, rest=5),
                Race("elected", replay(AppendAccepted, AppendRejected, HeartbeatEcho, SnapshotReceived)),
                Race("elected", hold_from(Append), rest=6),
                Race("no leader", replay(Append, SnapshotChunk)),
                Race("unsynced entries", replay(Append), rest=1),
                Race("unsynced entries", self._restart, rest=8),
                Race("started", replay(Append, Heartbeat, SnapshotChunk)),
            ],
            "snapshots": [
                Race("uncommitted", self._starve, rest=4),
                Race("uncommitted", self._strand, rest=10),
                Race("download", self._stall_install, rest=10),
                Race("download", hold_to(SnapshotChunk), rest=4),
                Race("download", self._feed, likely=0.3),
                Race("chunk", replay(SnapshotChunk), likely=0.2),
                Race("chunk", self._restart, rest=10, likely=0.1),
                Race("chunk", self._outdate_download, rest=12, likely=0.2),
                Race("install", self._feed, likely=1),
                Race("install", self._interrupt_install),
                Race("started", replay(SnapshotChunk)),
                Race("unsynced entries", replay(SnapshotChunk), rest=2),
            ],
            "reads": [
                Race("uncommitted", self._strand, rest=12),
                Race("uncommitted", self._read_everywhere, rest=3),
                Race("uncommitted", transfer, rest=6),
                Race("elected", self._read_everywhere),
                Race("read", replay(ReadReply, ReadRequest, HeartbeatEcho), rest=1),
                Race("read", self._delay_confirmation, rest=3),
                Race("transfer", self._delay_timeout_now, rest=2),
            ],
            "membership": [
                Race("uncommitted", change, rest=8),
                Race("uncommitted", self._operator.swap_voters, rest=2),
                Race("settled", self._operator.swap_voters, rest=2),
                Race("elected", change, likely=0.3),
                Race("change", change, rest=2),
                Race("change", self._strand, rest=12, likely=0.1),
                Race("change", hold_to(AppendAccepted), rest=4),
                Race("joint", self._elect_while_joint, rest=8, likely=0.3),
                Race("joint", self._strand, rest=8, likely=0.8),
                Race("joint", self._favour_one_voter_set),
                Race("joint", hold_from(TimeoutNow)),
                Race("roll call", hold_to(HeartbeatEcho), rest=8, likely=0.3),
                Race("joint campaign", self._favour_one_voter_set, likely=1),
                Race("configuration", self._restart, rest=6, likely=0.2),
            ],
            "leases": [
                Race("lease", self._pause_leader, rest=12),
                Race("lease", hold_to(HeartbeatEcho), rest=6),
                Race("lease", transfer, rest=6),
                Race("lease ends", self._read_until_lease_expires),
                Race("promise", self._restart, rest=6),
                Race("transfer", self._delay_timeout_now, rest=2),
                Race("transfer", self._read_everywhere),
            ],
            "disks": [
                Race("unsynced batch", self._restart, rest=3),
                Race("unsynced acknowledgement", self._restart, rest=6),
                Race("unsynced entries", self._injector.break_disk, rest=16),
                Race("unsynced entries", self._queue_vote, rest=5),
                Race("voted", self._restart, rest=4),
                Race("uncommitted", self._fill_disks, rest=20),
            ],
        }

    # Moments

    def turn_ended(self, host: Host) -> None:
        before = self._moments[host.id]
        moments = self._moments[host.id] = self._moments_of(host)
        if moments == before or not self._injector.is_active:
            return
        now_us = self._scheduler.now_us
        for moment, occasion in moments.items():
            if not occasion or moment not in self._races or occasion == before.get(moment):
                continue
            for race in self._races[moment]:
                if now_us >= race.due_us and self._rng.strikes("worst-moment", race.likely):
                    race.due_us = now_us + self._lasts_us(race.rest / 3, race.rest)
                    self._scheduler.after(0, self._strike, race, host)

    def _moments_of(self, host: Host) -> dict[str, object]:
        """Map each fault trigger to a value: falsy if it does not apply to the node, and new for each occurrence."""
        node = host.node
        log = node.log
        leading = node.leading
        moments: dict[str, object] = {
            "started": host.starts,
            "overtaken": host.disk.is_overtaken,
            "configuration": log.configurations.newest_index,
            "read": "read" in self._races and node.reads.pending > 0,
            "unsynced batch": log.last_index > log.durable_index + 2,
        }
        if leading is None:
            if node.role.leader is None:
                moments["no leader"] = node.term
                moments["campaign"] = node.role.name == "candidate" and node.term
                moments["joint campaign"] = moments["campaign"] and node.configuration.joint
            has_voted = node.vote not in (None, node.id)
            moments["unsynced vote"] = has_voted and not node.outbox.hard_state_is_durable
            moments["unsynced entries"] = log.last_index > log.durable_index
            moments["download"] = node.snapshots.download is not None
            moments["unsynced acknowledgement"] = host.disk.has_unsynced and log.durable_index
            moments["chunk"] = node.snapshots.download
            if isinstance(node.role, Candidate):
                moments["votes"] = len(node.role.votes)
            moments["voted"] = has_voted and not moments["unsynced vote"] and node.term
            if "rivals" in self._races and node.role.leader is None and node.vote:
                asked = self._network.past(host.id, VoteRequest)
                moments["rivals"] = any(at.message.term == node.term and at.link[0] != node.vote for at in asked)
            if "promise" in self._races and node.eligibility.promised_until_ms > node.now:
                moments["promise"] = node.eligibility.promised_until_ms
            moments["install"] = node.snapshots.installing is not None
            return moments
        timeout_ms = node.config.election_timeout_ms
        moments["elected"] = node.term
        moments["uncommitted"] = leading.first_index <= log.commit_index < log.last_index
        moments["change"] = log.configurations.newest_index > log.commit_index and log.configurations.newest_index
        moments["settled"] = "settled" in self._races and leading.has_committed and not moments["change"]
        moments["lease"] = "lease" in self._races and leading.lease_holds(node.now) and leading.round
        moments["applied"] = "applied" in self._races and log.applied_index == log.last_index and leading.round
        moments["roll call"] = leading.reconfiguration.roll_call
        moments["joint"] = node.configuration.joint
        moments["transfer"] = node.transfer is not None
        moments["quiescent"] = leading.deadline is not None and leading.deadline - node.now > timeout_ms
        if node.config.lease_promise_ms and node.term > self._read_in:
            soon_ms = node.now + timeout_ms // 8
            moments["lease ends"] = not leading.lease_holds(soon_ms) and leading.lease_holds(node.now)
        return moments

    def _strike(self, race: Race, host: Host) -> None:
        if host.actor is not None and self._injector.is_active:
            steps = race.strike(host)
            if steps is not None:
                self._step(steps)

    def _step(self, steps: Steps) -> None:
        pause = next(steps, None) if self._injector.is_active else None
        if pause is not None:
            self._scheduler.after(int(pause * self._timeout_us), self._step, steps)

    def _lasts_us(self, least: float, most: float) -> int:
        """Draw a duration between `least` and `most` election timeouts."""
        return self._rng.between(int(least * self._timeout_us), int(most * self._timeout_us))

    def _all_but(self, host: Host) -> list[str]:
        return [other.id for other in self._cluster.hosts if other is not host]

    def _some_except(self, host: Host) -> list[str]:
        """Return the ids of all other hosts, or of a random half of them."""
        share = self._rng.pick((0.5, 1))
        return [other for other in self._all_but(host) if self._rng.happens(share)]

    # Messages

    def _hold(
        self, links: list[tuple[str, str]], types: tuple[type[Message], ...], least: float = 0.2, most: float = 2.5
    ) -> None:
        """Delay messages by `least` to `most` election timeouts, independently on each link."""
        for link in links:
            self._scheduler.after(self._lasts_us(least, most), self._network.release, self._network.hold([link], types))

    def _replay(self, types: tuple[type[Message], ...], host: Host) -> None:
        """Redeliver the latest message of each type, and a random earlier one."""
        for kind in types:
            past = self._network.past(host.id, kind)
            if past:
                self._network.replay(past[-1])
                self._network.replay(self._rng.pick(past))

    def _delay_acknowledgements(self, leader: Host) -> None:
        """Delay the followers' responses, so that the leader retransmits entries they already have."""
        self._hold([(other, leader.id) for other in self._all_but(leader)], (AppendAccepted, AppendRejected))
        self._write(leader)

    def _starve(self, leader: Host) -> None:
        """Withhold appends from one follower while the others advance, so that it needs a snapshot."""
        followers = [member for member in leader.node.configuration.members if member != leader.id]
        if followers:
            follower = self._rng.pick(followers)
            hold = self._starved[follower] = self._network.hold([(leader.id, follower)], (Append,))
            duration_us = self._lasts_us(1, 4)
            self._scheduler.after(duration_us, self._network.release, hold)
            self._scheduler.after(duration_us // 2, self._propose(leader))

    def _feed(self, host: Host) -> None:
        """Deliver the withheld appends to a follower that is now receiving a snapshot instead."""
        if host.id in self._starved:
            self._network.release(self._starved.pop(host.id))
        self._replay((Append,), host)

    def _delay_timeout_now(self, leader: Host) -> Steps:
        """Delay `TimeoutNow` so that the target campaigns after the leader has given up and resumed serving."""
        transfer = leader.node.transfer
        if transfer is None:
            return
        link = [(leader.id, transfer.target)]
        self._hold(link, (TimeoutNow,), 1.5, 2)
        yield 1
        self._hold(link, (Append,), 1, 2)
        self._write(leader)
        yield from self._read_for_a_while([leader])

    # Reads

    def _read_for_a_while(self, hosts: list[Host]) -> Steps:
        for _ in range(READS):
            self._read(self._rng.pick(hosts), self._rng.pick((LINEARIZABLE, LEASE)))
            yield self._rng.pick((0.005, 0.05, 0.3))

    def _read_everywhere(self, leader: Host) -> Steps:
        members = leader.node.configuration.members  # none if another race has just replaced its disk
        return self._read_for_a_while([host for host in self._cluster.hosts if host.id in members] or [leader])

    def _delay_confirmation(self, host: Host) -> Steps:
        """Delay the messages that would confirm a read, while more reads arrive."""
        self._hold([(other, host.id) for other in self._some_except(host)], (ReadReply, HeartbeatEcho), 0.2, 1)
        self._write(self._cluster.leader() or host)
        return self._read_for_a_while([host])

    def _read_until_lease_expires(self, host: Host) -> Steps:
        """Send lease reads until the lease has expired, at most once per term."""
        self._read_in = host.node.term
        for _ in range(LEASE_READS):
            self._read(host, LEASE)
            yield 0.25 / LEASE_READS

    # Leaders

    def _write(self, leader: Host) -> None:
        """Propose commands for a short time, without waiting for clients to find the new leader."""
        self._scheduler.after(self._lasts_us(0.3, 1), self._propose(leader))

    def _strand(self, leader: Host) -> Steps:
        """Isolate a leader, possibly with one follower, and send it writes and reads so that its log diverges."""
        others = self._rng.shuffle(self._all_but(leader))
        along = self._rng.pick((0, 0, 1))
        duration_us = self._lasts_us(2, 4)
        self._injector.cut(partitions.between([leader.id, *others[:along]], others[along:]), duration_us)
        for _ in range(self._rng.pick((1, 4))):
            self._write(leader)
        self._step(self._read_for_a_while([leader]))
        yield duration_us / self._timeout_us
        successor = self._cluster.leader()
        if successor is not None and self._rng.happens(0.3):
            self._restart(successor)  # the divergent log takes part in an election

    def _split_vote(self, leader: Host) -> Steps:
        """Restart the leader, and let several members win their pre-votes at the same instant."""
        self._restart(leader)
        hold = self._network.hold(set(permutations(self._cluster.setting.ids, 2)), (PreVoteReply,))
        yield 1.6 + self._rng.unit()
        self._network.release(hold)

    def _tempt_voter(self, voter: Host) -> Steps:
        """Restart a member that has voted, and let the vote requests of that term reach it before the winner does."""
        self._hold([(other, voter.id) for other in self._all_but(voter)], (Append, Heartbeat), 0.3, 0.5)
        self._restart(voter)
        yield 0.25
        for packet in list(self._network.past(voter.id, VoteRequest))[-3:]:
            self._network.replay(packet)

    def _pause_leader(self, leader: Host) -> Steps:
        """Suspend a leader for longer than its lease. It wakes up to reads, and has not heard of a successor."""
        duration_us = self._lasts_us(1, 3)
        leader.pause(duration_us)
        self._injector.cut(partitions.between([leader.id], self._all_but(leader)), duration_us + self._timeout_us // 4)
        yield duration_us / self._timeout_us - 0.01
        yield from self._read_for_a_while([leader])

    # Members

    def _favour_one_voter_set(self, host: Host) -> Steps:
        """In a joint configuration, pick one voter set and delay the responses of all other members, during reads."""
        favoured = self._rng.pick(host.node.configuration.voter_sets)
        links = [(other, host.id) for other in self._all_but(host) if other not in favoured]
        self._hold(links, (VoteReply, AppendAccepted, HeartbeatEcho), 0.3, 1)
        return self._read_for_a_while([host])

    def _elect_while_joint(self, leader: Host) -> Steps:
        """Let a joint configuration replicate but not commit, then restart the leader."""
        self._hold([(other, leader.id) for other in self._all_but(leader)], (AppendAccepted,), 1, 2)
        yield 0.5
        self._restart(leader)

    def _partition_voter_sets(self, host: Host) -> None:
        """Partition the old voters of a joint configuration from the new ones, or crash the leader."""
        configuration = host.node.configuration
        leaving = [id for id in configuration.outgoing if id not in configuration.voters]
        coming = [id for id in configuration.voters if id not in configuration.outgoing]
        shared = self._rng.shuffle([id for id in configuration.voters if id in configuration.outgoing])
        middle = len(shared) // 2
        if (leaving or coming) and self._rng.happens(0.5):
            self._injector.cut(partitions.between([*leaving, *shared[:middle]], [*coming, *shared[middle:]]))
        else:
            self._injector.switch_off(host)

    # Machines

    def _restart(self, host: Host) -> None:
        """Crash a machine, and restart it while messages to its previous process are still in flight."""
        self._injector.switch_off(host, self._lasts_us(0.01, 0.2))

    def _stall_install(self, host: Host) -> Steps:
        """Stall the disk long enough for the leader to change, and possibly crash the current leader."""
        host.disk.stall(self._lasts_us(0.5, 4))
        leader = self._cluster.leader()
        if leader is not None and self._rng.happens(0.5):
            yield self._rng.unit()
            self._injector.switch_off(leader)

    def _snapshot(self, host: Host) -> None:
        """Ask for a snapshot now, as a board's storage does when it is short of space."""
        host.node.snapshots.goal = max(host.node.snapshots.goal, host.node.log.applied_index)

    def _outdate_download(self, host: Host) -> None:
        """Delay a download while the leader takes newer snapshots."""
        leader = self._cluster.leader() or host
        self._hold([(leader.id, host.id)], (SnapshotChunk,), 2, 3)
        self._scheduler.after(self._lasts_us(2, 3), self._propose(leader))

    def _queue_vote(self, host: Host) -> Steps:
        """Stall a disk during writes and then an election, so that entries and a vote wait for the same sync."""
        host.disk.stall(self._lasts_us(0.6, 1))
        leader = self._cluster.leader() or host
        self._write(leader)
        yield 0.3
        leader.transfer(None, lambda error, result: None)

    def _fill_disks(self, leader: Host) -> None:
        """Fill the disks of the leader and of some or all of its possible successors."""
        for id in (leader.id, *self._some_except(leader)):
            self._injector.fill_disk(self._cluster.host(id), self._lasts_us(1, 3))
        self._scheduler.after(self._lasts_us(1, 2), self._propose(leader))

    def _interrupt_install(self, host: Host) -> Steps:
        """Restart a machine during one of the writes that install a snapshot."""
        yield self._rng.unit() * 4 * host.disk.speed.usual_us / self._timeout_us
        self._restart(host)
