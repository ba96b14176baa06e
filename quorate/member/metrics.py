"""Publishes members' metrics in a `prometheus_client` registry of the host program."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from itertools import chain

from prometheus_client import CollectorRegistry
from prometheus_client.core import Metric as Family

from quorate.actors.client.deadline import Deadline
from quorate.actors.metrics.catalogue import METRICS
from quorate.actors.metrics.prometheus import families
from quorate.actors.metrics.registry import Reading
from quorate.actors.metrics.replicated import replicated_samples
from quorate.actors.runtime import background
from quorate.actors.runtime.loop import run
from quorate.raft.errors import QuorateError

from .sharing.process import Process

COLLECT_S = 2.0  # after this, a scrape goes ahead without the members' metrics
ASK_S = 1.5  # and after this, without those of a member whose owner does not answer

FindProcess = Callable[[], Process | None]  # returns this process's part in a member; a forked child attaches first


class _Collector:
    """All members that share a host registry: the Prometheus format allows each metric only once."""

    def __init__(self) -> None:
        self.members: list[FindProcess] = []

    def describe(self) -> list[Family]:
        """Keep the registry from calling `collect` while it holds its lock."""
        return []

    def collect(self) -> list[Family]:
        found = [find() for find in list(self.members)]
        readings = chain.from_iterable(_readings(process) for process in found if process is not None)
        try:
            return background.call(lambda: families(readings), COLLECT_S)
        except background.Late:
            return []


def _readings(process: Process) -> Iterator[Reading]:
    """Yield all metrics in the owner, and the replicated ones in the host's other processes."""
    if process.owner is not None:
        assert process.owner.runtime.metrics is not None
        yield from process.owner.runtime.metrics.registry.read()
    elif not process.settings.is_guest:
        with suppress(QuorateError):  # the member has been closed meanwhile
            (answer,) = run(process.core.status(Deadline(ASK_S), all_members=False))
            for name, value, labels in replicated_samples(answer.node or {}):
                yield Reading(METRICS[name], process.settings.name, value, labels)


def scrape(process: Process | None) -> str | None:
    """Return all metrics of a process's member as text, or None if its owner does not answer. A guest has none."""
    if process is None or process.settings.is_guest:
        return ""

    def read() -> str | None:
        if process.owner is not None:
            return process.owner.metrics()
        return run(process.attachment.scrape(ASK_S))

    try:
        return background.call(read, COLLECT_S)
    except background.Late:
        return None


# Only the background thread uses it. A forked child inherits it along with the registries.
_collectors: dict[CollectorRegistry, _Collector] = {}


@contextmanager
def published(registry: CollectorRegistry, member: FindProcess) -> Iterator[None]:
    """Publish a member's metrics in a registry until the block ends."""
    if registry not in _collectors:
        _collectors[registry] = _Collector()
        registry.register(_collectors[registry])
    members = _collectors[registry].members
    if member not in members:  # otherwise the parent of this process has published it
        members.append(member)
    try:
        yield
    finally:
        members.remove(member)
        if not members:
            registry.unregister(_collectors.pop(registry))
