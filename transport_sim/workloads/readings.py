"""Reads at one node: a read must see everything that was acknowledged before it began (L1, L2)."""

from __future__ import annotations

from collections.abc import Callable

from raft.driver.requests import LEASE
from raft.errors import OutcomeUnknown, ReadFailed
from transport_sim.world.checker_state import InvariantError
from transport_sim.world.host import Host


class Readings:
    """Sends reads and checks every answer.

    Args:
        acknowledged: returns the highest position of an acknowledged command.
        record: called with every answer.

    Attributes:
        answered: number of reads that succeeded.
    """

    def __init__(self, acknowledged: Callable[[], int], record: Callable[..., None]) -> None:
        self.answered = 0
        self._acknowledged = acknowledged
        self._record = record
        self._waiting: dict[int, tuple[Host, int]] = {}  # read number -> the host and its start count
        self._asked = 0

    @property
    def unanswered(self) -> str:
        """The id of a host that left a read unanswered without crashing, or "". A node must never drop a read."""
        for host, run in self._waiting.values():
            if host.actor is not None and host.starts == run:
                return host.id
        return ""

    def read(self, host: Host, consistency: str, done: Callable[[Exception | None, object], None]) -> bool:
        """Read from a host and pass the answer on; return False if the node is down."""
        seen = self._acknowledged()
        self._asked += 1
        number = self._asked
        answers: list[Exception | None] = []

        def reply(error: Exception | None, result: object) -> None:
            answers.append(error)
            if len(answers) > 1:
                raise InvariantError("L1", f"a read at {host.id} is answered twice: {error!r}, {result!r}")
            self._waiting.pop(number, None)
            self._record("read", host.id, consistency, error, result)
            if error is None:
                self.answered += 1
                assert isinstance(result, int)
                if result < seen:
                    raise InvariantError(
                        "L2" if consistency == LEASE else "L1",
                        f"a {consistency} read at {host.id} sees {result} commands, "
                        f"but {seen} were acknowledged before the read began",
                    )
            elif not isinstance(error, (ReadFailed, OutcomeUnknown)):
                raise InvariantError("L1", f"a read at {host.id} failed with {error!r}")
            done(error, result)

        asked = host.read(consistency, reply)
        if asked:
            self._waiting[number] = (host, host.starts)
        return asked
