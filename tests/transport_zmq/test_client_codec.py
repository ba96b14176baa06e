"""The client wire protocol: the encoding never changes, and malformed input is rejected."""

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from quorate.actors.errors import NodeStopped, NotWatchable, TakesNoSnapshots
from quorate.raft.changes import LEARNER, REMOVED, VOTER, Change
from quorate.raft.errors import (
    ChangeInProgress,
    ChangeRefused,
    EntryTooLarge,
    InvalidChange,
    LastVoter,
    NoSpace,
    NotCaughtUp,
    NotLeader,
    OutcomeUnknown,
    Overloaded,
    ProposalRefused,
    ReadFailed,
    TermNotCommitted,
    TooManyReads,
    TransferFailed,
    TransferInProgress,
    TransferRefused,
    WitnessMajority,
)
from quorate.raft.machines.session_table import APPLIED, CROWDED, REGISTERED, UNSUPPORTED, Reply
from quorate.transport_zmq.errors import AnotherCluster, NotAnswerable, NotUnderstood, PortOverloaded, Unauthorized
from quorate.transport_zmq.refusal import (
    FRAME_KIND,
    MALFORMED,
    MESSAGE_KIND,
    NOT_OURS,
    REASONS,
    TOO_LARGE,
    TOO_MANY,
    TRUNCATED,
    VERSION,
    Refusal,
)
from quorate.transport_zmq.wire import client_answers, client_codec
from quorate.transport_zmq.wire.client_answers import (
    decode_changes,
    encode_changes,
    error_in,
    of_error,
    of_reply,
    reply_in,
)
from quorate.transport_zmq.wire.client_codec import (
    ANSWERS,
    BACKUP,
    CHANGE,
    DUMP,
    HELLO,
    LOG_LEVEL,
    MAX_GRACE_MS,
    MAX_NUMBER,
    PIECE,
    PROPOSE,
    READ,
    REQUESTS,
    STATUS,
    TRANSFER,
    UNWATCH,
    WATCH,
    Answer,
    Request,
    RowPacker,
    RowReader,
    frame_of,
    split,
)
from quorate.transport_zmq.wire.frame import PEER, Header
from quorate.transport_zmq.wire.limits import FULL_ITEMS

LIMIT = 100_000
CLUSTER = 0xC1C2C3C4C5C6C7C8
HEAD = "51554f5201"  # magic, version

GOLDEN = {
    Request(HELLO, 1, 3000, None): "9401 01 cd0bb8 c0",
    Request(PROPOSE, 2, 3000, b"\x00\xff"): "9402 02 cd0bb8 c40200ff",
    Request(READ, 3, 3000, b"n"): "9403 03 cd0bb8 c4016e",
    Request(client_codec.READ_LEASE, 4, 1, b"n"): "9404 04 01 c4016e",
    Request(client_codec.READ_STALE, 5, 1, b"n"): "9405 05 01 c4016e",
    Request(STATUS, 6, MAX_GRACE_MS, None): "9406 06 ce05265c00 c0",
    Request(CHANGE, 7, 1, b"l\x00\x00\x00\x00"): "9407 07 01 c4056c00000000",
    Request(TRANSFER, MAX_NUMBER, 1, "n2"): "9408 cf7fffffffffffffff 01 a26e32",
    Request(WATCH, 9, 60_000, b"n"): "9409 09 cdea60 c4016e",
    Request(UNWATCH, 10, 1, 9): "940a 0a 01 09",
    Request(LOG_LEVEL, 12, 1, "info"): "940c 0c 01 a4696e666f",
    Request(DUMP, 13, 1, None): "940d 0d 01 c0",
    Request(BACKUP, 15, 1, None): "940f 0f 01 c0",
    Request(PIECE, 16, 1, None): "9410 10 01 c0",
    Answer(2, 1, b"\x00"): "9302 01 c40100",
    Answer(3, 3, 99): "9303 03 63",
    of_error(4, NotLeader("n2", "db:7201")): "9304 21 c46e"
    + (
        b"u\0\0\0\2s\0\0\0\x35this node is not the leader; propose to n2 at db:7201"
        b"m\0\0\0\2s\0\0\0\6leaders\0\0\0\2n2s\0\0\0\7addresss\0\0\0\7db:7201"
    ).hex(),
}


