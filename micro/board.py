"""One member on a board: the node's actor and its user API.

Every board accepts commands; followers forward them to the leader. Lost requests are retried, and the leader
deduplicates them by request number. If the leader changes before it responds, the command raises `OutcomeUnknown`.
"""

import asyncio

from raft import const, errors
from raft.driver.actor import RaftActor, Tick
from raft.driver.requests import LINEARIZABLE, ChangeMembership, Propose, Read, TransferLeadership
from raft.errors import EntryTooLarge, NotLeader, OutcomeUnknown, ProposalRefused, TransferInProgress
from raft.members.witness import WitnessMachine
from raft.messages import NotMember, WrongIncarnation
from raft.node import Node

from .actor import Actor, ActorDeadError, Future
from .leadership import Tenures
from .map import LEVEL, delete, needs_level, put
from .replica import Replica
from .requests import Request, Response
from .values import decode, encode

_REPEAT_MS = const(300)  # retry interval for unanswered requests
_GRACE_TIMEOUTS = const(8)  # election timeouts until a command fails for lack of a leader
_MAX_RESULT_BYTES = const(3840)  # as for commands: more would exceed the largest body of a `link.Link`
_MAX_HEARTBEAT_MS = const(1000)  # half of a tenure
_CLEANUP_MS = const(1000)  # how long `close` waits for cancelled jobs
NUMBERS = 1 << 32  # size of the request number range, which is drawn again on each start

_UNKNOWN = const(1)  # `Response.result` on error: the command may have taken effect
_REFUSED = const(2)  # the command had no effect
_ELSEWHERE = const(3)  # the command had no effect, because another member is, or is about to be, the leader

