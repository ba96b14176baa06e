"""Builds a member from its settings and its ports. Daemons, embedded members, Maelstrom and the simulator call this.

A part gets what it needs when it is created, so the order below is that of the dependencies. What flows the other way
is a subscription: a part listens to the node's `signals` or its `Events`.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import ExitStack, closing
from dataclasses import dataclass
from functools import partial
from socket import socket
from typing import TYPE_CHECKING

from quorate.actors.accepted_changes import SCHEMA
from quorate.actors.log import logger
from quorate.actors.paths import quoted_part
from quorate.actors.quota_warnings import QuotaWatch
from quorate.actors.supervision.node import NodeActor
from quorate.actors.supervision.supervisor import Supervisor
from quorate.actors.variables import unexpanded
from quorate.raft.machines.protocols import StateMachine
from quorate.transport_zmq.peers.transport import RoutingObserver
from quorate.transport_zmq.server.client_port import ClientPort
from quorate.transport_zmq.sockets.network import Network
from quorate.transport_zmq.wire.limits import ClientLimits

from .beginning import Beginning
from .client_addresses import ClientAddresses
from .diagnostics import Diagnostics
from .disk_watch import DiskWatch
from .errors import InvalidSecretSetting
from .event_history import STARTED
from .event_log import EventLog
from .forwarding import Forwarding
from .group_status import LossWatch
from .keys import MemberKeys
from .member import MemberRuntime
from .member_addresses import MemberAddresses, address_book
from .membership import Membership
from .membership.charter import carry_out_order
from .membership.origin import Parts
from .observers import Events, Records
from .ports import Disk, Peers, Ports
from .server_sent_events import Streams
from .settings import Settings
from .state import State
from .system import LIMITS
from .tracing import sampling_of, spans_of

if TYPE_CHECKING:
    from quorate.actors.logging.process_log import ProcessLog
    from quorate.actors.metrics.metrics import Metrics
    from quorate.actors.tracing.member import MemberTracing

    from .bucket.port import Bucket
    from .http_port.server import HttpServer

SEED_BITS = 30

OnDown = Callable[[BaseException | None], object]


def assemble(
    settings: Settings, ports: Ports, on_down: OnDown, log: ProcessLog | None = None, has_metrics: bool = False
) -> MemberRuntime:
    """Build a member, open its ports and start its node. If a step raises, everything is released again.

    Args:
        on_down: called when the node has stopped, with the error that stopped it, or None.
        log: the process log; None if the caller manages logging.
        has_metrics: collect metrics even if neither HTTP nor statsd is enabled.

    Raises:
        SettingsError: the state machine cannot be created, a new member has neither --peers nor --join, or the library
            for tracing or for the bucket is missing.
        KeyFileError: the keys cannot be used.
        InsecureBind: there are no keys, and other machines could reach a port.
        CannotListen: a port is in use.
        DirectoryInTheWay, DirectoryInUse, StorageError, OSError: the data directory cannot be used.
        RaftError: the stored data is inconsistent, or does not fit the state machine.
    """
    resources = ExitStack()
    try:
        site = _claim(settings, ports, has_metrics, resources)
        member = _build(settings, ports, site, log, on_down, resources)
        _start(member, site)
    except BaseException as error:
        resources.close()
        settings.add_remedy(error)
        raise
    return member


@dataclass(frozen=True, kw_only=True)
class _Site:
    """What a member holds before it has a node."""

    beginning: Beginning
    machine: StateMachine | None
    tracing: MemberTracing | None
    metrics: Metrics | None
    bucket: Bucket | None
    keys: MemberKeys
    network: Network
    disk: Disk
    peers: Peers
    client_addresses: ClientAddresses
    clients: ClientPort
    http_socket: socket | None

    def why_not_bootstrap(self) -> str:
        return self.beginning.obstacle or self.keys.why_not_bootstrap()


def _claim(settings: Settings, ports: Ports, has_metrics: bool, resources: ExitStack) -> _Site:
    """Check the settings, and bind every socket. A start that fails here leaves no data in a new directory."""
    machine: StateMachine | None = ports.new_machine()
    if settings.is_stand_in:
        from .stand_in import check_directory

        check_directory(ports.directory)
    carry_out_order(ports.directory)
    beginning = Beginning.of(settings, ports.directory.identity())
    if beginning.is_witness:
        machine = None
    tracing = _tracing(settings, machine, resources)
    metrics = _metrics(settings, has_metrics)
    bucket = ports.open_bucket() if settings.bucket and ports.open_bucket is not None else None

    keys = MemberKeys(settings, ports.account_secrets if settings.is_only_on_loopback else None)
    if beginning.is_bootstrapping and (problem := keys.why_not_bootstrap()):
        raise InvalidSecretSetting(problem)
    keys.warn_of_mistake()
    network = Network(keys.security, insecure_bind=settings.insecure_bind, loop=ports.loop)
    resources.callback(network.close)

    fsyncs = None if metrics is None else metrics.of_disk(settings.name, settings.data_dir)
    disk = ports.directory.disk(beginning.first, beginning.is_witness, fsyncs)
    resources.callback(disk.release)
    resources.callback(disk.settle)
    if settings.is_embedded:
        # An embedded member shares its loop with other work, so read the directory without blocking it. Do so before
        # any port is open: nothing can then reach a half-built member, and if a daemon has both the port and the
        # directory, the user gets the directory's error, which says what to do.
        disk.preload()

    book = address_book(settings, ports.directory, beginning.first)
    peers = ports.connect(network, book, keys.boards, tracing)
    resources.callback(peers.release)
    peers.listen()

    listen = settings.client_listen
    client_addresses = ClientAddresses(settings.name, listen, settings.client_peers, peers)
    limits = ClientLimits.of(settings.config)
    clients = ClientPort(
        network, settings.name, listen and str(listen), limits, LIMITS, client_addresses, tracing=tracing
    )
    resources.callback(clients.release)
    clients.listen()
    if listen is not None:
        client_addresses.announce(clients.address)

    return _Site(
        beginning=beginning,
        machine=machine,
        tracing=tracing,
        metrics=metrics,
        bucket=bucket,
        keys=keys,
        network=network,
        disk=disk,
        peers=peers,
        client_addresses=client_addresses,
        clients=clients,
        http_socket=_http_socket(settings, resources),
    )


def _build(
    settings: Settings, ports: Ports, site: _Site, log: ProcessLog | None, on_down: OnDown, resources: ExitStack
) -> MemberRuntime:
    """Load the node from the disk, and build the parts around it. Nothing runs yet."""
    peers = site.peers
    clients = site.clients
    events = Events(ports.observer)
    supervisor = Supervisor(settings.name, partial(_load_node, settings, ports, site, events, resources))
    node = supervisor.start()
    resources.callback(supervisor.crash_if_running)
    ports.directory.end_read_lease()  # that of the last run, before this one acknowledges an entry (contract L6)
    events.subscribe(supervisor.observe)
    if settings.is_stand_in:
        from .stand_in import check_node

        check_node(settings, node)

    addresses = MemberAddresses(settings, ports, peers, node, supervisor)
    resources.callback(addresses.close)
    node.signals.periodic.add(addresses.look)
    node.signals.periodic.add(DiskWatch(settings.data_dir, site.disk).look)
    node.signals.periodic.add(QuotaWatch(lambda: node.sizes, ports.loop.now_s).look)
    LossWatch(node, ports.loop.now_s).begin()

    forwarding = Forwarding(site.network, peers, clients, site.client_addresses, node)
    resources.callback(forwarding.close)
    node.signals.role.add(forwarding.follow_role)

    parts = Parts(
        settings, ports.loop, node, supervisor, forwarding, addresses.problem, site.why_not_bootstrap, site.bucket
    )
    membership = Membership(parts, ports)
    state = State(settings, site.network, peers, node, supervisor, addresses, membership)

    streams = Streams(clients.status)
    event_log = EventLog(
        settings.log_level, addresses.problem, settings.data_dir, settings.spelled, node.has_acknowledged
    )
    node_metrics = None if site.metrics is None else site.metrics.of_node(settings.name)
    records = Records(event_log, streams.history, node_metrics, site.tracing)
    events.subscribe(records.observe)
    node.listen(max(events.level, records.level))
    diagnostics = Diagnostics(settings, ports, node, clients, records, log)
    if log is not None:
        log.position = lambda: node.position

    # Not at construction, since the node and both receivers are built on the transport. Nor in `open`, which the node
    # calls as it would for any transport.
    peers.attach(node, on_call=forwarding.receive, on_report=membership.receive)
    clients.open(
        node,
        site.machine,
        facts=state.facts,
        set_log_level=diagnostics.set_log_level,
        dump=diagnostics.dump,
        relay=forwarding.relay,
        manage=membership.manage,
        service=lambda: membership.service,
    )
    http = _serve_http(settings, site, state, streams, resources)
    if http is not None:
        node.signals.batch.add(streams.notify)
    if site.metrics is not None and node_metrics is not None:
        from .metrics import RuntimeMetrics  # an optional part; see below

        figures = RuntimeMetrics(state, site.network.statistics, clients, node_metrics.requests)
        site.metrics.registry.add(settings.name, figures)

    return MemberRuntime(
        settings=settings,
        ports=ports,
        node=node,
        supervisor=supervisor,
        clients=clients,
        forwarding=forwarding,
        membership=membership,
        state=state,
        keys=site.keys,
        history=streams.history,
        diagnostics=diagnostics,
        http=http,
        metrics=site.metrics,
        resources=resources,
        on_down=on_down,
    )


def _load_node(
    settings: Settings, ports: Ports, site: _Site, events: Events, resources: ExitStack, on_down: OnDown
) -> NodeActor:
    def explain_and_report(error: BaseException | None) -> None:
        settings.add_remedy(error)
        on_down(error)

    return NodeActor(
        settings.name,
        site.beginning.of_node,
        settings.config,
        ports.random_bits(SEED_BITS),
        runner=ports.runner,
        clock=ports.clock,
        wall=ports.wall,
        storage=site.disk,
        transport=site.peers,
        machine=site.machine,
        new_store=ports.new_store,
        make_spare=ports.new_spare,
        limits=ports.directory.first_limits(),
        wanted_limits=settings.session_limits,
        observer=RoutingObserver(site.peers, events),
        on_down=explain_and_report,
        metrics=None if site.metrics is None else site.metrics.of_node(settings.name),
        tracing=site.tracing,
        notes=resources.enter_context(closing(ports.directory.notes())),
        accepted=settings.accept_changes,
        label=settings.release,
        is_stand_in=settings.is_stand_in,
    )


def _start(member: MemberRuntime, site: _Site) -> None:
    """Let the node and the member's tasks run."""
    settings = member.settings
    resources = member.resources
    _warn_of_settings(settings, member.node)
    if settings.is_dev:
        member.node.skip_election_timeout()
    resources.callback(site.keys.close)
    site.keys.watch(site.peers.keys_changed, site.clients.keys_changed, member.forwarding.guest_port.keys_changed)
    resources.callback(member.ports.runner.start(member.node, member.membership.tasks))
    member.history.note(STARTED)
    if site.metrics is not None:
        resources.callback(site.metrics.end)
        site.metrics.begin()
    resources.callback(member.diagnostics.close)
    logger.info(
        "listening for members at {}, for clients at {}, HTTP {}",
        "off" if settings.is_dev else site.peers.address,
        "off" if settings.client_listen is None else site.clients.address,
        "off" if member.http is None else member.http.address,
    )
    security = site.keys.security
    if security is not None and security.secrets is not None and not settings.has_credentials:
        logger.info("no secret is set, so only this account is admitted, with the secret in {}", security.secrets.path)
    if site.peers.boards_address:
        logger.info("listening for boards at {} (UDP)", site.peers.boards_address)


