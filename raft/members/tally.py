"""The leader's count of what the replicas have reported for a comparison of their states (contract M16)."""

TYPE_CHECKING = False
if TYPE_CHECKING:
    from ..node import Node


class Tally:
    """The reports for the latest comparison. Only those of members that have a state count.

    Args:
        state: the `StateDigest` that lists the members which have diverged.

    Attributes:
        index: the log index of the comparison.
        reports: each sender's digest or table. The next comparison gets a new dict.
    """

    def __init__(self, node: "Node", state) -> None:
        self.index = 0
        self.reports: dict = {}  # type: ignore[type-arg]  # the comparison knows their type
        self._node = node
        self._state = state

    def add(self, member: str, index: int, report) -> bool:
        """Record a report; return False if a later comparison has outdated it."""
        if index < self.index:
            return False
        if index > self.index:
            self.index = index
            self.reports = {}
        self.reports[member] = report
        return True

    def replicas(self) -> "list[str]":
        """Return the members that have a state."""
        configuration = self._node.configuration
        return [one for one in configuration.members if one not in configuration.witnesses]

    def reported(self) -> "list[str]":
        """Return the replicas that have reported."""
        return [one for one in self.replicas() if one in self.reports]

    def majority(self):
        """Return what most replicas have reported; None if no report has a majority."""
        replicas = self.replicas()
        counted = [self.reports[one] for one in replicas if one in self.reports]
        for report in counted:
            if 2 * counted.count(report) > len(replicas):
                return report
        return None

    def blame(self, differing: "list[str]", cleared: "list[str]") -> None:
        """List these members as diverged. One that is listed already stays so until it is `cleared`."""
        unresolved = [one for one in self._state.diverged if one not in cleared]
        self._state.diverged = tuple([one for one in self.replicas() if one in differing or one in unresolved])
