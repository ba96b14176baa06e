"""The connections of a simulated client to the nodes: requests and answers may be delayed or lost."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

from actors.errors import NodeStopped
from actors.runtime.loop import Outcome
from raft.driver.requests import Propose, Read
from raft.errors import OutcomeUnknown
from raft.machines.session_commands import HEADER_BYTES, numbers_in
from raft.machines.session_table import APPLIED, Reply
from transport_sim.world.checker_state import InvariantError
from transport_sim.world.host import Host
from transport_sim.world.loop import SimLoop
from transport_sim.world.rng import RandomSource
from transport_sim.world.scheduler import Scheduler

LATE = 0.03  # share of the commands that arrive late, possibly after a retry was answered
LATEST_US = 3_000_000
LOST_ANSWER = 0.02
LATE_READ = 0.05  # share of the reads that arrive late, and of the answers that do
LOST_READ = 0.02
PAUSED_US = 10_000  # interval at which a paused client is checked

Answered = Callable[[Exception | None, Any], None]


class Links:
    """The transport of an `actors.client.Client`.

    Args:
        scheduler: virtual time.
        loop: the event loop of the client.
        rng: source of the random decisions.
        hosts: all hosts.
        record: called with every answer.

    Attributes:
        members: the ids of the hosts, in the order in which this client knows them.
        paused: whether nothing is sent for a while.
        sent: all commands that were sent in a session, without their numbers.
        retries: how often a command was sent again while an earlier attempt had an unknown outcome.
    """

    def __init__(
        self, scheduler: Scheduler, loop: SimLoop, rng: RandomSource, hosts: Sequence[Host], record: Callable[..., None]
    ) -> None:
        self.members = tuple(host.id for host in rng.shuffle(hosts))
        self.paused = False
        self.sent: set[bytes] = set()
        self.retries = 0
        self._scheduler = scheduler
        self._loop = loop
        self._rng = rng
        self._hosts = {host.id: host for host in hosts}
        self._record = record
        self._reads = rng.fork("reads")
        self._patience_us = rng.pick((300_000, 300_000, 1_000_000))
        self._in_doubt: set[tuple[int, int]] = set()  # session and sequence number
        self._replies: dict[tuple[int, int], Reply] = {}

    def submit(self, member: str, request: Callable[[Answered], Propose | Read]) -> Outcome:
        """Send a request to a node; the outcome is its answer or an error."""
        outcome = self._loop.future()
        host, message = self._hosts[member], request(outcome.answer)
        if not (self._read(host, message) if isinstance(message, Read) else self._send(host, message)):
            outcome.answer(NodeStopped(member), None)
        return outcome

    def start(self, member: str | None, message: Propose) -> bool:
        """Send a command to a node; return False if that is not possible now."""
        return member is not None and not self.paused and self._send(self._hosts[member], message)

    def feature_level(self, member: str) -> int:
        """Return the feature level that a node reports."""
        return self._hosts[member].feature_level

    def _send(self, host: Host, message: Propose) -> bool:
        if host.actor is None:
            return False
        data = message.data
        numbers = numbers_in(data)
        key = None if numbers is None else numbers[:2]
        if key is not None:
            self.sent.add(data[HEADER_BYTES:])
            if key in self._in_doubt:
                self.retries += 1
        is_lost = self._rng.happens(LOST_ANSWER)
        is_over = False

        def replied(error: Exception | None, reply: Any) -> None:
            if key is not None and error is None:
                self._compare(key, data, reply)
            if not is_lost:
                told(error, reply)

        def told(error: Exception | None, reply: Any) -> None:
            nonlocal is_over
            if is_over:
                return
            is_over = True
            self._record(data, error, reply)
            if key is not None and isinstance(error, OutcomeUnknown):
                self._in_doubt.add(key)
            message.reply(error, reply)

        # Messages in the mailbox of a node that crashes are never answered.
        silence = OutcomeUnknown(f"{host.id} has not answered in time")
        self._scheduler.after(self._patience_us, told, silence, None)
        if self._rng.happens(LATE):
            self._scheduler.after(self._rng.between(0, LATEST_US), self._arrive, host, data, replied)
        else:
            self._arrive(host, data, replied)
        return True

    def _arrive(self, host: Host, data: bytes, replied: Answered) -> None:
        if self.paused:
            self._scheduler.after(PAUSED_US, self._arrive, host, data, replied)
        else:
            host.propose(data, replied)

    def _read(self, host: Host, message: Read) -> bool:
        """Send a read to a node. It may get lost without an error, so the client needs a timeout."""
        if host.actor is None:
            return False
        rng = self._reads
        late_us, later_us = [rng.between(0, LATEST_US) if rng.happens(LATE_READ) else 0 for _ in range(2)]
        is_lost = rng.happens(LOST_READ)

        def answered(error: Exception | None, result: Any) -> None:
            self._record("read", host.id, message.consistency, error, result)
            if not is_lost:
                self._scheduler.after(later_us, message.reply, error, result)

        self._scheduler.after(late_us, self._arrive_to_read, host, message, answered)
        return True

    def _arrive_to_read(self, host: Host, message: Read, answered: Answered) -> None:
        if self.paused:
            self._scheduler.after(PAUSED_US, self._arrive_to_read, host, message, answered)
        else:
            host.read(message.consistency, answered, message.query)

    def _compare(self, key: tuple[int, int], data: bytes, reply: Reply) -> None:
        """Compare every answer to a command with the first one (contract C1)."""
        if reply.outcome == APPLIED:
            first = self._replies.setdefault(key, reply)
            if reply != first:
                raise InvariantError("C1", f"{data[HEADER_BYTES:]!r} got the reply {first!r}, and later {reply!r}")
