"""The messages between nodes: one small, immutable class each.

`FIELDS` lists a class's fields in constructor order, which every codec also uses. `handler` names the role method that
handles the message. `problem()` reports what is malformed, so that a node can drop the message without acting on it.

- `binds_term` is false for messages that bypass the term check, so they neither raise the receiver's term nor are
  rejected as stale: pre-votes (contract E3), and rejections of a node's identity (M6).
- `from_anyone` is true for requests and identity rejections, which count towards no quorum. A node accepts them from
  any node of its cluster, because its configuration may be older than the sender's (thesis section 4.1).
- `from_leader` is true for messages that assert the sender's leadership of its term.

Add new fields at the end, with a default that matches the behaviour of older releases, so that codecs can still decode
messages from those releases.

Besides its fields each message has the sender's `incarnation` and `cluster`, 0 for none. The node sets them when it
sends the message.
"""

from . import errors
from .entries import CONFIGURATION, KINDS, Entry
from .errors import MalformedConfiguration
from .features import BASE_LEVEL, is_level
from .membership import MAX_ID_LENGTH, MAX_INCARNATION, Configuration
from .snapshot import MAX_FINGERPRINT, Snapshot

LIMIT = (1 << 62) - 1


def is_number(value: object, smallest: int = 0) -> bool:
    """Whether a field holds an integer from `smallest` to `LIMIT`."""
    return type(value) is int and smallest <= value <= LIMIT


def log_position_problem(index: object, term: object) -> "str | None":
    """Validate an entry's index and term; return an error message or None. Both are 0 before the first entry."""
    if not is_number(index) or not is_number(term):
        return "index and term of a log position must be numbers"
    return None if (index == 0) == (term == 0) else "index and term of a log position must be 0 together"


def _hex(number: object) -> str:
    return f"{number:x}" if type(number) is int else repr(number)


class Message:
    """The base of all messages.

    Attributes:
        sender: the id of the member that sent it.
        term: the sender's current term (in `PreVoteRequest`: the term it would campaign in).
    """

    FIELDS: "tuple[str, ...]" = ("sender", "term")
    handler = ""
    binds_term = True
    from_anyone = False
    from_leader = False
    incarnation = 0
    cluster = 0
    sender: str
    term: int

    def problem(self) -> "str | None":
        """Validate the message; return an error message, or None if it is well-formed. Never raises."""
        if type(self.sender) is not str or not 1 <= len(self.sender) <= MAX_ID_LENGTH:
            return "sender must be a member id"
        if not is_number(self.term, 1):
            return "term must be a positive integer"
        return self._identity_problem() or self._body_problem()

    def _identity_problem(self) -> "str | None":
        incarnation, cluster = self.incarnation, self.cluster
        if type(incarnation) is not int or not 0 <= incarnation <= MAX_INCARNATION:
            return "incarnation must fit in 64 bits"
        if type(cluster) is not int or not 0 <= cluster <= MAX_INCARNATION:
            return "cluster must fit in 64 bits"
        return None

    def _body_problem(self) -> "str | None":
        return None

    def supersedes(self, older: "Message") -> bool:
        """Whether this message makes an older one of the same type to the same receiver redundant."""
        return True

    def __eq__(self, other: object) -> bool:
        if type(self) is not type(other):
            return False
        return all(getattr(self, field) == getattr(other, field) for field in ("incarnation", "cluster") + self.FIELDS)

    def __hash__(self) -> int:
        return self.term

    def __repr__(self) -> str:
        shown = ", ".join([field + "=" + repr(getattr(self, field)) for field in self.FIELDS])
        who = f" of {_hex(self.incarnation)} in {_hex(self.cluster)}" if self.incarnation or self.cluster else ""
        return f"{type(self).__name__}({shown}){who}"


# Elections and identity


class PreVoteRequest(Message):
    """Asks whether the receiver would vote for the sender. Changes no state anywhere (thesis section 9.6).

    Attributes:
        term: the term of the election that would follow, one above the sender's own.
        campaign: a random id for this pre-vote; replies echo it, so that stale replies can be ignored.
        last_index: index of the sender's last entry.
        last_term: the term of that entry.
    """

    __slots__ = FIELDS = ("sender", "term", "campaign", "last_index", "last_term")
    handler = "on_pre_vote_request"
    binds_term = False
    from_anyone = True

    def __init__(self, sender: str, term: int, campaign: int, last_index: int, last_term: int) -> None:
        self.sender = sender
        self.term = term
        self.campaign = campaign
        self.last_index = last_index
        self.last_term = last_term

    def _body_problem(self) -> "str | None":
        if not is_number(self.campaign):
            return "campaign must be a number"
        return log_position_problem(self.last_index, self.last_term)


