"""Fragmented messages: the receiver never reserves more than its stated limit, whatever a peer sends."""

import struct

import pytest

from quorate.micro.codec import Malformed
from quorate.micro.parts import Arrival, Departure


def part(number, index, count, data=b"data"):
    return struct.pack(">IHH", number, index, count) + data


def test_message_parts_may_arrive_out_of_order_and_duplicated():
    arrival = Arrival(1000)

    assert arrival.take(part(1, 2, 3, b"c")) == (b"", b"\0\0\0\1\4")
    assert arrival.take(part(1, 0, 3, b"a")) == (b"", b"\0\0\0\1\5")
    assert arrival.take(part(1, 0, 3, b"a")) == (b"", b"\0\0\0\1\5")
    assert arrival.take(part(1, 1, 3, b"b")) == (b"abc", b"\0\0\0\1\7")
    assert arrival.take(part(1, 1, 3, b"b")) == (b"", b"\0\0\0\1\7"), "the body counts once"


@pytest.mark.parametrize(
    "wrong",
    [
        part(5, 1, 3, bytes(70)),  # too large, with the first one
        part(5, 1, 4),
        part(5, 3, 3),
        part(4, 0, 1),
        part(6, 0, 0),
        part(6, 0, 60_000),
        part(5, 1, 3, b""),
        b"",
    ],
)
def test_inconsistent_part_is_rejected_as_malformed(wrong):
    arrival = Arrival(100)
    arrival.take(part(5, 0, 3, bytes(40)))

    with pytest.raises(Malformed):
        arrival.take(wrong)


def test_acknowledgement_of_more_parts_than_were_sent_is_tolerated():
    departure = Departure(108)
    departure.add(bytes(250))
    assert len(departure.begin(0)) == 3

    assert departure.got(b"\0\0\0\1\xff\xff", 10) == []

    assert departure.repeat_at is None


def test_late_acknowledgement_does_not_count_for_the_next_message():
    departure, all_of_the_first = Departure(108), b"\0\0\0\1\7"
    departure.add(bytes(250))
    departure.add(bytes(250))
    departure.begin(0)
    second = departure.got(all_of_the_first, 10)

    departure.got(all_of_the_first, 20)

    assert len(second) == 3
    assert departure.repeat(1000) == second
