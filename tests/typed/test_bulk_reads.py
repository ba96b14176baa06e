"""The shortcuts for large arguments accept and reject exactly what the value-by-value code does."""

import random
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum
from uuid import UUID

import pytest

from quorate.typed.annotations import Kinds
from quorate.typed.encoding import REQUEST_1, REQUEST_2, VALUE_2, Unacceptable
from quorate.typed.kinds import each
from quorate.typed.packing import pack, unpack_request

OFFSETS = ("", "Z", "+00:00", "-00:00", "-02:30", "+01:75", "+24:00", "+01:00:30", "\n")
TIMES = [f"{at}{offset}" for at in ("09:30:00", "24:00:00", "09:30:00.000000", "09:30:00.250000") for offset in OFFSETS]
PLAIN = [
    *TIMES,
    *[f"2030-01-31{separator}{at}" for separator in "T " for at in TIMES],
    *["2030-01-31", "20300131", "2030-02-30T09:30:00", ["2030-01-31T09:30:00", 1, None]],
    *[["2030-01-31T09:30:00", fold, key] for fold in (0, 1, 2) for key in ("Europe/Berlin", "No/Where", [0, "Z"])],
    *[["2030-01-31 09:30", 0, "UTC"], [["2030-01-31T09:30:00", 0, "UTC"], 0, "UTC"], ["09:30:00", 0, "UTC"], []],
    *["1.50", "NaN", "1e4000", "1e4001", "1e-4001", "1" * 4001, "\u0661", "", "A", "ALIAS"],
    *[bytes(16), bytes(15), [0] * 16, None, True, 1, 1.5, 1 << 70, {}],
]


def outcome(function, *args):
    try:
        return repr(function(*args))
    except Exception as error:
        return type(error), error.args, vars(error)


@pytest.mark.parametrize("encoding", [REQUEST_1, REQUEST_2, VALUE_2])
@pytest.mark.parametrize("cls", [datetime, date, time, timedelta, UUID, Decimal, Enum("E", {"A": 1, "ALIAS": 1})])
def test_reading_in_bulk_equals_reading_each_value(cls, encoding):
    kind = Kinds().of(cls)
    good = next(plain for plain in PLAIN if type(outcome(kind.read, plain, encoding)) is str)
    for values in [[], *[[plain] for plain in PLAIN], *[[good, plain] for plain in PLAIN]]:
        assert outcome(kind.read_all, values, encoding) == outcome(each, kind.read, values, encoding)


def test_the_limit_on_values_is_exact():
    def tree(depth):
        size = generator.choice((0, 1, 15, 16))
        if not depth:
            return generator.choice(("text", generator.randbytes(size), 0x93, 0xDD)), 1
        items, counts = zip(*[tree(depth - 1) for _ in range(size + 1)], strict=True)
        if generator.random() < 0.5:
            return list(items), 1 + sum(counts)
        return {str(at): item for at, item in enumerate(items)}, 1 + len(items) + sum(counts)

    generator = random.Random(0)
    for value, count in [(["text"] * 70_000, 70_001), *[tree(generator.choice((1, 2))) for _ in range(200)]]:
        assert unpack_request(pack(value), count) == value
        with pytest.raises(Unacceptable):
            unpack_request(pack(value), count - 1)
