"""Which edition should run the member, as far as one process knows (contract H11)."""

from __future__ import annotations

from .protocol import Edition


class Editions:
    """A process's own edition, and what it has seen of the others'.

    Attributes:
        own: the edition of this process.
        current: that of the last owner, or of the successor to which it was handing over.
        newest: the latest that has ever been `current`.
    """

    def __init__(self, own: Edition) -> None:
        self.own = own
        self.current = own
        self.newest = own
        self._another_worked_last = False

    @property
    def is_superseded(self) -> bool:
        """Whether the member was last meant to run with a later edition than this process's."""
        return self.current.supersedes(self.own)

    @property
    def was_superseded(self) -> bool:
        """Whether that has ever been so. It stays true after the member has fallen back to this process's edition."""
        return self.newest.supersedes(self.own)

    @property
    def is_outdated(self) -> bool:
        """Whether a process with another edition may be able to run a member that fails in this one.

        A rollback renews the edition of the old processes, so that nothing supersedes it. If the rollback is refused,
        they are outdated all the same: the last owner that worked had another edition.
        """
        return self._another_worked_last or self.was_superseded

    def note_owner(self, running: Edition, successor: Edition | None) -> None:
        """Record the edition of an owner, and that of the process to which it is handing over, if any."""
        self.current = successor or running
        self.newest = max(self.newest, self.current)
        # A later start of the same edition counts for every process that has it.
        self.own = self.own.renewed_by(running).renewed_by(self.current)

    def note_launch(self) -> None:
        """Record that this process has become the owner."""
        self.current = self.own

    def note_working(self, running: Edition) -> None:
        """Record that an owner with this edition has replayed the log."""
        self._another_worked_last = not running.matches(self.own)
