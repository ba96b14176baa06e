"""The parts of a member on one gevent loop: its node, its storage, and its peer, client and HTTP ports.

Daemons and embedded members share the lifecycle: `launch`, `watch_loop`, then `shut_down` and `close`.
"""

from __future__ import annotations

import json
import secrets
import socket
import sys
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

import gevent

from actors.client.deadline import Deadline
from actors.debugging import insides
from actors.debugging.flight_recorder import FlightRecorder
from actors.debugging.gil_watch import GilWatch
from actors.debugging.loop_watch import LoopWatch
from actors.debugging.redaction import without_passwords
from actors.log import logger
from actors.metrics.node import NodeMetrics
from actors.paths import quoted_part
from actors.replay_check import SCHEMA
from actors.runtime.gevent_actor import describe
from actors.runtime.loop import run
from actors.runtime.timers import MonotonicClock
from actors.storage import first_limits
from actors.storage.directory import DirectoryStorage
from actors.storage.notes_file import NotesFile
from actors.storage.ownership import check_may_begin, identity_of
from actors.storage.policy import NEVER
from actors.storage.small_file import SmallFile
from actors.supervision.node import NodeActor
from actors.supervision.supervisor import Supervisor, hand_over, take_last_snapshots
from raft.errors import StorageFailed
from raft.events.observer import ESSENTIAL, SnapshotFailed
from raft.features import BASE_LEVEL
from raft.machines.session_table import SessionLimits
from raft.membership import Configuration
from raft.storage.identity import Identity
from raft.storage.log import SEGMENT_BYTES, segment_bytes_for
from transport_zmq.errors import NotAnswerable
from transport_zmq.peers.transport import PeerTransport, RoutingObserver
from transport_zmq.security.board_keys import BoardKeys
from transport_zmq.server.client_port import ClientPort
from transport_zmq.sockets.address import Address, is_board
from transport_zmq.sockets.network import Network
from transport_zmq.wire.limits import ClientLimits, Limits

from . import crash_file
from .client_addresses import ClientAddresses
from .disk_watch import DiskWatch
from .errors import MAX_SHOWN, ConflictingSettings, InvalidSecretSetting, MissingSetting
from .event_history import ENDING, STARTED, EventHistory
from .forwarding import Forwarding
from .host_names import HostNames
from .keys import MemberKeys
from .logs import EventLog
from .machines import MachineFactory
from .member_addresses import MemberAddresses, address_book
from .membership import Membership
from .membership.origin import Parts
from .metrics import DaemonMetrics
from .options import AUTO, LOG_LEVELS
from .server_sent_events import Streams
from .settings import Settings
from .state import State
from .tracing import sampling_of, spans_of

if TYPE_CHECKING:
    from actors.logging.process_log import ProcessLog
    from actors.metrics.metrics import Metrics
    from actors.tracing.member import MemberTracing
    from transport_zmq.peers.boards import Boards

    from .http import HttpServer

READY_POLL_S = 0.05  # how often a member that is not ready checks again
SEED_BITS = 30
ANSWER_TIMEOUTS = 2  # a connected board answers within this many election timeouts
LIMITS = SessionLimits()  # not configurable: these apply until an entry in the log sets the limits
_DERIVED = ("config", "machine_source", "machine_class", "files", "defaulted")  # derived from other settings