def _warn_of_settings(settings: Settings, node: NodeActor) -> None:
    if SCHEMA in settings.accept_changes and len(node.configuration.members) != 1:
        logger.warning(settings.spelled("accept-changes is ignored for schema, which needs a cluster of one"))
    if settings.is_dev and not settings.is_temporary:
        logger.warning("dev mode is not for production: the only copy of the data is {}", settings.data_dir)
    if quoted_part(settings.data_dir):
        logger.warning(
            "the path of the data directory contains quotes: {}. It may therefore be outside its volume; stop this "
            "member, move the directory, and remove the quotes from the setting",
            settings.data_dir.absolute(),
        )
    if not settings.is_dev and (variable := unexpanded(str(settings.data_dir))):
        logger.warning(
            "the path of the data directory contains the unexpanded variable {}: {}. It may therefore be outside its "
            "volume; stop this member, move the directory to the intended path, and only then correct the setting",
            variable,
            settings.data_dir.absolute(),
        )
    if settings.replicas == 2:
        logger.warning(
            "replicas is 2, which survives no failure: a majority of two is two, so writes stop while either voter is "
            "down. Set QUORATE_REPLICAS=3 on all replicas, and run at least three"
        )


# The optional parts. Most embedded members have none of them, so each is imported when it is needed.


