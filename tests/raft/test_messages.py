import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorate.raft.entries import COMMAND, CONFIGURATION, NOOP, Entry
from quorate.raft.features import HIGHEST_LEVEL
from quorate.raft.membership import Configuration
from quorate.raft.messages import (
    LIMIT,
    MESSAGES,
    Append,
    AppendAccepted,
    AppendRejected,
    Heartbeat,
    HeartbeatEcho,
    HigherTerm,
    Message,
    NoRoom,
    NotMember,
    PreVoteReply,
    PreVoteRequest,
    ReadReply,
    ReadRequest,
    SnapshotChunk,
    SnapshotReceived,
    TimeoutNow,
    VoteReply,
    VoteRequest,
    WrongIncarnation,
)
from quorate.raft.role import Role
from quorate.raft.snapshot import Snapshot
from tests.raft.member import entries

ABC = Configuration(("a", "b", "c"))
SNAPSHOT = Snapshot(9, 3, 88, ABC)

WELL_FORMED = [
    PreVoteRequest("b", 4, 77, 9, 3),
    PreVoteRequest("b", 1, 0, 0, 0),
    PreVoteReply("b", 3, 77, True),
    PreVoteReply("b", 0, 0, False),
    VoteRequest("b", 4, 9, 3),
    VoteRequest("b", 1, 0, 0),
    VoteReply("b", 4, False),
    Append("b", 4, 9, 3, 8, entries(3, 4, 4, first=10)),
    Append("b", 4, 0, 0, 0, (Entry(1, 1, NOOP, b""),)),
    Append("b", LIMIT, LIMIT, LIMIT, LIMIT, ()),
    AppendAccepted("b", 4, 0),
    AppendRejected("b", 4, 9, 5, 2),
    AppendRejected("b", 4, 9, 9, 2),
    AppendRejected("b", 4, 9, 0, 0),
    Heartbeat("b", 4, 1),
    HeartbeatEcho("b", 4, 1, 0),
    SnapshotChunk("b", 4, SNAPSHOT, 5, 7, b"abc", False),
    SnapshotChunk("b", 3, Snapshot(1, 3, 0, ABC), 5, 0, b"", True),
    SnapshotReceived("b", 4, 9, 0, 0),
    HigherTerm("b", 4),
    HigherTerm("b" * 64, 4),
    VoteRequest("b", 4, 9, 3, True),
    Append("b", 4, 0, 0, 0, (Entry(1, 1, CONFIGURATION, ABC.encode()),)),
    Heartbeat("b", 4, 1, LIMIT, LIMIT),
    HeartbeatEcho("b", 4, 1, 0, LIMIT, HIGHEST_LEVEL),
    ReadRequest("b", 4, 0, 1),
    ReadReply("b", 4, 0, 1, 0),
    TimeoutNow("b", 4, 0),
    WrongIncarnation("b", 4, 1),
    WrongIncarnation("b", 4, (1 << 64) - 1),
    NoRoom("b", 4, 0),
    NotMember("b", 4, 3, 9, 0),
    NotMember("b", 4, 3, 9, (1 << 64) - 1),
]
# In each the fields hold distinct values, so that mixing two of them up shows.
SAMPLES = [
    PreVoteRequest("b", 4, 77, 9, 3),
    PreVoteReply("b", 4, 77, True),
    VoteRequest("b", 4, 9, 3, True),
    VoteReply("b", 4, True),
    Append("b", 4, 9, 3, 8, entries(4, first=10)),
    AppendAccepted("b", 4, 9, 7),
    AppendRejected("b", 4, 9, 5, 2, 7),
    Heartbeat("b", 4, 7, 9, 8),
    HeartbeatEcho("b", 4, 7, 9, 8, 5),
    SnapshotChunk("b", 4, SNAPSHOT, 5, 7, b"abc", True),
    SnapshotReceived("b", 4, 9, 3, 7),
    HigherTerm("b", 4),
    ReadRequest("b", 4, 77, 3),
    ReadReply("b", 4, 77, 3, 9),
    TimeoutNow("b", 4, 9),
    WrongIncarnation("b", 4, 9),
    NoRoom("b", 4, 9),
    NotMember("b", 4, 3, 9, 5),
]
POSITION = "the snapshot's index and term must be possible in a log of this term"
NO_NUMBER = [None, -1, 1.0, True, "1", b"1", [], LIMIT + 1, 10**40]


def changed(message, field, value):
    """A copy of a message in which one field has another value."""
    fields = {name: getattr(message, name) for name in message.FIELDS}
    return type(message)(**{**fields, field: value})


def show(value):
    return type(value).__name__ if isinstance(value, Message) else repr(value)[:20]


@pytest.mark.parametrize("message", WELL_FORMED, ids=repr)
def test_well_formed_message_passes_validation(message):
    assert message.problem() is None


