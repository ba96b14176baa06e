"""Notices that a process's member is no longer in the cluster that the process has used."""

from __future__ import annotations

from collections.abc import Callable, Sequence

OTHER_CLUSTER = (
    "its data was lost when it moved between processes, and it now belongs to another cluster; restart this process"
)


class FollowedCluster:
    """The cluster to which a process's session, leases, indexes and copy belong.

    Args:
        on_replaced: called when a command has put another cluster in its place. The process follows that one next.
        on_other: called with the reason to fail, when the member is in another cluster without such a command.
    """

    def __init__(self, on_replaced: Callable[[], object], on_other: Callable[[str], object]) -> None:
        self._on_replaced = on_replaced
        self._on_other = on_other
        self._id = 0  # until the member has reported one

    def check(self, cluster: int, replaces: Sequence[int]) -> None:
        """Take the id of the member's cluster, or 0, and the ids of those that it replaces."""
        if self._id in replaces and cluster != self._id:
            self._id = 0
            self._on_replaced()
        if not self._id:
            self._id = cluster
        if cluster not in (0, self._id):
            self._on_other(OTHER_CLUSTER)
