"""The hostile client: it talks to the nodes directly, and duplicates, reorders and abandons commands."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial

from quorate.raft.driver.requests import LEASE, LINEARIZABLE
from quorate.raft.errors import EntryTooLarge, NotLeader, OutcomeUnknown, ProposalRefused, ReadFailed
from quorate.raft.machines import result_codec, session_table
from quorate.raft.machines.revocations import LIST, REINSTATE, REVOKE, token_command
from quorate.raft.machines.session_commands import (
    CLOSING_LEVEL,
    FIRST_CHOSEN,
    MAX_NUMBER,
    StoreBytes,
    close,
    in_session,
    open_as,
    plain,
    register,
)
from quorate.raft.machines.session_table import (
    AHEAD,
    APPLIED,
    CROWDED,
    EXPIRED,
    FULL,
    NOT_KEPT,
    REGISTERED,
    UNSUPPORTED,
    Reply,
)
from quorate.transport_sim.world.agreement import Answer
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.host import Host
from quorate.transport_sim.world.repeated import Repeated
from quorate.transport_sim.world.rng import RandomSource
from quorate.transport_sim.world.scheduler import Scheduler

from . import malformed
from .ledger import Ledger
from .links import Done

RETRY_US = 50_000  # typical pause before a retry
LATE_COPY = 0.02  # share of the commands with a duplicate that arrives later
MAX_DELAY_US = 3_000_000  # maximum delay of such a duplicate
GIVE_UP_AFTER = 5  # number of attempts after which a client may give up
CLOSES = (0.02, 0.5)  # probability that a client closes its session instead of using it, even with commands in flight
TOKEN_SHARE = 0.3  # share of the bursts of an admin that include a command about tokens
TOKENS = ("alice", "bob", "ci@build-7", "a.b_c", "two words", "-a", "a" * 65, "")  # the last four are invalid
MALFORMED_SHARE = 0.15  # share of the plain commands of an admin that are malformed entries

_NO_STORE_YET = Reply(session_table.INVALID, "there is no kind 10")  # below the level of the store beside a machine


def _check_rejected(data: bytes, error: Exception | None, reply: object) -> None:
    if error is None and not (isinstance(reply, Reply) and reply.outcome == session_table.INVALID):
        raise InvariantError("C2", f"the malformed entry {data!r} is not rejected, but gets {reply!r}")


class _Session:
    def __init__(self, id: int) -> None:
        self.id = id
        self.next = 1
        self.pending: dict[int, _Pending] = {}  # keyed by sequence number, in order

    @property
    def lowest(self) -> int:
        return next(iter(self.pending), self.next)


class _Pending:
    """A command without an answer.

    Attributes:
        attempt: number of the current attempt; incrementing it makes the client ignore that attempt's response.
        in_doubt: whether an attempt may have reached a log.
        retried: whether the command was resent while in doubt.
        reply: the reply that acknowledged it.
    """

    def __init__(self, session: _Session, sequence: int, command: bytes) -> None:
        self.session = session
        self.sequence = sequence
        self.command = command
        self.attempt = 0
        self.in_doubt = False
        self.retried = False
        self.reply: Reply | None = None

    @property
    def resolved(self) -> bool:
        return self.sequence not in self.session.pending


class HostileClient(Repeated, Ledger):
    """Sends bursts of requests, and checks the answers. By default it proposes each command once, without a session.

    In a session, commands that are refused, in doubt or not answered in time are retried with the same sequence number,
    at any host and in any order. After `SessionExpired` nothing is retried; a new session starts with new commands.
    Sometimes the client abandons a command, or closes its session. After `stop` it still retries its pending commands.

    Args:
        hosts: the hosts that it may ask.
        mean_pause_us: typical time between two bursts.
        record: called with every answer.
        sessions: whether to send the commands in sessions.
        admin: whether to revoke and reinstate tokens too, and to propose malformed entries.
        readings: if given, send quorum reads and lease reads to random members instead of commands.

    Attributes:
        paused: whether all requests are held back, retries included.
        payload: returns what the next command without a session asks of the store; None for nothing.
        time_entry: returns a `TIME` entry with which the next burst begins, or None.
        retries: number of commands that were resent after an attempt with an unknown outcome.
    """

    def __init__(
        self,
        name: str,
        scheduler: Scheduler,
        rng: RandomSource,
        hosts: Sequence[Host],
        mean_pause_us: int,
        record: Callable[..., None],
        *,
        sessions: bool = False,
        admin: bool = False,
        readings: Readings | None = None,
    ) -> None:
        Repeated.__init__(self, scheduler, rng, mean_pause_us)
        Ledger.__init__(self, name)
        self.retries = 0
        self.payload: Callable[[], bytes | None] = lambda: None
        self.time_entry: Callable[[], bytes | None] = lambda: None
        self._malformed = rng.fork("malformed")
        self._has_sessions = sessions
        self._is_admin = admin
        self._readings = readings
        self._hosts = hosts
        self._record = record
        self._padding = rng.pick((0, 0, 50, 200 if sessions else 400))
        self._max_pending = rng.pick((1, 8, 32))
        self._timeout_us = rng.pick((300_000, 1_000_000, 4_000_000))
        self._target = rng.pick(hosts)
        self._ids = rng.fork("ids")
        self._closes = rng.fork("closes").pick(CLOSES)
        self._session: _Session | None = None
        self._waiting = 0  # pending commands, including those of earlier sessions
        self._again()

    @property
    def waits(self) -> bool:
        """Whether a command is still pending."""
        return self._waiting > 0

    def _act(self) -> None:
        if self._is_admin and self._rng.happens(TOKEN_SHARE):
            data = token_command(self._rng.pick((REVOKE, REVOKE, REVOKE, REINSTATE, LIST)), self._rng.pick(TOKENS))
            if self._rng.acts("command"):
                self._ask(data)
        if (entry := self.time_entry()) is not None and self._rng.acts("command"):
            self._ask(entry)
        if self._readings is not None:
            self._read(self._readings)
        elif self._has_sessions:
            self._use_session()
        else:
            for _ in range(self._rng.pick((1, 1, 1, 8))):
                self._propose_plain()

    def _propose_plain(self) -> None:
        payload = self.payload()
        command = self.new_command(payload, self._rng.between(0, self._padding))
        is_beside = payload is not None and self._target._world.application.has_side_store
        data, done = plain(StoreBytes(command) if is_beside else command), partial(self._answered_plain, command)
        if self._is_admin and self._malformed.happens(MALFORMED_SHARE):
            data = self._malformed.pick(malformed.ENTRIES)
            done = partial(_check_rejected, data)
        if self._rng.acts("command"):
            self._ask(data, done)

    def _read(self, readings: Readings) -> None:
        host = self._rng.pick(self._hosts)
        for _ in range(self._rng.pick((1, 1, 5))):
            consistency = self._rng.pick((LINEARIZABLE, LEASE))
            if self._rng.acts("read"):
                readings.read(host, consistency, lambda error, result: None)

    def _ask(self, data: bytes, done: Done = lambda error, reply: None) -> bool:
        """Propose to the presumed leader; return False if it is down."""
        is_answered = False

        def answered(error: Exception | None, reply: object) -> None:
            nonlocal is_answered
            if is_answered:
                raise InvariantError("C2", f"{data!r} is answered twice: {error!r}, {reply!r}")
            is_answered = True
            self._record(data, error, reply)
            if isinstance(error, ProposalRefused):
                self._turn_to(error.leader if isinstance(error, NotLeader) else None)
            done(error, reply)

        is_sent = self._target.propose(data, answered)
        if not is_sent:
            self._turn_to(None)
        return is_sent

    def _turn_to(self, hint: str | None) -> None:
        self._target = next((host for host in self._hosts if host.id == hint), None) or self._rng.pick(self._hosts)

    def _answered_plain(self, command: bytes, error: Exception | None, reply: object) -> None:
        if isinstance(error, ProposalRefused) or reply == _NO_STORE_YET:
            self.refused.append(command)
        elif error is None:
            if not isinstance(reply, Reply) or reply.outcome != APPLIED:
                raise InvariantError("S5", f"{command!r} got {reply!r}, the result of another entry")
            value = result_codec.decode(reply.value)[0] if isinstance(reply.value, bytes) else reply.value
            self._acknowledge(command, value.position if isinstance(value, Answer) else value)

    # Sessions

    def _use_session(self) -> None:
        session = self._session
        if session is None:
            self._ask(self._opening(), self._registered)
        elif self._target.feature_level >= CLOSING_LEVEL and self._rng.happens(self._closes):
            self._session = None
            self._ask(close(session.id))
        else:
            for _ in range(self._rng.pick((1, 1, 1, 8))):
                if len(session.pending) < self._max_pending and self._rng.acts("command"):
                    self._propose(session)

    def _opening(self) -> bytes:
        """Return the command that opens a session, in the form that the target supports."""
        if self._target.feature_level < CLOSING_LEVEL:
            return register()
        return open_as(self._ids.between(FIRST_CHOSEN, MAX_NUMBER))

    def _registered(self, error: Exception | None, reply: object) -> None:
        if error is None:
            assert isinstance(reply, Reply)
            if reply.outcome not in (REGISTERED, CROWDED):
                raise InvariantError("C1", f"a session registration got the unexpected reply {reply!r}")
            if reply.outcome == REGISTERED and self._session is None:
                assert isinstance(reply.value, int)
                self._session = _Session(reply.value)

    def _propose(self, session: _Session) -> None:
        command = self.new_command(padding=self._rng.between(0, self._padding))
        pending = _Pending(session, session.next, command)
        session.pending[session.next] = pending
        session.next += 1
        self._waiting += 1
        self._send(pending)

    def _send(self, pending: _Pending) -> None:
        if pending.resolved:
            return
        if self.paused:
            self._retry(pending)
            return
        if pending.attempt >= GIVE_UP_AFTER and self._rng.happens(0.02):
            self._fail(pending)
            return
        session = pending.session
        data = in_session(session.id, pending.sequence, session.lowest, pending.command)
        pending.attempt += 1
        attempt = pending.attempt
        if not self._ask(data, partial(self._reply, pending, attempt)):
            self._retry(pending)
            return
        if pending.in_doubt and not pending.retried:
            pending.retried = True
            self.retries += 1
        if self._rng.happens(LATE_COPY):
            late = partial(self._reply, pending, 0)
            pending.in_doubt = True
            self._scheduler.after(self._rng.between(0, MAX_DELAY_US), self._target.propose, data, late)
        self._scheduler.after(self._timeout_us, self._time_out, pending, attempt)

    def _retry(self, pending: _Pending) -> None:
        self._scheduler.after(self._rng.long_tailed(1_000, RETRY_US), self._send, pending)

    def _time_out(self, pending: _Pending, attempt: int) -> None:
        if not pending.resolved and attempt == pending.attempt:
            pending.in_doubt = True
            self._turn_to(None)
            self._send(pending)

    def _reply(self, pending: _Pending, attempt: int, error: Exception | None, reply: object) -> None:
        newest = attempt == pending.attempt and not pending.resolved
        if error is None:
            assert isinstance(reply, Reply)
            self._answered(pending, reply, newest)
        elif isinstance(error, ProposalRefused):
            if newest and isinstance(error, EntryTooLarge):
                self._fail(pending)
            elif newest:
                self._retry_after(pending)
        elif newest:
            pending.in_doubt = True
            self._retry_after(pending)

    def _retry_after(self, pending: _Pending) -> None:
        """Retry a command, and ignore the timeout of the attempt that was answered."""
        pending.attempt += 1
        self._retry(pending)

    def _answered(self, pending: _Pending, reply: Reply, newest: bool) -> None:
        if reply.outcome == APPLIED:
            if pending.reply is not None and reply != pending.reply:
                raise InvariantError("C1", f"{pending.command!r} got the reply {pending.reply!r}, and later {reply!r}")
            if not pending.resolved:
                assert isinstance(reply.value, bytes)
                pending.reply = reply
                self._acknowledge(pending.command, result_codec.decode(reply.value))
                self._forget(pending)
        elif reply == Reply(UNSUPPORTED, NOT_KEPT):
            if not pending.resolved:
                if not pending.in_doubt:
                    raise InvariantError("C5", f"{pending.command!r} was sent only once, but its result was dropped")
                self._fail(pending)
        elif reply.outcome == EXPIRED:
            if pending.session is self._session:
                self._session = None
            if not pending.resolved:
                self._fail(pending)
        elif not pending.resolved and reply.outcome not in (AHEAD, FULL):
            raise InvariantError(
                "C1", f"{pending.command!r} got the reply {reply!r} while its client waits for the result"
            )
        elif newest:
            self._retry_after(pending)

    def _fail(self, pending: _Pending) -> None:
        """Give up on a command; if it was never in doubt, it definitely had no effect."""
        if not pending.in_doubt and pending.reply is None:
            self.refused.append(pending.command)
        self._forget(pending)

    def _forget(self, pending: _Pending) -> None:
        del pending.session.pending[pending.sequence]
        self._waiting -= 1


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