def test_every_message_type_has_a_sample():
    assert tuple(type(sample) for sample in SAMPLES) == MESSAGES


@pytest.mark.parametrize("message", SAMPLES, ids=show)
def test_fields_are_listed_in_constructor_order(message):
    values = [getattr(message, field) for field in message.FIELDS]

    assert type(message)(*values) == message
    assert sorted(message.FIELDS) == sorted(type(message).__slots__)


@pytest.mark.parametrize("message", SAMPLES, ids=show)
def test_equality_compares_every_field(message):
    assert message == changed(message, "sender", "b")
    for field in message.FIELDS:
        value = getattr(message, field)
        if isinstance(value, Snapshot):
            other = Snapshot(10, 3, 88, ABC)
        else:
            other = (not value) if value is True or value is False else value * 2
        assert changed(message, field, other) != message, field


def test_messages_of_different_types_are_never_equal():
    assert HigherTerm("b", 4) != VoteReply("b", 4, True)
    assert VoteRequest("b", 4, 9, 3) != HigherTerm("b", 4)
    assert len(set(SAMPLES)) == len(SAMPLES)


def test_message_repr_shows_all_fields():
    assert (
        repr(VoteRequest("b", 4, 9, 3)) == "VoteRequest(sender='b', term=4, last_index=9, last_term=3, transfer=False)"
    )
    message = HigherTerm("b", 4)
    message.incarnation, message.cluster = 255, 4096
    assert repr(message) == "HigherTerm(sender='b', term=4) of ff in 1000"


@pytest.mark.parametrize("message", SAMPLES, ids=show)
def test_every_message_type_has_its_own_handler(message):
    assert callable(getattr(Role, message.handler))
    assert len({kind.handler for kind in MESSAGES}) == len(MESSAGES)


def test_only_pre_votes_and_membership_rejections_are_term_independent():
    assert [kind for kind in MESSAGES if not kind.binds_term] == [
        PreVoteRequest,
        PreVoteReply,
        WrongIncarnation,
        NotMember,
    ]


@pytest.mark.contract("M5")
def test_unknown_member_may_send_requests_but_not_replies():
    assert [kind for kind in MESSAGES if kind.from_anyone] == [
        PreVoteRequest,
        VoteRequest,
        Append,
        Heartbeat,
        SnapshotChunk,
        TimeoutNow,
        WrongIncarnation,
        NotMember,
    ]


@pytest.mark.contract("M6")
@pytest.mark.parametrize("message", SAMPLES, ids=show)
@pytest.mark.parametrize("field", ["incarnation", "cluster"])
def test_every_message_carries_its_senders_incarnation_and_cluster(message, field):
    other = changed(message, "sender", "b")
    assert getattr(other, field) == 0
    setattr(other, field, (1 << 64) - 1)
    assert other.problem() is None
    assert other != message

    for absurd in (-1, 1 << 64, None, True, 1.0, "1"):
        setattr(other, field, absurd)
        assert other.problem() == f"{field} must fit in 64 bits"


def test_an_invalid_sender_is_rejected():
    senders = ["", "b" * 65, None, 7, b"b", ["b"], True]
    invalid = [changed(message, "sender", sender) for message in SAMPLES for sender in senders]

    assert [message for message in invalid if message.problem() != "sender must be a member id"] == []


def test_a_term_that_is_not_a_positive_integer_is_rejected():
    invalid = [
        changed(message, "term", term)
        for message in SAMPLES
        for term in [0, *NO_NUMBER]
        if not (isinstance(message, PreVoteReply) and term == 0)  # a voter that never saw a term says so
    ]

    assert [message for message in invalid if "term" not in (message.problem() or "")] == []


NUMBERS = [
    (message, field) for message in SAMPLES for field in message.FIELDS[2:] if type(getattr(message, field)) is int
]


def test_a_non_integer_or_out_of_range_field_is_rejected():
    invalid = [
        changed(message, field, value)
        for message, field in NUMBERS
        for value in NO_NUMBER
        if not (field in ("bound", "fingerprint") and value == LIMIT + 1)  # these have 64 bits
    ]

    assert invalid
    assert [message for message in invalid if message.problem() is None] == []


@pytest.mark.parametrize("message", [VoteReply("b", 4, True), PreVoteReply("b", 4, 7, True)], ids=show)
@pytest.mark.parametrize("granted", [None, 0, 1, "yes", []], ids=show)
def test_non_boolean_flag_is_rejected(message, granted):
    assert changed(message, "granted", granted).problem() == "granted must be a boolean"