_TICK = Tick()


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
        machine: the state machine; None on a witness.
        local: `local.get(key)` and `local.read(query)` read this board's state; see `Replica.read`.
        failure: the exception that stopped this member, or None.
        problems: sentences for `status`, by source, from the tasks around the member. One under `failure` replaces the
            member's own.
        incarnations: the one that each peer last used; for this board, the one that a peer expected instead.

    Raises:
        InvalidConfig: the state machine lacks a method.
    """

    level = None  # disables event reporting

    def __init__(self, id, configuration, config, make_storage, transport, machine, now_ms, random) -> None:
        super().__init__()
        drawn = random(8)
        storage = make_storage(self.report)
        self.now_ms = now_ms
        restored = storage.load()
        if machine is not None and config.feature_level > LEVEL:
            # Higher levels give a mesh nothing, and would lock out older boards. A witness follows its servers.
            config = config.replaced(feature_level=LEVEL)
        if configuration is not None and machine is not None and not restored.entries and not restored.snapshot:
            # A new mesh has no older boards to wait for, and must be usable before its last board is switched on.
            configuration = configuration.replaced(feature_level=config.feature_level)
        self.node = Node(id, configuration, config, restored, int.from_bytes(drawn[:4], "big") >> 2, now_ms())
        self.machine = machine
        self.local = Replica(self, storage)
        self.tenures = Tenures(self)
        self.problems: "dict[str, str]" = {}
        self.incarnations: "dict[str, int]" = {}
        self._configuration = self.node.configuration  # under which `incarnations` were seen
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

    @property
    def is_leader(self) -> bool:
        """Whether this board has a tenure: it leads, and a majority has confirmed that within the last 2 seconds.

        It is never true on two boards at once; see `leadership.py`. It needs the same heartbeats as `while_leader`.
        """
        return self.tenures.lead is not None and self.now_ms() < self.tenures.expires_ms and not self.is_stopped

    def while_leader(self, job):
        """Run `async def job(lead)` in each tenure, and cancel it when the tenure ends. Use this as a decorator.

        The job starts once all that earlier leaders committed is applied. If it raises, the error is printed and it is
        restarted, with a growing delay. If it returns, it runs again in the next tenure.

        Raises:
            InvalidConfig: heartbeats are too rare to keep a tenure alive.
        """
        config = self.node.config
        if config.heartbeat_interval_ms > _MAX_HEARTBEAT_MS or config.quiescent_timeouts:
            bound = f"at most {_MAX_HEARTBEAT_MS}, without quiescent_timeouts, for while_leader"
            raise errors.InvalidConfig("heartbeat_interval_ms", config.heartbeat_interval_ms, bound)
        self.tenures.add(job)
        return job

    def cancel_jobs(self) -> None:
        """Cancel and forget all `while_leader` jobs."""
        self.tenures.clear()

    async def put(self, key: str, value) -> None:
        """Store a str, bytes, bool, int, float, list, tuple or dict under a key.

        Raises:
            TypeError, ValueError: the key or the value is invalid; see `values.encode`.
            Refused: the value was not stored.
            OutcomeUnknown: the value may have been stored, or may be stored later.
        """
        await self._change_map(put(key, value))

    async def delete(self, key: str) -> None:
        """Delete a key. Raises the same errors as `put`."""
        await self._change_map(delete(key))

    async def _change_map(self, command: bytes) -> None:
        if self.local.map is None and self.machine is not None:
            raise Refused("this board runs your state machine instead of the map: use propose(command)")
        refusal = await self.propose(command)
        if refusal:
            raise Refused(refusal)

    async def get(self, key: "str | None" = None):
        """Return a key's value, None if it is absent, or all keys if none is given. The read is linearizable.

        Raises:
            ReadFailed: no majority responded; retry.
        """
        return await self.request(Read, key, LINEARIZABLE)

    async def read(self, query=None):
        """Return a copy of what the state machine's `read(query)` returns. Linearizable, and raises, like `get`."""
        return self.local.copy(await self.get(query))

    async def wait_for_change(self, key, last_value):
        """Return the local value of a key, or the answer to a query, as soon as it is not equal to `last_value`.

        Values that are replaced quickly may be skipped.

        Raises:
            ReadFailed: the member has stopped, was removed, or has nothing to read.
        """
        local = self.local
        while True:
            if not local.is_catching_up:
                value = local.read(key)
                if value != last_value:
                    return value
            await local.changed.wait()

    async def close(self) -> None:
        """Stop the member, and give its jobs up to a second to clean up. Call this before the event loop ends."""
        self.is_stopped = True
        self._wake.set()
        self.on_stop()
        deadline_ms = self.now_ms() + _CLEANUP_MS
        while self.tenures.is_stopping and self.now_ms() < deadline_ms:
            await asyncio.sleep(0.01)
        try:
            self._storage.close()
        except OSError:
            pass  # all that was acknowledged is durable already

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

        if member not in self.node.configuration.members and member not in self._transport.links:
            raise errors.InvalidChange(member, "there is no such board; status() lists the members")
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
        """Replicate a command and return a copy of the state machine's result: None, or a value as for `put`.

        Raises:
            Refused: the command had no effect.
            OutcomeUnknown: it may have taken effect, or it did and its result cannot be sent; the message says which.
        """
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
                    self._check_level(command)
                    answer = await self._ask(leader, command, deadline_ms)
                    if answer.error is None:
                        return answer.result
                    if isinstance(answer.error, bytes):
                        index, data = decode(answer.error)
                        await self._catch_up(index)
                        return decode(data)
                    if answer.result == _UNKNOWN:
                        raise OutcomeUnknown(answer.error)
                    if answer.result != _ELSEWHERE:
                        raise Refused(answer.error)
                await asyncio.sleep(_REPEAT_MS / 1000)
            if self.is_stopped:
                raise Refused("this member has stopped: see status()")
            if self._storage.is_full():
                raise Refused(self._storage.problem)
            raise Refused("there is no leader: a majority of the members must run and reach each other")

    async def _catch_up(self, index: int) -> None:
        """Let local reads see a command before it returns, unless this board lags far behind the leader."""
        deadline_ms = self.now_ms() + self.node.config.election_timeout_ms
        while self.machine is not None and self.node.log.readable_index < index and self.now_ms() < deadline_ms:
            await asyncio.sleep(0.01)

    def _check_level(self, command: bytes) -> None:
        """Refuse a command of the map that a board with an older release would not understand."""
        configuration = self.node.configuration
        is_old = configuration.members and configuration.feature_level < LEVEL
        if is_old and self.local.map is not None and needs_level(command):
            raise Refused("only strings can be stored until all boards run this release: upgrade and start them all")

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
        if answer.error is not None and answer.result == _ELSEWHERE and self._sent > 1:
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
        """Describe this member.

        `role` is a Raft role, or `failed`, `stopped` or `erased`. `problem` is None, or gives a cause and a remedy.
        """
        node = self.node
        log = node.log
        live = self.local.map
        role, leader = node.role.name, node.role.leader
        problem: "str | None"
        if self.failure is not None:
            role, leader = "failed", None
            problem = f"this member has failed with {repr(self.failure)}: remove the cause, and restart the board"
        elif self.is_stopped:
            role, leader, problem = "stopped", None, "this member was stopped: restart the board"
        else:
            from .problems import describe, is_erased

            problem = describe(self, self._storage)
            if is_erased(self):
                role = "erased"
        reports = [self.problems.get("failure", problem)]
        reports += [self.problems[source] for source in sorted(self.problems) if source != "failure"]
        reports.append(self._storage.problem)
        hours = max(1, (self.now_ms() - self._started_ms) // 3_600_000)  # shorter samples extrapolate poorly
        return {
            "id": node.id,
            "incarnation": f"{node.identity.incarnation:x}",
            "role": role,
            "term": node.term,
            "leader": leader,
            "members": list(node.configuration.members),
            "last_index": log.last_index,
            "commit_index": log.appliable_index,
            "applied_index": log.readable_index,
            "full": node.disk_space.is_full or self._storage.is_full(),
            "flash_writes_a_day": self._storage.files.syncs * 24 // hours,  # extrapolated; one block each
            "refused": self._transport.refused(),
            "failure": None if self.failure is None else repr(self.failure),
            "map_bytes": None if live is None else live.legacy_bytes if live.limit_bytes is None else live.limit_bytes,
            "problem": "; ".join([report for report in reports if report]) or None,
        }

    # The actor

    def on_start(self) -> None:
        self._raft.on_start()
        self.local.update()

    def on_receive(self, message) -> None:
        """Handle a message from the network, the timer, the storage or a user."""
        if type(message) is Request:
            self._serve(message)
        elif type(message) is Response:
            if message.number == self._number:
                self._answer.set(message)
        else:
            if getattr(message, "incarnation", 0):
                self.incarnations[message.sender] = message.incarnation
                if type(message) in (NotMember, WrongIncarnation):
                    self.incarnations[self.node.id] = message.bound
            self._raft.on_receive(message)

    def on_drained(self) -> None:
        """Flush the batch's writes, messages and replies."""
        self.local.propose_limit(False)
        self._raft.on_drained()
        self._storage.go_on(self.now_ms())  # space may have been freed
        self.local.update()
        self.tenures.update()
        if self._configuration is not self.node.configuration:
            self._configuration = self.node.configuration
            self.incarnations.clear()

    def on_stop(self) -> None:
        self._go_down("this member was stopped")

    def on_failure(self, exception_type, exception_value, traceback) -> None:
        """Stop, since the node's state cannot be trusted after an error."""
        self.failure = exception_value
        self._go_down("this member has failed")

    def _go_down(self, reason: str) -> None:
        self.tenures.end()
        self.local.notify()
        if self._alarm is not None:
            self._alarm.cancel()
        self._raft.abandon(reason)
        for _ in range(len(self.actor_inbox)):
            message = self.actor_inbox.popleft()
            if type(message) in (Read, ChangeMembership, TransferLeadership):
                message.reply(ActorDeadError(reason), None)  # type: ignore[attr-defined]
            else:
                self.actor_inbox.append(message)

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
            response = Response(self.node.id, request.number, *_outcome(self.node, error, result))
            if self._served[sender] == request.number:
                self._answers[sender] = response
            self._send(sender, response)

        try:
            if not self.node.leads(request.term):  # first: before a restart, it may have accepted an earlier copy
                raise NotLeader(None)
            if self._storage.is_full():
                raise Refused(self._storage.problem)
            self._check_level(request.command)
            self.local.propose_limit(True)
        except (ProposalRefused, Refused) as refusal:
            answer(refusal, None)
        else:
            self._raft.on_receive(Propose(request.command, answer))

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
        try:
            while self.now_ms() < self._deadline_ms:
                self._rings_ms = self._deadline_ms
                await asyncio.sleep((self._deadline_ms - self.now_ms()) / 1000)
        except MemoryError:
            pass  # an early tick is harmless, but without one the timer is never set again
        self._alarm = None
        self.report(_TICK)

    def observe(self, event) -> None:
        """Ignore all events."""


def _outcome(node: Node, error, result):
    """Return the `error` and the `result` of a `Response`."""
    if error is not None:
        if isinstance(error, OutcomeUnknown):
            return error.reason, _UNKNOWN
        return str(error), _ELSEWHERE if isinstance(error, (NotLeader, TransferInProgress)) else _REFUSED
    try:
        data = encode(result)
        if len(data) > _MAX_RESULT_BYTES:
            raise ValueError("the value is too large")
    except (TypeError, ValueError, MemoryError) as cause:
        return f"the command was applied, but its result cannot be sent ({cause})", _UNKNOWN
    is_plain = result is None or type(result) in (bool, str, bytes) or (type(result) is int and 0 <= result < 1 << 64)
    if is_plain and node.configuration.feature_level < LEVEL:
        return None, result
    return encode((node.log.appliable_index, data)), _UNKNOWN
