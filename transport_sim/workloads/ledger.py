"""The outcomes of a client's commands, which the end of a run compares with what the members applied."""

from __future__ import annotations

from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.machine import addressed


class Ledger:
    """The base of all simulated clients.

    Attributes:
        name: part of every command, which makes it unique.
        proposed: every command; each may be applied at most once.
        acknowledged: the commands that succeeded, each with its position among all applied commands.
        acknowledged_position: the highest of these positions.
        refused: the commands that certainly had no effect.
    """

    def __init__(self, name: str) -> None:
        self.name = name
        self.proposed: list[bytes] = []
        self.acknowledged: list[tuple[bytes, object]] = []
        self.acknowledged_position = 0
        self.refused: list[bytes] = []

    def new_command(self, payload: bytes | None = None, padding: int = 0) -> bytes:
        """Return a unique command. Only one with a payload reaches the machine under test."""
        name = f"{self.name}-{len(self.proposed) + 1}"
        self.proposed.append(name.encode() + b"." * padding if payload is None else addressed(name, payload))
        return self.proposed[-1]

    def _acknowledge(self, command: bytes, position: object) -> None:
        if not isinstance(position, int):
            raise InvariantError("S5", f"{command!r} got {position!r}, the result of another entry")
        self.acknowledged.append((command, position))
        self.acknowledged_position = max(self.acknowledged_position, position)