@pytest.mark.parametrize(
    ("message", "problem"),
    [
        (PreVoteRequest("b", 4, 7, 0, 3), "index and term of a log position must be 0 together"),
        (PreVoteRequest("b", 4, 7, 3, 0), "index and term of a log position must be 0 together"),
        (VoteRequest("b", 4, 0, 3), "index and term of a log position must be 0 together"),
        (Append("b", 4, 0, 3, 0, ()), "index and term of a log position must be 0 together"),
        (AppendRejected("b", 4, 9, 0, 1), "index and term of a log position must be 0 together"),
        (AppendRejected("b", 4, 9, 10, 1), "the hint must not be after prev_index"),
        (AppendRejected("b", 4, 0, 0, 0), "prev_index must be a positive number"),
        (AppendRejected("b", 4, 9, 0, 0, -1), "round must be a number"),
        (AppendAccepted("b", 4, 9, -1), "match_index and round must be numbers"),
        (Heartbeat("b", 4, 0), "round must be a positive number"),
        (HeartbeatEcho("b", 4, 0, 0), "round and commit must be numbers"),
        (SnapshotReceived("b", 4, 0, 0, 0), "index, offset and size must be numbers"),
        (Heartbeat("b", 4, 1, -1), "commit and pause must be numbers"),
        (Heartbeat("b", 4, 1, 0, -1), "commit and pause must be numbers"),
        (HeartbeatEcho("b", 4, 1, 0, -1), "the promise must be a number"),
        (HeartbeatEcho("b", 4, 1, 0, 0, 0), "the feature level must be valid"),
        (HeartbeatEcho("b", 4, 1, 0, 0, HIGHEST_LEVEL + 1), "the feature level must be valid"),
        (HeartbeatEcho("b", 4, 1, 0, 0, True), "the feature level must be valid"),
        (VoteRequest("b", 4, 9, 3, 1), "transfer must be a boolean"),
        (VoteRequest("b", 4, 9, 3, None), "transfer must be a boolean"),
        (TimeoutNow("b", 4, -1), "last_index must be a number"),
        (ReadRequest("b", 4, 7, 0), "nonce and number must be numbers"),
        (ReadReply("b", 4, 7, 0, 9), "nonce, number and index must be numbers"),
        (NoRoom("b", 4, -1), "prev_index must be a number"),
        (WrongIncarnation("b", 4, 0), "bound must be an incarnation"),
        (WrongIncarnation("b", 4, 1 << 64), "bound must be an incarnation"),
        (NotMember("b", 4, 3, 9, -1), "bound must be an incarnation"),
        (NotMember("b", 4, 3, 9, 1 << 64), "bound must be an incarnation"),
        (NotMember("b", 4, 0, 9, 0), "index and term of a log position must be 0 together"),
        (SnapshotChunk("b", 4, None, 5, 0, b"", True), "snapshot must be a Snapshot"),
        (SnapshotChunk("b", 4, (9, 3, 88, ABC), 5, 0, b"", True), "snapshot must be a Snapshot"),
        (SnapshotChunk("b", 4, Snapshot(9, 3, 88, "abc"), 5, 0, b"", True), "snapshot must be a Snapshot"),
        *[
            (SnapshotChunk("b", 4, Snapshot(index, term, 88, ABC), 5, 0, b"", True), POSITION)
            for index, term in [(0, 3), (9, 0), (9, 5), (9.0, 3), (9, True), (None, 3)]
        ],
        *[
            (
                SnapshotChunk("b", 4, Snapshot(9, 3, stamp, ABC), 5, 0, b"", True),
                "the snapshot's timestamp must be a number",
            )
            for stamp in (-1, None, 1.0)
        ],
        *[
            (SnapshotChunk("b", 4, SNAPSHOT, 5, *body), "offset must be a number, data bytes and last a boolean")
            for body in [(-1, b"", True), (0, "text", True), (0, None, True), (0, b"", 1), (0, b"", None)]
        ],
    ],
    ids=repr,
)
def test_contradictory_fields_are_rejected(message, problem):
    assert message.problem() == problem


