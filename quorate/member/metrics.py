"""Publishes members' metrics in a `prometheus_client` registry of the host program."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from prometheus_client import CollectorRegistry
from prometheus_client.core import Metric as Family

from quorate.actors.metrics.prometheus import families
from quorate.actors.metrics.registry import Reading, Registry
from quorate.actors.runtime import background
from quorate.actors.runtime.forks import this_process
from quorate.runtime.member import MemberRuntime

COLLECT_S = 2.0  # after this, a scrape goes ahead without the members' metrics


class _Collector:
    """All members that share a host registry: the Prometheus format allows each metric only once."""

    def __init__(self) -> None:
        self.sources: list[Registry] = []
        self._process = this_process()

    def describe(self) -> list[Family]:
        """Keep the registry from calling `collect` while it holds its lock."""
        return []

    def collect(self) -> list[Family]:
        if self._process is not this_process():
            return []  # a forked child has inherited it, but not the members
        try:
            return background.call(lambda: families(self._readings()), COLLECT_S)
        except background.Late:
            return []

    def _readings(self) -> Iterator[Reading]:
        for source in list(self.sources):
            yield from source.read()


# By registry and process. Only the background thread uses it.
_collectors: dict[tuple[CollectorRegistry, object], _Collector] = {}


@contextmanager
def published(registry: CollectorRegistry, runtime: MemberRuntime) -> Iterator[None]:
    """Publish a member's metrics in a registry until the block ends."""
    assert runtime.metrics is not None
    key = (registry, this_process())
    source = runtime.metrics.registry
    collector = _collectors.get(key)
    if collector is None:
        collector = _Collector()
        _collectors[key] = collector
        registry.register(collector)
    collector.sources.append(source)
    try:
        yield
    finally:
        collector.sources.remove(source)
        if not collector.sources:
            del _collectors[key]
            registry.unregister(collector)