def requests(*items):
    packer = RowPacker()
    return frame_of(REQUESTS, CLUSTER, [packer.pack(item) for item in items])


def read(frame):
    _, body = split(frame, REQUESTS)
    return RowReader(LIMIT).requests(body)


def refused(frame):
    with pytest.raises(Refusal) as caught:
        read(frame)
    assert caught.value.reason in REASONS
    return caught.value.reason


@pytest.mark.parametrize("item", GOLDEN, ids=str)
def test_version_1_encoding_is_stable(item):
    golden = bytes.fromhex(GOLDEN[item])
    kind = REQUESTS if isinstance(item, Request) else ANSWERS

    frame = frame_of(kind, CLUSTER, [RowPacker().pack(item)])

    assert frame == bytes.fromhex(f"{HEAD} 0{kind} c1c2c3c4c5c6c7c8") + golden + b"\xc0"
    cluster, body = split(frame, kind)
    reader = RowReader(LIMIT)
    assert cluster == CLUSTER
    assert (reader.requests if kind == REQUESTS else reader.answers)(body) == [item]


def test_error_codes_and_request_kinds_are_stable():
    assert [client_codec.HELLO, PROPOSE, READ, client_codec.READ_LEASE, client_codec.READ_STALE] == [1, 2, 3, 4, 5]
    assert [STATUS, CHANGE, TRANSFER, REQUESTS, ANSWERS] == [6, 7, 8, 2, 3]
    assert [WATCH, UNWATCH, client_codec.LEAVE, LOG_LEVEL, DUMP] == [9, 10, 11, 12, 13]
    assert [client_codec.CONTEXT, BACKUP, PIECE, client_codec.MANAGE] == [14, 15, 16, 17]
    assert [client_codec.FORWARD, client_codec.ON_BEHALF] == [18, 19]
    assert list(client_answers.OUTCOMES.values()) == [
        *("applied", "unsupported", "registered", "expired", "answered", "ahead", "full", "crowded", "invalid")
    ]
    assert {code: kind.__name__ for code, (kind, _) in client_answers.ERRORS.items()} == {
        32: "ProposalRefused",
        33: "NotLeader",
        34: "NodeStopped",
        35: "Overloaded",
        36: "PortOverloaded",
        37: "EntryTooLarge",
        38: "TransferInProgress",
        39: "TermNotCommitted",
        40: "ChangeInProgress",
        41: "InvalidChange",
        42: "LastVoter",
        43: "WitnessMajority",
        44: "NotCaughtUp",
        45: "Unauthorized",
        46: "AnotherCluster",
        63: "NotUnderstood",
        64: "OutcomeUnknown",
        65: "TransferRefused",
        66: "TransferFailed",
        80: "ReadFailed",
        81: "TooManyReads",
        82: "NotAnswerable",
        83: "NotWatchable",
        84: "TakesNoSnapshots",
    }


ALL_ERRORS = [
    ProposalRefused("no"),
    NotLeader("n2", "db:7201"),
    NotLeader(None),
    NodeStopped("n1", "out of memory"),
    Overloaded(5, 4),
    PortOverloaded("requests", 5, 4),
    EntryTooLarge(5, 4),
    TransferInProgress("n2"),
    TermNotCommitted(7),
    ChangeInProgress(9),
    InvalidChange("n4", "why"),
    LastVoter(),
    WitnessMajority(),
    NotCaughtUp("n4", 3, 9),
    Unauthorized("alice"),
    AnotherCluster(),
    NotUnderstood("n1", 99),
    OutcomeUnknown("why"),
    TransferRefused(None, "why"),
    TransferFailed("n2", "why"),
    ReadFailed("why"),
    TooManyReads(5, 4),
    NotAnswerable("why"),
    NotWatchable("Counter"),
    TakesNoSnapshots("Counter"),
]


