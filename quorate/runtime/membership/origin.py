"""What membership knows of its own member: the running parts, and when its cluster was bootstrapped."""

from __future__ import annotations

import json
from collections.abc import Callable
from contextlib import suppress
from typing import TYPE_CHECKING, NamedTuple

from quorate.actors.log import logger
from quorate.actors.runtime.loop import Loop
from quorate.actors.storage.small_file import SmallFile
from quorate.actors.supervision.node import NodeActor
from quorate.actors.supervision.supervisor import Supervisor
from quorate.runtime.forwarding import Forwarding
from quorate.runtime.settings import Settings
from quorate.transport_zmq.wire.reports import UNKNOWN_AGE_MS

if TYPE_CHECKING:
    from quorate.runtime.bucket.port import Bucket

FLUSH_S = 1.0
FLUSH_POLL_S = 0.002
MAX_TIME_S = 1e12  # a stored time beyond this is damaged, and would not fit into a report


class Parts(NamedTuple):
    """The parts of a running member that its membership uses."""

    settings: Settings
    loop: Loop
    actor: NodeActor
    supervisor: Supervisor
    forwarding: Forwarding
    why_unreachable: Callable[[str], str]
    why_not_bootstrap: Callable[[], str] = lambda: ""
    bucket: Bucket | None = None


class Origin:
    """Records the age of this member's cluster, and whether the member has found that it was bootstrapped by accident.

    The log's timestamps cannot tell a cluster's age, because they do not count downtime. So this is stored in a file,
    as a JSON object. A directory from a restore, a recovery or an earlier release has none.

    Attributes:
        reason: why the cluster yields; empty if this member knows of no reason itself.
        holder: the initial member that holds another cluster's data, if that is the reason.
    """

    def __init__(self, parts: Parts, file: SmallFile, wall_s: Callable[[], float]) -> None:
        self._loop = parts.loop
        self._actor = parts.actor
        self._file = file
        self._wall_s = wall_s
        self._changed = parts.loop.event()  # set while the file is out of date
        self._is_saving = False
        self._known_s: float | None = None  # when it learned the cluster's id
        self._voted_s: float | None = None  # when it voted for the leader that drew that id
        self.reason = ""
        self.holder = ""
        self._vote_term = self._actor.vote_term
        with suppress(ValueError, RecursionError):  # a missing or damaged file leaves the age unknown
            self._load()
        if not self._actor.cluster:
            self._actor.signals.role.add(self._follow_bootstrap)
            self._changed.set()  # without the file, its next cluster could pass for an old one

    @property
    def known_ms(self) -> int:
        """A lower bound of the cluster's age, or `UNKNOWN_AGE_MS`."""
        if self._known_s is None:
            return UNKNOWN_AGE_MS
        return max(0, int(1000 * (self._wall_s() - self._known_s)))

    @property
    def age_s(self) -> float | None:
        """An upper bound of the cluster's age; None unless this member took part in its bootstrap."""
        if self._voted_s is None:
            return None
        age_s = self._wall_s() - self._voted_s
        return age_s if age_s >= 0 else None  # the clock may have been set back

    def set_reason(self, reason: str, holder: str = "") -> None:
        """Record why the cluster yields, or that it no longer does."""
        if (reason, holder) != (self.reason, self.holder):
            self.reason = reason
            self.holder = holder
            self._changed.set()

    async def save_or_wait(self, timeout_s: float) -> None:
        """Wait for a change, and store it."""
        has_changed = await self._loop.wait(self._changed, timeout_s)
        if not has_changed:
            return
        self._changed.clear()  # before the write, so that a change during it is stored too
        stored = {
            "cluster": self._actor.cluster,
            "known_s": self._known_s,
            "voted_s": self._voted_s,
            "reason": self.reason,
            "holder": self.holder,
        }
        self._is_saving = True
        try:
            await self._file.write(json.dumps(stored))
        except OSError as error:
            logger.warning(
                "cannot record the cluster's age in the data directory, so this member may not notice if the cluster "
                "was bootstrapped by accident: {}",
                error,
            )
        self._is_saving = False

    async def flush(self) -> None:
        """Wait until `save_or_wait` has stored the last change, unless the disk hangs."""
        until_s = self._loop.now_s() + FLUSH_S
        while (self._changed.is_set() or self._is_saving) and self._loop.now_s() < until_s:
            await self._loop.sleep(FLUSH_POLL_S)

    def _load(self) -> None:
        """Read the file, unless it describes another cluster than the node's."""
        match json.loads(self._file.read()):
            case {"cluster": self._actor.cluster, "known_s": float(known_s), "voted_s": float() | None} as stored:
                if abs(known_s) < MAX_TIME_S:
                    self._known_s = known_s
                self._voted_s = stored["voted_s"]
                self.reason = str(stored.get("reason", ""))
                self.holder = str(stored.get("holder", ""))
            case {"cluster": 0}:  # it crashed just after it had learned the id
                self._known_s = self._wall_s()
                self._changed.set()

    def _follow_bootstrap(self) -> None:
        """While the node has no cluster, note when it votes and when it learns the cluster's id.

        The bootstrap lies between those two times, so they bound the cluster's age.
        """
        actor = self._actor
        if actor.vote_term > self._vote_term:
            self._vote_term = actor.vote_term
            self._voted_s = self._wall_s()
        if actor.cluster:
            actor.signals.role.discard(self._follow_bootstrap)
            self._known_s = self._wall_s()
            if actor.bootstrap_term != self._vote_term:
                self._voted_s = None  # its vote was not for the first leader, so it bounds nothing
            self._changed.set()
