"""Whether the member works for a process, and so whether that process may run it (contract H10, H11).

This outlasts the states in `process.py`: a process that has failed as the owner must not take over again, however often
it attaches in the meantime.

    Starting ---> Working ---> Failed <---> Recovering
                     ^------------'-------------'

A process that fails while it is `Starting` ends. So does any other, unless its edition is outdated.
"""

from __future__ import annotations

from dataclasses import dataclass


class Health:
    """Base of the four kinds of health. They are immutable, so any thread may read them.

    Attributes:
        has_started: whether the process has run the member, or attached without having to take it over.
        may_own: whether it may take the member over.
    """

    has_started = True
    may_own = True

    def after_report(self, *, is_own_edition_ready: bool) -> Health:
        """Return the health of a process that stays attached to an owner, which has reported no failure."""
        return Working()


class Starting(Health):
    """The process has neither run the member yet, nor found an owner that it can stay attached to."""

    has_started = False


class Working(Health):
    """The process uses the member, and takes it over when the owner is gone."""


class Recovering(Health):
    """The process has failed, and now uses a member that another process runs. Its own launch would fail again."""

    may_own = False

    def after_report(self, *, is_own_edition_ready: bool) -> Health:
        return Working() if is_own_edition_ready else Recovering()


@dataclass(frozen=True)
class Failed(Health):
    """The member has failed with this process's edition, or has refused it. Calls raise `MemberFailed`."""

    reason: str
    cause: BaseException | None
    has_started: bool

    may_own = False

    def after_report(self, *, is_own_edition_ready: bool) -> Health:
        return Working() if is_own_edition_ready else Recovering()