class MemberRuntime:
    """One cluster member, with its node, storage and ports.

    Args:
        on_down: called when the node has stopped, with the error that stopped it, or None.
        log: the process log; None if the caller manages logging.
        has_metrics: collect metrics even if neither HTTP nor statsd is enabled.

    Raises:
        SettingsError: the state machine cannot be created, a new member has neither --peers nor --join, or the tracing
            library is missing.
        KeyFileError: the keys cannot be used.
        DirectoryInTheWay: the data directory contains foreign files.
        StorageError, OSError: the identity in the data directory cannot be read.

    Attributes:
        state: liveness, readiness and statistics.
        loop_watch: records event loop stalls; None until it is started.
        actor: the node's actor; None before the start, and once the node is down.
        membership: joins and leaves the cluster; set when the node starts.
        failure: the error that stopped the node or the final flush; None if there was none.
        metrics: None if nothing reads them.
    """

    def __init__(
        self,
        settings: Settings,
        on_down: Callable[[BaseException | None], object],
        log: ProcessLog | None = None,
        has_metrics: bool = False,
    ) -> None:
        self.settings = settings
        self.clock = MonotonicClock()
        self.actor: NodeActor | None = None
        self.membership: Membership
        self._tasks: list[Any] = []
        self.failure: BaseException | None = None
        self._crash = b""  # the dump taken when the node failed
        self.loop_watch: LoopWatch | None = None
        self._log = log
        self._log_level = settings.log_level
        self._on_down = on_down
        machine = MachineFactory(settings.machine, settings.machine_source, settings.machine_class).make()
        stored = identity_of(settings.data_dir)
        if stored is None:
            check_may_begin(settings.data_dir, besides=settings.files)
        self._configuration = _beginning(settings, stored)
        self._is_witness = _is_witness(settings, stored)
        self._machine = None if self._is_witness else machine
        self._spans = spans_of(settings)
        self._tracing = self._member_tracing()
        self.metrics = _metrics(settings, has_metrics)
        self.supervisor = Supervisor(settings.name, self._spawn, lambda id: None)
        self._keys = MemberKeys(settings)
        is_alone = settings.join == AUTO and set(settings.peers) == {settings.name}
        is_bootstrapping = stored is None and (self._configuration is not None or is_alone)
        if is_bootstrapping and (problem := self._keys.why_not_bootstrap()):
            raise InvalidSecretSetting(problem)
        self._keys.warn_of_mistake()
        self._network = Network(self._keys.security, insecure_bind=settings.insecure_bind)
        self.loop = self._network.loop
        self._boards = _boards(settings, self._network, self._keys.boards)
        self._transport = PeerTransport(
            self._network,
            settings.name,
            None if settings.is_dev else str(settings.listen),
            Limits.of(settings.config),
            book=address_book(settings, self._configuration),
            boards=self._boards,
            feature_level=lambda: node.feature_level if (node := self.supervisor.node) else BASE_LEVEL,
            signature=lambda: (node.cluster, node.incarnation) if (node := self.supervisor.node) else (0, 0),
            probe_s=settings.election_timeout_ms / 1000,
            tracing=self._tracing,
            on_call=lambda header, part: self.forwarding.receive(header, part),
            on_report=lambda header, report: self.membership.receive(header, report) if self._tasks else None,
        )
        self.addresses = MemberAddresses(settings, self._transport, self.supervisor, lambda: self.state.is_outside)
        self.state: State = State(
            settings,
            self._network.statistics,
            self._transport,
            self.addresses.missing,
            self.supervisor,
            lambda: self.membership.joining.problem,
            self._is_witness,
            self._keys.security,
        )
        self._client_addresses = ClientAddresses(
            settings.name, settings.client_listen, settings.client_peers, self._transport
        )
        self.clients = ClientPort(
            self._network,
            settings.name,
            None if settings.client_listen is None else str(settings.client_listen),
            ClientLimits.of(settings.config),
            LIMITS,
            self._client_addresses,
            facts=self.state.facts,
            set_log_level=self.set_log_level,
            dump=self.dump,
            tracing=self._tracing,
            relay=lambda: self.forwarding.relay(),
        )
        self.forwarding: Forwarding = Forwarding(
            self._network, self._transport, self.clients, self._client_addresses, self.supervisor
        )
        self._storage = DirectoryStorage(
            settings.data_dir,
            settings.name,
            is_witness=self._is_witness,
            policy=settings.sync,
            first=self._configuration,
            segment_bytes=segment_bytes_for(settings.config.max_entry_bytes) if settings.is_dev else SEGMENT_BYTES,
            may_wait=True,
            limits=LIMITS,
            fsyncs=None if self.metrics is None else self.metrics.of_disk(settings.name, settings.data_dir),
        )
        self._notes = NotesFile(settings.data_dir)
        self._streams = Streams(self.clients.status)
        log_of_events = EventLog(
            settings.log_level,
            self.addresses.problem,
            settings.data_dir,
            settings.spelled,
            lambda id: self.actor is not None and self.actor.has_acknowledged(id),
        )
        metrics = None if self.metrics is None else self.metrics.of_node(settings.name)
        self._observers = _Observers(self.supervisor, log_of_events, self._streams.history, metrics, self._tracing)
        if self.metrics is not None:
            requests = self.metrics.of_node(settings.name).requests
            figures = DaemonMetrics(self.state, self._network.statistics, self.clients, requests)
            self.metrics.registry.add(settings.name, figures)
        self._http = None if settings.http is None else self._http_server(settings.http)

    @classmethod
    def launch(
        cls,
        settings: Settings,
        on_down: Callable[[BaseException | None], object],
        log: ProcessLog | None = None,
        has_metrics: bool = False,
    ) -> MemberRuntime:
        """Create a member, open its ports and start its node. If a step raises, everything is released again."""
        runtime = cls(settings, on_down, log, has_metrics)
        try:
            if settings.is_embedded:
                runtime._storage.lock()  # a daemon has taken the port too, but this error says what to do
            runtime.listen()
            runtime.start()
        except BaseException as error:
            runtime.release()
            settings.add_remedy(error)
            raise
        return runtime

    def listen(self) -> None:
        """Open all ports.

        Raises:
            InsecureBind: there are no keys, and other machines could reach a port.
            CannotListen: a port is in use.
        """
        self._transport.listen()
        self.clients.listen()
        if self.settings.client_listen is not None:
            self._client_addresses.announce(self.clients.address)
        if self._http is not None:
            self._http.listen()

    def start(self) -> None:
        """Start the node from its directory.

        Raises:
            DirectoryInUse, StorageError, OSError: the directory cannot be used.
            RaftError: the stored data is inconsistent.
        """
        self.supervisor.start()
        self._serve_node()
        if quoted_part(self.settings.data_dir):
            logger.warning(
                "the data is in {}, with the quotes, so it may be outside its volume; stop this member, move the "
                "directory, and remove the quotes from the setting",
                self.settings.data_dir.absolute(),
            )
        self._keys.watch(self._on_keys_changed)
        if self.metrics is not None:
            self.metrics.begin()
        http = "off" if self._http is None else str(self._http.address)
        logger.info(
            "listening for members at {}, for clients at {}, HTTP {}",
            "off" if self.settings.is_dev else self._transport.address,
            "off" if self.settings.client_listen is None else self.clients.address,
            http,
        )
        if self._boards is not None:
            logger.info("listening for boards at {} (UDP)", self._boards.address)

    def watch_loop(self) -> None:
        """Report from now on when the event loop is blocked or, in a host program, starved."""
        self.loop_watch = LoopWatch(GilWatch() if self.settings.is_embedded else None)

    def shut_down(self) -> None:
        """Hand over leadership and stop the node within `stop_timeout_ms`, unless it has failed."""
        timeout_s = self.settings.stop_timeout_ms / 1000
        if self.failure is None and not self.end(timeout_s):
            logger.warning("some requests were not answered within {:g} s", timeout_s)

    def close(self) -> None:
        """Release everything, and leave a crash dump if the node has failed. A failed flush becomes `failure`."""
        if self.loop_watch is not None:
            self.loop_watch.close()
        try:
            self.release()
        except OSError as error:
            self.failure = self.failure or error
        if self._crash and (written := self.write_crash_dump()):
            logger.info("wrote a crash dump to {}", written)

    def write_crash_dump(self) -> Path | None:
        """Write the dump taken when the node failed, or else a new one; return its path, or None if that fails."""
        return crash_file.write(self.settings.data_dir, self._crash or self.dump())

    def why_failed(self) -> str:
        """Describe `failure` in one line."""
        if isinstance(self.failure, StorageFailed):
            return f"{self.failure}; check the disk of {self.settings.data_dir}, then start this member again"
        return describe(self.failure)

    def end(self, timeout_s: float) -> bool:
        """Transfer leadership, answer pending requests, and stop the node; the ports stay open.

        Args:
            timeout_s: seconds allowed for the transfer and the pending requests, 0 or more; the node is stopped in any
                case.

        Returns:
            Whether all requests were answered.
        """
        deadline = Deadline(timeout_s)
        self.state.ending = "it is shutting down"
        self._streams.history.note(ENDING)
        hand_over(self.supervisor, deadline)
        all_answered = self.clients.drain(deadline.left_s)
        take_last_snapshots([self.supervisor], deadline)
        if self.supervisor.running:
            self.supervisor.stop()
        return all_answered

    def reload_keys(self) -> None:
        """Reload the key files now. If a file cannot be read, its previous contents stay in effect."""
        self._keys.reload()

    def _on_keys_changed(self) -> None:
        self._transport.keys_changed()
        self.clients.keys_changed()

    def set_log_level(self, level: str | None) -> str:
        """Set the log level until the next restart, and return the current level. Pass None to only read the level.

        Raises:
            NotAnswerable: there is no such level.
        """
        if level is None:
            return self._log_level
        if level not in LOG_LEVELS:
            raise NotAnswerable(f"there is no log level {level[:MAX_SHOWN]!r}; use one of {', '.join(LOG_LEVELS)}")
        if level != self._log_level:
            logger.info("log level changed from {} to {}", self._log_level, level)
            self._log_level = level
            self._observers.log.set_level(level)
            if self.supervisor.node is not None:
                self.supervisor.node.listen(self._observers.level)
            if self._log is not None:
                self._log.set_level(level.upper())
        return level

    def dump(self) -> bytes:
        """Return the member's internal state as JSON for troubleshooting, without user data."""
        given = vars(self.settings).items()
        settings = {name: without_passwords(str(value)) for name, value in given if name not in _DERIVED}
        found = {
            "at_ms": time.time_ns() // 1_000_000,
            "python": sys.version,
            "settings": {**settings, "log_level": self._log_level},
            "status": self.clients.status(),
            "raft": None if self.supervisor.node is None else self.supervisor.node.insides(),
            "actors": insides.of_actors(),
            "clients": self.clients.load(),
            "blocks": [] if self.loop_watch is None else self.loop_watch.blocks(),
            "threads": insides.of_threads(),
            "events": self._observers.recorder.events(),
        }
        return json.dumps(found, default=str).encode()

    def release(self) -> None:
        """Sync all data to disk, close all ports and release the data directory."""
        gevent.killall(self._tasks)
        self._keys.close()
        if self.metrics is not None:
            self.metrics.end()
        if self._http is not None:
            self._http.close()
        self.forwarding.close()
        self.clients.close()
        self.clients.release()
        self._transport.release()
        self.addresses.close()
        self._notes.close()
        try:
            self._storage.settle()
        finally:
            self._storage.release()
            self._network.close()
            if self._spans is not None:
                self._spans.close()

    def _spawn(self, on_down: Callable[[BaseException | None], None]) -> NodeActor:
        def down(error: BaseException | None) -> None:
            self.settings.add_remedy(error)
            self.actor, self.failure = None, error
            on_down(error)
            self._on_down(error)  # first, so that a daemon exits even if there is no memory for a dump
            actor.signals.down.fire()
            if error is not None:
                self._crash = self.dump()  # now, before the parts are released

        actor = NodeActor.spawn(
            self.settings.name,
            None if self.settings.join == AUTO else self._configuration,
            self.settings.config,
            secrets.randbits(SEED_BITS),
            clock=self.clock,
            storage=self._storage,
            transport=self._transport,
            machine=self._machine,
            limits=first_limits.read(self.settings.data_dir) or LIMITS,
            wanted_limits=self.settings.session_limits,
            observer=RoutingObserver(self._transport, self._observers),
            on_down=down,
            metrics=self._observers.metrics,
            tracing=self._tracing,
            notes=self._notes,
            accepted=self.settings.accept_changes,
        )
        return actor

    def _serve_node(self) -> None:
        """Start the parts that need the node, before its first batch."""
        actor = self.actor = self.supervisor.node
        assert actor is not None
        if SCHEMA in self.settings.accept_changes and len(actor.configuration.members) != 1:
            logger.warning(self.settings.spelled("accept-changes is ignored for schema, which needs a cluster of one"))
        if self.settings.is_dev:
            logger.warning("dev mode is not for production: the only copy of the data is {}", self.settings.data_dir)
            actor.skip_election_timeout()
        actor.signals.periodic.add(self.addresses.look)
        actor.signals.periodic.add(DiskWatch(self.settings.data_dir, lambda: self._storage.hangs_s).look)
        actor.signals.role.add(self.forwarding.follow_role)
        if self._http is not None:
            actor.signals.batch.add(self._streams.notify)
        if self._log is not None:
            self._log.position = lambda: actor.position
        self.addresses.begin(actor)
        self.clients.open(actor, self._machine)
        parts = Parts(
            self.settings,
            self.loop,
            actor,
            self.supervisor,
            self.forwarding,
            self.addresses.problem,
            self._keys.why_not_bootstrap,
        )
        self.membership = Membership(parts, partial(SmallFile, self.settings.data_dir), time.time)
        self._tasks = [gevent.spawn(lambda task: run(task()), task) for task in self.membership.tasks]
        self._streams.history.note(STARTED)

    def _http_server(self, address: Address) -> HttpServer:
        # Imported here, because most embedded members have no HTTP port.
        from actors.metrics.prometheus import exposition

        from .http import HttpServer

        return HttpServer(
            address,
            self.state,
            self.clients.status,
            self._streams,
            self.settings.http_peers.values(),
            HostNames(names_of(self.settings)),
            self._network.statistics,
            None if self.metrics is None else partial(exposition, self.metrics.registry),
            is_shared=bool(self.settings.http_hosts or self.settings.http_peers),
        )

    def _member_tracing(self) -> MemberTracing | None:
        if self._spans is None:
            return None
        from actors.tracing.member import MemberTracing

        return MemberTracing(self._spans, sampling_of(self.settings), self._machine)


