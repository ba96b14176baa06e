"""Clients without a session: they propose each command once and record the answers."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from raft.errors import NotLeader, ProposalRefused
from raft.machines.session_commands import plain
from raft.machines.session_table import APPLIED, Reply
from transport_sim.world.checker_state import InvariantError
from transport_sim.world.host import Host
from transport_sim.world.repeated import Repeated
from transport_sim.world.rng import RandomSource
from transport_sim.world.scheduler import Scheduler


class Client(Repeated):
    """Proposes commands to the node that it considers the leader, without retries.

    Args:
        name: part of every command, which makes it unique.
        mean_pause_us: typical time between two commands.
        record: called with every answer.

    Attributes:
        paused: see `Repeated`.
        acknowledged: the commands that succeeded, each with its result.
        acknowledged_position: the highest of these results.
        refused: the commands that certainly did not enter the log.
    """

    def __init__(
        self,
        name: str,
        scheduler: Scheduler,
        rng: RandomSource,
        hosts: Sequence[Host],
        mean_pause_us: int,
        record: Callable[..., None],
    ) -> None:
        super().__init__(scheduler, rng, mean_pause_us)
        self.name = name
        self.acknowledged: list[tuple[bytes, object]] = []
        self.acknowledged_position = 0
        self.refused: list[bytes] = []
        self._hosts = hosts
        self._record = record
        self._padding = rng.pick((0, 0, 50, 400))
        self._target = rng.pick(hosts)
        self._proposed = 0
        self._is_fixed = False  # whether it always uses the same host
        self._again()

    def aim_at(self, host: Host) -> None:
        """Propose only to this host, whether or not it is the leader."""
        self._target = host
        self._is_fixed = True

    def _act(self) -> None:
        for _ in range(self._rng.pick((1, 1, 1, 8))):
            self._proposed += 1
            padding = b"." * self._rng.between(0, self._padding)
            command = f"{self.name}-{self._proposed}".encode() + padding
            if not self._rng.acts("command"):
                continue
            if not self._target.propose(plain(command), self._reply_to(command)) and not self._is_fixed:
                self._target = self._rng.pick(self._hosts)

    def _reply_to(self, command: bytes) -> Callable[[Exception | None, object], None]:
        answers = []

        def reply(error: Exception | None, result: object) -> None:
            answers.append(error)
            if len(answers) > 1:
                raise InvariantError("C2", f"{command!r} is answered twice: {error!r}, {result!r}")
            self._record(command, error, result)
            if error is None:
                if not isinstance(result, Reply) or result.outcome != APPLIED:
                    raise InvariantError("S5", f"{command!r} got {result!r}, the result of another entry")
                self.acknowledged.append((command, result.value))
                if isinstance(result.value, int):
                    self.acknowledged_position = max(self.acknowledged_position, result.value)
            elif isinstance(error, ProposalRefused):
                self.refused.append(command)
                self._follow(error)
            # After an unknown outcome, the command may or may not have been applied.

        return reply

    def _follow(self, refusal: ProposalRefused) -> None:
        if self._is_fixed:
            return
        hinted = refusal.leader if isinstance(refusal, NotLeader) else None
        for host in self._hosts:
            if host.id == hinted:
                self._target = host
                return
        self._target = self._rng.pick(self._hosts)