def _tracing(settings: Settings, machine: StateMachine | None, resources: ExitStack) -> MemberTracing | None:
    spans = spans_of(settings)
    if spans is None:
        return None
    from quorate.actors.tracing.member import MemberTracing

    resources.callback(spans.close)
    return MemberTracing(spans, sampling_of(settings), machine)


def _metrics(settings: Settings, is_wanted: bool) -> Metrics | None:
    """Return the member's metrics; None if nothing would read them."""
    if settings.http is None and settings.statsd is None and not is_wanted:
        return None
    from quorate.actors.metrics.metrics import Metrics

    return Metrics(
        settings.statsd,
        statsd_tags=settings.statsd_tags,
        statsd_metrics=settings.statsd_metrics,
        node=settings.name,
    )


def _http_socket(settings: Settings, resources: ExitStack) -> socket | None:
    if settings.http is None:
        return None
    from .http_port.server import bind

    return resources.enter_context(bind(settings.http))


def _serve_http(
    settings: Settings, site: _Site, state: State, streams: Streams, resources: ExitStack
) -> HttpServer | None:
    if settings.http is None:
        return None
    from quorate.actors.metrics.prometheus import exposition

    from .http_port.host_names import HostNames
    from .http_port.server import HttpServer, names_of

    server = HttpServer(
        settings.http,
        state,
        site.clients.status,
        streams,
        settings.http_peers.values(),
        HostNames(names_of(settings)),
        site.network.statistics,
        None if site.metrics is None else partial(exposition, site.metrics.registry),
        is_shared=bool(settings.http_hosts or settings.http_peers),
    )
    resources.callback(server.close)
    server.listen(site.http_socket)
    return server
