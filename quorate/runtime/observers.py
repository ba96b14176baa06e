"""Hands a node's events to the parts that follow them."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

from quorate.actors.debugging.flight_recorder import FlightRecorder
from quorate.actors.ports import Observer
from quorate.raft.events.observer import ESSENTIAL, SnapshotFailed

from .event_history import EventHistory
from .event_log import EventLog

if TYPE_CHECKING:
    from quorate.actors.metrics.node import NodeMetrics
    from quorate.actors.tracing.member import MemberTracing


class Events:
    """The `Observer` of a node. The parts that are built around the node subscribe here before it starts.

    Attributes:
        level: the least that the node reports; see `Diagnostics.set_log_level` for more.
    """

    def __init__(self, outside: Observer | None) -> None:
        self.level = ESSENTIAL
        self._subscribers: list[Callable[[object], None]] = []
        if outside is not None and outside.level is not None:
            self.level = outside.level
            self.subscribe(outside.observe)

    def subscribe(self, subscriber: Callable[[object], None]) -> None:
        self._subscribers.append(subscriber)

    def observe(self, event: object) -> None:
        for subscriber in self._subscribers:
            subscriber(event)


class Records:
    """Records a node's events in the log, the live pages, the dump, the metrics and the traces.

    Attributes:
        recorder: keeps recent events for the dump.
    """

    def __init__(
        self, log: EventLog, history: EventHistory, metrics: NodeMetrics | None, tracing: MemberTracing | None
    ) -> None:
        self.log = log
        self.history = history
        self.recorder = FlightRecorder()
        self._metrics = metrics
        self._tracing = tracing

    @property
    def level(self) -> int:
        """The most detailed event level that any record needs."""
        # Metrics and tracing are left out: they never need more detail than the event history.
        return max(self.log.level, self.history.level, self.recorder.level)

    def observe(self, event: object) -> None:
        level = getattr(event, "level", ESSENTIAL)
        if level > self.level:
            return  # only an outside observer has asked for it
        if type(event) is SnapshotFailed:  # the error text may quote user data, so only the supervisor logs it
            event = SnapshotFailed(event.node, event.reason.partition(":")[0], event.retry_ms)
        self.recorder.observe(event)
        trace_id = ""
        if self._tracing is not None and level <= self._tracing.level:
            trace_id = self._tracing.trace_id(event)  # read first: the event may end the trace
            self._tracing.observe(event)
            trace_id = trace_id or self._tracing.trace_id(event)  # the event may have started a trace
        if level <= self.log.level:
            self.log.observe(event, trace_id)
        if level <= self.history.level:
            self.history.observe(event)
            if self._metrics is not None:
                self._metrics.observe(event)
