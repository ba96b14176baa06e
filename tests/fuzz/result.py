"""A query or a result, as `raft.machines.result_codec` has it: with a budget, as a node reads it, and without."""

from contextlib import suppress

from quorate.raft.machines import result_codec
from quorate.raft.machines.result_codec import Budget, MalformedResult


def samples():
    return [
        result_codec.encode(value)
        for value in (
            None,
            b"a query",
            ("range", b"a", b"b", 100, [True, False, 1.5]),
            {"name": "ü", 7: -(1 << 70), (1, b""): {}},
            [[[[(), "text" * 100]]]] * 3,
            {number * ((1 << 61) - 1): None for number in range(20)},
        )
    ]


def parse(data):
    with suppress(MalformedResult):
        result_codec.decode(data, Budget(1000))
    try:
        value = result_codec.decode(data)
    except MalformedResult:
        return False
    assert result_codec.encode(value) == data, "there is one encoding for each value"
    return True
