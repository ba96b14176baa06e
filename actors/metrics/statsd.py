"""Sends the metrics to a statsd daemon over UDP.

Counters and histogram counts are sent as increments; a histogram's mean is sent as a gauge. Statsd has no labels, so by
default label values become part of the name: `quorate.raft_term.n1`. With tags, labels use the format of DogStatsD and
the CloudWatch agent: `quorate.raft_term:3|g|#node:n1`.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import closing, suppress

import gevent
from gevent import socket
from statsd import StatsClient

from quorate.actors.lists import ALL
from quorate.actors.log import logger

from .catalogue import COUNTER, GAUGE, NODE, PREFIX
from .pacing import paced
from .registry import Histogram, Reading, Registry
from .selection import selected

EVERY_S = 10.0  # statsd's flush interval
LAST_S = 1.0  # timeout for the final send
PACKET_BYTES = 1432  # fits into one Ethernet frame
_TRANSIENT_LABELS = frozenset({"follower", "code", "queue", "schedule", "group"})  # of gauges that come and go
_REPLICATED = frozenset({"group_evictions_total", "group_losses_total"})  # counters that outlive the process
_NOT_IN_NAMES = re.compile("[^A-Za-z0-9_-]+")  # statsd would treat these characters as syntax, or drop them
_NOT_IN_TAGS = re.compile("[^A-Za-z0-9_.-]+")


class StatsdSink:
    """Sends metrics to a statsd daemon periodically, until closed.

    Args:
        host, port: the address of the daemon. The name is looked up each time, since the daemon may move.
        tags: whether to send labels as tags.
        names: the names of the metrics to send (see `selected`); by default, all metrics are sent.
    """

    def __init__(
        self, registry: Registry, host: str, port: int, tags: bool = False, names: frozenset[str] = selected(ALL)
    ) -> None:
        self._registry = registry
        self._address = (host, port)
        self._tags = tags
        self._names = names
        self._sent: dict[tuple[str, ...], float] = {}  # counters by name and labels, as last sent
        self._transient: dict[tuple[str, str, tuple[str, ...]], Reading] = {}  # gauges that come and go, as last sent
        self._sending: gevent.Greenlet[[], None] | None = None

    def begin(self) -> None:
        self._sending = gevent.spawn(self._run)

    def close(self) -> None:
        """Send the final values and stop; a no-op if not started."""
        if self._sending is not None:
            self._sending.kill(block=False)
            self._sending = None
            with suppress(Exception):
                gevent.with_timeout(LAST_S, self.send, timeout_value=None)

    def send(self) -> None:
        """Send the current values once.

        Raises:
            OSError, UnicodeError: the host name cannot be resolved.
        """
        with closing(_client_of(*self._address)) as client, client.pipeline() as packets:
            for reading in paced(self._readings()):
                labels, tags = self._labels(reading)
                for name, value in self._stats(reading):
                    if name in self._names:
                        # The public methods do not support tags.
                        packets._send_stat(f"{PREFIX.strip('_')}.{name}{labels}", f"{value}{tags}", 1)

    def _readings(self) -> list[Reading]:
        """Return the current readings, and a final 0 for each gauge that is gone, such as a former follower's.

        The protocol cannot delete a gauge, and by default statsd repeats the last value: stuck or lagging forever.
        """
        readings = list(self._registry.read())
        former = self._transient
        self._transient = {
            (each.metric.name, each.node, each.labels): each
            for each in readings
            if each.metric.kind == GAUGE and _TRANSIENT_LABELS.intersection(each.metric.labels)
        }
        return readings + [each._replace(value=0) for key, each in former.items() if key not in self._transient]

    def _run(self) -> None:
        was_found = True
        while True:
            try:
                self.send()
                was_found = True
            except Exception as error:  # also from a source: one failure must not stop future sends
                if was_found:
                    logger.warning("cannot send metrics to statsd at {}:{}: {}", *self._address, error)
                was_found = False
            gevent.sleep(EVERY_S)

    def _stats(self, reading: Reading) -> Iterator[tuple[str, str]]:
        """Yield (name, value with type), in statsd format."""
        metric, node, value, values = reading
        name = metric.name
        labels = (node, *values)
        if isinstance(value, Histogram):
            count = self._increase((f"{name}_count", *labels), sum(value.counts))
            total = self._increase((f"{name}_sum", *labels), value.sum)
            if count:
                yield f"{name}_count", f"{count:.15g}|c"
                yield f"{name}_mean", f"{total / count:.6g}|g"
        elif metric.kind == COUNTER and metric.unit != "seconds":  # some daemons truncate counters to integers
            if name in _REPLICATED:
                self._sent.setdefault((name, *labels), value)  # or each restart would send the old counts again
            increase = self._increase((name, *labels), value)
            if increase:
                yield name, f"{increase:.15g}|c"
        else:
            yield name, f"{float(value):.15g}|g"

    def _labels(self, reading: Reading) -> tuple[str, str]:
        """Return the label values as (name suffix, tags); one of the two is empty."""
        labels = [(NODE, reading.node), *zip(reading.metric.labels, reading.labels, strict=True)]
        given = [(label, value) for label, value in labels if value]
        if not self._tags:
            return "".join(f".{_NOT_IN_NAMES.sub('_', value)}" for _, value in given), ""
        tags = ",".join(f"{label}:{_NOT_IN_TAGS.sub('_', value)}" for label, value in given)
        return "", f"|#{tags}" if tags else ""

    def _increase(self, key: tuple[str, ...], value: float) -> float:
        """Return a counter's increase since the last send, allowing for a reset when the node restarts."""
        last = self._sent.get(key, 0.0)
        self._sent[key] = value
        return value - last if value >= last else value


def _client_of(host: str, port: int) -> StatsClient:
    """Return a statsd client. Resolves the host here, because the client's lookup would block the event loop."""
    host.encode("idna")  # fail early: gevent would log a UnicodeError raised in its resolver thread
    family, _, _, _, address = socket.getaddrinfo(host, port, type=socket.SOCK_DGRAM)[0]
    client = StatsClient(address[0], port, maxudpsize=PACKET_BYTES, ipv6=family == socket.AF_INET6)
    client._sock.setblocking(False)  # the network may be slower than the event loop
    return client