def names_of(settings: Settings) -> set[str]:
    """Return the host names that the HTTP port accepts: the configured names and this machine's name."""
    lists = (settings.peers, settings.client_peers, settings.http_peers)
    known = [address for addresses in lists for address in addresses.values() if not is_board(address)]
    hosts = [Address.parse(address).host for address in known]
    if settings.advertise:
        hosts.append(Address.parse(settings.advertise).host)
    own = [address.host for address in (settings.listen, settings.client_listen, settings.http) if address is not None]
    return {*settings.http_hosts, *hosts, *own, socket.gethostname()}


class _Observers:
    """Passes a node's events to the log, the supervisor, the live pages, the dump, the metrics and the traces.

    Attributes:
        recorder: keeps recent events for the dump.
        metrics: None if the member collects none.
        tracing: None if tracing is off.
    """

    def __init__(
        self,
        supervisor: Supervisor,
        log: EventLog,
        history: EventHistory,
        metrics: NodeMetrics | None,
        tracing: MemberTracing | None,
    ) -> None:
        self.log = log
        self.recorder = FlightRecorder()
        self.metrics = metrics
        self.tracing = tracing
        self._supervisor = supervisor
        self._history = history

    @property
    def level(self) -> int:
        """The most detailed event level that any observer needs."""
        # Metrics and tracing are left out: they never need more detail than the event history.
        return max(self.log.level, self._history.level, self.recorder.level)

    def observe(self, event: object) -> None:
        level = getattr(event, "level", ESSENTIAL)
        self._supervisor.observe(event)
        if type(event) is SnapshotFailed:  # the error text may quote user data, so it goes only to the log
            event = SnapshotFailed(event.node, event.reason.partition(":")[0], event.retry_ms)
        self.recorder.observe(event)
        trace_id = ""
        if self.tracing is not None and level <= self.tracing.level:
            trace_id = self.tracing.trace_id(event)  # read first: the event may end the trace
            self.tracing.observe(event)
            trace_id = trace_id or self.tracing.trace_id(event)  # the event may have started a trace
        if level <= self.log.level:
            self.log.observe(event, trace_id)
        if level <= self._history.level:
            self._history.observe(event)
            if self.metrics is not None:
                self.metrics.observe(event)


