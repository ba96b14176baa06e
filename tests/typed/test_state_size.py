"""The size that counts against a typed machine's quota."""

import tracemalloc
from collections import defaultdict
from dataclasses import dataclass
from datetime import date
from functools import partial

import pytest
from pydantic import BaseModel

from quorate import Machine
from quorate.actors.runtime import slices
from quorate.typed.quota import meter, size
from tests.typed.calls import copy

pytestmark = pytest.mark.contract("N13")


@dataclass
class Order:
    customer: str
    note: str
    cents: int
    paid: bool = False


class User(BaseModel):
    name: str
    age: int
    bio: str | None = None


@dataclass
class Link:
    next: "Link | None"


class Shop(Machine):
    orders: dict[str, Order]
    unpaid: list[Order]
    users: list[User]
    numbers: set[int]
    visits: defaultdict[int, list[float]]
    chain: Link | None


def orders(count):
    return {
        f"order-{i:012}": Order(f"customer-{i:09}@example.com", f"leave it at door {i:018}", i) for i in range(count)
    }


FIELDS = {
    "orders": orders,
    "users": lambda count: [User(name=f"user-{i}", age=i) for i in range(count)],
    "numbers": lambda count: set(range(count)),
    "visits": lambda count: defaultdict(list, {i: [i / 2, i / 3] for i in range(count)}),
}


def hooks_of(**fields):
    shop = Shop()
    vars(shop).update(fields)
    return shop.__quorate__


@pytest.mark.parametrize("field", FIELDS)
def test_size_is_close_to_the_memory(field):
    tracemalloc.start()
    try:
        value = FIELDS[field](3000)
        memory_bytes, _ = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    hooks = hooks_of(**{field: value})
    assert hooks.count_size() == pytest.approx(memory_bytes, rel=0.35)
    assert hooks.estimate_size().size_bytes == pytest.approx(hooks.count_size(), rel=0.02)


def test_default_fits_a_million_orders_but_not_the_next_size_of_their_dict():
    order_bytes = hooks_of(orders=orders(1000)).count_size() / 1000
    assert 1_100_000 < meter.DEFAULT_BYTES / order_bytes < 1_300_000


def test_shared_record_counts_once():
    by_id = orders(500)
    alone_bytes = hooks_of(orders=by_id).count_size()
    assert hooks_of(orders=by_id, unpaid=list(by_id.values())).count_size() == alone_bytes + 8 * 500


@dataclass(frozen=True)
class Plan:
    since: date
    features: tuple[str, ...]
    prices: list[int]


class Tenants(Machine):
    plans: list[Plan]


@pytest.mark.parametrize("count", [10, slices.RUN_ITEMS + 1])
def test_restore_does_not_change_the_size_although_it_copies_immutable_values(count):
    machine = Tenants()
    machine.plans = [Plan(date(2020, 1, 1), ("mail", "chat"), [5, 50])] * count
    restored = copy(machine)
    assert machine.__quorate__.count_size() == restored.__quorate__.count_size()
    assert machine.__quorate__.estimate_size() == restored.__quorate__.estimate_size()


def test_values_that_contradict_their_annotations_do_not_stop_the_member():
    broken = Order(None, "", [1])
    del broken.note
    hooks = hooks_of(unpaid=[broken, object()], orders=7)
    assert hooks.estimate_size() == (hooks.count_size(), True)


def test_optional_field_counts_where_it_is_set():
    users = [User(name="ann", age=1), User(name="bob", age=2, bio="x" * 100_000)]
    assert hooks_of(users=users).count_size() > 100_000


def test_long_cycle_counts_once():
    first = last = Link(None)
    for _ in range(1999):
        last = Link(last)
    first.next = last
    hooks = hooks_of(chain=first)
    assert hooks.count_size() == hooks_of().count_size() + 2000 * 64
    assert not hooks.estimate_size().is_complete


def test_work_between_pauses_does_not_grow_with_the_state(monkeypatch):
    own_bytes = size._own_bytes
    visited = [0]

    def counting(cls, group, records):
        visited[-1] += len(group)
        return own_bytes(cls, group, records)

    monkeypatch.setattr(size, "_own_bytes", counting)
    hooks = hooks_of(orders=orders(5000))
    hooks.estimate_size()
    for _ in slices.steps(hooks.count_size, lambda: partial(bool, True), run_items=100):
        visited.append(0)
    assert sum(visited) > 10_000
    assert max(visited) < 1000
