"""Sends each request to a node that can serve it, retries, and reports the outcome.

Commands go to the leader. The client first asks the node that accepted the last command, and follows the leader hints
in refusals. When every member has refused, the client waits for a change, such as a new leader.

A refused command certainly had no effect, so the client retries it until the deadline. If a node accepted a command and
then lost its leadership, the outcome is unknown. The client then retries only if the caller says that the command
cannot take effect twice.

Any member can serve a read. If a read fails, or is slow, the client asks the next member.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Any

from quorate.actors.errors import NodeStopped, Unavailable
from quorate.actors.runtime.default_loop import GEVENT
from quorate.actors.runtime.loop import PendingResult, Tasks, TimedOut, run
from quorate.raft.driver.backlog import MAX_WAIT_S, TOO_SLOW
from quorate.raft.errors import (
    ChangeInProgress,
    MemberRemoved,
    NoEffect,
    NoSpace,
    NotLeader,
    OutcomeUnknown,
    Overloaded,
    ProposalRefused,
    ReadFailed,
    TermNotCommitted,
    TransferInProgress,
)
from quorate.raft.members.releases import PROVISIONAL, SWITCH_PENDING

from .deadline import SOON_S, Deadline, Pause

if TYPE_CHECKING:
    from pykka import Future

MIN_READ_S = 0.1  # minimum time for one member to answer a read, if the deadline allows it
RECHECK_S = 1.0  # until a leader that has refused a request is asked again

# Transient refusals: the leader must finish another operation first.
_BUSY = (TransferInProgress, TermNotCommitted, ChangeInProgress)


def _is_too_late(refusal: Exception, deadline: Deadline) -> bool:
    """Whether a retry would time out in the leader's backlog, and so turn a refusal into an unknown outcome."""
    has_time = deadline.left_s >= min(MAX_WAIT_S, deadline.timeout_s / 2)
    return not has_time and deadline.in_doubt is None and TOO_SLOW in str(refusal)


def pending_switch(answer: Exception | None) -> str:
    """Return what a member's answer says about a switch of code that keeps requests waiting, or ""."""
    _, words, cause = str(answer).partition(SWITCH_PENDING)
    return words + cause.removesuffix("; try again")


def _brief(answer: Exception) -> str:
    """Describe a member's answer, without the cause of a pending switch, which all members would repeat."""
    if isinstance(answer, NodeStopped):
        return answer.state
    return SWITCH_PENDING if pending_switch(answer) else str(answer)


def attempt_timeout_s(deadline: Deadline) -> float:
    """Return the timeout for one read attempt.

    An attempt gets half of the remaining time, so that a partitioned member cannot use up the whole deadline.
    """
    left_s = deadline.left_s
    return min(left_s, max(left_s / 2, MIN_READ_S))


class LeaderTracker(ABC):
    """Tracks the current leader, and signals when a refused request is worth retrying.

    Attributes:
        loop: the loop on which callers wait.
        version: a counter, incremented whenever a change makes a rejected request worth retrying.
    """

    def __init__(self, loop: Tasks = GEVENT) -> None:
        self.loop = loop
        self.version = 0
        self._changed = loop.event()

    @abstractmethod
    def leader(self) -> str | None:
        """Return the id of the leader, or None if it is not known."""

    def first_reader(self) -> str | None:
        """Return the id of the member that reads and blocking queries try first, or None."""
        return self.leader()

    def obstacle(self) -> str:
        """Return what keeps a request that has timed out from leaving this host, with the remedy, or ""."""
        return ""

    def why_unreachable(self, leader: str) -> str:
        """Return why requests do not get to the leader that the followers name, with the remedy, or ""."""
        return ""

    async def wait(self, seen: int, timeout: float) -> bool:
        """Wait up to `timeout` seconds for `version` to differ from `seen`, and return whether it does."""
        if self.version == seen:
            await self.loop.wait(self._changed, timeout)
        return self.version != seen

    def _wake(self) -> None:
        self.version += 1
        self._changed.set()
        self._changed = self.loop.event()


