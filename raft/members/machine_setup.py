"""How a leader gives the state machine of a new cluster its defaults, which upgraded clusters must not get."""

from ..entries import COMMAND
from ..errors import ProposalRefused

TYPE_CHECKING = False
if TYPE_CHECKING:
    from ..node import Node


def when_to_retry(node: "Node", now: int) -> int:
    """Return when to repeat a refused proposal that must come before all others.

    Other entries follow as soon as a transfer of the leadership times out, so the retry must be in that very batch.
    """
    return now + node.config.heartbeat_interval_ms if node.transfer is None else node.transfer.deadline


class MachineSetup:
    """Proposes the state machine's setup commands while this node leads, each at most once per term.

    Args:
        setup: given the feature level and whether the log has no command yet, returns the command that is due, or None.
    """

    def __init__(self, node: "Node", setup) -> None:
        self._node = node
        self._setup = setup
        self._term = 0
        self._is_first = False  # whether the log has no command, as of this term
        self._proposed: "bytes | None" = None  # the last command proposed in this term
        self._retry_ms = 0
        self._done = (0, 0)  # the term and the feature level at which nothing was left to set up

    def deadline(self, now: int) -> "int | None":
        """Return when to propose a command; None if none is due or this node is not the leader."""
        node = self._node
        if node.leading is None or self._done == (node.term, node.features.level):
            return None
        return None if self._command() is None else max(now, self._retry_ms)

    def settle(self, now: int) -> None:
        """Propose the command that is due."""
        command = self._command()
        if command is None or now < self._retry_ms:
            return
        try:
            self._node.propose(command, now)
        except ProposalRefused:
            node = self._node
            self._retry_ms = when_to_retry(node, now) if self._is_first else now + node.config.heartbeat_interval_ms
        else:
            self._proposed = command

    def _command(self) -> "bytes | None":
        node = self._node
        if node.leading is None or node.snapshots.restoring is not None:
            return None
        if self._term != node.term:
            self._term, self._is_first, self._proposed = node.term, True, None
        self._is_first = self._is_first and self._has_no_commands()
        command: "bytes | None" = self._setup(node.features.level, self._is_first)
        if command is None and node.log.applied_index == node.log.last_index:
            self._done = (node.term, node.features.level)
        return None if command == self._proposed else command

    def _has_no_commands(self) -> bool:
        log = self._node.log
        return log.base_index == 0 and all(log.entry(index).kind != COMMAND for index in range(1, log.last_index + 1))
