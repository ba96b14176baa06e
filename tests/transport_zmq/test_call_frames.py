"""The frames that carry the client protocol between members."""

import pytest

from quorate.transport_zmq.refusal import MALFORMED, TOO_LARGE, TRUNCATED, Refusal
from quorate.transport_zmq.wire.calls import CALLS, MAX_TOTAL_BYTES, NUMBERED_RESULTS, RESULTS, Part, frames_of, part_in
from quorate.transport_zmq.wire.frame import Header, split

CALL = (
    "51554f52 01 06 00000000000000c1 0000000000000002 0002 0002 0000 6e32 6e31"
    "0000000000000029 0000000000000000 00000000 00000003 616263"
)
RESULT_PARTS = [
    "51554f52 01 07 00000000000000c1 0000000000000001 0002 0002 0000 6e31 6e320000000000000029 0000000000000007 " + rest
    for rest in ("00000000 00000003 6162", "00000002 00000003 63")
]


def decoded(text):
    header, body = split(bytes.fromhex(text))
    return part_in(header.kind, body)


def in_version_6(text):
    return bytes.fromhex(text.replace("51554f52 01", "51554f52 06"))


def test_format_is_stable():
    assert frames_of(Header(CALLS, 0xC1, 2, "n2", "n1"), 41, 0, b"abc", 3) == [in_version_6(CALL)]

    assert decoded(CALL) == Part(41, 0, 0, 3, b"abc")
    assert list(map(decoded, RESULT_PARTS)) == [Part(41, 7, 0, 3, b"ab"), Part(41, 7, 2, 3, b"c")]


def test_only_an_answer_of_several_frames_carries_its_number():
    header = Header(RESULTS, 0xC1, 1, "n1", "n2")
    numbered = [each.replace("01 07", "01 08").replace("6e32", "6e32 0000000000000005 ") for each in RESULT_PARTS]

    assert frames_of(header, 41, 7, b"abc", 2, 5) == list(map(in_version_6, numbered))
    assert list(map(decoded, numbered)) == [Part(41, 7, 0, 3, b"ab", 5), Part(41, 7, 2, 3, b"c", 5)]
    assert frames_of(header, 41, 7, b"abc", 3, 5) == frames_of(header, 41, 7, b"abc", 3)


@pytest.mark.parametrize(
    ("kind", "offset", "total", "data", "reason"),
    [
        (RESULTS, 0, 0, b"", TRUNCATED),
        (RESULTS, 2, 3, b"ab", MALFORMED),
        (RESULTS, 0, MAX_TOTAL_BYTES + 1, b"a", TOO_LARGE),
        (CALLS, 0, 3, b"ab", MALFORMED),
        (NUMBERED_RESULTS, 0, 1, b"a", TRUNCATED),
    ],
    ids=["empty", "beyond the end", "too large", "part of a call", "no number"],
)
def test_malformed_body_is_refused(kind, offset, total, data, reason):
    with pytest.raises(Refusal) as caught:
        part_in(kind, memoryview(bytes(16) + offset.to_bytes(4) + total.to_bytes(4) + data))
    assert caught.value.reason == reason