class PreVoteReply(Message):
    """Answers a `PreVoteRequest`. A rejection carries the voter's own term, which the receiver adopts if it is higher.

    Attributes:
        campaign: as in the request.
        granted: whether the voter would vote for the receiver now.
    """

    __slots__ = FIELDS = ("sender", "term", "campaign", "granted")
    handler = "on_pre_vote_reply"
    binds_term = False

    def __init__(self, sender: str, term: int, campaign: int, granted: bool) -> None:
        self.sender = sender
        self.term = term
        self.campaign = campaign
        self.granted = granted

    def problem(self) -> "str | None":
        """Validate like any message, but allow term 0, which a voter sends before its first term."""
        if type(self.sender) is not str or not 1 <= len(self.sender) <= MAX_ID_LENGTH:
            return "sender must be a member id"
        if not is_number(self.term) or not is_number(self.campaign):
            return "term and campaign must be numbers"
        return self._identity_problem() or (None if type(self.granted) is bool else "granted must be a boolean")


class VoteRequest(Message):
    """Requests a vote (paper sections 5.2, 5.4.1).

    Attributes:
        last_index: index of the candidate's last entry.
        last_term: the term of that entry.
        transfer: whether the campaign is part of a leadership transfer; if so, voters grant the request even if they
            hear from a leader or have made a lease promise (L3).
    """

    __slots__ = FIELDS = ("sender", "term", "last_index", "last_term", "transfer")
    handler = "on_vote_request"
    from_anyone = True

    def __init__(self, sender: str, term: int, last_index: int, last_term: int, transfer: bool = False) -> None:
        self.sender = sender
        self.term = term
        self.last_index = last_index
        self.last_term = last_term
        self.transfer = transfer

    def _body_problem(self) -> "str | None":
        problem = None if type(self.transfer) is bool else "transfer must be a boolean"
        return problem or log_position_problem(self.last_index, self.last_term)


class VoteReply(Message):
    """Answers a `VoteRequest`.

    Attributes:
        granted: whether the sender voted for the candidate in this term.
        candidate: the incarnation that requested the vote. Not sent on the wire: the transport must deliver the reply
            only to that incarnation, because a node with the replaced disk may still be running, and campaigning under
            the same id in the same term.
    """

    __slots__ = FIELDS = ("sender", "term", "granted")
    handler = "on_vote_reply"
    candidate = 0

    def __init__(self, sender: str, term: int, granted: bool) -> None:
        self.sender = sender
        self.term = term
        self.granted = granted

    def _body_problem(self) -> "str | None":
        return None if type(self.granted) is bool else "granted must be a boolean"


class HigherTerm(Message):
    """Tells a stale leader or candidate about the sender's higher term (paper section 5.1)."""

    __slots__ = FIELDS = ("sender", "term")
    handler = "on_higher_term"

    def __init__(self, sender: str, term: int) -> None:
        self.sender = sender
        self.term = term


class TimeoutNow(Message):
    """Asks the target of a leadership transfer to campaign at once (thesis section 3.10).

    Attributes:
        last_index: the receiver ignores the message unless its log reaches this index.
    """

    __slots__ = FIELDS = ("sender", "term", "last_index")
    handler = "on_timeout_now"
    from_anyone = True

    def __init__(self, sender: str, term: int, last_index: int) -> None:
        self.sender = sender
        self.term = term
        self.last_index = last_index

    def _body_problem(self) -> "str | None":
        return None if is_number(self.last_index) else "last_index must be a number"


class WrongIncarnation(Message):
    """Tells the receiver that the configuration binds its id to another incarnation (contract M6).

    Attributes:
        term: the sender's term, at least 1.
        bound: the incarnation allowed to use that id.
    """

    __slots__ = FIELDS = ("sender", "term", "bound")
    handler = "on_wrong_incarnation"
    binds_term = False
    from_anyone = True

    def __init__(self, sender: str, term: int, bound: int) -> None:
        self.sender = sender
        self.term = term
        self.bound = bound

    def _body_problem(self) -> "str | None":
        if type(self.bound) is not int or not 1 <= self.bound <= MAX_INCARNATION:
            return "bound must be an incarnation"
        return None


