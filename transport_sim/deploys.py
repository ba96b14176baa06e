"""Deploys releases of a typed machine amid the other faults, and judges each refusal (contract T4, T5, M15, M16)."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from quorate.actors.errors import ReplayDiffers
from quorate.actors.storage.policy import NEVER
from quorate.raft.errors import MachineDiffers
from quorate.raft.features import FEATURE_LEVEL, MIN_LEVEL
from quorate.raft.machines.session_commands import plain
from quorate.transport_sim.faults.fault_profile import FaultProfile
from quorate.transport_sim.faults.injector import Injector
from quorate.transport_sim.faults.rolling import RollingRestart
from quorate.transport_sim.workloads.bank import (
    Extended,
    First,
    Migrated,
    Trimmed,
    Undeclared,
    edited,
    has_used_addition,
)
from quorate.transport_sim.workloads.vault import draw_command
from quorate.transport_sim.workloads.vault_model import CheckedVault
from quorate.transport_sim.world.application import Application
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.cluster_setting import Setting
from quorate.transport_sim.world.host import Host
from quorate.transport_sim.world.machine import addressed
from quorate.transport_sim.world.repeated import Repeated
from quorate.transport_sim.world.rng import RandomSource

from .cluster import Cluster
from .recovery import ANSWER_TIMEOUTS, Recovery

SHARE = 0.22  # of the runs with another focus that can have a typed machine; about a fifth of all runs have one
RELEASES = (First, Extended, Migrated, Trimmed)
SCHEMA_BYTES = 4_000  # an entry and a disk's reserve must be able to hold a schema
SCHEMA_SEGMENT_BYTES = 24_576  # likewise: about a sixth of a segment is guaranteed to one entry
OUTDATED_SHARE = 0.4  # of these runs, in which hosts begin with the previous release of Quorate
UPGRADE_SHARE = 0.6  # of the deploys on such a host, which also bring the current one
WARM_SHARE = 0.85
MAX_WARM_UP_US = 4_000_000
DETECTION_S = 10  # allows for an election
PAUSE_US = 400_000  # maximum time between two deploys
MAX_MISTAKE_US = 1_500_000  # until an edited class that keeps running is rolled back
RENT_PAUSE_US = 30_000
FINAL_RENTS = 8  # in the healed cluster, whose feature level has risen
PAUSE_ENTRIES = 5  # committed between two deploys, which would otherwise keep a slow cluster from working


def draw_typed(rng: RandomSource, setting: Setting, profile: FaultProfile) -> Setting:
    """Return the settings, in some runs with the typed machine in place of the store."""
    is_drawn = profile.pace_us and not (profile.lasting or profile.usurper) and rng.happens(SHARE)
    if setting.boards or setting.programs or setting.policy is NEVER or not (is_drawn or "deploys" in profile.focus):
        return setting
    levels = {id: rng.pick((MIN_LEVEL, MIN_LEVEL, FEATURE_LEVEL)) for id in setting.ids}
    return replace(
        setting,
        application=Application(RELEASES[:-1], model=CheckedVault, min_level=MIN_LEVEL),
        programs=levels if rng.happens(OUTDATED_SHARE) else {},
        config=setting.config.replaced(max_entry_bytes=max(setting.config.max_entry_bytes, SCHEMA_BYTES)),
        reserve_bytes=max(setting.reserve_bytes, SCHEMA_BYTES),
        min_segment_bytes=SCHEMA_SEGMENT_BYTES,
    )


class Renter(Repeated):
    """Sends the vault's commands straight to whoever leads. Under these faults, few calls of a real client commit."""

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster.scheduler, cluster.rng.fork("renter"), RENT_PAUSE_US)
        self._leader = cluster.leader
        self._count = 0
        self._again()

    def propose(self, request: bytes) -> None:
        if (leader := self._leader()) is not None:
            self._count += 1
            leader.propose(plain(addressed(f"renter-{self._count}", request)), lambda *_: None)

    def _act(self) -> None:
        request = draw_command(self._rng)
        if self._leader() is not None and self._rng.acts("command"):
            self.propose(request)


