"""One member on a board: the node in an actor, and what its user can ask for.

Every board takes commands: one that does not lead sends them to the leader. Lost requests are repeated; the leader
recognizes them by their number, so that each takes effect once. If the leader changes before it has answered, the
command may have taken effect or not, and `OutcomeUnknown` says so.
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

_REPEAT_MS = const(300)  # a request without an answer is sent again after this time
_GRACE_TIMEOUTS = const(8)  # election timeouts until a command that finds no leader is refused
NUMBERS = 1 << 32  # commands that a board can send between two starts; each start draws other numbers

_UNKNOWN = const(1)  # results of a `Response` with an error: the command may have taken effect,
_REFUSED = const(2)  # has not,
_ELSEWHERE = const(3)  # or has not, because another member leads


class Refused(Exception):
    """The command had no effect."""


class Board(Actor):
    """One member of a cluster.

    Args:
        id: this member.
        configuration: the first members of the cluster; None if it exists and this member joins it.
        config: a `raft.config.Config`.
        make_storage: returns the port `raft.driver.ports.Storage`, given the function that puts messages into the
            mailbox.
        transport, machine: further ports; no machine for a witness.
        now_ms: returns the milliseconds of a clock that never goes back.
        random: returns that many random bytes.

    Attributes:
        node: the `raft.node.Node`.
        failure: what has stopped this member, or None.
    """

    level = None  # nobody observes the node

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
        self._answer = Future()  # to the last command
        self._sent = 0  # how often that was sent
        self._served: "dict[str, int]" = {}  # by member: the number of its last command
        self._answers: "dict[str, Response]" = {}  # by member: the answer to that, once there is one

    # What users ask for

    async def put(self, key: str, value: str) -> None:
        """Store a value under a key.

        Raises:
            Refused: it was not stored.
            OutcomeUnknown: it may have been stored, or may still be.
        """
        refusal = await self.propose(put(key, value))
        if refusal:
            raise Refused(refusal)

    async def delete(self, key: str) -> None:
        """Delete a key; raises the same as `put`."""
        await self.propose(delete(key))

    async def get(self, key: "str | None" = None):
        """Return the value of a key, None if it has none; without a key all keys. Sees every `put` that has returned.

        Raises:
            ReadFailed: no majority has answered; ask again.
        """
        return await self.request(Read, key, LINEARIZABLE)

    async def add(self, member: str, incarnation: str) -> None:
        """Add a board that was started with `"join": true`. Ask the leader; the new one must be among its peers.

        Args:
            member: the id of the new board.
            incarnation: what its `status()` says.

        Raises:
            ProposalRefused: it was not added, for example because another member leads.
            OutcomeUnknown: it may have been added, or may still be.
        """
        from raft.changes import VOTER, Change

        await self.request(ChangeMembership, [Change(member, VOTER, None, int(incarnation, 16))])

    async def remove(self, member: str) -> None:
        """Remove a member. Ask the leader; raises the same as `add`."""
        from raft.changes import REMOVED, Change

        await self.request(ChangeMembership, [Change(member, REMOVED)])

    async def transfer(self, member: "str | None" = None):
        """Hand leadership over, to the best successor if to nobody else. Ask the leader, and it returns the next one.

        Raises:
            NotLeader, TransferRefused, TransferFailed: nobody else leads.
        """
        return await self.request(TransferLeadership, member)

    async def request(self, kind, *what):
        """Send the node a request of `raft.driver.requests`, and return what it comes to; raises what that says."""
        answer = Future()
        self.actor_ref.tell(kind(*what, lambda error, value: answer.set(value, error)))
        return await answer

    async def propose(self, command: bytes):
        """Have a command applied, and return the result of the state machine; raises the same as `put`."""
        if type(command) is not bytes:
            raise errors.InvalidCommand(command)
        limit_bytes = self.node.config.max_entry_bytes
        if len(command) > limit_bytes:
            raise Refused(str(EntryTooLarge(len(command), limit_bytes)))  # it might not even reach the leader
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
            answer.result = _UNKNOWN  # an earlier copy may have been taken, before the leader started anew
        return answer

    async def _repeat(self, leader: str, request: Request, deadline_ms: int, answer: Future) -> None:
        """Send a command to the leader until it answers; give up at that time, or when another term begins."""
        try:
            while self.node.term == request.term and self.now_ms() < deadline_ms and not self.is_stopped:
                self._sent += 1
                self._send(leader, request)
                await asyncio.sleep(_REPEAT_MS / 1000)
        finally:  # if memory runs out, too: all later commands wait for this one
            answer.set(Response(leader, request.number, "the leader did not answer in its term", _UNKNOWN))

    def _send(self, member: str, message) -> None:
        if member == self.node.id:
            self.report(message)
        else:
            self._transport.send([(member, message)])

    def status(self) -> "dict[str, object]":
        """Describe this member."""
        node = self.node
        log = node.log
        hours = max(1, (self.now_ms() - self._started_ms) // 3_600_000)  # less says too little about a day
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
            "flash_writes_a_day": self._storage.files.syncs * 24 // hours,  # of one block, if all goes on like that
            "refused": self._transport.refused(),
            "failure": None if self.failure is None else repr(self.failure),
        }

    # The actor

    def on_start(self) -> None:
        """Begin as a follower."""
        self._raft.on_start()

    def on_receive(self, message) -> None:
        """Handle a message of the network, the timer, the storage or a user."""
        if type(message) is Request:
            self._serve(message)
        elif type(message) is Response:
            if message.number == self._number:
                self._answer.set(message)
        else:
            if type(message) is Tick:
                self._storage.go_on()  # if it had no space, it may have some again
            self._raft.on_receive(message)

    def on_drained(self) -> None:
        """Write, send and answer what the messages of this turn require."""
        self._raft.on_drained()

    def on_stop(self) -> None:
        """Go down on request."""
        self._go_down("this member was stopped")

    def on_failure(self, exception_type, exception_value, traceback) -> None:
        """Go down, because the state of the node cannot be trusted after an error."""
        self.failure = exception_value
        self._go_down("this member has failed")

    def _go_down(self, reason: str) -> None:
        if self._alarm is not None:
            self._alarm.cancel()
        self._raft.abandon(reason)

    def _serve(self, request: Request) -> None:
        """Propose the command of a member, or repeat the answer to it."""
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
        """Wake the node at a time; replaces the last one."""
        self._deadline_ms = deadline_ms
        if self._alarm is not None:
            if deadline_ms >= self._rings_ms:
                return  # the task looks at the deadline when it wakes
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
        """Receive no events."""
