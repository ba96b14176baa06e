"""How far a member has got with joining or bootstrapping: in a file for its restart, and in words for its user."""

from __future__ import annotations

from quorate.actors.log import logger
from quorate.actors.storage.small_file import SmallFile

from .origin import Parts

RETRY_S = 0.05
GRACE_TIMEOUTS = 5  # election timeouts after which a member logs whom it waits for


class Progress:
    """The current step of one member.

    Attributes:
        problem: what its readiness check shows.
    """

    def __init__(self, parts: Parts, file: SmallFile) -> None:
        self.problem = ""
        self._actor = parts.actor
        self._name = parts.settings.name
        self._now_s = parts.loop.now_s
        self._timeout_s = parts.settings.election_timeout_ms / 1000
        self._file = file
        self._recorded = file.read()
        self._logged = ""  # the last obstacle that was logged
        self._began_s = self._now_s()
        self._noted = ("", 0.0)  # the last obstacle, and since when

    def has_recorded(self, step: str, *details: str) -> bool:
        return self._recorded == self._line(step, *details)

    async def record(self, step: str | None, *details: str) -> None:
        """Durably record a step, or with None that the member has joined."""
        line = "joined" if step is None else self._line(step, *details)
        await self._file.write(line)
        self._recorded = line

    def record_now(self, step: str) -> None:
        """Like `record`, but block the loop."""
        line = self._line(step)
        self._file.write_now(line)
        self._recorded = line

    def begin_step(self) -> None:
        self._began_s = self._now_s()

    @property
    def waited_s(self) -> float:
        return self._now_s() - self._began_s

    @property
    def retry_s(self) -> float:
        """A pause that grows with the wait, which may last for days."""
        return max(RETRY_S, min(self.waited_s / 10, self._timeout_s / 2))

    def note_obstacle(self, obstacle: str, grace_timeouts: float = GRACE_TIMEOUTS) -> None:
        """Show an obstacle in the readiness check at once, and in the log if it lasts."""
        self.problem = obstacle
        now_s = self._now_s()
        if obstacle != self._noted[0]:
            self._noted = obstacle, now_s
        if self.waited_s > grace_timeouts * self._timeout_s and now_s >= self._noted[1] + self._timeout_s / 2:
            self.warn(obstacle)

    def warn(self, obstacle: str) -> None:
        if obstacle != self._logged:
            self._logged = obstacle
            logger.warning("{} cannot join the cluster yet: {}", self._name, obstacle)

    def _line(self, step: str, *details: str) -> str:
        """Return the file's line for a step. It names the incarnation, so that another disk's record does not count."""
        return " ".join([step, f"{self._actor.incarnation:x}", *details])
