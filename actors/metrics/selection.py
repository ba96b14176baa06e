"""Selects the metrics sent to statsd, because some backends charge per metric."""

from __future__ import annotations

import difflib
from fnmatch import fnmatchcase

from quorate.raft.errors import UsageError

from .catalogue import HISTOGRAM, METRICS

STATSD_NAMES = tuple(
    name
    for metric in METRICS.values()
    for name in ((f"{metric.name}_count", f"{metric.name}_mean") if metric.kind == HISTOGRAM else (metric.name,))
)


class UnknownMetric(UsageError):
    """A name or pattern does not match any metric.

    Attributes:
        bound: describes a valid value; completes the phrase "must be".
    """

    def __init__(self, unknown: str) -> None:
        nearest = difflib.get_close_matches(unknown, STATSD_NAMES, n=1, cutoff=0.5)
        hint = f"did you mean {nearest[0]!r}?" if nearest else "docs/metrics.md lists them"
        self.bound = f"a list of metrics, such as raft_term,disk_*, but there is no {unknown!r}; {hint}"
        super().__init__(self.bound)


def selected(text: str) -> frozenset[str]:
    """Return the statsd metric names, without the `quorate.` prefix, that match a list such as `raft_term,disk_*`.

    Raises:
        UnknownMetric: an item matches nothing.
    """
    found: set[str] = set()
    for pattern in (part.strip() for part in text.split(",")):
        matches = [name for name in STATSD_NAMES if fnmatchcase(name, pattern)]
        if not matches:
            raise UnknownMetric(pattern)
        found.update(matches)
    return frozenset(found)
