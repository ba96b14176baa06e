"""How a leader tells the store the time on which a majority of the voters' wall clocks agree (contract C15).

The leader asks the voters, and logs two bounds: a time that a majority of their clocks has reached, and one that a
majority has not passed. A silent voter may say anything, so it widens the bounds, and a wrong clock cannot move both.
Each bound is logged as its distance from log time, so it stays true until a clock is set, drifts, or the term ends.

No log time passes without a leader. So until a term has its `TIME` entry, the store may hold keys that have expired:
its commands wait for that entry, and reads of keys with a TTL are refused.
"""

from ..errors import ProposalRefused
from ..features import TIME_LEVEL
from ..machines.session_commands import MAX_WALL_MS, STORE_KINDS, set_time
from ..messages import Message, is_number
from ..quorum import reached

TYPE_CHECKING = False
if TYPE_CHECKING:
    from ..node import Node

TOLERANCE_MS = 100  # a smaller correction of the bounds is not worth an entry
MAX_SPREAD_MS = 2000  # if the bounds are further apart, silent voters get an election timeout to narrow them
STEP_MS = 1000  # if the leader's own clock is set by more than this, so perhaps are the others
POLL_TIMEOUTS = 4  # the time between two polls, in election timeouts
AWAITED = "the store has yet to learn the time from a majority of the voters"

_ASKS = 0


class ClockNote(Message):
    """A leader's question for the receiver's wall clock, or the answer.

    Attributes:
        asked_ms: the log time at which the leader asked.
        wall_ms: the milliseconds since 1970, or 0 in a question.
    """

    __slots__ = FIELDS = ("sender", "term", "asked_ms", "wall_ms")
    handler = "on_clock_note"

    def __init__(self, sender: str, term: int, asked_ms: int, wall_ms: int) -> None:
        self.sender = sender
        self.term = term
        self.asked_ms = asked_ms
        self.wall_ms = wall_ms

    def _body_problem(self) -> "str | None":
        if is_number(self.asked_ms) and is_number(self.wall_ms) and self.wall_ms <= MAX_WALL_MS:
            return None
        return "the log time and the wall clock must be numbers"


class _Poll:
    """One reading of the voters' clocks, by a leader whose own is `own_ms` ahead of log time.

    Attributes:
        least, most: how far each voter's clock is ahead of log time. They differ by the time that its answer took.
    """

    def __init__(self, node: "Node", now: int, own_ms: int) -> None:
        self.term = node.term
        self.began_ms = self.ask_ms = now
        self.least = {node.id: own_ms}
        self.most = {node.id: own_ms}
        self._node = node

    def silent(self) -> "list[str]":
        """Return the voters that have not answered."""
        return [voter for voter in self._voters() if voter not in self.least]

    def _voters(self) -> "list[str]":
        return sorted(set(self._node.configuration.voters + self._node.configuration.outgoing))

    def bounds(self, now: int) -> "tuple[int, int] | None":
        """Return the earliest and the latest time, less log time; None while more answers are needed."""
        node = self._node
        voters, voter_sets = self._voters(), node.configuration.voter_sets
        # A witness may be a board, which has no wall clock.
        if not reached({id: int(id in self.least or id in node.configuration.witnesses) for id in voters}, voter_sets):
            return None
        earliest_ms = reached({id: self.least.get(id, -MAX_WALL_MS) for id in voters}, voter_sets)
        latest_ms = -reached({id: -self.most.get(id, MAX_WALL_MS) for id in voters}, voter_sets)
        may_narrow = self.silent() and now < self.began_ms + node.config.election_timeout_ms
        return None if may_narrow and latest_ms - earliest_ms > MAX_SPREAD_MS else (earliest_ms, latest_ms)


