"""What an operator does to an unwrapped cluster, and what must follow from each step."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from typing import Any, Self

from quorate.actors.log import MUTED
from quorate.actors.machine import with_sessions
from quorate.raft.changes import REMOVED, VOTER, Change
from quorate.raft.driver.requests import ChangeMembership, TransferLeadership
from quorate.raft.entries import COMMAND
from quorate.raft.errors import InvalidConfig, MachineDiffers, ProgramTooOld, StateDiffers
from quorate.raft.machines import kv_commands
from quorate.raft.machines.machine_version import take_header
from quorate.raft.machines.session_table import SessionLimits
from quorate.raft.machines.snapshot_reader import Reader
from quorate.raft.members.recovery import found_new_cluster_and_lose_what_others_held
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.exemptions import Exemption
from quorate.transport_sim.world.programs import LATEST
from quorate.transport_sim.world.rng import RandomSource

from .client import Client, encoded
from .cluster import TIMEOUT_US, UnwrappedCluster, UnwrappedHost
from .machines import Visits

LONG_TAIL = 1000  # entries that a member keeps after a snapshot; more than any story writes
QUIET_TIMEOUTS = 9  # longer than any pause between two polls
MAX_IDLE_TICKS = 3 * QUIET_TIMEOUTS - 2  # fewer than heartbeats; the election timer accounts for at most half
DETECTION_TIMEOUTS = 20  # well below the minute after which members compare their states anyway


class Operator:
    """The steps of the stories.

    Attributes:
        story: the steps so far, in words.
    """

    def __init__(self, cluster: UnwrappedCluster) -> None:
        self.cluster = cluster
        self.client = Client(cluster)
        self.rng = cluster.rng.fork("operator")
        self.story: list[str] = []

    @classmethod
    @contextmanager
    def of(cls, seed: int, replicas: int = 3) -> Iterator[Self]:
        """Yield the operator of a new cluster. Two replicas get a witness."""
        has_witness = replicas == 2
        operator = cls(UnwrappedCluster(RandomSource(seed).fork("unwrapped "), replicas + has_witness, has_witness))
        muted = MUTED.set(True)
        try:
            yield operator
        except InvariantError as broken:
            broken.add_note("\n".join(operator.story))
            raise
        finally:
            for host in operator.cluster.hosts.values():
                host.kill()
            MUTED.reset(muted)

    def bootstrap(self, release: type[Any], level: int = LATEST, odd: type[Any] | None = None) -> None:
        """Start all members. One may have the machine `odd` by mistake, and must then stop, even if it leads."""
        cluster = self.cluster
        first = cluster.replicas[0]
        if Exemption.WRONG_FIRST_LEADER.covers(odd is not None):
            cluster.config = cluster.config.replaced(snapshot_tail_entries=LONG_TAIL)
        for host in cluster.hosts.values():
            host.release = odd if odd and host is first else release
            host.level = level
            host.restart()
        self.story.append(f"{cluster.replicas} start at level {level}")
        if odd:
            # A comparison may end, or a snapshot arrive, before the members agree (M16).
            first.may_stop = MachineDiffers, StateDiffers, kv_commands.MalformedCommand
            cluster.run(0.1)
            early = self.rng.pick((first, first, cluster.replicas[1]))
            early.clock.jump(2 * TIMEOUT_US)
            early.timer.follow_clock()
            self._expect_refusal(first)
            self._correct_machine(first, release)
        self.settle()

    def deploy(self, release: type[Any], hosts: Sequence[UnwrappedHost]) -> None:
        self.story.append(f"{hosts} get {release.__name__}")
        for host in hosts:
            host.release = release
            host.restart()

    def deploy_mistake(self, release: type[Any]) -> None:
        """Start a member with a machine that it must refuse, and then with its previous one."""
        host = self.rng.pick(self.cluster.replicas)
        previous = host.release
        host.may_stop = MachineDiffers
        self.deploy(release, [host])
        self._expect_refusal(host)
        self.deploy(previous, [host])
        self.settle()

    def _correct_machine(self, host: UnwrappedHost, right: type[Any]) -> None:
        """Restart a member that began with the wrong machine. If it has saved that one's state, follow the remedy."""
        if not host.disk.snapshots:
            self.deploy(right, [host])
            return
        host.may_stop = MachineDiffers
        self.deploy(right, [host])
        self.cluster.run(0.1)
        host.may_stop = None
        if host.error is not None:
            if "add it again with an empty directory" not in str(host.error):
                raise InvariantError("M15", f"{host} names no remedy for its snapshot: {host.error}")
            self.replace_disk(host)

    def _expect_refusal(self, host: UnwrappedHost) -> None:
        self.cluster.expect("M15", f"{host} does not stop", lambda: host.error)
        error = host.error
        name = getattr(host.release, "name", "")
        if isinstance(error, MachineDiffers) and (error.own_name != name or name not in str(error)):
            raise InvariantError("M15", f"{host} does not name its machine: {error}")
        if isinstance(error, kv_commands.MalformedCommand) and "machine" not in str(error):
            raise InvariantError("M15", f"{host} does not blame its machine: {error}")
        host.may_stop = None

    def upgrade_quorate(self) -> None:
        self.story.append("Quorate is upgraded")
        for host in self.cluster.hosts.values():
            host.level = LATEST
            host.can_add = True
            host.restart()
        self.settle()

    def elect(self, host: UnwrappedHost) -> None:
        if leader := self.cluster.leader():
            leader.tell(TransferLeadership(host.id, lambda *_: None))

    def replace_disk(self, host: UnwrappedHost) -> None:
        """Restart a member on an empty disk with its first command, and make it a member again."""
        cluster = self.cluster
        self.story.append(f"{host} loses its disk")
        host.kill()
        host.disk.format()
        host.notes.replace(b"")
        host.restart()
        if self.rng.happens(0.6):  # until it has given up asking whether there is a cluster
            cluster.network.partition([host.id], cluster.hosts.keys() - {host.id})
            cluster.run(5)
            cluster.network.heal()
        cluster.expect("P1", "no leader is elected", cluster.leader)
        cluster.run(3)
        if host.node.vote is not None or host.node.role.name != "follower":
            raise InvariantError("M12", f"{host} votes or campaigns, although it has lost its disk")
        if not host.node.log.last_index:
            host.has_asked = False
            cluster.expect("M12", f"{host} does not ask again whether it is a member", lambda: host.has_asked)
        self._change(Change(host.id, REMOVED))
        self._change(Change(host.id, VOTER, incarnation=host.disk.incarnation))
        self.settle()

    def _change(self, change: Change) -> None:
        def is_done() -> bool:
            leader = self.cluster.leader()
            if leader is None:
                return False
            log = leader.node.log
            committed = log.configurations.at(log.commit_index)
            is_current = log.commit_index == log.last_index and not committed.outgoing
            if is_current and committed.votes(change.member) == (change.part == VOTER):
                return True
            leader.tell(ChangeMembership([change], lambda *_: None))
            return False

        self.cluster.expect("M6", f"{change.member} is not replaced", is_done)

    def settle(self) -> None:
        """Run until the members are ready, and have applied everything. They must then have one state."""
        cluster = self.cluster

        def is_settled() -> bool:
            leader = cluster.leader()
            return leader is not None and all(
                host.node.log.applied_index == leader.node.log.last_index
                and host.node.features.level == host.level
                and not host.why_not_ready()
                for host in cluster.running
            )

        cluster.expect("C12", "the members do not become ready", is_settled)
        if len({_state(host.sessions) for host in cluster.running}) > 1:
            raise InvariantError("S5", f"{cluster.running} differ after the same entries")
        for host in cluster.running:
            self.client.check_tokens(host)

    def compare_with(self, release: type[Any]) -> None:
        """Check that settled members have the state of one that has always run this release."""
        committed = self.cluster.committed
        reference = with_sessions(release(), SessionLimits())
        reference.follow_levels(lambda index: committed[index - 1][1])
        for entry, _ in committed:
            if entry.kind == COMMAND:
                reference.apply(entry)
        if _state(reference) != _state(self.cluster.running[0].sessions):
            raise InvariantError("C12", f"{self.cluster.running} differ from a member with {release.__name__}")

    def fall_quiet(self) -> None:
        """Members that have the same release and no clients must come to send only heartbeats and polls of clocks."""
        cluster = self.cluster
        cluster.calm_down()
        quiet_us = QUIET_TIMEOUTS * TIMEOUT_US
        cluster.expect(
            "M15", "the members do not fall quiet", lambda: cluster.scheduler.now_us > cluster.active_us + quiet_us
        )
        for host in cluster.running:
            if host.node.leading is None and host.idle_ticks > MAX_IDLE_TICKS:
                raise InvariantError("O3", f"the timer of {host} fires {host.idle_ticks} times without a cause")

    def keep_log(self) -> None:
        self.cluster.config = self.cluster.config.replaced(snapshot_entries=10_000)

    def await_agreement(self) -> None:
        replicas = self.cluster.replicas
        problem = "the members do not agree on their machine"
        self.cluster.expect("M15", problem, lambda: all(host.has_agreed for host in replicas))

    # Each of these ends a story.

    def corrupt(self) -> None:
        """Corrupt a replica. A start or a failed command must expose that, after which it heals or stops."""
        cluster = self.cluster
        cluster.calm_down()
        self.settle()
        victim, other, *_ = self.rng.shuffle([host for host in cluster.replicas if host is not cluster.leader()])
        is_typed = isinstance(victim.machine, Visits) and not victim.sessions.is_store_only
        self.story.append(f"{victim} is corrupted")
        victim.may_stop = None if is_typed else StateDiffers
        if is_typed or not self.client.forms:
            victim.machine.total += 1
        else:
            victim.store.apply(kv_commands.put(b"junk", b""))
        if is_typed and self.rng.happens(0.7):
            self.client.call(encoded("fail"))
        else:
            other.restart()

        def is_over() -> bool:
            return victim.error is not None or _state(victim.sessions) == _state(other.sessions)

        cluster.expect("M16", f"{victim} neither heals nor stops", is_over, DETECTION_TIMEOUTS)
        self.settle()

    def recover(self) -> None:
        """Make a cluster of one survivor, as programs for the first release do. Another member joins it empty."""
        cluster = self.cluster
        cluster.calm_down()
        self.settle()
        survivor, *others = self.rng.shuffle(cluster.replicas)
        self.story.append(f"{survivor} is recovered")
        for host in cluster.hosts.values():
            host.disk.finish()
            host.kill()
        disk = survivor.disk
        disk.incarnation += self.rng.happens(0.5)  # a copy of a disk has another
        restored = disk.load()
        recover = partial(found_new_cluster_and_lose_what_others_held, configuration=cluster.first, restored=restored)
        right: dict[str, Any] = {"survivor": survivor.id, "cluster": self.rng.between(1, 1 << 50)}
        mistakes: list[dict[str, Any]] = [{"survivor": id} for id in ("typo", *cluster.first.witnesses)]
        mistakes += [{"cluster": id} for id in (0, "1", 1 << 64, disk.cluster)]
        for mistake in [*mistakes, {"supported_level": survivor.level - 1}]:
            try:
                recover(**right | mistake)
            except InvalidConfig, ProgramTooOld:
                continue
            raise InvariantError("M9", f"a recovery accepts {mistake}")
        disk.write(recover(**right))
        disk.finish()
        disk.crash(loses_power=False)
        survivor.restart()
        self.settle()
        for host in others[:1]:
            self.replace_disk(host)
        if any(host.node.identity.cluster != right["cluster"] for host in cluster.running):
            raise InvariantError("M9", "a recovered cluster has no id of its own")


def _state(sessions: Any) -> bytes:
    reader = Reader(sessions.snapshot())
    _, name = take_header(reader)  # it also says when this replica owes a snapshot
    return b"".join([name.encode(), *reader.rest()])
