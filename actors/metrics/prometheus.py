"""The Prometheus text format."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from prometheus_client import generate_latest
from prometheus_client.core import Metric as Family

from .catalogue import NODE, PREFIX
from .pacing import paced
from .registry import Histogram, Reading, Registry


class _Families:
    """Adapts a `Registry` to the collector interface of `prometheus_client`."""

    def __init__(self, registry: Registry) -> None:
        self._registry = registry

    def collect(self) -> Iterator[Family]:
        return paced(families(self._registry.read()), lambda family: len(family.samples))


def families(readings: Iterable[Reading]) -> list[Family]:
    """Return the samples grouped by metric, as the Prometheus format requires."""
    found: dict[str, Family] = {}
    for reading in readings:
        name, kind, meaning, *_ = reading.metric
        if name not in found:
            found[name] = Family(PREFIX + name.removesuffix("_total"), meaning, kind)
        _add(found[name], reading)
    return list(found.values())


def exposition(registry: Registry) -> str:
    """Return the current value of every metric in Prometheus text format."""
    return generate_latest(_Families(registry)).decode()


def _add(family: Family, reading: Reading) -> None:
    metric, node, value, values = reading
    name = PREFIX + metric.name
    labels = {NODE: node, **dict(zip(metric.labels, values, strict=True))}
    if not isinstance(value, Histogram):
        family.add_sample(name, labels, float(value))
        return
    counts = value.cumulative()
    for bound, count in zip((*metric.buckets, "+Inf"), counts, strict=True):
        family.add_sample(f"{name}_bucket", {**labels, "le": str(bound)}, count)
    family.add_sample(f"{name}_count", labels, counts[-1])
    family.add_sample(f"{name}_sum", labels, value.sum)
