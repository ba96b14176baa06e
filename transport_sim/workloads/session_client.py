"""A hostile session client: it duplicates, reorders and abandons commands, and checks that each is applied once."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from raft.errors import EntryTooLarge, NotLeader, ProposalRefused
from raft.machines import result_codec
from raft.machines.session_commands import CLOSING_LEVEL, FIRST_CHOSEN, MAX_NUMBER, close, in_session, open_as, register
from raft.machines.session_table import AHEAD, APPLIED, CROWDED, EXPIRED, FULL, NOT_KEPT, REGISTERED, UNSUPPORTED, Reply
from transport_sim.world.checker_state import InvariantError
from transport_sim.world.host import Host
from transport_sim.world.repeated import Repeated
from transport_sim.world.rng import RandomSource
from transport_sim.world.scheduler import Scheduler

RETRY_US = 50_000  # typical pause before a retry
LATE_COPY = 0.02  # share of the commands with a duplicate that arrives later
MAX_DELAY_US = 3_000_000  # maximum delay of such a duplicate
GIVE_UP_AFTER = 5  # number of attempts after which a client may give up
CLOSES = (0.02, 0.5)  # probability that a client closes its session instead of using it, even with commands in flight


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


class SessionClient(Repeated):
    """Opens a session and proposes commands in it, several at a time.

    Commands that are refused, in doubt or not answered in time are retried with the same session and sequence number,
    at any host and in any order. After `SessionExpired` nothing is retried; a new session starts with new commands.
    Sometimes the client abandons a command, or closes its session. After `stop` it still retries its pending commands.

    Args:
        name: part of every command, which makes it unique.
        mean_pause_us: typical time between two commands.
        record: called with every answer.

    Attributes:
        paused: whether all requests are held back, retries included.
        proposed: every command; each may be applied at most once.
        acknowledged: the commands that succeeded, each with its result.
        acknowledged_position: the highest of these results.
        refused: the commands that certainly did not take effect.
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
    ) -> None:
        super().__init__(scheduler, rng, mean_pause_us)
        self.name = name
        self.proposed: list[bytes] = []
        self.acknowledged: list[tuple[bytes, object]] = []
        self.acknowledged_position = 0
        self.refused: list[bytes] = []
        self.retries = 0
        self._hosts = hosts
        self._record = record
        self._padding = rng.pick((0, 0, 50, 200))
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
        session = self._session
        if session is None:
            if not self._target.propose(self._opening(), self._registered):
                self._target = self._rng.pick(self._hosts)
        elif self._target.feature_level >= CLOSING_LEVEL and self._rng.happens(self._closes):
            self._session = None
            self._target.propose(close(session.id), self._closed)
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
        self._record("register", error, reply)
        if isinstance(error, ProposalRefused):
            self._follow(error)
        elif error is None:
            assert isinstance(reply, Reply)
            if reply.outcome not in (REGISTERED, CROWDED):
                raise InvariantError("C1", f"a session registration got the unexpected reply {reply!r}")
            if reply.outcome == REGISTERED and self._session is None:
                assert isinstance(reply.value, int)
                self._session = _Session(reply.value)

    def _closed(self, error: Exception | None, reply: object) -> None:
        self._record("close", error, reply)

    def _propose(self, session: _Session) -> None:
        padding = b"." * self._rng.between(0, self._padding)
        command = f"{self.name}-{len(self.proposed) + 1}".encode() + padding
        self.proposed.append(command)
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
        if not self._target.propose(data, lambda error, reply: self._reply(pending, attempt, error, reply)):
            self._target = self._rng.pick(self._hosts)
            self._retry(pending)
            return
        if pending.in_doubt and not pending.retried:
            pending.retried = True
            self.retries += 1
        if self._rng.happens(LATE_COPY):
            pending.in_doubt = True
            self._scheduler.after(self._rng.between(0, MAX_DELAY_US), self._arrive_late, self._target, pending, data)
        self._scheduler.after(self._timeout_us, self._time_out, pending, attempt)

    def _arrive_late(self, host: Host, pending: _Pending, data: bytes) -> None:
        host.propose(data, lambda error, reply: self._reply(pending, 0, error, reply))

    def _retry(self, pending: _Pending) -> None:
        self._scheduler.after(self._rng.long_tailed(1_000, RETRY_US), self._send, pending)

    def _time_out(self, pending: _Pending, attempt: int) -> None:
        if not pending.resolved and attempt == pending.attempt:
            pending.in_doubt = True
            self._target = self._rng.pick(self._hosts)
            self._send(pending)

    def _reply(self, pending: _Pending, attempt: int, error: Exception | None, reply: object) -> None:
        self._record(pending.command, attempt, error, reply)
        newest = attempt == pending.attempt and not pending.resolved
        if error is None:
            assert isinstance(reply, Reply)
            self._answered(pending, reply, newest)
        elif isinstance(error, ProposalRefused):
            self._follow(error)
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
                position = result_codec.decode(reply.value)
                assert isinstance(position, int)
                self.acknowledged.append((pending.command, position))
                self.acknowledged_position = max(self.acknowledged_position, position)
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

    def _follow(self, refusal: ProposalRefused) -> None:
        hinted = refusal.leader if isinstance(refusal, NotLeader) else None
        for host in self._hosts:
            if host.id == hinted:
                self._target = host
                return
        self._target = self._rng.pick(self._hosts)
