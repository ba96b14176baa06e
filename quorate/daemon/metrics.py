"""Daemon metrics, in addition to the node's: clients, network and readiness."""

from __future__ import annotations

from collections.abc import Iterator

from actors.metrics.registry import Sample
from transport_zmq.peers.transport import PeerTransport
from transport_zmq.refusal import REASONS
from transport_zmq.server.client_port import ClientPort
from transport_zmq.statistics import Statistics

from .state import State


class DaemonMetrics:
    """A `Source` that exports the counters which the daemon's components already keep."""

    def __init__(self, state: State, statistics: Statistics, transport: PeerTransport, clients: ClientPort) -> None:
        self._state = state
        self._statistics = statistics
        self._transport = transport
        self._clients = clients

    def samples(self) -> Iterator[Sample]:
        statistics, clients = self._statistics, self._clients
        yield Sample("server_ready", not self._state.why_not_ready())
        sessions = self._state.sessions()
        if sessions is not None:
            yield Sample("client_sessions", sessions["open"])
            yield Sample("client_sessions_limit", sessions["most"])
        yield Sample("client_connections", clients.connections)
        yield Sample("client_watches", clients.watches)
        yield Sample("client_requests_pending", clients.requests)
        yield Sample("client_requests_total", statistics.client_requests)
        for error, count in statistics.client_errors.items():
            yield Sample("client_requests_failed_total", count, (error,))
        for peer, is_connected in self._transport.connected.items():
            yield Sample("network_peer_connected", is_connected, (peer,))
        yield Sample("network_connections_total", statistics.connections)
        yield Sample("network_handshakes_total", statistics.handshakes)
        yield Sample("network_sent_bytes_total", statistics.bytes_sent)
        yield Sample("network_received_bytes_total", statistics.bytes_received)
        yield Sample("network_sent_frames_total", statistics.frames_sent)
        yield Sample("network_received_frames_total", statistics.frames_received)
        for reason in REASONS:  # export zeros too, so that the first refusal shows as an increase
            yield Sample("network_frames_refused_total", statistics.refused[reason], (reason,))
        for reason, count in statistics.dropped.items():
            yield Sample("network_frames_dropped_total", count, (reason,))
