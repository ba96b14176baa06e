"""Voters that stay away: the leader warns about them, and may remove those that have been replaced (contract M20)."""

from __future__ import annotations

from collections import deque

from actors.log import logger
from raft.changes import REMOVED, Change
from raft.driver.requests import ChangeMembership
from raft.quorum import majority

from .joining import Joining
from .origin import Parts

REPLACEMENT_S = 900  # a voter that joins can replace one that leaves within this time; after that, it was growth
MIN_VOTERS = 3
GRACE_TIMEOUTS = 5
REWARN_S = 600


class AbsentVoters:
    """Follows the number of voters on every member, since any may become the leader, and acts on the leader."""

    def __init__(self, parts: Parts, joining: Joining) -> None:
        self._parts, self._actor, self._settings = parts, parts.actor, parts.settings
        self._joining, self._now_s = joining, parts.loop.now_s
        self._sizes: deque[tuple[float, int]] = deque()  # since when the cluster has had how many voters
        self._size = 0
        self._warned: tuple[list[str], float] = ([], 0.0)

    def look(self) -> None:
        """Call this every election timeout."""
        absent_ms = self._actor.absent_voters()
        if self._settings.remove_absent_after_ms and self._actor.is_current:
            self._remove_replaced(absent_ms)
        grace_ms = GRACE_TIMEOUTS * self._settings.election_timeout_ms
        self._warn([id for id, ms in absent_ms.items() if ms >= grace_ms])

    def _remove_replaced(self, absent_ms: dict[str, int]) -> None:
        after_ms, voters = self._settings.remove_absent_after_ms, self._actor.committed[1].voters
        overdue = [id for id in voters if absent_ms.get(id, 0) >= after_ms]
        if len(voters) <= max(MIN_VOTERS, self._lasting_size(voters)) or not overdue:
            return
        if self._actor.configuration != self._actor.committed[1]:
            return  # a removal may be in flight
        member = max(overdue, key=absent_ms.__getitem__)

        def done(error: Exception | None, _: object) -> None:
            if error is None:
                logger.warning("removed {}, which had been replaced and absent for {:g} s", member, after_ms / 1000)

        self._parts.forwarding.connection(self._settings.name).ask(ChangeMembership([Change(member, REMOVED)], done))

    def _lasting_size(self, voters: tuple[str, ...]) -> int:
        """Record the number of voters, and return the cluster's size: only a change that has lasted alters that."""
        now_s, sizes = self._now_s(), self._sizes
        if not sizes:
            # An initial member with `join=True` is a learner for a moment, and replaces nobody.
            is_replacement = self._joining.is_newcomer and self._actor.was_outside
            self._size = len(self._actor.committed[1].members) - is_replacement
            sizes.append((now_s, self._size))
        if sizes[-1][1] != len(voters):
            sizes.append((now_s, len(voters)))
        while len(sizes) > 1 and sizes[1][0] < now_s - REPLACEMENT_S - self._settings.remove_absent_after_ms / 1000:
            sizes.popleft()
        recent = [size for _, size in sizes]
        self._size = max(min(recent), min(self._size, max(recent)))
        return self._size

    def _warn(self, absent: list[str]) -> None:
        voters, now_s = len(self._actor.configuration.voters), self._now_s()
        present = voters - len(absent)
        if not absent or present > majority(voters) or self._actor.yield_reason:  # which has its own remedies
            self._warned = ([], 0.0)
        elif absent != self._warned[0] or now_s >= self._warned[1] + REWARN_S:
            self._warned = (absent, now_s)
            command = "member.cluster.remove_member" if self._settings.is_embedded else "`quorate member remove`"
            remedy = f"remove it with {command}"
            if present < MIN_VOTERS:
                then = "it is removed" if self._settings.remove_absent_after_ms else remedy
                remedy = f"start a replacement with QUORATE_JOIN=auto, and then {then}"
            logger.warning(
                "{} of {} voters are present, so one more failure stops the cluster. Start {} again; for each that is "
                "gone for good, {}",
                present,
                voters,
                ", ".join(absent),
                remedy,
            )