def _metrics(settings: Settings, is_wanted: bool) -> Metrics | None:
    """Return the member's metrics; None if nothing would read them."""
    if settings.http is None and settings.statsd is None and not is_wanted:
        return None
    from actors.metrics.metrics import Metrics  # most embedded members have none

    return Metrics(
        settings.statsd,
        statsd_tags=settings.statsd_tags,
        statsd_metrics=settings.statsd_metrics,
        node=settings.name,
    )


def _boards(settings: Settings, network: Network, keys: BoardKeys | None) -> Boards | None:
    if settings.listen_udp is None or keys is None:
        return None
    from transport_zmq.peers.boards import Boards  # only a member with boards needs their code

    grace_ms = ANSWER_TIMEOUTS * settings.election_timeout_ms
    return Boards(network, settings.name, settings.listen_udp, keys, grace_ms)


def _beginning(settings: Settings, stored: Identity | None) -> Configuration | None:
    """Return the initial configuration, from the data directory or else --peers; None for a joining member.

    Raises:
        MissingSetting: neither source provides a configuration.
        ConflictingSettings: a board is not a witness.
    """
    if stored is not None and settings.sync is NEVER:
        return None  # unsynced writes may be lost, so it cannot resume as an initial member (contract D6)
    if stored is not None:
        return Configuration.decode(stored.first) if stored.first else None
    if settings.join is True or (settings.join == AUTO and settings.peers):
        return None
    if not settings.peers:
        raise MissingSetting(
            "peers",
            f"the data directory {settings.data_dir} is new, so list all members of the new cluster, "
            "or --join a running one",
        )
    full = [id for id, address in settings.peers.items() if is_board(address) and id not in settings.witnesses]
    if full:
        raise ConflictingSettings(
            ("peers", "witnesses"),
            f"{full[0]} in peers is a board, which cannot run the servers' state machine; add it to witnesses",
        )
    return Configuration(tuple(sorted(settings.peers)), witnesses=settings.witnesses, addresses=settings.peers)


def _is_witness(settings: Settings, stored: Identity | None) -> bool:
    """Return whether the member is a witness, according to its data directory or else the settings."""
    if stored is not None and not settings.witness:
        return stored.is_witness
    return settings.witness or settings.name in settings.witnesses
