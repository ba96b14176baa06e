"""Decides which edition (code and settings) should run the member, as far as one process knows (contract H11).

There is one rule: the current edition stays in force while the roster has a process that *holds* it, which is roughly
any worker with that edition; see `_holders_of`.

Once none does, several processes may be allowed to take over. The rest of this module only puts them in order: the less
suitable ones wait for `HEAD_START_S`. So if the most suitable one is paused, it delays the others by only a second.
"""

from __future__ import annotations

import math
from collections.abc import Callable

from .protocol import Edition, Presence, Role, Roster

HEAD_START_S = 1.0


class Editions:
    """A process's own edition, and what it has seen of the others'.

    Attributes:
        own: the edition of this process.
        holders: the pids of the processes that kept another edition in force, when this one last looked.
        was_replaced: whether another edition has ever taken the member from this one.
        is_stopping: whether this process has been told to stop, and so leaves the member to any other.
    """

    def __init__(self, own: Edition, roster: Roster, now_s: Callable[[], float]) -> None:
        self.own = own
        self.holders: list[int] = []
        self.was_replaced = False
        self.is_stopping = False
        self._roster = roster
        self._now_s = now_s
        self._current: Edition | None = None  # that of the last owner that it has seen, or of its successor
        self._is_handed_over = False  # whether that is a successor's
        self._another_worked_last = False
        self._free_since_s = math.inf

    @property
    def is_outdated(self) -> bool:
        """Whether a process with another edition may be able to run a member that fails in this one."""
        return self._another_worked_last or self.was_replaced

    def role(self) -> Role:
        """Return how this process should be entered in the roster."""
        return Role.STOPPING if self.is_stopping else self._roster.role()

    def is_later_than_owner(self) -> bool:
        """Whether this process has started after the owner. A forked child has the start of its parent."""
        last = self._roster.last_owner()
        return last is None or self.own.since_ms >= last.edition.since_ms

    def note_owner(self, running: Edition, successor: Edition | None = None) -> None:
        """Record the edition of an owner, and that of the process to which it is handing over, if any."""
        was_current = self._current is not None and self._current.matches(self.own)
        self._current = successor or running
        self._is_handed_over = successor is not None
        if self._current.matches(self.own):
            self.holders = []
        elif was_current:
            self.was_replaced = True

    def note_working(self, running: Edition) -> None:
        """Record that an owner with this edition has replayed the log."""
        self._another_worked_last = not running.matches(self.own)

    def restart_wait(self) -> None:
        """Begin any head start again, since an owner has come or gone."""
        self._free_since_s = math.inf

    def may_lock(self) -> bool:
        """Whether to compete for a member that may have no owner."""
        last = self._roster.last_owner()
        gives_way = False
        self.holders = []
        if last is not None and not last.edition.matches(self.own):
            present = self._roster.present()
            self.holders = self._holders_of(last.edition, present)
            gives_way = self.was_replaced or self._has_rival(last.edition, present)
        if self._current is not None and self._is_handed_over:
            gives_way = not self._current.matches(self.own)
        if self.is_stopping:
            gives_way = any(each.role is not Role.STOPPING for each in self._roster.present())
        return self._has_turn(gives_way=gives_way)

    def may_lock_as_guest(self) -> bool:
        """Whether a guest is alone. If it has had an owner, that one may only be restarting."""
        return not self._roster.present() and self._has_turn(gives_way=self._current is not None)

    def may_claim(self, running: Edition, role: Role) -> bool:
        """Whether to ask an owner with another edition for the member."""
        present = self._roster.present()
        self.holders = self._holders_of(running, present)
        if role is Role.STOPPING:
            return False
        if role is Role.MASTER and not self._holders_of(self.own, present):
            self.restart_wait()
            return False  # two masters without workers would pass the member back and forth
        return self._has_turn(gives_way=self._has_rival(running, present))

    @property
    def is_next(self) -> bool:
        """Whether this process may take over, or will as soon as the head start of the others has passed."""
        return self._free_since_s < math.inf

    def _has_turn(self, *, gives_way: bool) -> bool:
        if self.holders:
            self.restart_wait()
            return False
        now_s = self._now_s()
        self._free_since_s = min(self._free_since_s, now_s)
        return not gives_way or now_s > self._free_since_s + HEAD_START_S

    def _holders_of(self, edition: Edition, present: list[Presence]) -> list[int]:
        reloader_pid = self._roster.reloader_pid()
        pids = set()
        for each in present:
            # A process that a reloader's child spawns inherits its environment, and so mistakes that child for a
            # reloader. The role tells them apart.
            is_reloader = each.pid == reloader_pid and each.role is not Role.RELOADED
            # If this process has new code, any process with the old code holds the edition, even with other settings:
            # rotating a secret changes those.
            is_old = each.edition.matches(edition) or each.edition.code == edition.code != self.own.code
            if is_old and each.role is not Role.MASTER and each.role is not Role.STOPPING and not is_reloader:
                pids.add(each.pid)
        return sorted(pids)

    def _has_rival(self, old: Edition, present: list[Presence]) -> bool:
        """Whether a master may be about to replace a worker of the old edition, or a third edition is the latest."""
        if any(each.role is Role.MASTER and each.edition.matches(old) for each in present):
            return True
        present = [each for each in present if each.role is not Role.STOPPING]
        waiting = [each.edition for each in present if not each.edition.matches(old)]
        return not max([self.own, *waiting]).matches(self.own)
