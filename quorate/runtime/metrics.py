"""A member's metrics, in addition to the node's: clients, network, readiness, the bucket, jobs and evictions."""

from __future__ import annotations

from collections.abc import Iterator

from quorate.actors.metrics.pacing import paced
from quorate.actors.metrics.registry import Sample, from_zero
from quorate.actors.metrics.replicated import replicated_samples
from quorate.actors.metrics.requests import RequestTimes
from quorate.raft import errors
from quorate.transport_zmq import statistics as counters
from quorate.transport_zmq.refusal import REASONS
from quorate.transport_zmq.server.client_port import ClientPort
from quorate.transport_zmq.statistics import Statistics
from quorate.transport_zmq.wire.client_answers import ERRORS

from .state import State

_SENT = tuple(kind for kind, _ in ERRORS.values())
_SENT_AS_BASE = (kind for kind in vars(errors).values() if isinstance(kind, type) and issubclass(kind, _SENT))
CLIENT_ERRORS = (*sorted({kind.__name__ for kind in (*_SENT, *_SENT_AS_BASE)}), counters.OTHER)
DROP_REASONS = (
    counters.UNCONNECTED,
    counters.QUEUE_FULL,
    counters.NO_PEER,
    counters.TOO_LARGE_TO_SEND,
    counters.NODE_DOWN,
    counters.CLIENT_GONE,
    counters.SLOW_CLIENT,
    counters.TOO_LATE,
)


class RuntimeMetrics:
    """A `Source` that exports the counters which the member's parts already keep."""

    def __init__(self, state: State, statistics: Statistics, clients: ClientPort, requests: RequestTimes) -> None:
        self._state = state
        self._statistics = statistics
        self._clients = clients
        self._requests = requests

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
        yield from from_zero("client_requests_failed_total", CLIENT_ERRORS, statistics.client_errors)
        yield from self._requests.samples()
        for peer, is_connected in self._state.connected().items():
            yield Sample("network_peer_connected", is_connected, (peer,))
        yield Sample("network_connections_total", statistics.connections)
        yield Sample("network_handshakes_total", statistics.handshakes)
        yield Sample("network_sent_bytes_total", statistics.bytes_sent)
        yield Sample("network_received_bytes_total", statistics.bytes_received)
        yield Sample("network_sent_frames_total", statistics.frames_sent)
        yield Sample("network_received_frames_total", statistics.frames_received)
        yield from from_zero("network_frames_refused_total", REASONS, statistics.refused)
        yield from from_zero("network_frames_dropped_total", DROP_REASONS, statistics.dropped)
        if (bucket := self._state.bucket()) is not None:
            yield Sample("bucket_unsaved_seconds", bucket["unsaved_s"])
            if bucket["backup_age_s"] is not None:
                yield Sample("bucket_backup_age_seconds", bucket["backup_age_s"])
        yield from paced(replicated_samples(self._state.replicated()))
