"""A client with a session: the cluster applies each of its commands once, however often the client sends it.

The client opens a session with its first command. It sends every command with the id of the session and a sequence
number, which stay the same in each retry. Several callers may have commands pending at once, within the window that the
cluster allows.

The client replaces a session that has long been idle, before the cluster can expire it. No command is pending in such a
session, so nothing is lost. If there are many clients, the cluster may evict an idle session sooner. A command that was
sent only once and arrives after its session has ended had no effect, so the client resends it in a new session.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, NamedTuple, Protocol

from quorate.actors.errors import ResultNotKept, SessionExpired, Unavailable
from quorate.actors.runtime.loop import Event, Tasks, TimedOut, run
from quorate.raft.driver.requests import Propose
from quorate.raft.errors import OutcomeUnknown, RaftError
from quorate.raft.machines.session_commands import in_session, register
from quorate.raft.machines.session_table import (
    AHEAD,
    ANSWERED,
    APPLIED,
    CROWDED,
    EXPIRED,
    FULL,
    NARROWED,
    NOT_KEPT,
    REGISTERED,
    UNSUPPORTED,
    Reply,
    SessionLimits,
)

from .deadline import MAX_BACK_OFF_S, Deadline, Pause
from .requester import Requester, pending_switch

_ALLOW_MORE = "raise the limit (SessionLimits; for daemons see quorate serve --help)"

Done = Callable[[Exception | None, Any], object]
Submit = Callable[[list[Propose]], bool]


class Startable(Protocol):
    """A command for `SessionClient.start_all`."""

    @property
    def command(self) -> bytes:
        """A command that the state machine understands."""

    @property
    def timeout(self) -> float:
        """A valid timeout, in seconds."""

    @property
    def done(self) -> Done:
        """The completion callback; see `SessionClient.start`."""


class Started(NamedTuple):
    """A minimal `Startable`."""

    command: bytes
    timeout: float
    done: Done


class _Ended(Exception):
    """The session ended before the only copy of a command arrived, so the command had no effect."""


class _Session:
    """A session and its pending commands.

    Attributes:
        used_s: a lower bound on when the cluster last used the session, by the loop's clock.
        expired: whether the cluster has expired the session.
        lowest: the lowest pending sequence number, or the next one if no command is pending.
    """

    def __init__(self, id: int, opened_s: float, window: int, loop: Tasks) -> None:
        self.id = id
        self.used_s = opened_s
        self.expired = False
        self._window = window
        self._loop = loop
        self._next = 1
        self.lowest = 1
        self._pending: set[int] = set()
        self._changed: Event | None = None  # set when a command completes; None if no caller waits for a slot

    @property
    def free_slots(self) -> int:
        """The number of free slots in the window."""
        return self._window + self.lowest - self._next

    async def begin(self, deadline: Deadline) -> int | None:
        """Wait for a free slot in the window, and return a new sequence number; None on timeout."""
        while self.free_slots <= 0:
            if self._changed is None:
                self._changed = self._loop.event()
            if not await self._loop.wait(self._changed, deadline.left_s):
                return None
        return self.take(1)[0]

    def take(self, count: int) -> range:
        """Allocate sequence numbers. The caller must ensure that they fit in the window."""
        first = self._next
        self._next += count
        sequences = range(first, self._next)
        self._pending.update(sequences)
        return sequences

    def end(self, sequence: int) -> None:
        """Remove a pending command: its caller has the answer, or has given up."""
        pending = self._pending
        pending.remove(sequence)
        if sequence == self.lowest:
            lowest = sequence + 1
            while lowest < self._next and lowest not in pending:
                lowest += 1
            self.lowest = lowest
        if self._changed is not None:
            self._changed.set()
            self._changed = None


class SessionClient:
    """Applies commands exactly once.

    Args:
        client: routes requests to the leader.
        limits: the session limits of the cluster.
        decode: decodes a result from bytes.
        convert_error: converts an error before `start` passes it to its caller; None for no conversion.
        submit: an optional fast path that sends requests straight to the leader, or returns False if it cannot. With a
            fast path, `client` is needed only after a failure.
    """

    def __init__(
        self,
        client: Requester,
        limits: SessionLimits,
        decode: Callable[[bytes], Any],
        convert_error: Callable[[Exception], Exception] | None = None,
        submit: Submit | None = None,
    ) -> None:
        self._submit = submit
        self._convert_error = convert_error
        self._client = client
        self._limits = limits
        self._decode = decode
        self._session: _Session | None = None
        self._opening = client.loop.lock()
        self._now_s = client.loop.now_s
        self._is_abandoned = False

    def call(self, command: bytes, timeout: float) -> Any:
        """Apply a command exactly once, and return the state machine's result.

        Args:
            command: a command that the state machine understands.
            timeout: seconds, 0 or more.

        Raises:
            InvalidConfig: the timeout is not a number of seconds.
            EntryTooLarge: the command is larger than any node accepts.
            Unavailable: the command timed out and had no effect.
            OutcomeUnknown: a node accepted the command, but did not confirm it in time. It may still take effect, once.
            SessionExpired: the cluster no longer knows whether it applied the command. A subclass of `OutcomeUnknown`.
            ResultNotKept: the command was applied, but its result cannot be returned.
        """
        return run(self.ask(command, Deadline(timeout)))

    async def ask(self, command: bytes, deadline: Deadline) -> Any:
        """Like `call`, but a coroutine with a deadline."""
        return self._decode(await self.ask_encoded(command, deadline))

    async def ask_encoded(self, command: bytes, deadline: Deadline) -> bytes:
        """Like `ask`, but return the encoded result."""
        while True:
            sent_s = self._now_s()
            session = self._usable(sent_s)
            if session is not None and session.free_slots > 0:
                sequence = session.take(1)[0]
            else:
                session, sequence = await self._begin(deadline)
            try:
                reply = None if self._submit is None else await self._ask_leader(session, sequence, command, deadline)
                if reply is not None and reply.outcome == APPLIED:
                    session.used_s = max(session.used_s, sent_s)
                    assert type(reply.value) is bytes
                    return reply.value
                return await self._call(session, sequence, command, deadline, reply)
            except _Ended:
                pass
            finally:
                session.end(sequence)

    async def _ask_leader(self, session: _Session, sequence: int, command: bytes, deadline: Deadline) -> Reply | None:
        """Send a command directly to the leader; return None if the leader did not serve it."""
        assert self._submit is not None
        outcome = self._client.loop.future()
        message = Propose(in_session(session.id, sequence, session.lowest, command), outcome.answer)
        if self._is_abandoned or not self._submit([message]):
            return None
        try:
            reply: Reply = await self._client.loop.outcome(outcome, deadline.left_s)
        except TimedOut:
            leadership = self._client.leadership
            reason = leadership.obstacle() or f"{leadership.leader()} was sent the request and did not answer in time"
            raise OutcomeUnknown(reason) from None
        except OutcomeUnknown as error:
            deadline.in_doubt = error
        except RaftError as refusal:  # `Requester` handles every kind
            deadline.pending_switch = pending_switch(refusal)
        else:
            return reply
        return None

    def leave(self) -> int | None:
        """Stop using the session, and return its id; None if there is no session to close.

        Pending commands are still retried. If one arrives after the session has closed, its outcome is unknown.
        """
        session, self._session = self._session, None
        return None if session is None or session.expired else session.id

    def abandon(self) -> None:
        """Send nothing more, not even a retry: the cluster was replaced, and a session's id may be another client's.

        A pending command fails, with `OutcomeUnknown` if it has been sent. Do not start any further command.
        """
        self._is_abandoned = True

    def start(self, command: bytes, timeout: float, submit: Callable[[Propose], bool], done: Done) -> bool:
        """Like `ask`, but callback-based: a coroutine is started only if the first attempt fails.

        Args:
            command: a command that the state machine understands.
            timeout: a valid timeout, in seconds.
            submit: sends a request to the leader at once, or returns False if it cannot.
            done: called with the error that `ask` would raise, or with None and the encoded result. It must neither
                wait nor raise.

        Returns:
            Whether the command was sent. False means that it could not be sent immediately: nothing was done, and
            `done` will not be called.
        """
        return bool(self._start([Started(command, timeout, done)], lambda messages: submit(messages[0])))

    def start_all(self, commands: Sequence[Startable]) -> int:
        """Like `start`, for several commands. Send as many as possible, in order, and return how many were sent."""
        return 0 if self._submit is None else self._start(commands, self._submit)

    def _start(self, commands: Sequence[Startable], submit: Submit) -> int:
        sent_s = self._now_s()
        session = self._usable(sent_s)
        count = 0 if session is None else min(session.free_slots, len(commands))
        if session is None or count <= 0:
            return 0
        id, lowest, answered = session.id, session.lowest, self._answered
        sequences = session.take(count)
        messages = [
            Propose(in_session(id, sequence, lowest, each.command), partial(answered, session, sequence, sent_s, each))
            for sequence, each in zip(sequences, commands, strict=False)
        ]
        if submit(messages):
            return count
        for sequence in sequences:
            session.end(sequence)
        return 0

    def _answered(
        self, session: _Session, sequence: int, sent_s: float, each: Startable, error: Exception | None, reply: Any
    ) -> None:
        if error is None and reply.outcome == APPLIED:
            if sent_s > session.used_s:
                session.used_s = sent_s
            session.end(sequence)
            each.done(None, reply.value)
        else:
            deadline = Deadline(each.timeout, sent_s, self._now_s)
            self._client.loop.spawn(
                partial(self._resume, session, sequence, each.command, deadline, error, reply, each.done)
            )

    async def _resume(
        self,
        session: _Session,
        sequence: int,
        command: bytes,
        deadline: Deadline,
        error: Exception | None,
        reply: Reply | None,
        done: Done,
    ) -> None:
        """Take over a command sent by `start`, after an error or an unusual reply."""
        if isinstance(error, OutcomeUnknown):
            deadline.in_doubt = error
        deadline.pending_switch = pending_switch(error)
        try:
            try:
                value = await self._call(session, sequence, command, deadline, reply)
            except _Ended:
                value = await self.ask_encoded(command, deadline)
        except Exception as problem:
            done(problem if self._convert_error is None else self._convert_error(problem), None)
        else:
            done(None, value)
        finally:
            session.end(sequence)

    async def _begin(self, deadline: Deadline) -> tuple[_Session, int]:
        while True:
            session = await self._open(deadline)
            sequence = await session.begin(deadline)
            if sequence is None:
                raise Unavailable(
                    "no earlier command of the session was answered",
                    deadline.timeout_s,
                    {},
                    f"at most {self._limits.window} commands may be pending at once",
                )
            if not session.expired:
                return session, sequence
            session.end(sequence)  # the session expired while this command waited for a slot; it was not sent

    async def _open(self, deadline: Deadline) -> _Session:
        """Return a usable session; open a new one if necessary."""
        session = self._usable(self._now_s())
        if session is None:
            if not await self._client.loop.acquire(self._opening, deadline.left_s):
                raise Unavailable("a concurrent call did not finish opening the session", deadline.timeout_s, {})
            try:
                session = self._usable(self._now_s())
                if session is None:
                    session = self._session = await self._register(deadline)
            finally:
                self._opening.release()
        return session

    def _usable(self, now_s: float) -> _Session | None:
        """Return the current session, unless it may have expired."""
        session = self._session
        # Log time runs no faster than this clock. Half the timeout allows for clock drift.
        if session is None or session.expired or now_s - session.used_s > self._limits.timeout_ms / 2000:
            return None
        return session

    async def _register(self, deadline: Deadline) -> _Session:
        pause = Pause(deadline)
        refusal: Unavailable | None = None
        while True:
            asked_s = self._now_s()
            # Safe to retry: if two attempts take effect, the unused session simply expires.
            reply = await self._propose(register(), deadline, refusal, read_only=True)
            if reply.outcome == REGISTERED:
                assert type(reply.value) is int
                return _Session(reply.value, asked_s, self._limits.window, self._client.loop)
            assert reply.outcome == CROWDED, reply
            refusal = Unavailable(
                "no session could be opened",
                deadline.timeout_s,
                {"the leader": f"the session limit of {reply.value or self._limits.sessions} is reached"},
                f"close clients that you no longer need, wait until sessions expire, or {_ALLOW_MORE}",
            )
            await self._client.loop.sleep(pause.take_s())
            if not deadline.left_s:
                raise refusal

    async def _propose(self, data: bytes, deadline: Deadline, refusal: Unavailable | None, **how: bool) -> Reply:
        """Propose an entry to the leader.

        `refusal` is the error for an earlier refusal of the same entry. It is raised instead of `Unavailable` if too
        little time was left for another answer.
        """
        is_late = refusal is not None and deadline.left_s < MAX_BACK_OFF_S
        try:
            reply: Reply = await self._client.ask(partial(self._attempt, data, deadline), deadline, **how)
        except Unavailable:
            if refusal is not None and is_late:
                raise refusal from None
            raise
        return reply

    def _attempt(self, data: bytes, deadline: Deadline, done: Done) -> Propose:
        if self._is_abandoned:
            advice = "it has been replaced by a new cluster, so try again"
            raise Unavailable("the cluster did not accept the request", deadline.timeout_s, {}, advice)
        return Propose(data, done)

    async def _call(
        self, session: _Session, sequence: int, command: bytes, deadline: Deadline, reply: Reply | None
    ) -> bytes:
        """Return a command's encoded result; `reply` is the reply to an earlier attempt, if any."""
        pause: Pause | None = None
        refusal: Unavailable | None = None
        while True:
            sent_s = self._now_s()
            if reply is None:
                data = in_session(session.id, sequence, session.lowest, command)
                reply = await self._propose(data, deadline, refusal, once=True)
            if reply.outcome in (EXPIRED, ANSWERED):  # `ANSWERED` means that another client has used the session
                session.expired = True
                if deadline.in_doubt is None:
                    raise _Ended
                raise SessionExpired(session.id)
            session.used_s = max(session.used_s, sent_s)
            if reply.outcome == APPLIED:
                assert type(reply.value) is bytes
                return reply.value
            if reply.outcome == UNSUPPORTED:
                if reply.value == NOT_KEPT:
                    raise ResultNotKept(NOT_KEPT, f"read the state to see the command's effect, or {_ALLOW_MORE}")
                raise ResultNotKept(str(reply.value))
            # The command has not been applied, but an earlier in-doubt attempt may still arrive at a node.
            assert reply.outcome in (FULL, AHEAD), reply
            refusal = self._limit_error(reply, deadline)
            reply = None
            pause = pause or Pause(deadline)
            await self._client.loop.sleep(pause.take_s())
            if not deadline.left_s:
                raise deadline.in_doubt or refusal

    def _limit_error(self, reply: Reply, deadline: Deadline) -> Unavailable:
        """Return the error for a command that was refused until its deadline."""
        if reply.outcome == AHEAD or reply.value == NARROWED:  # the window has shrunk since the session was opened
            return Unavailable(
                "no earlier command of the session was answered",
                deadline.timeout_s,
                {"the leader": NARROWED},
                f"send fewer commands at once, or {_ALLOW_MORE}",
            )
        return Unavailable(
            "the reply cache had no space for the command's result",
            deadline.timeout_s,
            {"the leader": f"the limit is {reply.value or self._limits.session_reply_bytes} bytes"},
            f"return smaller results, send fewer commands at once, or {_ALLOW_MORE}",
        )
