"""Disk space accounting: the log accepts a command only if space is reserved for it (contract D2).

The storage reserves space in advance and reports the amount. Entries count against the reservation as soon as they
enter the log, long before they are written. Only commands are refused: no-ops and configuration entries are small and
keep the cluster running, so the storage sets space aside for them.
"""

from . import const
from .entries import COMMAND
from .errors import NoSpace, Overloaded

TYPE_CHECKING = False
if TYPE_CHECKING:
    from .entries import Entry
    from .errors import ProposalRefused
    from .node import Node

_UNLIMITED = const(1 << 62)


class DiskSpace:
    """Tracks the disk space available to one node.

    Attributes:
        limit_bytes: the total size of entries that the storage can accept, counted from node startup; None until the
            storage reports a limit, which unlimited storage never does.
        is_full: whether the disk is full, so that the limit will not rise soon.
    """

    __slots__ = ("_node", "is_full", "limit_bytes")

    def __init__(self, node: "Node") -> None:
        self._node = node
        self.limit_bytes: "int | None" = None
        self.is_full = False

    def note(self, limit_bytes: int, is_full: bool) -> None:
        """Record the storage's latest space limit. The limit is a guarantee, so it never decreases."""
        if self.limit_bytes is None or limit_bytes > self.limit_bytes:
            self.limit_bytes = limit_bytes
        if is_full != self.is_full:
            self.is_full = is_full
            self._node.tracer.space_changed(is_full)

    @property
    def free_bytes(self) -> int:
        """How many more bytes of entries the storage can accept."""
        return _UNLIMITED if self.limit_bytes is None else max(self.limit_bytes - self._node.log.taken_bytes, 0)

    def problem(self, size_bytes: int) -> "ProposalRefused":
        """Return the error for a command that does not fit: `NoSpace` if the disk is full, else `Overloaded`."""
        left = self.free_bytes
        if self.is_full:
            return NoSpace(size_bytes, left)
        pending = self._node.log.pending_bytes
        return Overloaded(pending, pending + left)

    def fitting(self, entries: "tuple[Entry, ...]") -> "tuple[Entry, ...]":
        """Return the prefix of the leader's entries that fits on this node's disk.

        Entries already in the log need no space.
        """
        if self.limit_bytes is None or sum([entry.size_bytes for entry in entries]) <= self.free_bytes:
            return entries
        log = self._node.log
        left = self.limit_bytes - log.taken_bytes
        is_new = False
        for position in range(len(entries)):
            entry = entries[position]
            is_new = is_new or not log.covers(entry)
            if is_new:
                left -= entry.size_bytes
                if left < 0 and entry.kind == COMMAND:
                    return entries[:position]
        return entries