class Timekeeper:
    """Reports this voter's wall clock, and proposes `TIME` entries while it leads a cluster that uses its store.

    Args:
        machine: has `uses_store` and `awaits_time` like a `SessionMachine`, unless it has no store.
        clock: the node's own.
        wall: has `wall_ms()`, the milliseconds since 1970.

    Attributes:
        timed_term: the term whose commands need not wait, because this leader has logged the time; else 0.
        logged_index: the index of its last `TIME` entry.
        offset_ms: the wall clock minus the node's clock, at the last poll.
        has_had_time: whether this member has caught up since its start, with the time if its store needs that.
    """

    def __init__(self, node: "Node", machine, clock, wall) -> None:
        self.timed_term = 0
        self.logged_index = 0
        self.offset_ms = 0
        self.has_had_time = False
        self.wall = wall
        self._node = node
        self._clock = clock
        self._uses_store = getattr(machine, "uses_store", lambda: False)
        self._awaits_time = getattr(machine, "awaits_time", lambda term, query: False)
        self._poll: "_Poll | None" = None
        self._logged = (0, 0)  # the bounds in the last entry of `timed_term`
        self._retry_ms = 0
        self._check_ms = 0  # when to look at the own wall clock again
        node.extensions[ClockNote] = self

    def wrap(self, handle):
        """Return a handler of the actor's messages as it is; see `raft.driver.movable_time`."""
        return handle

    def is_awaited(self, query: object = None) -> bool:
        """Whether this member's store, or its answer to a query, may have keys that expired before this term."""
        node = self._node
        return node.configuration.feature_level >= TIME_LEVEL and bool(self._awaits_time(node.term, query))

    def note_progress(self, now: int) -> None:
        """Update `has_had_time`. Call this after each batch, until it is true."""
        self.has_had_time = self._node.staleness_ms(now) is not None and not self.is_awaited()

    def is_polling(self, now: int) -> bool:
        """Whether commands must wait for the voters' answers."""
        poll = self._current()
        return poll is not None and self.timed_term != poll.term and poll.bounds(now) is None

    def prepare(self, commands, now: int) -> bool:
        """Log the time if these commands need it. Return False if they must wait, or raise `ProposalRefused`."""
        if self._current() is None or self._drop_if_stepped():
            if not self._leads() or not (self._uses_store() or any(each[:1] in STORE_KINDS for each in commands)):
                return True
            self._begin_poll(now)
        if self.timed_term != self._node.term:
            self._log(now)
        return self.timed_term == self._node.term

    def deadline(self, now: int) -> "int | None":
        """Return when to call `settle`; None if this node does not lead, or has no use for the time."""
        if self._node.leading is None:
            return None
        poll = self._current()
        if poll is None:
            return now if self._leads() and self._uses_store() else None
        if now >= self._check_ms:
            self._check_ms = now + self._node.config.heartbeat_interval_ms
            if self._drop_if_stepped():
                return now
        if self.timed_term != poll.term and poll.bounds(now) is not None:
            return max(now, self._retry_ms)
        return poll.ask_ms

    def settle(self, now: int) -> None:
        """Ask the voters, and log their answers if these say something new."""
        poll = self._current()
        if poll is None:
            if not (self._leads() and self._uses_store()):
                return
            self._begin_poll(now)
        elif now >= poll.began_ms + self._period_ms() and self.timed_term == poll.term:
            if self._node.log.applied_index == self._node.log.last_index and self.is_awaited():
                self.timed_term = 0  # a subclass has reset the store
            self._begin_poll(now)
        elif now >= poll.ask_ms:
            self._ask(poll, now)
        self._try_to_log(now)

    def on_clock_note(self, note: ClockNote, now: int) -> None:
        """Answer a question, or record an answer."""
        node = self._node
        if note.wall_ms == _ASKS:
            node.outbox.send_in_term(note.sender, ClockNote(node.id, node.term, note.asked_ms, self._wall_ms()))
            return
        poll = self._current()
        if poll is not None and note.asked_ms >= self._log_time_ms(poll.began_ms) and note.sender not in poll.least:
            poll.least[note.sender] = note.wall_ms - self._log_time_ms(self._clock.now_ms())
            poll.most[note.sender] = note.wall_ms - note.asked_ms
            if self.timed_term == poll.term:
                self._try_to_log(now)

    def _leads(self) -> bool:
        return self._node.leading is not None and self._node.configuration.feature_level >= TIME_LEVEL

    def _current(self) -> "_Poll | None":
        """Return the latest poll, if this node still leads its term."""
        poll = self._poll
        if poll is not None and (self._node.leading is None or poll.term != self._node.term):
            poll = self._poll = None
        return poll

    def _drop_if_stepped(self) -> bool:
        """Return whether the own clock was set since the last poll, which voids that poll and the logged time."""
        if abs(self.wall.wall_ms() - self._clock.now_ms() - self.offset_ms) <= STEP_MS:
            return False
        self.timed_term = 0
        self._poll = None
        return True

    def _begin_poll(self, now: int) -> None:
        self.offset_ms = self.wall.wall_ms() - self._clock.now_ms()
        self._poll = _Poll(self._node, now, self._wall_ms() - self._log_time_ms(self._clock.now_ms()))
        self._ask(self._poll, now)

    def _period_ms(self) -> int:
        """Return the time between two polls. A cluster that may be quiescent polls as seldom as it beats."""
        config = self._node.config
        return POLL_TIMEOUTS * max(1, config.quiescent_timeouts) * config.election_timeout_ms

    def _ask(self, poll: _Poll, now: int) -> None:
        """Ask the silent voters: for an election timeout, or for as long as commands wait."""
        node = self._node
        silent = poll.silent()
        for voter in silent:
            node.outbox.send_in_term(voter, ClockNote(node.id, node.term, self._log_time_ms(now), _ASKS))
        is_early = now < poll.began_ms + node.config.election_timeout_ms
        if silent and (is_early or self.timed_term != poll.term):
            poll.ask_ms = now + node.config.heartbeat_interval_ms
        else:
            poll.ask_ms = max(poll.began_ms + self._period_ms(), now + node.config.heartbeat_interval_ms)

    def _try_to_log(self, now: int) -> None:
        if now >= self._retry_ms:
            try:
                self._log(now)
            except ProposalRefused:
                self._retry_ms = now + self._node.config.heartbeat_interval_ms

    def _log(self, now: int) -> None:
        """Propose the poll's bounds, unless they merely confirm or widen those in the log."""
        assert self._poll is not None
        bounds = self._poll.bounds(now)
        if bounds is None:
            return
        is_news = bounds[0] > self._logged[0] + TOLERANCE_MS or bounds[1] < self._logged[1] - TOLERANCE_MS
        if is_news or self.timed_term != self._poll.term:
            self._node.propose(set_time(*bounds), now)
            self.timed_term = self._poll.term
            self.logged_index = self._node.log.last_index
            self._logged = bounds

    def _wall_ms(self) -> int:
        wall_ms: int = self.wall.wall_ms()
        return min(max(wall_ms, _ASKS + 1), MAX_WALL_MS)

    def _log_time_ms(self, now: int) -> int:
        assert self._node.leading is not None
        return self._node.leading.log_time_ms(now)