class Requester:
    """Sends requests to the nodes that can serve them, and returns the results.

    Waiting uses the event loop of `leadership`. `call` works only with gevent.

    Args:
        members: returns the ids of the current members, at least one.
        submit: sends a request to one member; the future receives the result or the error.
        leadership: tracks the leader, and signals when a retry may succeed.
    """

    def __init__(
        self,
        members: Callable[[], tuple[str, ...]],
        submit: Callable[[str, Any], Future[Any] | PendingResult],
        leadership: LeaderTracker,
    ) -> None:
        self.loop = leadership.loop
        self._members = members
        self._submit = submit
        self.leadership = leadership
        self._leader = members()[0]  # the member that accepted the last request

    def call(self, request: Any, timeout: float, *, read_only: bool = False) -> Any:
        """Send a request to the leader, and return its answer.

        Args:
            request: a request that `submit` accepts.
            timeout: seconds, 0 or more.
            read_only: whether the request changes nothing. If so, it is retried after an unknown outcome.

        Raises:
            InvalidConfig: the timeout is not a number of seconds.
            Unavailable: no leader accepted the request in time; it had no effect.
            OutcomeUnknown: a node accepted the request, but then the call timed out or the leader was lost. The request
                may still take effect.
            RaftError: the leader refused the request for a reason that a retry would not fix: `EntryTooLarge`,
                `LastVoter` and so on.
        """
        return run(self.ask(request, Deadline(timeout), read_only=read_only))

    async def ask(self, request: Any, deadline: Deadline, *, read_only: bool = False, once: bool = False) -> Any:
        """Like `call`, but a coroutine with a deadline.

        Args:
            read_only: whether the request changes nothing. If so, it is retried after an unknown outcome.
            once: whether the request takes effect only once, however often it is sent. If so, it is also retried after
                an unknown outcome. If it ultimately fails and any attempt is still in doubt, that attempt's error is
                raised.
        """
        answers: dict[str, Exception] = {}  # the last answer of each member
        back_off = moment = None
        while True:
            seen = self.leadership.version
            try:
                return await self._try_each_member(request, deadline, answers)
            except (NoSpace, Overloaded) as refusal:
                back_off = back_off or Pause(deadline)
                await self.loop.sleep(back_off.take_s())
                if _is_too_late(refusal, deadline):
                    raise self._unavailable("the leader could not apply the request", deadline, answers) from None
            except _BUSY:
                moment = moment or Pause(deadline, SOON_S)
                await self.leadership.wait(seen, moment.take_s())
            except (NotLeader, NodeStopped) as refusal:
                refusal.__traceback__ = None  # see `_try_each_member`
                wait_s = deadline.left_s
                if self.leadership.leader() is not None:  # nothing announces that a leader has cancelled its stop
                    wait_s = min(wait_s, RECHECK_S)
                await self.leadership.wait(seen, wait_s)
            except OutcomeUnknown as error:
                if once:
                    deadline.in_doubt = error
                elif not read_only:
                    if deadline.pending_switch and not deadline.left_s:
                        raise OutcomeUnknown(deadline.pending_switch) from None
                    raise
            except NoEffect:
                if deadline.in_doubt is not None:
                    raise deadline.in_doubt from None  # the refusal says nothing about earlier attempts
                raise
            if not deadline.left_s:
                if deadline.in_doubt is not None and (obstacle := self._obstacle(deadline)):
                    raise OutcomeUnknown(obstacle)
                raise deadline.in_doubt or self._unavailable("no leader accepted the request", deadline, answers)

    async def read(
        self, request: Any, deadline: Deadline, node: str | None = None, *, leader_last: bool = False
    ) -> Any:
        """Send a read to any member, the leader first, and return the answer.

        Args:
            node: the only member to ask; any member when None.
            leader_last: ask the leader last, to spare it an expensive read.

        Raises:
            Unavailable: no member served the read in time.
            Exception: any error of the state machine.
        """
        answers: dict[str, Exception] = {}
        pause = Pause(deadline)
        while True:
            for member in self._readers(leader_last) if node is None else (node,):
                if node is None and self._must_skip(member, answers):
                    continue
                is_cut_short = deadline.left_s < MIN_READ_S
                try:
                    return await self.loop.outcome(self._submit(member, request), attempt_timeout_s(deadline))
                except TimedOut as silence:
                    silence.__traceback__ = None  # a reference cycle would keep the answer, which may be large
                    # A last attempt that the deadline cut short must not hide the member's earlier refusal.
                    if not is_cut_short or member not in answers:
                        answers[member] = TimedOut("no answer")
                except (ReadFailed, NodeStopped) as failure:
                    answers[member] = failure.with_traceback(None)
                    deadline.pending_switch = max(map(pending_switch, answers.values()), key=len)
                if not deadline.left_s:
                    raise self._unavailable("no node served the read", deadline, answers)
            await self.loop.sleep(pause.take_s())

    def _must_skip(self, member: str, answers: dict[str, Exception]) -> bool:
        """Whether a member might answer with the query of a third release. The leader has the code in force."""
        if not answers:
            return False
        first = self.leadership.first_reader()
        leader = self.leadership.leader()
        is_passed_on = first is not None and first != leader and PROVISIONAL in str(answers.get(first))
        return is_passed_on and member not in (first, leader)

    def _readers(self, leader_last: bool) -> Iterator[str]:
        members = self._members()
        leader = self.leadership.leader() if leader_last else self.leadership.first_reader()
        if leader in members and not leader_last:
            yield leader
        yield from [member for member in members if member != leader]
        if leader in members and leader_last:
            yield leader

    async def _try_each_member(self, request: Any, deadline: Deadline, answers: dict[str, Exception]) -> Any:
        """Ask each member once, until one accepts the request. If all refuse, raise the last refusal."""
        members = self._members()
        member = self._leader if self._leader in members else members[0]
        unasked = [other for other in members if other != member]
        while True:
            try:
                result = await self.loop.outcome(self._submit(member, request), deadline.left_s)
            except TimedOut:
                answers[member] = TimedOut("no answer")
                raise OutcomeUnknown(f"{member} was sent the request and did not answer in time") from None
            except OutcomeUnknown as error:
                answers[member] = error
                raise
            except ProposalRefused as refusal:
                answers[member] = refusal
                if not unasked or not isinstance(refusal, (NotLeader, NodeStopped)):
                    deadline.pending_switch = pending_switch(refusal)
                    raise
                refusal.__traceback__ = None  # its frames hold `answers`, which would make a reference cycle
                hint = refusal.leader if isinstance(refusal, NotLeader) else None
                member = unasked.pop(unasked.index(hint) if hint in unasked else 0)
            else:
                self._leader = member
                return result

    def _obstacle(self, deadline: Deadline) -> str:
        return self.leadership.obstacle() or deadline.pending_switch

    def _unavailable(self, what: str, deadline: Deadline, answers: dict[str, Exception]) -> Unavailable:
        # Remote nodes are known by address until they report their ids.
        answers = {member: answers[member] for member in self._members() if member in answers} or answers
        attempts = {member: _brief(answer) for member, answer in answers.items()}
        advice = self._obstacle(deadline) or self._advice(answers)
        return Unavailable(what, deadline.timeout_s, attempts, *([] if advice is None else [advice]))

    def _advice(self, answers: dict[str, Exception]) -> str | None:
        """Return the remedy that the members' answers suggest, or None."""
        members = self._members()
        stopped = [answer for member in members if isinstance(answer := answers.get(member), NodeStopped)]
        if len(stopped) == len(members):
            return stopped[0].advice
        if any(isinstance(answer, NoSpace) for answer in answers.values()):
            return "the leader accepts it as soon as its disk has space"
        if any(isinstance(answer, Overloaded) for answer in answers.values()):
            return "the cluster is overloaded, and the request had no effect"
        here = [answer for answer in answers.values() if not isinstance(answer, (MemberRemoved, NodeStopped))]
        followed = {answer.leader if isinstance(answer, NotLeader) else None for answer in here}
        leader = followed.pop() if len(followed) == 1 else None
        return None if leader is None else self.leadership.why_unreachable(leader) or None
