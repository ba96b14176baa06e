"""One member on a board: the node's actor and its user API.

Every board accepts commands; followers forward them to the leader. Lost requests are retried, and the leader
deduplicates them by request number. If the leader changes before it responds, the command raises `OutcomeUnknown`.
"""

import asyncio

from raft import const, errors
from raft.driver.actor import RaftActor, Tick
from raft.driver.requests import LINEARIZABLE, ChangeMembership, Propose, Read, TransferLeadership
from raft.errors import EntryTooLarge, NotLeader, OutcomeUnknown
from raft.members.witness import WitnessMachine
from raft.node import Node

from .actor import Actor, Future
from .map import delete, put
from .requests import Request, Response

_REPEAT_MS = const(300)  # retry interval for unanswered requests
_GRACE_TIMEOUTS = const(8)  # election timeouts until a command fails for lack of a leader
NUMBERS = 1 << 32  # size of the request number range, which is drawn again on each start

_UNKNOWN = const(1)  # `Response.result` on error: the command may have taken effect
_REFUSED = const(2)  # the command had no effect
_ELSEWHERE = const(3)  # the command had no effect, because another member is the leader


class Refused(Exception):
    """The command was rejected and had no effect."""


class Board(Actor):
    """A cluster member that runs on a microcontroller board.

    Args:
        configuration: the initial members; None to join an existing cluster.
        make_storage: returns a `raft.driver.ports.Storage`, given the function that posts to the mailbox.
        machine: the state machine; None for a witness.
        now_ms: a monotonic clock.
        random: like `os.urandom`.

    Attributes:
        node: the `raft.node.Node`.
        failure: the exception that stopped this member, or None.
    """

    level = None  # disables event reporting

    def __init__(self, id, configuration, config, make_storage, transport, machine, now_ms, random) -> None:
        super().__init__()
        drawn = random(8)
        storage = make_storage(self.report)
        self.now_ms = now_ms
        self.node = Node(id, configuration, config, storage.load(), int.from_bytes(drawn[:4], "big") >> 2, now_ms())
        self.failure: "BaseException | None" = None
        applies = WitnessMachine() if machine is None else machine
        self._raft = RaftActor(self.node, self, self, transport, storage, applies, self)
        self._transport = transport
        self._storage = storage
        self._started_ms = now_ms()
        self._deadline_ms = self._rings_ms = 0
        self._alarm: "asyncio.Task[None] | None" = None  # sleeps until `_rings_ms`
        self._number = int.from_bytes(drawn[4:], "big") * NUMBERS
        self._turn_to_ask = asyncio.Lock()
        self._answer = Future()  # future for the latest command
        self._sent = 0  # how many times that command has been sent
        self._served: "dict[str, int]" = {}  # by member: the number of its last command
        self._answers: "dict[str, Response]" = {}  # by member: the response to that command, once known

    # User API

    async def put(self, key: str, value: str) -> None:
        """Store a value under a key.

        Raises:
            Refused: the value was not stored.
            OutcomeUnknown: the value may have been stored, or may be stored later.
        """
        refusal = await self.propose(put(key, value))
        if refusal:
            raise Refused(refusal)

    async def delete(self, key: str) -> None:
        """Delete a key. Raises the same errors as `put`."""
        await self.propose(delete(key))

    async def get(self, key: "str | None" = None):
        """Return a key's value, None if it is absent, or all keys if none is given. The read is linearizable.

        Raises:
            ReadFailed: no majority responded; retry.
        """
        return await self.request(Read, key, LINEARIZABLE)

    async def add(self, member: str, incarnation: str) -> None:
        """Add a board that was started with `"join": true`. Call this on the leader.

        The leader's peer list must include the new board.

        Args:
            incarnation: from the new board's `status()`.

        Raises:
            ProposalRefused: the board was not added, for example because this is not the leader.
            OutcomeUnknown: the board may have been added, or may be added later.
        """
        from raft.changes import VOTER, Change

        await self.request(ChangeMembership, [Change(member, VOTER, None, int(incarnation, 16))])

    async def remove(self, member: str) -> None:
        """Remove a member. Call this on the leader. Raises the same errors as `add`."""
        from raft.changes import REMOVED, Change

        await self.request(ChangeMembership, [Change(member, REMOVED)])

    async def transfer(self, member: "str | None" = None):
        """Transfer leadership, by default to the best successor, and return the new leader. Call this on the leader.

        Raises:
            NotLeader, TransferRefused, TransferFailed: leadership was not transferred.
        """
        return await self.request(TransferLeadership, member)

    async def request(self, kind, *what):
        """Send the node a request from `raft.driver.requests`; return its result or raise its error."""
        answer = Future()
        self.actor_ref.tell(kind(*what, lambda error, value: answer.set(value, error)))
        return await answer

    async def propose(self, command: bytes):
        """Replicate a command and return the state machine's result. Raises the same errors as `put`."""
        if type(command) is not bytes:
            raise errors.InvalidCommand(command)
        limit_bytes = self.node.config.max_entry_bytes
        if len(command) > limit_bytes:
            raise Refused(str(EntryTooLarge(len(command), limit_bytes)))  # may be too large to forward
        async with self._turn_to_ask:
            deadline_ms = self.now_ms() + _GRACE_TIMEOUTS * self.node.config.election_timeout_ms
            while self.now_ms() < deadline_ms and not self.is_stopped:
                leader = self.node.role.leader
                if leader is not None:
                    answer = await self._ask(leader, command, deadline_ms)
                    if answer.error is None:
                        return answer.result
                    if answer.result == _UNKNOWN:
                        raise OutcomeUnknown(answer.error)
                    if answer.result != _ELSEWHERE:
                        raise Refused(answer.error)
                await asyncio.sleep(_REPEAT_MS / 1000)
            raise Refused("there is no leader: a majority of the members must run and reach each other")

    async def _ask(self, leader: str, command: bytes, deadline_ms: int) -> Response:
        self._number += 1
        self._answer = Future()
        self._sent = 0
        request = Request(self.node.id, self._number, command, self.node.term)
        repeating = asyncio.create_task(self._repeat(leader, request, deadline_ms, self._answer))
        try:
            answer: Response = await self._answer
        finally:
            repeating.cancel()
        if answer.result == _ELSEWHERE and self._sent > 1:
            answer.result = _UNKNOWN  # an earlier copy may have been accepted before the leader restarted
        return answer

    async def _repeat(self, leader: str, request: Request, deadline_ms: int, answer: Future) -> None:
        """Resend a command until the leader responds, the deadline passes or the term changes."""
        try:
            while self.node.term == request.term and self.now_ms() < deadline_ms and not self.is_stopped:
                self._sent += 1
                self._send(leader, request)
                await asyncio.sleep(_REPEAT_MS / 1000)
        finally:  # even if memory runs out: all later commands wait for this one
            answer.set(Response(leader, request.number, "the leader did not answer in its term", _UNKNOWN))

    def _send(self, member: str, message) -> None:
        if member == self.node.id:
            self.report(message)
        else:
            self._transport.send([(member, message)])

    def status(self) -> "dict[str, object]":
        node = self.node
        log = node.log
        hours = max(1, (self.now_ms() - self._started_ms) // 3_600_000)  # shorter samples extrapolate poorly
        return {
            "id": node.id,
            "incarnation": f"{node.identity.incarnation:x}",
            "role": node.role.name,
            "term": node.term,
            "leader": node.role.leader,
            "members": list(node.configuration.members),
            "last_index": log.last_index,
            "commit_index": log.appliable_index,
            "applied_index": log.readable_index,
            "full": node.disk_space.is_full,
            "flash_writes_a_day": self._storage.files.syncs * 24 // hours,  # extrapolated; one block each
            "refused": self._transport.refused(),
            "failure": None if self.failure is None else repr(self.failure),
        }

    # The actor

    def on_start(self) -> None:
        self._raft.on_start()

    def on_receive(self, message) -> None:
        """Handle a message from the network, the timer, the storage or a user."""
        if type(message) is Request:
            self._serve(message)
        elif type(message) is Response:
            if message.number == self._number:
                self._answer.set(message)
        else:
            if type(message) is Tick:
                self._storage.go_on()  # space may have been freed
            self._raft.on_receive(message)

    def on_drained(self) -> None:
        """Flush the batch's writes, messages and replies."""
        self._raft.on_drained()

    def on_stop(self) -> None:
        self._go_down("this member was stopped")

    def on_failure(self, exception_type, exception_value, traceback) -> None:
        """Stop, since the node's state cannot be trusted after an error."""
        self.failure = exception_value
        self._go_down("this member has failed")

    def _go_down(self, reason: str) -> None:
        if self._alarm is not None:
            self._alarm.cancel()
        self._raft.abandon(reason)

    def _serve(self, request: Request) -> None:
        """Propose a command forwarded by another member; for a duplicate, resend the earlier response."""
        sender = request.sender
        last = self._served.get(sender, -1)
        if last // NUMBERS == request.number // NUMBERS and last >= request.number:
            if last == request.number and sender in self._answers:
                self._send(sender, self._answers[sender])
            return
        self._served[sender] = request.number
        self._answers.pop(sender, None)

        def answer(error, result) -> None:
            if isinstance(error, OutcomeUnknown):
                result = _UNKNOWN
            elif error is not None:
                result = _ELSEWHERE if isinstance(error, NotLeader) else _REFUSED
            response = Response(self.node.id, request.number, None if error is None else str(error), result)
            if self._served[sender] == request.number:
                self._answers[sender] = response
            self._send(sender, response)

        if request.term == self.node.term:
            self._raft.on_receive(Propose(request.command, answer))
        else:
            answer(NotLeader(None), None)

    # The timer (see `raft.driver.ports.Timer`) and the observer

    def set(self, deadline_ms: int) -> None:
        """Set the timer, replacing the previous deadline."""
        self._deadline_ms = deadline_ms
        if self._alarm is not None:
            if deadline_ms >= self._rings_ms:
                return  # the task rechecks the deadline when it wakes
            self._alarm.cancel()
        self._rings_ms = deadline_ms
        self._alarm = asyncio.create_task(self._ring())

    async def _ring(self) -> None:
        while self.now_ms() < self._deadline_ms:
            self._rings_ms = self._deadline_ms
            await asyncio.sleep((self._deadline_ms - self.now_ms()) / 1000)
        self._alarm = None
        self.report(Tick())

    def observe(self, event) -> None:
        """Ignore all events."""