class Deploys:
    """Rolls releases out and back, and starts members with classes that they must refuse."""

    def __init__(self, cluster: Cluster, injector: Injector) -> None:
        self.renter = Renter(cluster)
        self._cluster = cluster
        self._injector = injector
        self._rng = cluster.rng.fork("deploys")
        self._rolling = RollingRestart(cluster, self._install)
        self._release = 1
        self._next_index = 0
        self._stopped = False
        self._contradicting: list[object] = []  # the edited machines whose members have noted the result that changes
        cluster.world.may_refuse = self._may_refuse
        cluster.turn_checks.append(self._check_replay)
        cluster.scheduler.after(PAUSE_US, self._act)

    def warm_up(self) -> None:
        """In most runs, hold faults back until there is a schema. Like the store, it needs all members up at once."""
        cluster = self._cluster
        if self._rng.happens(WARM_SHARE):
            cluster.rng.decision_log.is_calm = True
            cluster.scheduler.run_until(MAX_WARM_UP_US, lambda: any(host.may_upgrade for host in cluster.hosts))
            cluster.rng.decision_log.is_calm = False

    def stop(self) -> None:
        self._stopped = True
        self._rolling.stop()

    def finish(self, recovery: Recovery) -> None:
        """Deploy the last release to the healed cluster, whose members have the one before it."""
        recovery.converge()
        recovery.run_while_alive(
            lambda: all(host.is_witness or host.has_left_old_entries for host in recovery.settled),
            "a member takes no snapshot after the version has risen",
            "M15",
            standstill_timeouts=ANSWER_TIMEOUTS,  # a member whose snapshots have failed backs off
        )
        for _ in range(FINAL_RENTS):
            self.renter.propose(draw_command(self._rng))
        self._pay()  # for the next start to replay
        self._cluster.scheduler.run_until(self._cluster.scheduler.now_us + PAUSE_US)
        self._start_mistake(self._rng.pick(recovery.settled), PAUSE_US)
        self._cluster.scheduler.run_until(self._cluster.scheduler.now_us + PAUSE_US)
        recovery.converge()
        self._release = len(RELEASES)
        self._restart_together(recovery.settled)
        recovery.finish_rollout()
        recovery.raise_level(has_versions=True)
        recovery.run_while_alive(
            lambda: not any(host.actor is None or _why_not_ready(host) for host in recovery.settled),
            "a member does not become ready after a deploy",
            "T4",
            standstill_timeouts=ANSWER_TIMEOUTS,
        )

    def diverge(self, members: list[Host]) -> None:
        """Corrupt one replica's state; a member must soon heal, stop or be unready. This ends the run."""
        cluster, full = self._cluster, [host for host in members if host.replay is not None]
        victim = self._rng.pick(full)
        cluster.allow_divergence(victim)
        for host in full:
            assert host.sessions is not None
            host.sessions.state.every_ms = host.sessions.state.every_ms or 1000
        restores = victim.machine.inner._inside.release.restores

        corrupt = {victim.id}

        def check_blame(host: Host) -> None:
            if host.actor is not None and host.node.snapshots.installing and host.node.role.leader in corrupt:
                corrupt.add(host.id)  # a leader's snapshot has the leader's state
            listed = () if host.sessions is None else host.sessions.state.diverged
            # Without a majority, a corrupt leader goes by its own state.
            if host is not victim and (healthy := sorted({*listed} - corrupt)):
                raise InvariantError("M16", f"{host.id} lists healthy members as diverged: {healthy}")

        cluster.turn_checks.append(check_blame)

        def is_noticed() -> bool:
            if len(full) == 1 or victim.actor is None or any("diverged" in _why_not_ready(host) for host in full):
                return True
            release = victim.machine.inner._inside.release
            return bool(release.trust.is_certain and release.restores > restores)

        for _ in range(DETECTION_S):
            victim.machine.inner.cents += 100
            victim.machine.captures.note_corruption()
            self._pay()
            if cluster.scheduler.run_until(cluster.scheduler.now_us + 1_000_000, is_noticed):
                return
        raise InvariantError("M16", f"the state of {victim.id} differs from the others', and nobody notices")

    def _pay(self) -> None:
        self.renter.propose(First._typed.calls["add"].encode((1,), {}))

    def _act(self) -> None:
        if self._stopped:
            return
        rng = self._rng
        self._cluster.scheduler.after(rng.between(1, PAUSE_US), self._act)
        hosts = [host for host in rng.shuffle(self._cluster.hosts) if host.actor is not None and host.may_upgrade]
        for host in self._cluster.hosts if hosts else ():
            host.accepted = ()  # once there is a schema, no member needs to be told to accept a skipped call
        committed = len(self._cluster.checker.committed)
        if self._injector.held or self._rolling.is_in_flight or committed < self._next_index or not hosts:
            return
        is_mistake = rng.happens(0.25)
        is_done = any(
            type(host.machine.inner) is RELEASES[self._release - 1] and _schema(host).is_settled for host in hosts
        )
        if not rng.strikes("deploy"):
            return
        self._next_index = committed + PAUSE_ENTRIES
        if is_mistake:
            self._start_mistake(hosts[0], MAX_MISTAKE_US)
            return
        if is_done or rng.happens(0.3):
            steps = (1, 1, 2) if self._release == 1 else (1, 1, -1)
            self._release = min(self._release + rng.pick(steps), len(RELEASES))
        hosts = [host for host in hosts if type(host.machine.inner) is not self._release_for(host)]
        if rng.happens(0.3):
            self._restart_together(hosts)
        else:
            self._rolling.begin(hosts, rng.happens(0.6), rng.between(1, 20_000), rng.between(1, 50_000))

    def _restart_together(self, hosts: list[Host]) -> None:
        for host in hosts:
            host.crash(loses_power=False)
            self._install(host)
            host.start()

    def _release_for(self, host: Host) -> type[Any]:
        """Return the class to install. As the manual says, `oldest` rises once the log has no earlier version."""
        release = RELEASES[self._release - 1]
        is_early = release is Trimmed and not (host.machine.in_force == Trimmed.oldest and host.has_left_old_entries)
        return Migrated if is_early else release

    def _install(self, host: Host) -> None:
        if self._rng.happens(UPGRADE_SHARE):
            host.upgrade()
        self._cluster.programs.install_machine(host.id, self._release)
        host.release = Trimmed if host.may_upgrade and self._release_for(host) is Trimmed else None

    def _start_mistake(self, host: Host, max_us: int) -> None:
        """Kill a member just after it has written its notes, and start it once with a class that contradicts them."""
        before, release, covered = host.machine.inner, host.release, host.snapshot_index
        if host.actor is None or host.replay is None or not host.replay.is_verified():
            return
        if _schema(host).schema is None or type(before) not in RELEASES or host.previous is not None:
            return
        is_noted = before._inside.release.trust.is_authoritative and not before._inside.release.ran_index
        host.replay.recorder.flush()
        host.crash(loses_power=False)
        host.release = Undeclared if self._rng.happens(0.4) else edited(before.__class__, before.payments)
        host.start()
        host.release = release
        if is_noted and host.snapshot_index >= covered:  # the notes do not go back to an earlier snapshot
            self._contradicting.append(host.machine)
        if type(host.machine.inner) is Undeclared:
            raise InvariantError("T4", f"{host.id} starts with a class that does not fit the schema")
        self._cluster.scheduler.after(self._rng.between(1, max_us), self._roll_back, host, host.starts)

    def _roll_back(self, host: Host, starts: int) -> None:
        if host.actor is not None and host.starts == starts:
            host.crash(loses_power=False)
            host.start()

    def _check_replay(self, host: Host) -> None:
        if host.machine in self._contradicting and _has_rewritten_history(host):
            self._contradicting.remove(host.machine)
            if not host.machine.inner._inside.release.trust.is_lost:
                raise InvariantError("T5", f"{host.id} keeps its state although its edited class has changed a result")

    def _may_refuse(self, host: Host, error: Exception) -> bool:
        """Whether a member is right to refuse its class, to judge by the committed log."""
        machine = host.machine.inner
        reference = self._cluster.setting.application.reference
        assert reference is not None
        if host.replay is not None:
            self._cluster.world.checker.stopped(host)  # the reference replica applies what this batch has committed
        if isinstance(error, ReplayDiffers):
            return host.machine.is_provisional
        if machine.version < reference.in_force or isinstance(machine, Undeclared):
            return True
        if isinstance(error, MachineDiffers):  # a member whose snapshot is corrupt starts from the one before it
            return error.version < machine.oldest and self._cluster.faults["bit-rot"] > 0
        return isinstance(machine, First) and has_used_addition(reference.inner)


def _schema(host: Host) -> Any:
    return host.machine.inner.__quorate__.schema


def _why_not_ready(host: Host) -> str:
    return "" if host.replay is None else host.replay.why_not_ready()


def _has_rewritten_history(host: Host) -> bool:
    """Whether the state has a result of an edited class, which no restore has replaced since."""
    inside = host.machine.inner._inside
    return bool(getattr(inside, "rewritten_after", None) == inside.release.restores)
