"""Injects faults one after another, at random moments."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from quorate.raft.quorum import majority
from quorate.raft.storage.disk import RENAME, SYNC, SYNC_DIRECTORY
from quorate.transport_sim.checks.quorums import suffices
from quorate.transport_sim.cluster import Cluster
from quorate.transport_sim.world.exemptions import Exemption
from quorate.transport_sim.world.host import Host
from quorate.transport_sim.world.membership import Membership
from quorate.transport_sim.world.rng import RandomSource
from quorate.transport_sim.world.stored_disk import StoredDisk

from . import partitions
from .fault_profile import FaultProfile
from .replacement import Replacement
from .rolling import RollingRestart
from .source import FaultSource

MAX_PAUSE_US = 1_000_000

_WEIGHTS = {"partition": 3, "one-way": 3, "crash": 3, "pause": 2, "bit-rot": 2}  # relative frequency; 1 for others
_STOPS = ("rolling-restart", "disk-error", "disk-full")  # stop machines even if no majority remains

RECONNECT_US = 100_000  # ZeroMQ's reconnect interval
LATE_REFUSALS = 0.1  # fraction of reports that are delayed, possibly until the process has restarted
KILLED_LEADERS, KILLED_OTHERS = 0.5, 0.1  # share of crashes that kill only the process


class Injector(FaultSource):
    """Crashes hosts, cuts links and breaks disks.

    Setting `held` suspends new faults.
    """

    def __init__(self, cluster: Cluster, rng: RandomSource, profile: FaultProfile, replacement: Replacement) -> None:
        super().__init__(cluster, rng)
        self._ids = [host.id for host in cluster.hosts]
        self._profile = profile
        self._replacement = replacement
        self._rolling = RollingRestart(cluster)
        self._stopping = RollingRestart(cluster, install=lambda host: None)
        self._refusals = Refusals(cluster, rng.fork(" refusals"))
        self._faults = rng.decision_log.faults
        self._forget = Exemption.VOLATILE_DISK.covers(cluster.hosts[0].disk.forgets)
        for host in cluster.hosts:
            host.disk.tearing = profile.tearing
        actions = {
            "partition": self._partition,
            "one-way": self._one_way,
            "bridge": self._bridge,
            "ring": self._ring,
            "crash": self._crash,
            "rolling-restart": self._restart_all,
            "pause": self._pause,
            "clock-jump": self._jump,
            "disk-error": lambda: self.break_disk(self._victim()),
            "disk-full": lambda: self.fill_disk(self._victim(), self._duration()),
        }
        min_hosts = {"bridge": partitions.MIN_BRIDGE_MEMBERS, "ring": partitions.MIN_RING_MEMBERS}
        self._actions: list[Callable[[], object]] = [
            actions[kind]
            for kind in profile.struck
            if not (self._forget and kind in _STOPS)
            if len(cluster.hosts) >= min_hosts.get(kind, 2)
            for _ in range(_WEIGHTS.get(kind, 1))
        ]
        if self._actions:
            if profile.rot and profile.worst_moments:
                self._actions += [self.lose_key_disk] * _WEIGHTS["bit-rot"]
            if "crash" in profile.struck:
                self._actions.append(lambda: self._refusals.refuse_falsely(cluster.leader()))
            if {"crash", "partition"} <= set(profile.struck) and cluster.hosts[0].disk.policy.interval_ms:
                self._actions += [self._lose_power] * _WEIGHTS["crash"]
            if cluster.network.places is not None:
                self._actions += [self._move] * _WEIGHTS["crash"]
            if "crash" in profile.struck and isinstance(cluster.hosts[0].disk, StoredDisk):
                self._actions += [self._crash_during_io] * _WEIGHTS["crash"]
            self._again()

    def repair(self, configurations: Sequence[Membership], is_changing: bool = False) -> None:
        """Stop injecting faults, heal all links, and start either all hosts or just enough to elect a leader.

        Args:
            configurations: all configurations that may be in force.
            is_changing: whether a pending change may still add a configuration whose quorum is not known yet.
        """
        self.stop()
        self._rolling.stop()
        self._stopping.stop()
        self._network.heal()
        for hold in list(self._network.holds):
            self._network.release(hold)
        waiting = self._replacement.waiting
        down = [host for host in self._hosts if host.disk.is_damaged or host is waiting]
        if "crash" in self._profile.struck and not self._forget and self._rng.happens(0.5) and not is_changing:
            for host in self._rng.shuffle(self._hosts):
                if suffices(configurations, [other for other in self._hosts if other not in (*down, host)]):
                    down.append(host)
        for host in self._hosts:
            host.disk.fails = False
            host.disk.make_space()
            host.disk.tearing = 0.0
            if host in down or host.disk.has_failed:  # a failed disk would stop the node later, with no restart
                host.crash()
            if host not in down and host.actor is None and host.starts:
                host.start()

    def start_all(self) -> None:
        """Start every host that is down."""
        for host in self._hosts:
            if host.actor is None and host.starts:
                host.start()

    def storage_failed(self, host: Host) -> None:
        """Schedule the restart of a node that stopped because its disk failed."""
        self._refusals.process_ended(host)
        self._scheduler.after(self._duration(), self._restart, host)

    # Targeted faults

    def cut(self, links: partitions.Links, duration_us: int | None = None) -> None:
        """Cut network links, by default for a random duration."""
        if self.is_active:
            self._network.cut_for(links, duration_us or self._duration())

    def switch_off(self, host: Host, duration_us: int | None = None) -> None:
        """Crash a machine, and restart it after `duration_us` or a random time."""
        if self.is_active:
            self._switch_off(host, duration_us or self._duration())

    def stop_cleanly(self, host: Host, duration_us: int) -> None:
        """Shut a node down, and start it again with the same release."""
        if not self._stopping.is_in_flight:
            self._stopping.begin([host], in_good_order=True, down_us=duration_us, pause_us=0)

    def wipe(self, host: Host) -> None:
        """Restart a machine with an empty disk, if the cluster can spare it."""
        if self._replacement.may_begin(host):
            host.notice("bit-rot")
            host.crash()
            self._replacement.begin(host, comes_back=True)

    def draw_jump_us(self, rng: RandomSource) -> int:
        """Draw a clock's jump. Backward jumps are small, because the node stalls until its clock catches up."""
        timeout_us = self._timeout_us
        return rng.pick((-timeout_us // 4, timeout_us // 2, 2 * timeout_us, 10_000_000, 3_600_000_000))

    # Faults at random moments

    def _again(self) -> None:
        self._scheduler.after(self._rng.long_tailed(50_000, self._profile.pace_us), self._inject)

    def _inject(self) -> None:
        if self.is_stopped:
            return
        if not self.held:
            self._rng.pick(self._actions)()
        self._again()

    def _victim(self) -> Host:
        """Return a random host, with a bias towards the leader."""
        leader = self._cluster.leader()
        if leader is not None and self._rng.happens(0.4):
            return leader
        return self._rng.pick(self._hosts)

    def _duration(self) -> int:
        if self._profile.focus:  # a long outage would leave no time for the focus
            return self._rng.long_tailed(50_000, 3 * self._timeout_us)
        return self._rng.long_tailed(50_000, 2 * (self._profile.pace_us or 500_000))

    # The network

    def _partition(self) -> None:
        leader = self._cluster.leader()
        links = partitions.split(self._rng, self._ids, self._victim().id, None if leader is None else leader.id)
        self._maybe_cut("partition", links)

    def _one_way(self) -> None:
        self._maybe_cut("one-way", partitions.one_way(self._rng, self._ids, self._victim().id))

    def _bridge(self) -> None:
        self._maybe_cut("bridge", partitions.bridge(self._rng, self._ids))

    def _ring(self) -> None:
        self._maybe_cut("ring", partitions.ring(self._rng, self._ids))

    def _maybe_cut(self, kind: str, links: partitions.Links) -> None:
        duration_us = self._duration()
        if self._rng.strikes(kind):
            self._network.cut_for(links, duration_us)

    # Machines

    def _crash(self) -> None:
        victims = [self._victim()]
        if self._rng.happens(0.1):
            victims = list(self._hosts)  # a cluster-wide power failure
        durations_us = [self._duration() for _ in victims]
        if self._rng.strikes("crash"):
            for host, duration_us in zip(victims, durations_us, strict=True):
                self._switch_off(host, duration_us)

    def _move(self) -> None:
        """Restart some or all machines at new addresses, or with their addresses swapped."""
        places = self._network.places
        # Assumption 4 of docs/contract.md: a joining member does not move before it has received a configuration.
        running = [
            host
            for host in self._hosts
            if host.actor is not None and not Exemption.ASTRAY.covers(not host.node.configuration.members)
        ]
        hosts = self._rng.shuffle(running)[: self._rng.pick((1, 2, len(self._hosts)))]
        swap = self._rng.happens(0.5) and len(hosts) > 1
        durations_us = [self._duration() for _ in hosts]
        if places is None or not self._rng.strikes("move"):
            return
        for host in hosts:
            host.crash()
        places.move(hosts, swap)
        for host, duration_us in zip(hosts, durations_us, strict=True):
            self._scheduler.after(duration_us, self._restart, host)

    def _crash_during_io(self) -> None:
        """Crash a machine in the middle of its next file sync, directory sync or rename."""
        victim = self._victim()
        kind = self._rng.pick((SYNC, SYNC_DIRECTORY, RENAME))
        share = self._rng.unit()
        duration_us = self._duration()
        if isinstance(victim.disk, StoredDisk) and self._rng.strikes("crash"):
            victim.disk.interrupt(kind, share, lambda: self.switch_off(victim, duration_us))

    def _switch_off(self, host: Host, duration_us: int) -> None:
        if host.actor is None:
            return
        if self._forget:
            self._forgotten(host)
            return
        self._refusals.crash(host)
        self._scheduler.after(duration_us, self._restart, host)

    def _forgotten(self, host: Host) -> None:
        """Crash a machine whose storage is volatile, so that it must be replaced (contract D6)."""
        if self._replacement.may_begin(host):
            host.crash()
            self._replacement.begin(host, comes_back=self._rng.happens(0.5))

    def _restart(self, host: Host) -> None:
        if host.actor is not None or self.is_stopped:
            return
        share = self._rng.unit()
        comes_back = self._rng.happens(0.5)
        may_rot = self._profile.rot and host.disk.entries and self._replacement.may_begin(host)
        if may_rot and self._rng.strikes("bit-rot", self._profile.rot):
            host.disk.rot(share)
        host.start()
        if host.disk.is_damaged:
            self._replacement.begin(host, comes_back)
        else:
            self._faults["restart"] += 1

    def _restart_all(self) -> None:
        order = self._rng.shuffle(self._hosts)
        in_good_order = self._rng.happens(0.7)
        down_us = self._rng.long_tailed(10_000, self._timeout_us)
        pause_us = self._rng.long_tailed(10_000, 2 * self._timeout_us)
        if not self._rolling.is_in_flight and self._rng.strikes("rolling-restart"):
            self._rolling.begin(order, in_good_order, down_us, pause_us)

    def _pause(self) -> None:
        victim = self._victim()
        duration_us = self._rng.long_tailed(50_000, MAX_PAUSE_US // 5)
        if self._rng.strikes("pause"):
            victim.pause(duration_us)

    def _jump(self) -> None:
        victim = self._victim()
        by_us = self.draw_jump_us(self._rng)
        if self._rng.strikes("clock-jump"):
            victim.jump_clock(by_us)

    # Disks

    def lose_key_disk(self) -> None:
        """Wipe a pivotal member's disk. If its vote still counted, a new leader could lack committed entries (M6)."""
        self._hit_key_member(self._replacement.may_begin, self._come_back)

    def _lose_power(self) -> None:
        """Cut the power of a pivotal member that syncs at intervals, so that committed entries may be lost (D6)."""
        self._hit_key_member(lambda host: True, self._power_cycle)

    def _hit_key_member(
        self, may_hit: Callable[[Host], bool], hit: Callable[[Host, partitions.Links, int], None]
    ) -> None:
        """Let a bare majority commit entries, then apply `hit` to one of its followers.

        That follower is then partitioned off together with the minority.
        """
        order = self._rng.shuffle(self._hosts)
        learning_us = self._rng.between(self._timeout_us // 2, 2 * self._timeout_us)
        duration_us = self._rng.between(2 * self._timeout_us, 6 * self._timeout_us)
        leader = self._cluster.leader()
        if leader is None:
            return
        voters = leader.node.log.configurations.newest.voters
        others = [host for host in order if host is not leader and host.id in voters]
        victim = next(filter(may_hit, others), None)
        if victim is None or not self._rng.strikes("worst-moment"):
            return
        others.remove(victim)
        beside = majority(len(voters)) - 2
        knowing = [leader.id, *(host.id for host in others[:beside])]
        ignorant = [host.id for host in others[beside:]]
        self._network.cut_for(partitions.between([*knowing, victim.id], ignorant), learning_us)
        meeting = partitions.between(knowing, [*ignorant, victim.id])
        self._scheduler.after(learning_us, hit, victim, meeting, duration_us)

    def _power_cycle(self, host: Host, meeting: partitions.Links, duration_us: int) -> None:
        if not self.is_stopped and self._rng.strikes("crash"):
            self._network.cut_for(meeting, duration_us)
            self._switch_off(host, self._timeout_us // 10)

    def _come_back(self, host: Host, meeting: partitions.Links, duration_us: int) -> None:
        if self.is_stopped or not self._replacement.may_begin(host) or not self._rng.strikes("bit-rot"):
            return
        self._network.cut_for(meeting, duration_us)
        self.wipe(host)

    def break_disk(self, victim: Host) -> None:
        """Make the next sync fail."""
        if not self._forget and self._rng.strikes("disk-error"):
            victim.disk.fails = True

    def fill_disk(self, victim: Host, duration_us: int) -> None:
        if not self._forget and self._rng.strikes("disk-full"):
            victim.disk.space.fill()
            self._scheduler.after(duration_us, victim.disk.make_space)


class Refusals(FaultSource):
    """Kills processes, and reports refused connections to the other members: promptly, late, or falsely."""

    def crash(self, host: Host) -> None:
        """Kill a host's process or cut its power. Only a machine that is still up refuses connections."""
        if self._rng.strikes("kill", KILLED_OTHERS if host.node.leading is None else KILLED_LEADERS):
            host.crash(loses_power=False)
            self.process_ended(host)
        else:
            host.crash()

    def process_ended(self, ended: Host) -> None:
        """Make the other members try to reconnect to a host whose process has exited."""
        for host in self._hosts:
            if host is not ended:
                self._scheduler.after(self._rng.between(0, RECONNECT_US), self._reconnect, host, ended, ended.starts)

    def refuse_falsely(self, leader: Host | None) -> None:
        """Refuse some members' connections to a leader that is running, as a firewall may."""
        refused = self._rng.shuffle(self._hosts)[: self._rng.between(1, len(self._hosts))]
        if leader is not None and self._rng.strikes("false-refusal"):
            for host in refused:
                self._report(host, leader)

    def _reconnect(self, host: Host, ended: Host, starts: int) -> None:
        if ended.starts != starts or not _follows(host, ended):
            return
        if (host.id, ended.id) not in self._network.cut:
            delay_us = self._rng.between(0, 2 * self._timeout_us)
            is_late = self._rng.strikes("late-refusal", LATE_REFUSALS)
            self._scheduler.after(delay_us if is_late else 0, self._report, host, ended)
        self._scheduler.after(RECONNECT_US, self._reconnect, host, ended, starts)

    def _report(self, host: Host, leader: Host) -> None:
        if not _follows(host, leader):  # the transport reports refusals only for the leader
            return
        if leader.actor is not None:
            self._network.note_change([(host.id, leader.id)])  # a false refusal may cause an election (P2)
        host.report_peer_down(leader.id)


def _follows(host: Host, leader: Host) -> bool:
    return host is not leader and host.actor is not None and host.node.role.leader == leader.id
