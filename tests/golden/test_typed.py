"""The requests, answers and snapshots of typed machines. e54d83b wrote those of encoding 1.

To write the files of a new encoding: python -m tests.golden.test_typed NUMBER
"""

import sys
from dataclasses import dataclass, field
from datetime import datetime
from decimal import Decimal
from pathlib import Path
from typing import Annotated, Any
from zoneinfo import ZoneInfo

import msgpack
import pydantic
import pytest

from quorate import Machine, Refused, Since, command

FOLDER = Path(__file__).parent / "typed"
LEVELS = {1: 4, 2: 5, 3: 7}


@dataclass
class Order:
    price: Decimal
    due: datetime
    extra: Any = None
    tags: set[str] = field(default_factory=set)
    region: Annotated[str, Since(2)] = "eu"


class Shop(Machine):
    version = 2
    waiting: list[Order]
    by_id: dict[int, Order | str]
    note: Annotated[str, Since(2)] | None = None

    @command
    def add(self, id: int, order: Order) -> Order | list[int]:
        if id in self.by_id:
            raise Refused(f"there is an order {id}")
        self.by_id[id] = order
        self.waiting.append(order)
        self.alarm(100, self.add, id, None)
        return order if id else "unfit"


def requests():
    order = Order(Decimal("1.50"), datetime(2026, 7, 1, tzinfo=ZoneInfo("Europe/Berlin")), {"a": [1 << 70]}, {"b", "a"})
    sent = [Shop._typed.calls["add"].encode((id, order), {}) for id in (1, 1, 0)]
    return [*sent, sent[0][:-1], b"3 add(id)\x91\x01", b"1 add(id,order)\x92\x05\x80"]


def played(machine, sent):
    return [[machine.apply(request) for request in sent], b"".join(machine.snapshot())]


@pytest.mark.parametrize("encoding", LEVELS)
def test_golden_requests_produce_the_golden_replies_and_snapshot(encoding):
    sent, *expected = msgpack.unpackb((FOLDER / f"encoding_{encoding}").read_bytes())
    machine, restored = Shop(), Shop()
    machine.__quorate__.use_level(LEVELS[encoding])

    assert played(machine, sent) == expected
    restored.restore([expected[1]])
    assert played(restored, []) == [[], expected[1]]
    assert (restored.waiting[0] is restored.by_id[1]) == (encoding > 1)


class Customer(pydantic.BaseModel):
    name: str
    is_new: bool = True


class Ledger(Machine):
    customers: dict[int, Customer]
    orders: list[Order]
    version = 2


def ledger():
    machine = Ledger()
    machine.customers = {1: Customer(name="ann"), 2: Customer(name="bob", is_new=False)}
    machine.orders = [Order(Decimal(at), datetime(2026, 7, 1), tags={"a"}) for at in range(20)]
    return machine


def test_golden_tables_are_written_and_read():
    golden = (FOLDER / "tables").read_bytes()
    machine = ledger()
    restored = Ledger()
    restored.restore([golden])

    assert (restored.customers, restored.orders) == (machine.customers, machine.orders)
    machine.__quorate__.use_level(7)
    assert b"".join(machine.snapshot()) == b"".join(restored.snapshot()) == golden


if __name__ == "__main__":
    FOLDER.mkdir(exist_ok=True)
    (FOLDER / f"encoding_{sys.argv[1]}").write_bytes(msgpack.packb([requests(), *played(Shop(), requests())]))