@pytest.mark.contract("C2")
@pytest.mark.parametrize("error", ALL_ERRORS, ids=repr)
def test_errors_round_trip(error):
    back = error_in(of_error(7, error))

    assert type(back) is type(error)
    assert str(back) == str(error)
    assert vars(back) == {name: vars(error)[name] for name in vars(back)}
    assert {type(known) for known in ALL_ERRORS} == {kind for kind, _ in client_answers.ERRORS.values()}


@pytest.mark.contract("D2")
def test_full_disk_keeps_its_class_under_the_code_of_any_refusal():
    answer = of_error(7, NoSpace(400, 30))
    back = error_in(answer)

    assert answer.code == of_error(7, ProposalRefused("no")).code
    assert (type(back), back.size_bytes, back.room_bytes) == (NoSpace, 400, 30)


def test_port_overload_is_decoded_as_leader_overload():
    back = error_in(of_error(7, PortOverloaded("requests", 5, 4)))

    assert (back.pending, back.pending_bytes, back.limit, back.limit_bytes) == (5, 5, 4, 4)


def test_error_without_a_code_is_sent_as_its_base_class():
    class Novelty(ChangeRefused):
        pass

    assert type(error_in(of_error(1, Novelty("new")))) is ProposalRefused


def test_unprintable_error_is_still_encoded():
    class Odd(Exception):
        def __str__(self):
            raise ValueError

    back = error_in(of_error(1, Odd()))

    assert type(back) is NotAnswerable
    assert "Odd, whose message raises ValueError" in str(back)
    told = error_in(of_error(1, ZeroDivisionError("x" * 5000)))
    assert type(told) is NotAnswerable
    assert "ZeroDivisionError" in str(told)
    assert len(str(told)) <= 1000
    assert r"a\ud800b" in str(error_in(of_error(1, ValueError("a\ud800b"))))


@pytest.mark.contract("C2")
@pytest.mark.parametrize("answer", [Answer(1, 31, None), Answer(1, 33, b"xyz"), Answer(1, 33, None), Answer(1, -1, 0)])
def test_undecodable_reply_raises_outcome_unknown(answer):
    assert type(error_in(answer)) is OutcomeUnknown
    with pytest.raises(OutcomeUnknown):
        reply_in(answer)


@pytest.mark.parametrize("reply", [Reply(APPLIED, b"x"), Reply(REGISTERED, MAX_NUMBER), Reply(CROWDED)], ids=repr)
def test_reply_round_trips(reply):
    assert reply_in(of_reply(1, reply)) == reply


def test_long_reply_text_is_truncated_to_fit():
    answer = of_reply(1, Reply(UNSUPPORTED, "\N{GRINNING FACE}" * 5000))
    _, body = split(frame_of(ANSWERS, 0, [RowPacker().pack(answer)]), ANSWERS)

    assert reply_in(RowReader(LIMIT).answers(body)[0]).value == "\N{GRINNING FACE}" * 1000


def test_membership_changes_round_trip():
    changes = [Change("n4", VOTER, "db:7", 1 << 63, False, 3), Change("n1", REMOVED), Change("n2", LEARNER)]

    back = decode_changes(encode_changes(changes))

    for change, again in zip(changes, back, strict=True):
        assert [getattr(change, name) for name in Change.__slots__] == [
            getattr(again, name) for name in Change.__slots__
        ]


@pytest.mark.contract("C4")
@pytest.mark.parametrize(
    "change", [Change(4, VOTER), Change("n4", 1), Change("n4", VOTER, 7), Change("n4", VOTER, "", "x")], ids=repr
)
def test_malformed_changes_are_rejected(change):
    with pytest.raises(ValueError, match="wrong type"):
        decode_changes(encode_changes([change]))
    with pytest.raises(ValueError, match="argument"):
        decode_changes(b"l\x00\x00\x00\x01" + b"u\x00\x00\x00\x00")


