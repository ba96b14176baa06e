"""Checks that all replicas apply each command under the same version of their machine (contract M15)."""

from __future__ import annotations

from .checker_state import InvariantError


class MachineVersions:
    """The active version at each command, according to the first replica that applied it.

    A mismatch is an error only while `is_active` is true.
    """

    def __init__(self) -> None:
        self.is_active = True
        self._known: dict[int, tuple[int, str]] = {}  # by position: the version, and the replica

    def applied(self, owner: str, position: int, version: int) -> None:
        """Raise `InvariantError` if replicas disagree on this command's version, or the version went backwards."""
        if not self.is_active:
            return
        known, other = self._known.setdefault(position, (version, owner))
        if known != version:
            raise InvariantError(
                "M15",
                f"{owner} applies command {position} under state machine version {version}, "
                f"but {other} applied it under version {known}",
            )
        before, other = self._known.get(position - 1, (version, owner))
        if before > version:
            raise InvariantError(
                "M15",
                f"the state machine version went backwards: {owner} applies command {position} under version "
                f"{version}, but {other} applied the previous command under version {before}",
            )
