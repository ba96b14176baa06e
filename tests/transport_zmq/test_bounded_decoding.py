"""Decoding untrusted bytes takes bounded work and memory (contract A3).

Both are counted, not timed. The inputs come from fixed seeds.
"""

import gc
import random
from contextlib import suppress

import msgpack
import pytest

from quorate.raft.changes import REMOVED, Change
from quorate.raft.config import Config
from quorate.raft.machines import result_codec
from quorate.raft.machines.result_codec import Budget, MalformedResult
from quorate.raft.messages import Heartbeat
from quorate.transport_zmq.refusal import MALFORMED, TOO_MANY, Refusal
from quorate.transport_zmq.wire.client_answers import MAX_CHANGES, decode_changes, encode_changes
from quorate.transport_zmq.wire.client_codec import REQUESTS, STATUS, Request, RowPacker, RowReader, frame_of, split
from quorate.transport_zmq.wire.codec import MessageUnpacker
from quorate.transport_zmq.wire.frame import PEER, Header
from quorate.transport_zmq.wire.limits import ClientLimits, Limits
from tests.support import wire
from tests.support.work import Work

pytestmark = pytest.mark.contract("A3")

MEBIBYTE = 1 << 20
LIMITS, CLIENT_LIMITS = Limits.of(Config()), ClientLimits.of(Config())
HEADER = Header(PEER, 7, 9, "n1", "n2")
ROW = RowPacker().pack(Request(STATUS, 1, 1, None))


def nested(depth, width):
    """An array of arrays of arrays, as msgpack has it."""
    return bytes([0x90 + width]) + (b"\xc0" if depth == 0 else nested(depth - 1, width)) * width


def requests_in(body):
    _, found = split(frame_of(REQUESTS, 7, [body]), REQUESTS)
    return RowReader(CLIENT_LIMITS.frame_bytes, CLIENT_LIMITS.frame_requests).requests(found)


def messages_in(body):
    return MessageUnpacker(LIMITS).unpack(body + b"\xc0", HEADER)


@pytest.mark.parametrize(
    ("read", "body"),
    [(requests_in, b"\x94\x01\x01\x01" + nested(9, 4)), (messages_in, b"\x93\x08" + nested(4, 15) + b"\x01")],
    ids=["of a client", "of a peer"],
)
def test_nested_arrays_are_rejected_before_allocation(read, body):
    assert len(body) > MEBIBYTE / 2
    with Work() as work, pytest.raises(Refusal, match=MALFORMED):
        read(body)

    assert work.largest_bytes < 4 * len(body)


def test_frame_with_too_many_items_is_rejected():
    with pytest.raises(Refusal, match=TOO_MANY):
        requests_in(ROW * 1000)
    beats = [Heartbeat("n1", 5, 7)] * (LIMITS.frame_items + 1)
    with pytest.raises(Refusal, match=TOO_MANY):
        messages_in(wire.frame_of(HEADER, beats)[len(HEADER.encode()) : -1])


VALUES = 1000


@pytest.mark.parametrize(
    "value",
    [
        (None,) * (VALUES + 1),
        tuple([()] * 600 for _ in range(2)),
        dict.fromkeys(range(VALUES // 2)),
        "x" * result_codec.TEXT_BYTES * (VALUES + 1),
        1 << 4 * result_codec.DIGITS * (VALUES + 1),
        # All of them have the same hash: to tell them apart takes half a million comparisons.
        {number * ((1 << 61) - 1): None for number in range(VALUES // 4)},
    ],
    ids=["many", "together", "dict", "text", "digits", "alike"],
)
def test_result_over_the_budget_is_not_decoded(value):
    data = result_codec.encode(value)
    assert result_codec.decode(data) == value
    with Work() as work, pytest.raises(result_codec.TooManyValues):
        result_codec.decode(data, Budget(VALUES))

    assert work.calls < 20 * VALUES
    assert work.largest_bytes < len(data) + 100 * VALUES


def test_budget_is_shared_across_decodes():
    data = result_codec.encode(("get", (1, 2)))
    budget = Budget(12)
    assert budget.is_whole
    for _ in range(2):
        assert result_codec.decode(data, budget) == ("get", (1, 2))
    with pytest.raises(result_codec.TooManyValues):
        result_codec.decode(data, budget)
    with pytest.raises(result_codec.TooManyValues):
        result_codec.decode(b"n", budget)


def test_number_of_changes_in_a_request_is_limited():
    changes = [Change(f"m{number}", REMOVED) for number in range(MAX_CHANGES + 1)]

    assert len(decode_changes(encode_changes(changes[1:]))) == MAX_CHANGES
    with pytest.raises(ValueError, match="the limit is 128"):
        decode_changes(encode_changes(changes))


def garbled(chance, data):
    """Bytes that are nearly these: some changed, cut out, written again, or made lengths that claim much."""
    garbage = bytearray(data)
    for _ in range(chance.randint(1, 8)):
        begin = chance.randrange(len(garbage) + 1)
        end = min(len(garbage), begin + chance.randint(0, 6))
        piece = chance.choice(
            (b"", chance.randbytes(2), garbage[begin:end] * chance.randint(2, 50), b"\xff\xff\xff\xff")
        )
        garbage[begin:end] = piece
    return bytes(garbage)


def some_value(chance, depth=0):
    kind = chance.randrange(6 if depth < 4 else 4)
    if kind < 4:
        return chance.choice((None, chance.random(), chance.randbytes(9), "text", -(1 << chance.randrange(200)), True))
    parts = [some_value(chance, depth + 1) for _ in range(chance.randrange(8))]
    return tuple(parts) if kind == 4 else {repr(part): part for part in parts}


@pytest.fixture
def frozen_heap():
    """Each `Work` collects garbage, which takes long if it has to scan all that earlier tests have cached."""
    gc.collect()
    gc.freeze()


def test_decoding_arbitrary_results_stays_within_the_budget(frozen_heap):
    chance = random.Random(17)
    for _ in range(1500):
        data = garbled(chance, result_codec.encode([some_value(chance) for _ in range(chance.randrange(40))]))
        with Work() as work, suppress(MalformedResult):
            result_codec.decode(data, Budget(100))
        assert work.calls < 2500, data
        assert work.largest_bytes < 20_000 + 4 * len(data), data


def test_decoding_arbitrary_frames_costs_linear_work_and_memory(frozen_heap):
    chance = random.Random(18)
    rows = [ROW, msgpack.packb((2, 7, 1, b"x" * 40)), msgpack.packb((8, 5, 7)), b"\x94" * 5, b"\xc4\xff", nested(2, 4)]
    for number in range(1500):
        body = garbled(chance, b"".join(chance.choices(rows, k=chance.randint(1, 60))))
        body *= 100 if number % 50 == 0 else 1  # those that are long are read in another way
        for read in (requests_in, messages_in):
            with Work() as work, suppress(Refusal):
                read(body)
            assert work.calls < 100 + 2 * len(body), body
            assert work.largest_bytes < 200_000 + 40 * len(body), body