class NotMember(Message):
    """Tells the receiver that, as of a committed entry of its cluster, it is not a member (contract M13).

    Attributes:
        term: the sender's term, at least 1.
        commit_term, commit_index: the last entry that the sender knows to be committed; 0 to refuse only a bootstrap.
        bound: the incarnation that the receiver's id is bound to as of that entry; 0 if no member has the id.
    """

    __slots__ = FIELDS = ("sender", "term", "commit_term", "commit_index", "bound")
    handler = "on_not_member"
    binds_term = False
    from_anyone = True

    def __init__(self, sender: str, term: int, commit_term: int, commit_index: int, bound: int) -> None:
        self.sender = sender
        self.term = term
        self.commit_term = commit_term
        self.commit_index = commit_index
        self.bound = bound

    def _body_problem(self) -> "str | None":
        if type(self.bound) is not int or not 0 <= self.bound <= MAX_INCARNATION:
            return "bound must be an incarnation"
        return log_position_problem(self.commit_index, self.commit_term)


# Replication


class Append(Message):
    """AppendEntries: entries for a follower's log, and the leader's commit index (paper section 5.3).

    Attributes:
        prev_index: index of the entry before the first one sent.
        prev_term: the term of that entry.
        commit: the leader's commit index.
        entries: a tuple of consecutive entries, possibly empty.
    """

    __slots__ = FIELDS = ("sender", "term", "prev_index", "prev_term", "commit", "entries")
    handler = "on_append"
    from_anyone = True
    from_leader = True

    def __init__(
        self, sender: str, term: int, prev_index: int, prev_term: int, commit: int, entries: "tuple[Entry, ...]"
    ) -> None:
        self.sender = sender
        self.term = term
        self.prev_index = prev_index
        self.prev_term = prev_term
        self.commit = commit
        self.entries = entries

    def _body_problem(self) -> "str | None":
        problem = log_position_problem(self.prev_index, self.prev_term)
        if problem:
            return problem
        if not is_number(self.commit):
            return "commit must be a number"
        if type(self.entries) is not tuple:
            return "entries must be a tuple"
        index = self.prev_index
        term = self.prev_term
        for entry in self.entries:
            index += 1
            if type(entry) is not Entry:
                return "each entry must be an Entry"
            if type(entry.index) is not int or entry.index != index:
                return "entries must be consecutive"
            if type(entry.term) is not int or not term <= entry.term <= self.term:
                return "terms of entries must not decrease, nor exceed the message's term"
            term = entry.term
            if type(entry.stamp_ms) is not int or not 0 <= entry.stamp_ms <= LIMIT:
                return "timestamps of entries must be numbers"
            if type(entry.kind) is not int or entry.kind not in KINDS or type(entry.data) is not bytes:
                return "an entry must be of a known kind and its data must be bytes"
            if entry.kind == CONFIGURATION and not _is_configuration(entry.data):
                return "a configuration entry must hold a configuration"
        return "terms of entries must be at least 1" if self.entries and self.entries[0].term < 1 else None


class AppendAccepted(Message):
    """Acknowledges that the sender's log *durably* matches the leader's up to `match_index`.

    Attributes:
        match_index: at most the index of the last entry covered by the acknowledged append.
        round: the newest heartbeat round of this term that the sender has received since it started, 0 for none.
    """

    __slots__ = FIELDS = ("sender", "term", "match_index", "round")
    handler = "on_append_accepted"

    def __init__(self, sender: str, term: int, match_index: int, round: int = 0) -> None:
        self.sender = sender
        self.term = term
        self.match_index = match_index
        self.round = round

    def supersedes(self, older: Message) -> bool:
        """Whether this message acknowledges at least the entries that the older one does."""
        return not isinstance(older, AppendAccepted) or self.match_index >= older.match_index

    def _body_problem(self) -> "str | None":
        return (
            None if is_number(self.match_index) and is_number(self.round) else "match_index and round must be numbers"
        )


