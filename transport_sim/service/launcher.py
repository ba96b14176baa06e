"""How a worker launches its member on a simulated host."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any

from pykka import ActorDeadError

from quorate.actors.errors import ReplayDiffers, SchemaDiffers
from quorate.actors.machine import with_sessions
from quorate.daemon.options import AUTO
from quorate.member.sharing.protocol import Edition
from quorate.raft.changes import Change
from quorate.raft.driver.actor import Tick
from quorate.raft.errors import MachineDiffers, StateDiffers
from quorate.raft.machines.sessions import SessionMachine
from quorate.raft.members.tenure import Tenure, Tenures
from quorate.raft.membership import Configuration
from quorate.transport_sim.workloads.member_ports import SimMember, SimNode, SimPeers
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.host import Host, Reply
from quorate.transport_sim.world.machine import Machine
from quorate.typed.snapshots import UnreadableField

if TYPE_CHECKING:
    from .service import Service
    from .worker import Site, Worker

STOP_TIMEOUT_MS = 2000


class Machines:
    """The data directories and the peer connections of a service's hosts.

    Attributes:
        files, first: each host's small files, and the initial configuration in its directory, or None.
        on_change: a hook, called with (host, changes) when a member asks its node to change the membership.
    """

    def __init__(self, service: Service) -> None:
        self.files: dict[str, dict[str, str]] = {host.id: {} for host in service.cluster.hosts}
        self.first: dict[str, Configuration | None] = {}
        self.transports: dict[str, SimPeers] = {}
        self.on_change: Callable[[Host, list[Change]], None] = lambda host, changes: None
        self._service = service
        world = service.cluster.world
        world.may_refuse = lambda host, error: False  # the worker fails, and the workloads judge that
        world.broke = self._stopped
        for host in service.cluster.hosts:
            host.saves_batches = True
            host.accepted = ()
            host.after_batch = partial(self._after_batch, host)

    def ask(self, host: Host, changes: list[Change], reply: Reply) -> None:
        self.on_change(host, changes)
        host.change(changes, reply)

    def stop(self, site: Site, loses_power: bool = False) -> None:
        runtime, site.runtime = site.runtime, None
        site.host.crash(loses_power)
        site.host.pause(0)
        if runtime is not None:
            runtime.close()

    def fail_disk(self, site: Site) -> None:
        site.runtime.stop(OSError("the disk has failed"))

    def lose_disk(self, site: Site) -> None:
        site.host.lose_disk()
        self.files[site.host.id] = {}
        self.first.pop(site.host.id, None)

    def _after_batch(self, host: Host) -> None:
        runtime = self._service.sites[host.id].runtime
        if runtime is not None:
            runtime.after_batch()

    def _stopped(self, id: str, error: Exception) -> None:
        cluster, site = self._service.cluster, self._service.sites[id]
        if isinstance(error.__cause__, UnreadableField):  # the snapshot is older than the first schema
            error = SchemaDiffers("the machine", [str(error.__cause__)])
        if not isinstance(error, SchemaDiffers | ReplayDiffers | MachineDiffers | StateDiffers):
            cluster.report_failure(id, error)
        cluster.checker.stopped(site.host)
        site.host.disk.crash(loses_power=False)
        if site.runtime is None:
            raise error  # from `launch`
        site.runtime.stop(error)


class Launcher:
    """Implements `protocol.Launcher`."""

    def __init__(self, worker: Worker) -> None:
        self._worker = worker
        self._site = site = worker.site
        self._service = worker.service
        config = worker.service.cluster.setting.config
        self.loop: Any = worker.loop
        self.clock: Any = SimpleNamespace(now_ms=lambda: site.host.now_ms)
        self.settings: Any = SimpleNamespace(
            name=site.host.id,
            config=config,
            data_dir=Path(site.host.id),
            election_timeout_ms=config.election_timeout_ms,
            heartbeat_interval_ms=config.heartbeat_interval_ms,
            stop_timeout_ms=STOP_TIMEOUT_MS,
            accept_changes=(),
            add_remedy=lambda error: None,
        )

    def new_machine(self) -> Machine:
        return self._service.releases.machine(self._site.host.id, make=self._worker.release)

    def edition(self, machine: Machine) -> Edition:
        worker = self._worker
        code = b"untyped" if machine.typed is None else machine.typed.fingerprint
        return Edition(self.clock.now_ms(), code, repr((worker.options, worker.peers, worker.join)).encode())

    def new_state(self) -> tuple[Any, SessionMachine]:
        machine: Any = self.new_machine()
        return machine, with_sessions(machine, self._service.cluster.setting.limits, None, lambda: machine.side)

    def launch(self, on_down: Callable[[], object], may_accept_changes: bool, is_takeover: bool) -> Any:
        worker, site, host = self._worker, self._site, self._site.host
        if site.runtime is not None:
            raise InvariantError("H10", f"{worker} launches a member that still runs")
        site.launches += 1
        site.accepts_changes = may_accept_changes
        worker.log("launches the member")
        first = self._service.machines.first.setdefault(host.id, None if worker.join else Configuration(worker.peers))
        host.joins = first is None or worker.join == AUTO
        if first is not None:
            self._service.cluster.world.configuration = first
        host.release = worker.release
        host.start()
        site.runtime = _Runtime(worker, on_down)
        host.tell(Tick())
        return site.runtime

    async def shut_down(self, runtime: Any, timeout_s: float | None) -> None:
        worker, host = self._worker, self._site.host
        runtime.state.ending = "it is shutting down"
        worker.reach("shut down")
        if runtime.actor is not None and host.node.leading is not None:
            transferred = self.loop.event()
            host.transfer(None, lambda *_: transferred.set())
            await self.loop.wait(transferred, 1)
        if runtime.actor is not None:
            await self.loop.sleep(worker.rng.pick((0, 0.01, 0.1)))
        while runtime.actor is not None and host.take_last_snapshot():
            await self.loop.sleep(0.001)
        runtime.stop()

    def release(self, runtime: Any) -> None:
        if self._site.runtime is runtime:
            self._worker.log("releases the member")
            self._site.free()
            self._worker.reach("release")


class _Runtime(SimMember):
    """A member that can stop or fail while its process lives on."""

    failure: BaseException | None = None

    def __init__(self, worker: Worker, on_down: Callable[[], object]) -> None:
        service, site = worker.service, worker.site
        machines: Any = service.machines
        node_class: Any = partial(_Node, site)
        super().__init__(
            service.cluster,
            site.host,
            machines,
            machines.files[site.host.id],
            machines.transports,
            node_class,
            join=worker.join,
            peers={id: service.cluster.host(id).address for id in worker.peers},
            heartbeat_interval_ms=worker.settings.heartbeat_interval_ms,
            remove_absent_after_ms=service.plan.remove_absent_after_ms,
        )
        self._on_down = on_down

    def why_failed(self) -> str:
        return str(self.failure)

    def stop(self, failure: BaseException | None = None) -> None:
        node = self.actor
        if node is None:
            return
        self.actor = None
        self.failure = failure
        self.state.ending = "the node is down"
        if self.host.actor is not None:
            self.host.stop()
        self._on_down()
        node.signals.down.fire()


class _Node(SimNode):
    """A node whose tenures only its `Owner` updates, as on a `NodeActor`."""

    def __init__(self, site: Site, *arguments: Any) -> None:
        super().__init__(*arguments)
        self._site = site
        self._tenures = Tenures(self._node)
        self._machine = site.host.machine

    @property
    def current_ms(self) -> int | None:
        self._site.claims.setdefault(super().current_ms, len(self._machine.commands))
        return super().current_ms

    def update_tenure(self, has_jobs: bool) -> Tenure | None:
        if self._tenures.update(self.now_ms(), has_jobs):
            self._tick()
        if tenure := self._tenures.current:
            self._site.tenures[tenure.token] = tenure
        return tenure

    def tell_all(self, messages: Iterable[Any]) -> None:
        if self._host.actor is None:
            raise ActorDeadError
        super().tell_all(messages)
