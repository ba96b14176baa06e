"""The shortcuts for large arguments accept and reject exactly what the value-by-value code does."""

import random
import sys
from dataclasses import make_dataclass
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum
from http import HTTPStatus
from typing import Literal, NamedTuple
from uuid import UUID
from zoneinfo import ZoneInfo

import pytest
from pydantic import create_model

from quorate.typed.annotations import Kinds
from quorate.typed.encoding import REQUEST_1, REQUEST_2, VALUE_2, Misfit, Unacceptable
from quorate.typed.kinds import each
from quorate.typed.packing import pack, unpack_request
from quorate.typed.records import MIN_BULK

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


COLOR = Enum("Color", "RED BLUE")
FIELDS = {"id": int, "at": datetime, "color": COLOR, "price": Decimal | None}
GOOD = {"id": 1, "at": datetime(2030, 1, 31), "color": COLOR.RED, "price": None}
RECORDS = [
    make_dataclass("Order", FIELDS.items()),
    make_dataclass("FrozenOrder", FIELDS.items(), frozen=True, slots=True),
    NamedTuple("OrderTuple", FIELDS.items()),
    create_model("OrderModel", **FIELDS),
]


@pytest.mark.parametrize("encoding", [REQUEST_1, REQUEST_2, VALUE_2])
@pytest.mark.parametrize("cls", RECORDS)
def test_reading_records_in_bulk_equals_reading_each(cls, encoding):
    kind = Kinds().of(cls)
    good = kind.encode(cls(**GOOD), encoding)
    others = [good, [], good | {"other": 1}, dict(reversed(good.items())), {"id": 1}]
    others += [good | {name: plain} for name in FIELDS for plain in PLAIN]
    for other in others:
        # Of two wrong records, the first must be reported, although the second has the earlier field.
        for values in ([other] * MIN_BULK, [good] * MIN_BULK + [other, good | {"id": "wrong"}]):
            assert outcome(kind.read_all, values, encoding) == outcome(each, kind.read, values, encoding)


@pytest.mark.parametrize("encoding", [REQUEST_1, REQUEST_2, VALUE_2])
@pytest.mark.parametrize("cls", RECORDS)
def test_writing_records_in_bulk_equals_writing_each(cls, encoding):
    kind = Kinds().of(cls)
    build = getattr(cls, "model_construct", cls)
    zoned = datetime(2030, 1, 31, tzinfo=ZoneInfo("Europe/Berlin"))
    for name in FIELDS:
        for value in (*GOOD.values(), zoned, zoned.replace(fold=1), True, HTTPStatus.OK, Decimal("1.50"), "text"):
            other = build(**GOOD | {name: value})
            for values in ([other] * MIN_BULK, [build(**GOOD)] * MIN_BULK + [other, build(**GOOD | {"id": "wrong"})]):
                taken = kind.take_all(values, encoding)
                assert outcome(kind.write_all, taken, encoding) == outcome(each, kind.write, taken, encoding)


def test_bulk_rejects_a_literal_that_is_not_in_force():
    kind = Kinds().of(make_dataclass("Ticket", [("state", Literal["open", "paused"])]))
    kind.inner[0].restrict([repr("paused")])

    with pytest.raises(Misfit):
        kind.read_all([{"state": "paused"}] * MIN_BULK, REQUEST_2)


def test_flat_records_cost_no_python_call_each():
    cls = make_dataclass("Line", [("item", str), ("count", int)])
    kind = Kinds().of(list[cls])
    lines = [cls(f"item {number}", number) for number in range(1000)]
    events = []
    sys.setprofile(lambda frame, event, argument: events.append(event))
    try:
        copy = kind.copy(lines)
    finally:
        sys.setprofile(None)

    assert copy == lines
    assert events.count("call") < 200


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
