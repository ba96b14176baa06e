"""Encodes results and errors as a code and a value, so that the client raises the same error as the node.

A code is never reused. A client treats an unknown code as `OutcomeUnknown`, which is always correct.
"""

from __future__ import annotations

from typing import Any

from quorate.actors.errors import NodeStopped, NotWatchable, TakesNoSnapshots
from quorate.actors.text import text_of
from quorate.raft.changes import Change
from quorate.raft.errors import (
    ChangeInProgress,
    EntryTooLarge,
    InvalidChange,
    LastVoter,
    NoSpace,
    NotCaughtUp,
    NotLeader,
    OutcomeUnknown,
    Overloaded,
    ProposalRefused,
    RaftError,
    ReadFailed,
    TermNotCommitted,
    TooManyReads,
    TransferFailed,
    TransferInProgress,
    TransferRefused,
    WitnessMajority,
)
from quorate.raft.machines import result_codec
from quorate.raft.machines.session_table import (
    AHEAD,
    ANSWERED,
    APPLIED,
    CROWDED,
    EXPIRED,
    FULL,
    INVALID,
    REGISTERED,
    UNSUPPORTED,
    Reply,
)
from quorate.raft.membership import MAX_MEMBERS
from quorate.transport_zmq.errors import AnotherCluster, NotAnswerable, NotUnderstood, PortOverloaded, Unauthorized

from .client_codec import Answer, new_row

DONE = 0

OUTCOMES = {
    1: APPLIED,
    2: UNSUPPORTED,
    3: REGISTERED,
    4: EXPIRED,
    5: ANSWERED,
    6: AHEAD,
    7: FULL,
    8: CROWDED,
    9: INVALID,
}
"""Log entry outcomes, see `raft.machines.session_table.Reply`."""

ERRORS: dict[int, tuple[type[RaftError], tuple[str, ...]]] = {
    32: (ProposalRefused, ()),
    33: (NotLeader, ("leader", "address")),
    34: (NodeStopped, ("node", "state")),
    35: (Overloaded, ("pending_bytes", "limit_bytes")),
    36: (PortOverloaded, ("pending", "limit")),
    37: (EntryTooLarge, ("size_bytes", "limit_bytes")),
    38: (TransferInProgress, ("target",)),
    39: (TermNotCommitted, ()),
    40: (ChangeInProgress, ("index",)),
    41: (InvalidChange, ("member",)),
    42: (LastVoter, ()),
    43: (WitnessMajority, ()),
    44: (NotCaughtUp, ("member", "match_index", "last_index")),
    45: (Unauthorized, ("name",)),
    46: (AnotherCluster, ()),
    63: (NotUnderstood, ("kind",)),
    64: (OutcomeUnknown, ("reason",)),
    65: (TransferRefused, ("target",)),
    66: (TransferFailed, ("target",)),
    80: (ReadFailed, ()),
    81: (TooManyReads, ("pending", "limit")),
    82: (NotAnswerable, ()),
    83: (NotWatchable, ("machine",)),
    84: (TakesNoSnapshots, ("machine",)),
}
"""By code: the class of an error, and the attributes that are sent with it."""

# These attributes mark a `ProposalRefused` as `NoSpace`. Older clients would not know a code of its own.
_NO_SPACE = ("size_bytes", "room_bytes")

_OUTCOME_CODES = {outcome: code for code, outcome in OUTCOMES.items()}
_ERROR_CODES = {kind: code for code, (kind, _) in ERRORS.items()}
MAX_CHANGES = 2 * MAX_MEMBERS  # all members may be replaced at once; each change is compared with all others
_MAX_TEXT = 1000  # maximum characters in an error message; a state machine's errors may be of any length


def of_reply(number: int, reply: Reply) -> Answer:
    """Return the answer to a proposal. The value of the reply must be bytes, a str, a number or None."""
    value: Any = reply.value
    if type(value) is str:
        value = _text(value)
    answer: Answer = new_row(Answer, (number, _OUTCOME_CODES[reply.outcome], value))
    return answer


def of_error(number: int, error: Exception) -> Answer:
    """Return the answer for an error. If its class has no code, the nearest base class with a code is used."""
    for kind in type(error).__mro__:
        code = _ERROR_CODES.get(kind)
        if code is not None:
            names = _NO_SPACE if isinstance(error, NoSpace) else ERRORS[code][1]
            attributes = {name: getattr(error, name) for name in names}
            return Answer(number, code, result_codec.encode((_text(str(error)), attributes)))
    return of_error(number, NotAnswerable(f"{type(error).__name__}: {text_of(error)}"))


def _text(text: str) -> str:
    """Truncate a string, and replace characters that UTF-8 cannot encode."""
    return text[:_MAX_TEXT].encode("utf-8", "replace").decode()


def reply_in(answer: Answer) -> Reply:
    """Return the reply to a proposal, or raise the `RaftError` that the answer holds."""
    outcome = OUTCOMES.get(answer.code)
    if outcome is None:
        raise error_in(answer)
    return Reply(outcome, answer.value)


def value_in(answer: Answer) -> Any:
    """Return the answer's value, or raise the `RaftError` that it holds."""
    if answer.code != DONE:
        raise error_in(answer)
    return answer.value


def error_in(answer: Answer) -> RaftError:
    """Return the error in an answer."""
    known = ERRORS.get(answer.code)
    if known is None:
        return OutcomeUnknown(f"the node answered with code {answer.code}, which is unknown to this client")
    kind, names = known
    try:
        text, attributes = result_codec.decode(answer.value if type(answer.value) is bytes else b"")
        if kind is ProposalRefused and "room_bytes" in attributes:
            kind = NoSpace
            names = _NO_SPACE
        return kind.received(text, {name: attributes[name] for name in names})
    except ValueError, TypeError, KeyError:
        return OutcomeUnknown("the node answered with a malformed error")


def encode_changes(changes: list[Change]) -> bytes:
    """Encode membership changes."""
    return result_codec.encode(
        [
            (change.member, change.part, change.address, change.incarnation, change.witness, change.priority)
            for change in changes
        ]
    )


def decode_changes(data: bytes, budget: result_codec.Budget | None = None) -> list[Change]:
    """Decode membership changes from untrusted bytes. The leader validates the changes themselves.

    Args:
        budget: limits how much is decoded; None for no limit.

    Raises:
        ValueError: the bytes are malformed.
    """
    try:
        changes = [Change(*fields) for fields in result_codec.decode(data, budget)]
    except TypeError as error:
        raise ValueError(str(error)) from None
    if len(changes) > MAX_CHANGES:
        raise ValueError(f"there are {len(changes)} changes in one request; the limit is {MAX_CHANGES}")
    if not all(_is_typed(change) for change in changes):
        raise ValueError("a membership change has a field of the wrong type")
    return changes


def _is_typed(change: Any) -> bool:
    optional = (type(None),)
    return (
        type(change.member) is str
        and type(change.part) is str
        and type(change.address) in (*optional, str)
        and type(change.incarnation) is int
        and type(change.witness) in (*optional, bool)
        and type(change.priority) in (*optional, int)
    )
