"""The lives of an unwrapped cluster. The seed draws their details, and the faults meanwhile."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any

from quorate.raft.machines import kv_commands
from quorate.raft.machines.kv import KeyValue
from quorate.raft.machines.machine_version import name_in
from quorate.raft.machines.session_commands import MACHINE_LEVEL, STORE_LEVEL, StoreBytes
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.exemptions import Exemption
from quorate.transport_sim.world.programs import LATEST

from .client import encoded
from .cluster import WAIT_TIMEOUTS, UnwrappedHost, names_machine
from .machines import ADD, Migrating, Misnamed, Namesake, Subclass, Unnamed, Visits, tally
from .operator import Operator

LOG_ENTRIES = 12  # between two snapshots
EARLIER_LEVEL = 6  # of the last release that could not add a machine


class Stories(Operator):
    """Each public method is one life."""

    # A store adds a machine

    def roll_out(self, level: int = LATEST, obstacle: type[Any] | None = None, is_completed: bool = True) -> None:
        """Give the replicas the machine one by one, with a rollback, or with another machine on the last of them."""
        self._begin_as_store(KeyValue, level)
        self.client.call(ADD)  # a client's mistake, and no sign of a subclass
        first, *others, last = self.rng.shuffle(self.cluster.replicas)
        self._deploy_in_vain(Visits, [first, *others])
        if not is_completed:
            self.corrupt()
            self.client.use_store()
            return
        if obstacle is not None:
            self._deploy_in_vain(obstacle, [last])
        elif others:
            self._deploy_in_vain(KeyValue, others, leader=first)
            self._deploy_in_vain(Visits, [last], leader=first)
        rest = [host for host in self.cluster.replicas if host.release is not Visits]
        if level < LATEST:
            self._deploy_in_vain(Visits, rest)
            self.upgrade_quorate()
        else:
            self.deploy(Visits, rest)
        self._use_addition(Visits)

    def add_at_once(self, store: type[Any] = KeyValue, release: type[Any] = Visits) -> None:
        """Restart all replicas with the machine. Without faults, it works as soon as one of them is ready."""
        cluster = self.cluster
        self._begin_as_store(store, LATEST)
        self.deploy(release, cluster.replicas)
        self._check_greetings(is_store_only=True)
        cluster.expect("C12", "no member is ready", lambda: not all(each.why_not_ready() for each in cluster.replicas))
        if not cluster.is_rough and all(host.sessions.is_store_only for host in cluster.replicas):
            raise InvariantError("C12", "a member is ready without the machine, although all replicas have it")
        self._use_addition(release)

    def add_below_level(self, level: int) -> None:
        """Deploy the machine before the feature level allows it."""
        self._begin_as_store(KeyValue, level)
        self._deploy_in_vain(Visits, self.cluster.replicas)
        self.upgrade_quorate()
        self._use_addition(Visits)

    def _begin_as_store(self, store: type[Any], level: int) -> None:
        self.client.forms = [bytes]
        self.bootstrap(store, level)
        self.client.use_store()
        self.settle()
        is_set_up = store is KeyValue and level >= STORE_LEVEL
        if is_set_up and not self.client.read(kv_commands.usage())[-1]:
            raise InvariantError("C6", "a new store has no quota")

    def _deploy_in_vain(
        self, release: type[Any], hosts: list[UnwrappedHost], leader: UnwrappedHost | None = None
    ) -> None:
        """Take a step after which the cluster must still be the store alone."""
        client = self.client
        self.deploy(release, hosts)
        self._check_greetings(is_store_only=True)
        self.settle()
        self.elect(leader or hosts[0])
        self.cluster.run(1)
        client.retry()
        if Exemption.UNAGREED_MACHINE.covers(MACHINE_LEVEL <= hosts[0].level <= EARLIER_LEVEL):
            self.await_agreement()
        client.call(encoded("visit"))  # must have no effect
        if hosts[0].level >= STORE_LEVEL:
            self.rng.pick((client.revoke_token, client.let_lease_expire))()
        client.use_store()
        self.settle()
        self._check_greetings(is_store_only=True)
        self.compare_with(KeyValue)

    def _use_addition(self, release: type[Any]) -> None:
        replicas = self.cluster.replicas
        problem = "all replicas have the machine, but do not add it"
        self.cluster.run(WAIT_TIMEOUTS, lambda: any(host.sessions.is_store_only is False for host in replicas))
        if all(host.sessions.is_store_only for host in replicas):
            raise InvariantError("C12", problem)
        self.cluster.run(self.rng.pick((0, 0, 1)))  # at first, only the log says that a rollback is too late
        self.deploy_mistake(self.rng.pick((KeyValue, KeyValue, Misnamed)))
        self.cluster.expect("C12", problem, lambda: all(host.sessions.typed.release.code for host in replicas))
        self.client.retry()
        self.client.use_store()
        self.client.forms.append(StoreBytes)
        self._expect_version(self.client.visit, release.version)
        self._leave_old_entries()
        self.client.let_lease_expire()
        self._end(self.client.visit)
        self._check_greetings(is_store_only=False)

    def _check_greetings(self, is_store_only: bool) -> None:
        """Members tell their clients how to address the store, even before they have replayed their logs."""
        for host in self.cluster.running:
            told = host.sessions.began_as_store, host.sessions.is_store_only
            if isinstance(host.machine, Visits) and told != (bytes in self.client.forms, is_store_only):
                raise InvariantError("C12", f"{host} misleads its clients about the store")

    # Logs that only look like the store's

    def refuse_subclass(self) -> None:
        self.keep_log()
        self._begin_as_store(Subclass, LATEST)
        self.client.call(ADD)
        self.settle()
        self.deploy_mistake(Visits)
        self.client.use_store()

    def refuse_namesake(self, has_schema: bool) -> None:
        self.keep_log()
        self.bootstrap(Namesake, STORE_LEVEL)
        self.await_agreement()
        if has_schema:
            self.upgrade_quorate()
        self.client.call(encoded("visit"))
        self.settle()
        self.deploy_mistake(Visits)
        self.client.retry()

    def begin_with_machine(self, odd: type[Any], level: int) -> None:
        """Bootstrap a typed machine with one wrong member, which may write the first entries."""
        self.keep_log()
        self.client.forms = [StoreBytes]
        for host in self.cluster.replicas:
            host.can_add = level > EARLIER_LEVEL
        self.bootstrap(Visits, level, odd)
        self.client.visit()
        self.upgrade_quorate()
        self._end(self.client.visit)
        self._check_greetings(is_store_only=False)

    # Versions

    def migrate_late(self) -> None:
        """Write data that breaks `migrate` in the middle of a deploy. The version must wait until it is corrected."""
        cluster = self.cluster
        self.client.forms = [StoreBytes]
        self.bootstrap(Visits)
        *others, last = self.rng.shuffle(cluster.replicas)
        for host in others:
            self.deploy(Migrating, [host])
        cluster.expect("T5", "the code does not switch", lambda: last.sessions.typed.release.is_foreign)
        self.client.visit()
        self.deploy(Migrating, [last])
        self.settle()
        cluster.run(2)
        if self.client.visit() != Visits.version:
            raise InvariantError("T4", "the version rises, although migrate fails")
        self._expect_version(self.client.visit, Migrating.version)

    def raise_versions(self, release: type[Any], level: int = LATEST, odd: type[Any] | None = None) -> None:
        """Upgrade the machine to version 3, and try the releases that do not fit at each version."""
        client = self.client
        version = getattr(release, "version", 1)
        if level < MACHINE_LEVEL:
            self.cluster.config = self.cluster.config.replaced(snapshot_entries=LOG_ENTRIES, snapshot_tail_entries=1)
        self.bootstrap(release, level, odd)
        if odd is None and (client.add() != version or self.cluster.replicas[0].sessions.version.raised_index):
            raise InvariantError("M15", f"a new cluster does not begin at version {version}")
        if level < MACHINE_LEVEL:
            self._keep_version(release)
            self.upgrade_quorate()
        self._expect_version(client.add, version)
        self.await_agreement()
        self.deploy_mistake(tally(version + 1, version + 1))
        self.deploy_mistake(tally(1, 1) if release is Unnamed else tally(1, 3, "Other"))
        for old in range(version, 3):
            self._raise_version(old)
        self._end(client.add)

    def _keep_version(self, release: type[Any]) -> None:
        """Before members can agree on a version, the first stays in force, whether the log or a snapshot has it."""
        replicas = self.cluster.replicas
        for _ in range(2):
            if release.version > 1:
                self.deploy_mistake(tally(1, 1))
            self.deploy(tally(1, 3), replicas)
            if any(self.client.add() != release.version for _ in range(LOG_ENTRIES)):
                raise InvariantError("M15", f"the version changes below feature level {MACHINE_LEVEL}")
            self.cluster.expect("N1", "no snapshot is taken", lambda: all(host.disk.snapshots for host in replicas))
        self.deploy_mistake(tally(3, 3))
        self.deploy(release, replicas)

    def _raise_version(self, old: int) -> None:
        *others, last = self.rng.shuffle(self.cluster.replicas)
        previous = last.release
        release = tally(old, old + 1)
        if others:
            self.deploy(release, others)
            self.settle()
            self.elect(others[0])
            if len(others) > 1 and self.rng.happens(0.5):
                last.kill()
            self.cluster.run(3)
            if self.client.add() != old:
                raise InvariantError("M15", f"the version rises, although {last} lacks it")
        self.deploy(release, [last])
        self._expect_version(self.client.add, old + 1)
        self._leave_old_entries()
        self.deploy_mistake(previous)

    def _expect_version(self, call: Callable[[], int], version: int) -> None:
        replicas = self.cluster.replicas
        problem = f"all replicas have version {version}, but it does not come into force"
        self.cluster.expect("M15", problem, lambda: all(each.sessions.version.in_force == version for each in replicas))
        if call() != version:
            raise InvariantError("M15", f"version {version} is in force, but another applies a call")

    def _leave_old_entries(self) -> None:
        replicas = self.cluster.replicas
        entries = [entry for entry, _ in self.cluster.committed if names_machine(entry)]
        choices = [(entry.data[1:5], name_in(entry.data[1:])) for entry in entries]  # a version and a name
        index = entries[choices.index(choices[-1])].index
        problem = "a member keeps the entries of an earlier version"
        self.cluster.expect("M15", problem, lambda: all(host.node.log.base_index >= index for host in replicas))

    def _end(self, call: Callable[[], int]) -> None:
        """Let the cluster rest. Then it must survive one accident."""
        self.fall_quiet()
        accidents: list[Callable[[], None]] = [self.recover]
        if len(self.cluster.replicas) == 3:
            accidents += [self.corrupt, self.corrupt, partial(self.replace_disk, self.rng.pick(self.cluster.replicas))]
        self.rng.pick(accidents)()
        self.client.retry()
        call()
        if self.client.forms:
            self.client.use_store()