class AppendRejected(Message):
    """Rejects an append, because the sender's log has no entry at `prev_index`, or one of another term.

    The hint lets the leader skip whole terms (paper, end of section 5.3). It identifies the sender's last entry at or
    before `prev_index` whose term is at most the append's `prev_term`.

    Attributes:
        prev_index: copied from the rejected append.
        hint_index: index of the hinted entry; 0 if there is none.
        hint_term: the term of that entry.
        round: as in `AppendAccepted`; distinguishes a late rejection from proof that entries were lost (contract D6).
    """

    __slots__ = FIELDS = ("sender", "term", "prev_index", "hint_index", "hint_term", "round")
    handler = "on_append_rejected"

    def __init__(
        self, sender: str, term: int, prev_index: int, hint_index: int, hint_term: int, round: int = 0
    ) -> None:
        self.sender = sender
        self.term = term
        self.prev_index = prev_index
        self.hint_index = hint_index
        self.hint_term = hint_term
        self.round = round

    def _body_problem(self) -> "str | None":
        if not is_number(self.prev_index, 1):
            return "prev_index must be a positive number"
        if not is_number(self.round):
            return "round must be a number"
        problem = log_position_problem(self.hint_index, self.hint_term)
        if problem:
            return problem
        return None if self.hint_index <= self.prev_index else "the hint must not be after prev_index"


class NoRoom(Message):
    """Rejects the entries after `prev_index` because the sender's disk is full, although the logs match (contract D2).

    Attributes:
        prev_index: the last entry that the sender's log has, durable or not.
    """

    __slots__ = FIELDS = ("sender", "term", "prev_index")
    handler = "on_no_room"

    def __init__(self, sender: str, term: int, prev_index: int) -> None:
        self.sender = sender
        self.term = term
        self.prev_index = prev_index

    def _body_problem(self) -> "str | None":
        return None if is_number(self.prev_index) else "prev_index must be a number"


class SnapshotChunk(Message):
    """InstallSnapshot: one chunk of the leader's snapshot (paper section 7).

    Attributes:
        snapshot: the `Snapshot` that the chunk belongs to.
        fingerprint: 64 bits, computed by the storage from the whole content, so that members with the same bytes have
            the same fingerprint.
        offset: where the chunk begins, in bytes.
        data: the chunk.
        last: whether this is the last chunk of the snapshot.
    """

    __slots__ = FIELDS = ("sender", "term", "snapshot", "fingerprint", "offset", "data", "last")
    handler = "on_snapshot_chunk"
    from_anyone = True
    from_leader = True

    def __init__(
        self, sender: str, term: int, snapshot: Snapshot, fingerprint: int, offset: int, data: bytes, last: bool
    ) -> None:
        self.sender = sender
        self.term = term
        self.snapshot = snapshot
        self.fingerprint = fingerprint
        self.offset = offset
        self.data = data
        self.last = last

    def _body_problem(self) -> "str | None":
        snapshot = self.snapshot
        if type(snapshot) is not Snapshot or type(snapshot.configuration) is not Configuration:
            return "snapshot must be a Snapshot"
        if not is_number(snapshot.index, 1) or not is_number(snapshot.term, 1) or snapshot.term > self.term:
            return "the snapshot's index and term must be possible in a log of this term"
        if not is_number(snapshot.stamp_ms):
            return "the snapshot's timestamp must be a number"
        if type(self.fingerprint) is not int or not 0 <= self.fingerprint <= MAX_FINGERPRINT:
            return "fingerprint must fit in 64 bits"
        if not is_number(self.offset) or type(self.data) is not bytes or type(self.last) is not bool:
            return "offset must be a number, data bytes and last a boolean"
        return None


class SnapshotReceived(Message):
    """Answers each chunk except the last, which `AppendAccepted` answers once the snapshot is installed.

    A follower also uses this message to report restore progress, with each heartbeat response and once at the end. In
    that case `offset` is the total snapshot size (never a valid chunk offset), and `size_bytes` is the number of bytes
    that the state machine has consumed, which reaches `offset` only at the end.

    Attributes:
        index: the snapshot's last index.
        offset: as in the chunk.
        size_bytes: how much of the snapshot has arrived; the leader continues from there.
    """

    __slots__ = FIELDS = ("sender", "term", "index", "offset", "size_bytes")
    handler = "on_snapshot_received"

    def __init__(self, sender: str, term: int, index: int, offset: int, size_bytes: int) -> None:
        self.sender = sender
        self.term = term
        self.index = index
        self.offset = offset
        self.size_bytes = size_bytes

    def _body_problem(self) -> "str | None":
        if not is_number(self.index, 1) or not is_number(self.offset) or not is_number(self.size_bytes):
            return "index, offset and size must be numbers"
        return None


def _is_configuration(data: bytes) -> bool:
    try:
        Configuration.decode(data)
    except MalformedConfiguration:
        return False
    except errors.ProgramTooOld:
        return True  # written by a newer release; the node will stop if it appends this entry
    return True