@pytest.mark.contract("C4")
def test_malformed_frames_are_rejected():
    whole = requests(Request(PROPOSE, 1, 1, b"xyz"))

    assert refused(b"") == NOT_OURS
    assert refused(b"GET / HTTP/1.1") == NOT_OURS
    assert refused(whole[:4] + b"\x02" + whole[5:]) == VERSION
    assert refused(frame_of(ANSWERS, 0, [])) == FRAME_KIND
    assert refused(Header(PEER, 0, 0, "n1", "n2").encode()) == FRAME_KIND
    for length in range(4, len(whole)):
        assert refused(whole[:length]) == TRUNCATED, length
    assert refused(whole + b"\xc0") in (MALFORMED, TRUNCATED)
    assert refused(requests(*[Request(STATUS, 1, 1, None)] * (FULL_ITEMS + 1))) == TOO_MANY
    assert refused(requests(Request(PROPOSE, 1, 1, bytes(LIMIT)))) == TOO_LARGE
    assert len(read(requests(*[Request(STATUS, 1, 1, None)] * FULL_ITEMS))) == FULL_ITEMS


@pytest.mark.contract("C4")
@pytest.mark.parametrize(
    ("request_", "reason"),
    [
        (Request("x", 1, 1, None), MESSAGE_KIND),
        (Request(True, 1, 1, None), MESSAGE_KIND),
        (Request(HELLO, 0, 1, None), MALFORMED),
        (Request(HELLO, MAX_NUMBER + 1, 1, None), MALFORMED),
        (Request(HELLO, None, 1, None), MALFORMED),
        (Request(HELLO, 1, 0, None), MALFORMED),
        (Request(HELLO, 1, MAX_GRACE_MS + 1, None), MALFORMED),
        (Request(HELLO, 1, 1.5, None), MALFORMED),
        (Request(HELLO, 1, 1, b""), MALFORMED),
        (Request(PROPOSE, 1, 1, None), MALFORMED),
        (Request(PROPOSE, 1, 1, "text"), MALFORMED),
        (Request(TRANSFER, 1, 1, b"n2"), MALFORMED),
        (Request(TRANSFER, 1, 1, "n" * 5000), MALFORMED),
        ((1, 1, 1), MALFORMED),
        ((1, 1, 1, None, None), MALFORMED),
        ((1, 1, 1, {}), MALFORMED),
        ((1, 1, 1, {1: 2}), MALFORMED),
        ("text", MALFORMED),
        (7, MALFORMED),
    ],
    ids=repr,
)
def test_malformed_requests_are_rejected(request_, reason):
    assert refused(requests(Request(STATUS, 1, 1, None), request_)) == reason


@pytest.mark.contract("C4")
@given(st.binary(max_size=300), st.booleans())
def test_arbitrary_bytes_are_rejected_or_decoded_as_requests(garbage, with_head):
    frame = (requests()[:-1] if with_head else b"") + garbage
    try:
        _, body = split(frame, REQUESTS)
        reader = RowReader(LIMIT)
        found = reader.requests(body)
    except Refusal as refusal:
        assert refusal.reason in REASONS
    else:
        assert all(type(item) is Request for item in found)


@pytest.mark.contract("C4")
@given(st.binary(max_size=100))
@example(b"\x00\xc0\x93\xcc")  # behind the end of the body begins an array that would go on with the next one
def test_reader_recovers_after_a_rejected_frame(garbage):
    reader = RowReader(LIMIT)
    item = Request(PROPOSE, 1, 1, b"xyz")
    _, body = split(requests(item), REQUESTS)
    for _ in range(2):
        with pytest.raises(Refusal):
            reader.requests(memoryview(garbage + b"\xc1"))
        assert reader.requests(body) == [item]
