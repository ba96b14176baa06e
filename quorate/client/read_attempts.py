"""The attempts of one read.

A member that runs a slow query looks like a frozen one, so the read moves on to the next member. But it still takes the
first member's answer, and does not make a member run the query again meanwhile. A frame may be lost, though, so it
repeats the request once when the member has been silent for half of the time that it had.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any

from quorate.actors.client.deadline import Deadline
from quorate.actors.errors import NodeStopped
from quorate.actors.runtime.loop import TimedOut
from quorate.raft.errors import ReadFailed

from .links import Links

MAX_READ_S = 60.0  # after this long, both sides forget an attempt

Reply = Callable[[Exception | None, Any], None]


class Overdue(TimedOut):
    """The cause of a `ReadFailed` from a silent member. A receiver that sets `is_awaited` gets another reply."""

    member: str
    is_awaited = False


def report_overdue(reply: Reply, member: str) -> bool:
    """Tell a reader that a member has not answered in time, and return whether it still wants the answer."""
    error = ReadFailed(f"{member} did not answer in time")
    error.__cause__ = overdue = Overdue()
    overdue.member = member
    reply(error, None)
    return overdue.is_awaited


class ReadAttempts:
    """Sends one read to the members that a `Requester` picks, and gives it the first answer from any of them.

    Attributes:
        unanswered: when each member that still owes an answer was asked.
    """

    def __init__(self, links: Links) -> None:
        self.unanswered: dict[str, float] = {}
        self._links = links
        self._loop = links.leadership.loop
        self._waiting: dict[str, Reply] = {}  # the latest attempt, until it has its reply
        self._answer: tuple[Exception | None, Any] | None = None

    def submit(self, deadline: Deadline, member: str, request: Callable[[Reply], Any]) -> Any:
        """Like `Links.submit`, but send nothing if there is an answer, or if the member still owes one."""
        now_s = self._loop.now_s()
        may_be_lost = now_s - self.unanswered.get(member, now_s) > deadline.left_s
        name = f"{member}, again" if may_be_lost else member  # if the repeat fails, the first answer still counts
        if self._answer is None and name not in self.unanswered:
            return self._links.submit(member, lambda reply: request(self.begin(name, reply)))
        future = self._loop.future()
        future.answer(*(self._answer or (TimedOut(), None)))
        return future

    def begin(self, member: str, reply: Reply) -> Reply:
        """Note an attempt, and return the function that takes its member's replies."""
        self.unanswered[member] = self._loop.now_s()
        self._waiting = {member: reply}
        return partial(self.receive, member)

    def receive(self, member: str, error: Exception | None, result: Any) -> None:
        """Take a member's reply. A failure ends only its own attempt, but an answer ends any."""
        if member not in self.unanswered:
            return
        cause = None if error is None else error.__cause__
        if type(cause) is Overdue and self._loop.now_s() - self.unanswered[member] < MAX_READ_S:
            cause.is_awaited = True
        else:
            del self.unanswered[member]
        if error is None or not isinstance(error, (ReadFailed, NodeStopped)):
            self._answer = error, result
        if self._waiting and (self._answer or member in self._waiting):
            self._waiting.popitem()[1](error, result)
