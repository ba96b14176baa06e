"""Boards and daemons encode messages identically, and reject malformed ones."""

import sys

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorate.micro.codec import END, MAX_ROWS, Malformed, pack, unpack
from quorate.micro.requests import Request, Response
from quorate.raft.entries import COMMAND, Entry
from quorate.raft.membership import Configuration
from quorate.raft.messages import MESSAGES, Append, HigherTerm, SnapshotChunk
from quorate.raft.snapshot import Snapshot
from quorate.transport_zmq.refusal import Refusal
from quorate.transport_zmq.wire.codec import MessageUnpacker
from quorate.transport_zmq.wire.frame import PEER, Header, split
from quorate.transport_zmq.wire.versions import SENT_FROM
from tests.micro.bad_bodies import BODIES
from tests.micro.scripts import run
from tests.support.wire import LIMITS, frame_of, of_kind

GOLDEN = f"tests/golden/wire/v{max(SENT_FROM)}"
WHOLE = 1 << 20  # nothing is divided
HEADER = Header(PEER, 0xC1, 0xA1, "n1", "n2")
SIGNATURE = (HEADER.incarnation, HEADER.cluster)

messages = st.sampled_from(MESSAGES).flatmap(lambda kind: of_kind(kind, "n1"))


def body_of(messages, size=WHOLE):
    return b"".join(rows for message in messages for rows, _ in pack(message, size, WHOLE)) + END


def read(body):
    return unpack(body, 0, "n1", SIGNATURE)


def signed(message):
    message.incarnation, message.cluster = SIGNATURE
    return message


def test_boards_read_and_write_the_daemons_golden_messages(micropython):
    for interpreter in ((sys.executable,), micropython.argv):
        assert run(interpreter, "golden_messages", GOLDEN) == "18 messages\n"


@given(st.lists(messages, max_size=4))
def test_messages_encode_to_the_same_bytes_as_daemon_frames(messages):
    body = body_of(messages)
    expected = [signed(message) for message in messages]

    assert body == bytes(split(frame_of(HEADER, messages))[1])
    assert read(body) == expected
    assert MessageUnpacker(LIMITS).unpack(body, HEADER) == expected


@given(st.data())
def test_damaged_bytes_are_rejected_or_decode_to_a_different_message(data):
    body = bytearray(body_of(data.draw(st.lists(messages, min_size=1, max_size=3))))
    for _ in range(data.draw(st.integers(1, 4))):
        at = data.draw(st.integers(0, len(body) - 1))
        body[at : at + data.draw(st.integers(0, 3))] = data.draw(st.binary(max_size=3))
        if not body:
            break
    try:
        found = read(bytes(body))
    except Malformed:
        return
    for message in found:
        message.problem()  # the core can look at it
    try:
        assert MessageUnpacker(LIMITS).unpack(bytes(body), HEADER) == found
    except Refusal:
        assert b"\xd9" in body  # a text, which only requests and responses have


def test_malformed_bodies_are_rejected(micropython):
    for interpreter in ((sys.executable,), micropython.argv):
        assert run(interpreter, "bad_bodies") == f"{len(BODIES)} are malformed\n"


def test_out_of_range_numbers_are_not_encoded():
    for number in (-1, 1 << 64):
        with pytest.raises(Malformed):
            pack(HigherTerm("n1", number), WHOLE, WHOLE)


def test_requests_and_responses_round_trip():
    request = Request("n1", 1 << 20, b"command")
    responses = [Response("n1", 7, None, result) for result in (None, True, 5, "text", b"bytes")]

    found = read(body_of([request, *responses, Response("n1", 8, "größer", None)]))

    assert [vars(message) for message in found[1:6]] == [vars(signed(response)) for response in responses]
    assert (found[0].sender, found[0].number, found[0].command) == ("n1", 1 << 20, b"command")
    assert found[6].error == "größer"


@given(st.integers(60, 1200), st.lists(st.binary(max_size=60), max_size=150))
def test_large_append_is_split_into_consecutive_appends(size, commands):
    entries = tuple(Entry(8 + i, 3 + i // 50, COMMAND, data, i) for i, data in enumerate(commands))
    append = Append("n1", 9, 7, 2, 4, entries)

    arrived = ()
    for rows, count in pack(append, size, WHOLE):
        (part,) = read(rows + END)
        assert part.problem() is None
        assert count == 1 + len(part.entries) <= MAX_ROWS
        assert len(rows) <= size or len(part.entries) == 1
        assert (part.prev_index, part.term, part.commit) == (7 + len(arrived), 9, 4)
        assert part.prev_term == (arrived[-1].term if arrived else 2)
        arrived += part.entries
    assert arrived == entries


def test_oversized_snapshot_chunk_is_truncated_to_fit():
    snapshot = Snapshot(5, 2, 9, Configuration(("n1", "n2")))
    chunk = SnapshotChunk("n1", 3, snapshot, 11, 100, bytes(range(256)) * 4, True)

    ((rows, _),) = pack(chunk, 300, WHOLE)
    (part,) = read(rows + END)
    assert 250 < len(rows) <= 300
    assert (part.offset, part.last, part.snapshot) == (100, False, snapshot)
    assert chunk.data.startswith(part.data)

    # Where the configuration takes most of a datagram, the chunk travels in fragments.
    ((rows, _),) = pack(chunk, 60, 400)
    assert 350 < len(rows) <= 400
    assert read(body_of([chunk])) == [signed(chunk)]
