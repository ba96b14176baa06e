"""The connections of a simulated client to the nodes: requests and responses may be delayed or lost."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

from quorate.actors.client.deadline import Deadline
from quorate.actors.client.requester import Requester
from quorate.actors.client.stale_read import StaleRead
from quorate.actors.errors import NodeStopped
from quorate.actors.runtime.loop import PendingResult
from quorate.raft.driver.requests import STALE, Propose, Read
from quorate.raft.errors import OutcomeUnknown, ReadFailed
from quorate.raft.machines.kv import KeyValue
from quorate.raft.machines.session_commands import HEADER_BYTES, STORE_SESSION, StoreBytes, numbers_in
from quorate.raft.machines.session_table import ANSWERED, APPLIED, Reply
from quorate.transport_sim.cluster import Cluster
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.host import Host
from quorate.transport_sim.world.machine import Query
from quorate.transport_sim.world.rng import RandomSource

LATE = 0.03  # share of commands that arrive late, possibly after a retry was answered
MAX_DELAY_US = 3_000_000
LOST_ANSWER = 0.02
LATE_READ = 0.05  # share of read requests, and of responses, that arrive late
LOST_READ = 0.02
PAUSED_US = 10_000  # how often a paused client checks whether it may continue

Done = Callable[[Exception | None, Any], None]

decode_store = KeyValue().decode_result


async def read(
    requester: Requester,
    query: Any,
    consistency: str,
    deadline: Deadline,
    node: str | None = None,
    *,
    leader_last: bool = False,
) -> Any:
    """Query the machine under test, or with `StoreBytes` the store beside it. A stale read returns a `StaleRead`."""
    is_for_store = type(query) is StoreBytes
    answers = []

    def attempt(query: Any, consistency: str, reply: Done) -> Read:
        def answered(error: Exception | None, answer: Any) -> None:
            answers.append(answer)
            reply(error, answer)

        return Read(query, consistency, answered)

    request = partial(attempt, query if is_for_store else Query(query), consistency)
    answer = await requester.read(request, deadline, node, leader_last=leader_last)
    if not any(answer is each for each in answers):
        raise InvariantError("L1", f"a {consistency} read returns {answer!r}, the answer to another request")
    value, staleness_ms = answer if consistency == STALE else (answer, None)
    if is_for_store:
        value = decode_store(value)
    if consistency != STALE:
        return value
    return StaleRead(value, None if staleness_ms is None else staleness_ms / 1000)


class Links:
    """The transport of a `Requester`.

    It drops responses while the cluster's network is dropping messages, and delays requests while the network is
    reordering messages. Each such fault is a decision that shrinking can leave out.

    Args:
        harsh: inject these faults whatever the network does, and never time out a read, so that only the client's own
            deadline ends it.

    Attributes:
        members: the ids of the hosts, in the order in which this client tries them.
        paused: whether requests are held back.
        sent: the payloads of all commands that were sent in a session.
        retries: how often a command was resent after an attempt with an unknown outcome.
    """

    def __init__(self, cluster: Cluster, rng: RandomSource, *, harsh: bool = False) -> None:
        self.members = tuple(host.id for host in rng.shuffle(cluster.hosts))
        self.paused = False
        self.sent: set[bytes] = set()
        self.retries = 0
        self._cluster = cluster
        self._scheduler = cluster.scheduler
        self._rng = rng
        self._harsh = harsh
        self._reads = rng.fork("reads")
        self._timeout_us = rng.pick((300_000, 300_000, 1_000_000))
        self._in_doubt: dict[bytes, tuple[int, int]] = {}  # payload -> session and sequence number
        self._replies: dict[tuple[int, int], Reply] = {}
        self._lowest: dict[int, int] = {}  # session -> sequence number below which the client confirmed all replies

    def shuffle(self) -> None:
        """Change the order of `members`."""
        self.members = tuple(self._reads.shuffle(self.members))

    def submit(self, member: str, request: Callable[[Done], Propose | Read]) -> PendingResult:
        """Send a request to a node; the outcome is its answer or an error."""
        outcome = self._cluster.loop.future()
        host, message = self._cluster.host(member), request(outcome.answer)
        if not (self._read(host, message) if isinstance(message, Read) else self._send(host, message)):
            outcome.answer(NodeStopped(member), None)
        return outcome

    def send_to_leader(self, messages: Sequence[Propose]) -> bool:
        """The fast path of a `SessionClient`: send all commands to the known leader, or none and return False."""
        leader = self._cluster.leadership.leader()
        if leader is None or self.paused:
            return False
        return all(self._send(self._cluster.host(leader), message) for message in messages)

    def _send(self, host: Host, message: Propose) -> bool:
        if host.actor is None:
            return False
        data = message.data
        numbers = numbers_in(data) or numbers_in(data, STORE_SESSION)
        key = None if numbers is None else numbers[:2]
        if numbers is not None:
            session, _, lowest = numbers
            self._lowest[session] = max(lowest, self._lowest.get(session, 0))
            self.sent.add(payload := data[HEADER_BYTES:])
            self.retries += payload in self._in_doubt
            if self._in_doubt.get(payload, key) != key:
                raise InvariantError("C1", f"{payload!r} may have been applied, but is resent under another number")
        is_lost = self._loses(self._rng, LOST_ANSWER)
        is_over = False

        def replied(error: Exception | None, reply: Any) -> None:
            if key is not None and error is None:
                self._check(key, data, reply)
            if not is_lost:
                deliver(error, reply)

        def deliver(error: Exception | None, reply: Any) -> None:
            nonlocal is_over
            if is_over:
                return
            is_over = True
            # Results stay out of the digest, because the results of a user's machine may differ between processes.
            self._cluster.record(data, type(error).__name__, reply and reply.outcome)
            if key is not None and isinstance(error, OutcomeUnknown):
                self._in_doubt[data[HEADER_BYTES:]] = key
            message.reply(error, reply)

        # Messages in the mailbox of a node that crashes are never answered.
        silence = OutcomeUnknown(f"{host.id} did not answer in time")
        self._scheduler.after(self._timeout_us, deliver, silence, None)
        if delay_us := self._delay_us(self._rng, LATE):
            self._scheduler.after(delay_us, self._arrive, host.propose, data, replied)
        else:
            self._arrive(host.propose, data, replied)
        return True

    def _arrive(self, ask: Callable[..., bool], *request: object) -> None:
        if self.paused:
            self._scheduler.after(PAUSED_US, self._arrive, ask, *request)
        else:
            ask(*request)

    def _read(self, host: Host, message: Read) -> bool:
        if host.actor is None:
            return False
        request_us, answer_us = [self._delay_us(self._reads, LATE_READ) for _ in range(2)]
        is_lost = self._loses(self._reads, LOST_READ)
        is_over = False

        def answered(error: Exception | None, result: Any) -> None:
            self._cluster.record("read", host.id, message.consistency, type(error).__name__)
            if not is_lost:
                self._scheduler.after(answer_us, deliver, error, result)

        def deliver(error: Exception | None, result: Any) -> None:
            nonlocal is_over
            if not is_over:
                is_over = True
                message.reply(error, result)

        if not self._harsh:
            self._scheduler.after(self._timeout_us, deliver, ReadFailed(f"{host.id} did not answer in time"), None)
        self._scheduler.after(request_us, self._arrive, host.read, message.consistency, answered, message.query)
        return True

    def _loses(self, rng: RandomSource, probability: float) -> bool:
        may_lose = self._harsh or self._cluster.network.network_conditions.drop > 0
        return may_lose and rng.happens(probability) and rng.acts("lost-answer")

    def _delay_us(self, rng: RandomSource, probability: float) -> int:
        may_delay = self._harsh or self._cluster.network.network_conditions.reorder > 0
        if not (may_delay and rng.happens(probability)):
            return 0
        delay_us = rng.between(0, MAX_DELAY_US)  # drawn first, so that omitting this fault does not affect later ones
        return delay_us if rng.acts("client-delay") else 0

    def _check(self, key: tuple[int, int], data: bytes, reply: Reply) -> None:
        """Check that a command's retries get the same result, until the client confirms the reply (contract C1)."""
        session, sequence = key
        if reply.outcome == ANSWERED and sequence >= self._lowest[session]:
            raise InvariantError(
                "C1",
                f"{data[HEADER_BYTES:]!r} got the reply {reply!r} while its client waits for the result",
            )
        if reply.outcome == APPLIED:
            first = self._replies.setdefault(key, reply)
            if reply != first:
                raise InvariantError("C1", f"{data[HEADER_BYTES:]!r} got the reply {first!r}, and later {reply!r}")
