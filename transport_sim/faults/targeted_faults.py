"""Provokes races that take several steps, or particular messages, and that `pairing.py` would seldom put together.

A *race* begins with one of the states in `states.py`: selected messages are delayed or replayed, the disk stalls, the
node restarts, or the leader is deposed. Each run uses a random subset of the races in its themes, because races, like
faults, can mask each other. All of this is within Raft's fault model: no message is forged or altered.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from itertools import permutations

from quorate.raft.driver.requests import LEASE, LINEARIZABLE
from quorate.raft.events.observer import DownloadBegun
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
from quorate.transport_sim.checks.quorums import suffices
from quorate.transport_sim.cluster import Cluster
from quorate.transport_sim.world.host import Host
from quorate.transport_sim.world.network import Hold

from . import partitions
from .blows import ask_for_backup, ask_for_snapshot, delay_work
from .fault_profile import FaultProfile
from .injector import Injector
from .operator import Operator
from .source import FaultSource
from .states import STATES, Work
from .tracker import Moment, Tracker

CHOSEN = 0.8  # share of a theme's races that a run uses
LEASE_READS = 30  # reads sent around the time that a lease expires
MAX_TAIL_ENTRIES = 10  # with more, a leader still has the entries that a follower has missed for a while
LATE_US = 3_000_000  # long enough for several elections
READS = 8  # reads sent during any other race

Steps = Iterator[float]
"""A multi-step fault: a generator that yields the delay before each step, in election timeouts."""


@dataclass
class Race:
    """A targeted fault, and the state that triggers it.

    Attributes:
        state: one of `STATES`.
        strike: injects the fault on the host that is in that state.
        rest: maximum cooldown in election timeouts, which lets the cluster make progress in between.
        likely: the probability that the state triggers the fault.
        only: a further condition on the host.
    """

    state: str
    strike: Callable[[Host], Steps | None]
    rest: float = 0
    likely: float = 0.6
    only: Callable[[Host], bool] = lambda host: True
    due_us: int = 0


def _leads(host: Host) -> bool:
    return host.node.leading is not None


def _follows(host: Host) -> bool:
    return host.node.leading is None


def _is_joint(host: Host) -> bool:
    return host.node.configuration.joint


def _is_asleep(host: Host) -> bool:
    node = host.node
    return node.leading is not None and (node.leading.deadline or 0) - node.now > node.config.election_timeout_ms


def _writes_batch(host: Host) -> bool:
    return host.node.log.last_index > host.node.log.durable_index + 2


class TargetedFaults(FaultSource):
    """Injects faults when a node reaches a vulnerable protocol state, such as an unsynced vote.

    It acts only while `injector` is active.

    Args:
        read: sends a read with the given consistency to a host.
        propose: starts proposing commands to a host, and returns a function that stops the proposals.
    """

    def __init__(
        self,
        cluster: Cluster,
        tracker: Tracker,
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
        self._tracker = tracker
        self._is_reserved = False
        self._starved: dict[str, Hold] = {}  # the appends last withheld from each follower
        races = [
            Race("joint", self._partition_voter_sets, likely=profile.worst_moments, only=_leads),
            Race("download", self._stall_install, likely=profile.worst_moments, only=self._has_just_begun_download),
            Race("overtaken write", injector.switch_off, likely=profile.worst_moments),
            Race("quiescence", injector.switch_off, only=_is_asleep, likely=profile.worst_moments),
            Race(
                "lease end", self._read_until_lease_expires, only=self._has_unread_lease, likely=profile.worst_moments
            ),
            Race("campaign", self._answer_late, likely=profile.worst_moments / 3),
        ]
        if profile.rot:
            races.append(Race("new leader", lambda host: injector.lose_key_disk(), likely=profile.worst_moments / 4))
        if profile.themes:
            races += [Race(state, ask_for_snapshot, rest=8, likely=0.2) for state in ("configuration", "campaign")]
            races.append(Race("new leader", self._write, rest=6, likely=1))
            self._network.remember()
        if profile.focus:
            races.append(Race("quiescence", self._silence_sleeper, likely=1, only=_is_asleep))
            races.append(Race("slices", partial(ask_for_backup, cluster), rest=4))
            races.append(Race("slices", self._abandon_slices, rest=16))
            races.append(Race("slices", self._overtake, rest=24, only=self._can_be_overtaken))
        if "failover" in profile.focus:
            races.append(Race("idle leader", lambda host: injector.switch_off(host, self._lasts_us(1, 2)), rest=8))
        choice = cluster.rng.fork("races")
        for theme in profile.themes:
            races += [race for race in self._themes()[theme] if choice.happens(CHOSEN)]
        self._races: dict[str, list[Race]] = {name: [] for name in STATES}
        for race in races:
            race.due_us = self._lasts_us(0, race.rest) if race.rest else 0  # or all would strike at the first chance
            self._races[race.state].append(race)
        tracker.listeners.append(self._on_begin)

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
                Race("replication", transfer, rest=4),
                Race("replication", self._strand, rest=12),
                Race("campaign", hold_from(VoteRequest, HigherTerm), rest=4),
                Race("replication", self._split_vote, rest=12),
                Race("vote", self._repeat_vote, likely=1),
                Race("rivalry", self._tempt_voter, rest=1),
                Race("campaign", hold_to(VoteReply), rest=8),
                Race("campaign", replay(VoteReply, PreVoteReply)),
                Race("unsynced vote", replay(VoteRequest)),
                Race("unsynced vote", self._restart, rest=4),
                Race("no leader", replay(VoteRequest, TimeoutNow, Append, Heartbeat)),
                Race("transfer", self._delay_timeout_now, rest=4),
            ],
            "replication": [
                Race("replication", transfer, rest=4),
                Race("replication", self._strand, rest=10),
                Race("replication", self._delay_acknowledgements, rest=5),
                Race("new leader", replay(AppendAccepted, AppendRejected, HeartbeatEcho, SnapshotReceived)),
                Race("new leader", hold_from(Append), rest=6),
                Race("no leader", replay(Append, SnapshotChunk)),
                Race("write", replay(Append), rest=1, only=_follows),
                Race("write", self._restart, rest=8, only=_follows),
                Race("start", replay(Append, Heartbeat, SnapshotChunk)),
            ],
            "snapshots": [
                Race("replication", self._starve, rest=4),
                Race("replication", self._strand, rest=10),
                Race("download", self._stall_install, rest=10, only=self._has_just_begun_download),
                Race("download", hold_to(SnapshotChunk), rest=4, only=self._has_just_begun_download),
                Race("download", self._feed, likely=0.3, only=self._has_just_begun_download),
                Race("download", replay(SnapshotChunk), likely=0.2),
                Race("download", self._restart, rest=10, likely=0.1),
                Race("download", self._outdate_download, rest=12, likely=0.2),
                Race("restore", self._stall_restore, rest=28, only=self._can_be_spared),
                Race("download", lambda host: self._injector.fill_disk(host, self._lasts_us(0.5, 1)), rest=20),
                Race("install", self._feed, likely=1),
                Race("install", self._interrupt_install),
                Race("start", replay(SnapshotChunk)),
                Race("write", replay(SnapshotChunk), rest=2, only=_follows),
            ],
            "reads": [
                Race("replication", self._strand, rest=12),
                Race("replication", self._read_everywhere, rest=3),
                Race("replication", transfer, rest=6),
                Race("new leader", self._read_everywhere),
                Race("read", replay(ReadReply, ReadRequest, HeartbeatEcho), rest=1),
                Race("read", self._delay_confirmation, rest=3),
                Race("transfer", self._delay_timeout_now, rest=2),
            ],
            "membership": [
                Race("replication", change, rest=8),
                Race("replication", self._operator.swap_voters, rest=2),
                Race("idle leader", self._operator.swap_voters, rest=4),
                Race("new leader", change, likely=0.3),
                Race("configuration", change, rest=2, only=_leads),
                Race("configuration", self._strand, rest=12, likely=0.1, only=_leads),
                Race("configuration", hold_to(AppendAccepted), rest=4, only=_leads),
                Race("joint", self._elect_while_joint, rest=8, likely=0.3, only=_leads),
                Race("joint", self._strand, rest=8, likely=0.8, only=_leads),
                Race("joint", self._favour_one_voter_set, only=_leads),
                Race("joint", hold_from(TimeoutNow), only=_leads),
                Race("roll call", self._spoil_roll_call, rest=12, likely=0.3),
                Race("roll call", hold_to(HeartbeatEcho), rest=8, likely=0.3),
                Race("campaign", self._favour_one_voter_set, likely=1, only=_is_joint),
                Race("configuration", self._restart, rest=6, likely=0.2),
            ],
            "leases": [
                Race("lease", self._pause_leader, rest=12),
                Race("lease", hold_to(HeartbeatEcho), rest=6),
                Race("lease", transfer, rest=6),
                Race("lease end", self._read_until_lease_expires, only=self._has_unread_lease),
                Race("lease", self._restart_follower, rest=6),
                Race("transfer", self._delay_timeout_now, rest=2),
                Race("transfer", self._read_everywhere),
            ],
            "disks": [
                Race("write", self._restart, rest=3, only=_writes_batch),
                Race("cached write", self._restart, rest=6, only=_follows),
                Race("write", self._injector.break_disk, rest=16, only=_follows),
                Race("write", self._queue_vote, rest=5, only=_follows),
                Race("vote", self._restart, rest=4),
                Race("replication", self._fill_disks, rest=20),
            ],
        }

    def _reserve(self, timeouts: int) -> None:
        """Suspend new faults, for a race that needs the leader to last."""
        self._set_reserved(True)
        self._scheduler.after(timeouts * self._timeout_us, self._set_reserved, False)

    def _set_reserved(self, is_reserved: bool) -> None:
        self._is_reserved = self._injector.held = is_reserved

    def _on_begin(self, moment: Moment) -> None:
        now_us = self._scheduler.now_us
        for race in self._races[moment.state.name]:
            is_due = now_us > race.due_us and self._injector.is_active and race.only(moment.host)
            if is_due and self._rng.strikes("worst-moment", race.likely):
                race.due_us = now_us + self._lasts_us(race.rest / 3, race.rest)
                self._scheduler.after(0, self._strike, race, moment.host)

    def _has_just_begun_download(self, host: Host) -> bool:
        moment = self._tracker.current(host, "download")
        return moment is not None and isinstance(moment.signal, DownloadBegun)

    def _strike(self, race: Race, host: Host) -> None:
        if host.actor is not None and self._injector.is_active:
            steps = race.strike(host)
            if steps is not None:
                self._step(steps)

    def _step(self, steps: Steps) -> None:
        may_go_on = self._injector.is_active or (self._is_reserved and not self._injector.is_stopped)
        pause = next(steps, None) if may_go_on else None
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

    def _repeat_vote(self, voter: Host) -> None:
        """Deliver a vote twice, while the candidate is still counting."""
        vote = self._tracker.current(voter, "vote")
        if vote is not None and vote.counterpart is not None:
            self._network.carry((voter.id, vote.counterpart), vote.signal)

    def _answer_late(self, candidate: Host) -> None:
        """Let the answers to a campaign arrive during later ones."""
        self._network.late[candidate.id] = LATE_US
        self._scheduler.after(LATE_US // 10, self._network.in_time, candidate.id)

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

    def _has_unread_lease(self, host: Host) -> bool:
        return host.node.term > self._read_in

    def _read_until_lease_expires(self, host: Host) -> Steps:
        """Send lease reads until the lease has expired, at most once per term."""
        config = host.node.config
        until_ms = host.now_ms + config.heartbeat_interval_ms
        while (leader := host.node.leading) and leader.lease_holds(host.now_ms + config.election_timeout_ms // 8):
            if host.now_ms > until_ms:
                return  # it was renewed
            yield 1 / 16
        if not self._has_unread_lease(host):
            return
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

    def _silence_sleeper(self, leader: Host) -> None:
        """Stop a quiescent leader for longer than its followers wait. A suspended one wakes up to a read."""
        if self._rng.happens(0.6):
            self._injector.switch_off(leader, self._lasts_us(7, 9))
        else:
            leader.pause(self._lasts_us(7, 9))
            self._read(leader, LINEARIZABLE)

    # Members

    def _spoil_roll_call(self, leader: Host) -> None:
        """Let the answers to a roll call grow old, or leave too few voters with space for the change."""
        if self._rng.happens(0.5):
            leader.pause(self._lasts_us(1, 1.2))
        else:
            self._fill_disks(leader)

    def _stall_restore(self, host: Host) -> Steps:
        """Offer the leadership, and then a new seat as a voter, to a member whose restore has stalled."""
        delay_work(self._cluster, host, Work.MACHINE, self._lasts_us(13, 14))
        self._reserve(self._rng.pick((2, 12)))  # the leader may get the time to give up on the new voter
        yield 0.5
        if (leader := self._cluster.leader()) is not None and host.id in leader.node.configuration.voters:
            leader.transfer(host.id, lambda error, result: None)
            self._operator.reseat(host)
            yield 1
        self._operator.reseat(host)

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

    def _restart_follower(self, leader: Host) -> Steps:
        """Restart a member just after it has promised to elect nobody else."""
        yield 0.05
        self._restart(self._cluster.host(self._rng.pick(self._all_but(leader) or [leader.id])))

    def _stall_install(self, host: Host) -> Steps:
        """Stall the disk long enough for the leader to change, and possibly crash the current leader."""
        host.disk.stall(self._lasts_us(0.5, 4))
        leader = self._cluster.leader()
        if leader is not None and self._rng.happens(0.5):
            yield self._rng.unit()
            self._injector.switch_off(leader)

    def _outdate_download(self, host: Host) -> None:
        """Delay a download while the leader takes newer snapshots."""
        leader = self._cluster.leader() or host
        self._hold([(leader.id, host.id)], (SnapshotChunk,), 2, 3)
        self._scheduler.after(self._lasts_us(2, 3), self._propose(leader))

    def _abandon_slices(self, host: Host) -> None:
        """Restart a node between two slices. A clean stop runs out of time for its last snapshot."""
        if self._rng.happens(0.5):
            self._restart(host)
        else:
            delay_work(self._cluster, host, Work.MACHINE, self._lasts_us(2, 3))
            self._injector.stop_cleanly(host, self._lasts_us(0.01, 0.2))

    def _can_be_overtaken(self, host: Host) -> bool:
        return host.node.config.snapshot_tail_entries <= MAX_TAIL_ENTRIES and self._can_be_spared(host)

    def _can_be_spared(self, host: Host) -> bool:
        """Whether the others can commit without this host."""
        leader = self._cluster.leader()
        if leader is None or leader is host or not leader.node.may_propose() or self._network.cut:
            return False
        others = [each for each in self._hosts if each is not host and each.actor is not None]
        return suffices(self._cluster.checker.configurations(), others)

    def _overtake(self, host: Host) -> Steps:
        """Withhold entries from a follower between two slices while the others compact them."""
        delay_work(self._cluster, host, Work.MACHINE, self._lasts_us(8, 8))
        self._reserve(4)
        self._hold([(other, host.id) for other in self._all_but(host)], (Append,), 8, 8)
        for _ in range(4):
            if (leader := self._cluster.leader()) is not None:
                self._write(leader)
                ask_for_snapshot(leader)
            yield 1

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