# Leadership and reads


class Heartbeat(Message):
    """Asserts leadership of this term. It commits nothing: only appends advance a follower's commit index.

    Attributes:
        round: the number of this heartbeat round within the term, from 1.
        commit: an upper bound on the commit index, from which a follower computes its staleness: a state machine that
            has applied this index is up to date. It is past the end of the leader's log if the leader knows no bound.
        pause_ms: how long the leader will stay quiescent unless there is new work; 0 for the usual heartbeat interval
            (contract L4).
    """

    __slots__ = FIELDS = ("sender", "term", "round", "commit", "pause_ms")
    handler = "on_heartbeat"
    from_anyone = True
    from_leader = True

    def __init__(self, sender: str, term: int, round: int, commit: int = 0, pause_ms: int = 0) -> None:
        self.sender = sender
        self.term = term
        self.round = round
        self.commit = commit
        self.pause_ms = pause_ms

    def _body_problem(self) -> "str | None":
        if not is_number(self.commit) or not is_number(self.pause_ms):
            return "commit and pause must be numbers"
        return None if is_number(self.round, 1) else "round must be a positive number"


class HeartbeatEcho(Message):
    """The response to a heartbeat.

    Attributes:
        round: as in the heartbeat.
        commit: the sender's commit index, from which the leader detects a lost commit notice.
        promise_ms: how long the sender promises to elect nobody, by its own clock, from receipt of the heartbeat
            (contract L2).
        feature_level: the highest level that the sender supports (contract M10); the base level by default.
    """

    __slots__ = FIELDS = ("sender", "term", "round", "commit", "promise_ms", "feature_level")
    handler = "on_heartbeat_echo"

    def __init__(
        self, sender: str, term: int, round: int, commit: int, promise_ms: int = 0, feature_level: int = BASE_LEVEL
    ) -> None:
        self.sender = sender
        self.term = term
        self.round = round
        self.commit = commit
        self.promise_ms = promise_ms
        self.feature_level = feature_level

    def supersedes(self, older: Message) -> bool:
        """Whether this response acknowledges the same heartbeat round as the older one, or a later round."""
        return not isinstance(older, HeartbeatEcho) or self.round >= older.round

    def _body_problem(self) -> "str | None":
        if not is_number(self.promise_ms):
            return "the promise must be a number"
        if not is_level(self.feature_level):
            return "the feature level must be valid"
        return None if is_number(self.round, 1) and is_number(self.commit) else "round and commit must be numbers"


class ReadRequest(Message):
    """Asks the leader for the read index of the sender's waiting reads (thesis section 6.4).

    Attributes:
        nonce: drawn at random when the sender started.
        number: the sequence number of this batch of reads since the sender started.
    """

    __slots__ = FIELDS = ("sender", "term", "nonce", "number")
    handler = "on_read_request"

    def __init__(self, sender: str, term: int, nonce: int, number: int) -> None:
        self.sender = sender
        self.term = term
        self.nonce = nonce
        self.number = number

    def _body_problem(self) -> "str | None":
        return None if is_number(self.nonce) and is_number(self.number, 1) else "nonce and number must be numbers"


class ReadReply(Message):
    """Answers a `ReadRequest`, after a quorum has confirmed the leader.

    Attributes:
        nonce, number: as in the request.
        index: the read index: the reads may be served once it is applied.
    """

    __slots__ = FIELDS = ("sender", "term", "nonce", "number", "index")
    handler = "on_read_reply"

    def __init__(self, sender: str, term: int, nonce: int, number: int, index: int) -> None:
        self.sender = sender
        self.term = term
        self.nonce = nonce
        self.number = number
        self.index = index

    def _body_problem(self) -> "str | None":
        if not is_number(self.nonce) or not is_number(self.number, 1) or not is_number(self.index):
            return "nonce, number and index must be numbers"
        return None


MESSAGES = (
    PreVoteRequest,
    PreVoteReply,
    VoteRequest,
    VoteReply,
    Append,
    AppendAccepted,
    AppendRejected,
    Heartbeat,
    HeartbeatEcho,
    SnapshotChunk,
    SnapshotReceived,
    HigherTerm,
    ReadRequest,
    ReadReply,
    TimeoutNow,
    WrongIncarnation,
    NoRoom,
    NotMember,
)

REFUSALS = (WrongIncarnation, NotMember)
"""Messages addressed to the node that just used an id, which may not be the member that owns the id."""
