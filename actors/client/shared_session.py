"""Sessions whose owner is a remote caller, such as an HTTP caller of the gateway.

A `SessionClient` numbers its commands itself, and remembers every attempt. Here the caller does both, and may send each
attempt through a different process. These functions therefore keep no state, and cannot tell a first attempt from a
retry. Only the cluster's stored reply says what became of a command; no other response proves that it had no effect.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from typing import NamedTuple

from quorate.actors.errors import ResultNotKept, SessionExpired, Unavailable
from quorate.raft.driver.requests import Propose
from quorate.raft.errors import OutcomeUnknown
from quorate.raft.machines.session_commands import FIRST_CHOSEN, close, in_session, open_as
from quorate.raft.machines.session_table import (
    AHEAD,
    ANSWERED,
    APPLIED,
    CROWDED,
    FULL,
    NARROWED,
    NOT_KEPT,
    REGISTERED,
    UNSUPPORTED,
    Reply,
)

from .deadline import Deadline, Pause
from .requester import Requester


class Numbers(NamedTuple):
    """Identifies a command within a session.

    Attributes:
        acknowledged: the caller needs no reply up to this sequence number, which must be below `sequence`. With None,
            replies are kept until a later command pushes them out of the session's window.
    """

    session: int
    sequence: int
    acknowledged: int | None = None

    def lowest(self, window: int) -> int:
        """Return the lowest sequence number whose reply the cluster must keep."""
        return max(1, self.sequence - window + 1) if self.acknowledged is None else self.acknowledged + 1


class SessionFull(Exception):
    """The session holds too many replies to admit the command. An earlier attempt may still be admitted later."""


async def open_session(requester: Requester, deadline: Deadline, random_below: Callable[[int], int]) -> int:
    """Open a session, and return its id, which is at least `FIRST_CHOSEN` and as unguessable as `random_below`.

    Raises:
        Unavailable: no session was opened in time.
    """

    def attempt(done: Callable[[Exception | None, Reply], None]) -> Propose:
        # Never reuse an id: a delayed duplicate could reopen a closed session, which would accept its commands again.
        return Propose(open_as(FIRST_CHOSEN + random_below(FIRST_CHOSEN)), done)

    pause = Pause(deadline)
    refusal: Unavailable | None = None
    while True:
        try:
            # Safe to retry: if two attempts take effect, the unused session expires.
            reply: Reply = await requester.ask(attempt, deadline, read_only=True)
        except Unavailable as error:
            raise refusal or error from None
        if reply.outcome == REGISTERED:
            assert type(reply.value) is int
            return reply.value
        if reply.outcome == CROWDED:
            cause = f"the session limit of {reply.value} is reached"
            remedy = "close sessions that you no longer need, or raise the members' --max-sessions"
            refusal = Unavailable("no session could be opened", deadline.timeout_s, {"the leader": cause}, remedy)
        await requester.loop.sleep(pause.take_s())
        if refusal is not None and not deadline.left_s:
            raise refusal


async def close_session(requester: Requester, session: int, deadline: Deadline) -> None:
    """Close a session, unless it has ended already."""
    await requester.ask(partial(Propose, close(session)), deadline, once=True)


async def apply_once(requester: Requester, numbers: Numbers, window: int, command: bytes, deadline: Deadline) -> bytes:
    """Apply a command unless its sequence number was used before, and return the encoded result for that number.

    Args:
        window: as in the cluster's `SessionLimits`. A wrong value never causes a command to be applied twice.

    Raises:
        SessionExpired: the cluster no longer knows the outcome, and will not apply the command from now on.
        OutcomeUnknown: there was no reply in time. The command may be sent again.
        ResultNotKept: the command was applied, but its result is unavailable.
        SessionFull: the command may be sent again once the caller has acknowledged more replies.
        NoEffect: the cluster rejects this attempt whatever its number, for example with `Unauthorized`.
    """
    data = in_session(numbers.session, numbers.sequence, numbers.lowest(window), command)
    with possibly_repeated():
        reply: Reply = await requester.ask(partial(Propose, data), deadline, once=True)
    if reply.outcome == APPLIED:
        assert type(reply.value) is bytes
        return reply.value
    if reply.outcome == UNSUPPORTED and reply.value == NOT_KEPT:
        raise ResultNotKept("the cluster dropped it to save memory", "acknowledge responses sooner")
    if reply.outcome == UNSUPPORTED:
        raise ResultNotKept(str(reply.value))
    if reply.outcome == AHEAD or (reply.outcome == FULL and reply.value == NARROWED):
        raise SessionFull("the sequence number is too far ahead of the last acknowledged one")
    if reply.outcome == FULL:
        raise SessionFull(f"the stored responses have reached their limit of {reply.value} bytes")
    if reply.outcome == ANSWERED:
        raise forgotten(numbers.session, f"the response to request {numbers.sequence} has been released")
    raise forgotten(numbers.session, "the session has expired or was closed")


@contextmanager
def possibly_repeated() -> Iterator[None]:
    """Turn `Unavailable` into `OutcomeUnknown`: an earlier attempt may have reached the cluster by another route."""
    try:
        yield
    except Unavailable as error:
        raise OutcomeUnknown(f"this attempt had no effect, but an earlier one may have had: {error}") from None


def forgotten(session: int, cause: str) -> Exception:
    """Return a `SessionExpired` whose message omits the session id, which is a secret."""
    message = f"the outcome is unknown: {cause}; read the state to find out whether the request took effect"
    return SessionExpired.received(message, {"session": session, "reason": cause})