@pytest.mark.parametrize(
    ("batch", "problem"),
    [
        (None, "entries must be a tuple"),
        ([], "entries must be a tuple"),
        (list(entries(4, first=10)), "entries must be a tuple"),
        ((None,), "each entry must be an Entry"),
        ((("10", 4, 1, b""),), "each entry must be an Entry"),
        (entries(4, first=9), "entries must be consecutive"),
        (entries(4, first=11), "entries must be consecutive"),
        (entries(4, first=10) * 2, "entries must be consecutive"),
        (entries(2, first=10), "terms of entries must not decrease, nor exceed the message's term"),
        (entries(4, 3, first=10), "terms of entries must not decrease, nor exceed the message's term"),
        (entries(5, first=10), "terms of entries must not decrease, nor exceed the message's term"),
        ((Entry(10, None, COMMAND, b""),), "terms of entries must not decrease, nor exceed the message's term"),
        ((Entry(10, 4, 9, b""),), "an entry must be of a known kind and its data must be bytes"),
        ((Entry(10, 4, COMMAND, "text"),), "an entry must be of a known kind and its data must be bytes"),
        ((Entry(10, 4, COMMAND, b"", -1),), "timestamps of entries must be numbers"),
        ((Entry(10, 4, COMMAND, b"", 1.0),), "timestamps of entries must be numbers"),
        ((Entry(10, 4, COMMAND, None),), "an entry must be of a known kind and its data must be bytes"),
        ((Entry(10, 4, CONFIGURATION, b""),), "a configuration entry must hold a configuration"),
        ((Entry(10, 4, CONFIGURATION, b"a b c"),), "a configuration entry must hold a configuration"),
        ((Entry(10, 4, CONFIGURATION, ABC.encode()[:-1]),), "a configuration entry must hold a configuration"),
    ],
    ids=repr,
)
def test_malformed_entry_batch_is_rejected(batch, problem):
    assert Append("b", 4, 9, 3, 8, batch).problem() == problem


def test_first_entry_with_term_0_is_rejected():
    assert Append("b", 4, 0, 0, 0, (Entry(1, 0, COMMAND, b""),)).problem() == "terms of entries must be at least 1"


@pytest.mark.parametrize(
    "entry",
    [
        Entry(10.0, 4, COMMAND, b""),
        Entry(10, 4.0, COMMAND, b""),
        Entry(10, True, COMMAND, b""),
        Entry(10, 4, 1.0, b""),
        Entry(10, 4, True, b""),
    ],
    ids=repr,
)
def test_entry_with_non_integer_numeric_fields_is_rejected(entry):
    assert Append("b", 4, 9, 3, 8, (entry,)).problem() is not None


GARBAGE = (
    st.none()
    | st.booleans()
    | st.integers()
    | st.floats()
    | st.text(max_size=70)
    | st.binary(max_size=3)
    | st.lists(st.integers(), max_size=2)
    | st.tuples(st.integers())
    | st.dictionaries(st.integers(), st.none(), max_size=1)
)
GARBAGE_ENTRIES = st.lists(st.builds(Entry, GARBAGE, GARBAGE, GARBAGE, GARBAGE, GARBAGE) | GARBAGE, max_size=3).map(
    tuple
)
GARBAGE_SNAPSHOTS = st.builds(Snapshot, GARBAGE, GARBAGE, GARBAGE, GARBAGE | st.just(ABC)) | GARBAGE
GARBAGE_BY_FIELD = {"entries": GARBAGE_ENTRIES, "snapshot": GARBAGE_SNAPSHOTS}


@st.composite
def messages_full_of_garbage(draw):
    """A well-formed message in which some fields hold anything."""
    message = changed(draw(st.sampled_from(SAMPLES)), "sender", "b")  # a copy: other tests use the samples
    for field in message.FIELDS:
        if draw(st.booleans()):
            message = changed(message, field, draw(GARBAGE_BY_FIELD.get(field, GARBAGE)))
    for field in ("incarnation", "cluster"):
        if draw(st.integers(0, 5)) == 0:
            setattr(message, field, draw(GARBAGE))
    return message


@given(messages_full_of_garbage())
def test_validation_never_raises_on_garbage(message):
    problem = message.problem()

    assert problem is None or type(problem) is str


@pytest.mark.parametrize("field", ["incarnation", "cluster"])
@pytest.mark.parametrize("garbage", [None, 1.5, "1", b"1", [1], -1, True], ids=show)
def test_repr_works_with_invalid_sender_fields(field, garbage):
    message = HigherTerm("b", 4)
    message.incarnation = 1
    setattr(message, field, garbage)

    assert repr(message).startswith("HigherTerm(sender='b', term=4)")


@given(messages_full_of_garbage())
@pytest.mark.long
def test_validated_messages_have_encodable_field_types(message):
    if message.problem() is not None:
        return

    assert type(message.sender) is str
    for field in message.FIELDS[1:]:
        value = getattr(message, field)
        if field == "entries":
            for entry in value:
                assert (type(entry.index), type(entry.term), type(entry.kind)) == (int, int, int)
                assert type(entry.data) is bytes
                assert type(entry.stamp_ms) is int
        elif field == "snapshot":
            assert [type(part) for part in (value.index, value.term, value.stamp_ms)] == [int] * 3
            assert type(value.configuration) is Configuration
        elif field == "data":
            assert type(value) is bytes
        else:
            assert type(value) in (int, bool)
            assert (type(value) is bool) == (field in ("granted", "last", "transfer"))
            assert 0 <= value <= ((1 << 64) - 1 if field == "bound" else LIMIT)
