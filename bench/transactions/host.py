"""A process of `bench.transactions`. It runs as a script, so that it can import the Quorate of another checkout.

Each line of its input names a method of its host, with the arguments. It answers with a line of JSON.
"""

import gc
import heapq
import json
import sys
import time
from collections import deque
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from itertools import count, islice
from typing import Any

from pydantic import BaseModel

from bench.peers.typed.stalls import StallMeter
from quorate import Machine, Member, Refused, command, query
from quorate.actors.runtime import background, slices

CALLERS = 64
FILL_STEP = 10_000
STRIDE = 7919  # a prime, which spreads the calls over the records
QUOTA_BYTES = 4 << 30
TIMEOUT_S = 120


@dataclass
class Order:
    customer: str
    item: str
    cents: int
    is_paid: bool


class OrderModel(BaseModel):
    customer: str
    item: str
    cents: int
    is_paid: bool


@dataclass
class Basket:
    customer: str
    items: list[str]
    prices: dict[str, int]
    coupons: set[int]


@dataclass
class Shelf:
    by_key: dict[int, int]
    row: list[int]
    queue: deque[int]
    free: set[int]
    heap: list[int]


def new_order(cls: Any, number: int) -> Any:
    return cls(customer=f"customer {number}", item="tea", cents=number, is_paid=False)


class Shop(Machine):
    orders: dict[int, Order]
    models: dict[int, OrderModel]
    baskets: dict[int, Basket]
    shelves: dict[int, Shelf]

    @command
    def fill_records(self, field: str, first: int, stop: int) -> None:
        cls = Order if field == "orders" else OrderModel
        getattr(self, field).update({number: new_order(cls, number) for number in range(first, stop)})

    @command
    def fill_shelf(self, size: int, first: int, stop: int) -> None:
        shelf = self.shelves.setdefault(size, Shelf({}, [], deque(), set(), []))
        numbers = range(first, stop)
        shelf.by_key.update(zip(numbers, numbers, strict=True))
        shelf.row.extend([number * STRIDE % size for number in numbers])
        shelf.queue.extend(numbers)
        shelf.free.update(numbers)
        shelf.heap.extend(numbers)

    @command
    def change(self, number: int, is_refused: bool) -> None:
        self.orders[number].cents += 1
        if is_refused:
            raise Refused("no")

    @command
    def insert(self, number: int, is_refused: bool) -> None:
        self.orders[number] = Order("ann", "tea", number, False)
        if is_refused:
            raise Refused("no")

    @command
    def delete(self, number: int, is_refused: bool) -> None:
        del self.orders[number]
        if is_refused:
            raise Refused("no")

    @command
    def write_item(self, size: int, container: str, number: int) -> None:
        shelf = self.shelves[size]
        if container == "dict":
            shelf.by_key[number] += 1
        elif container == "list":
            shelf.row[number] += 1
        elif container == "deque":
            shelf.queue.append(shelf.queue.popleft())
        elif container == "set":
            shelf.free.remove(number)
            shelf.free.add(number)
        else:
            heapq.heappush(shelf.heap, heapq.heappop(shelf.heap) + size)

    @query
    def order(self, number: int) -> Order:
        return self.orders[number]

    @query
    def model(self, number: int) -> OrderModel:
        return self.models[number]

    @query
    def scan(self, field: str, records: int) -> int:
        return sum(each.cents for each in islice(getattr(self, field).values(), records))

    @query
    def look_up(self, field: str, records: int) -> int:
        found = getattr(self, field)
        return sum(found.get(number).cents for number in range(records))

    @command
    def refuse_after(self, work: str) -> None:
        self._do(work)
        raise Refused("no")

    @query
    def ask_after(self, work: str) -> None:
        self._do(work)

    def _do(self, work: str) -> None:
        shelf = self.shelves[max(self.shelves)]
        if work == "scan all records":
            sum(order.cents for order in self.orders.values())
        elif work == "edit all records":
            for order in self.orders.values():
                order.cents += 1
        elif work == "edit a tenth of the records":
            for order in islice(self.orders.values(), len(self.orders) // 10):
                order.cents += 1
        elif work == "edit all models":
            for model in self.models.values():
                model.cents += 1
        elif work == "delete a hundredth of the records":
            for number in list(islice(self.orders, len(self.orders) // 100)):
                del self.orders[number]
        elif work == "clear the records":
            self.orders.clear()
        elif work == "sort a list":
            shelf.row.sort()
        elif work == "clear a list":
            shelf.row.clear()
        elif work == "clear a deque":
            shelf.queue.clear()
        else:
            shelf.free.clear()


class MemberHost:
    """A member with default settings, and its callers."""

    def __init__(self, name: str, peers: str, data_dir: str) -> None:
        self._member = Member(Shop, name=name, peers=peers, data_dir=data_dir, wait_ready=False)
        self._member.start()
        self._calls: Any = self._member.calls.options(timeout=TIMEOUT_S)
        self._callers = ThreadPoolExecutor(CALLERS)
        self._turns = count()
        self._stalls: StallMeter | None = None

    def leads(self) -> bool:
        self._member.wait_until_ready(TIMEOUT_S)
        return self._member.is_leader

    def cpu_s(self) -> float:
        return time.process_time()

    def rest(self, seconds: float) -> None:
        time.sleep(seconds)

    def fill(self, method: str, where: str | int, size: int) -> None:
        self._member.cluster.set_machine_quota(QUOTA_BYTES)
        for first in range(0, size, FILL_STEP):
            getattr(self._calls, method)(where, first, min(first + FILL_STEP, size))

    def write(self, method: str, numbers: list[int], refusing: bool, callers: int) -> None:
        """Call a command for each number. If `refusing`, it refuses every third."""
        call = getattr(self._calls, method)

        def write_all(share: list[int]) -> None:
            for number in share:
                with suppress(Refused):
                    call(number, refusing and number % 3 == 0)

        list(self._callers.map(write_all, [numbers[caller::callers] for caller in range(callers)]))

    def write_items(self, size: int, container: str, calls: int) -> None:
        for turn in islice(self._turns, calls):
            self._calls.write_item(size, container, turn * STRIDE % size)

    def read(self, method: str, arguments: list[Any], calls: int) -> float:
        """Return the CPU time of a local read."""
        read = getattr(self._member.local, method)
        began_s = time.thread_time()
        for _ in range(calls):
            read(*arguments)
        return (time.thread_time() - began_s) / calls

    def stall(self, method: str, work: str) -> float:
        """Return the longest stall of the member's loop during a call."""
        self._stalls = self._stalls or background.call(partial(StallMeter, samples_stacks=False))
        background.call(self._stalls.take)
        with suppress(Refused):
            getattr(self._calls, method)(work)
        return background.call(self._stalls.take).cpu_s


class MachineHost:
    """Machines without a member. Each method returns a CPU time."""

    def __init__(self, records: int) -> None:
        self._shops = {"orders": Shop(), "baskets": Shop()}
        self._shops["orders"].orders = {number: new_order(Order, number) for number in range(records)}
        self._shops["baskets"].baskets = {
            number: Basket(f"customer {number}", ["tea", "milk"], {"tea": number, "milk": 2}, {number, -1})
            for number in range(records)
        }
        self._chunks = {field: list(shop.snapshot()) for field, shop in self._shops.items()}
        for field, shop in self._shops.items():
            shop.restore(self._chunks[field])  # gives it the containers that a member has
        gc.freeze()  # as a member does

    def snapshot(self, field: str) -> float:
        return _in_slices_s(lambda: list(self._shops[field].snapshot()))

    def restore(self, field: str) -> float:
        return _in_slices_s(partial(Shop().restore, self._chunks[field]))

    def construct(self, field: str, records: int) -> float:
        cls = Order if field == "orders" else OrderModel
        began_s = time.process_time()
        for number in range(records):
            cls(customer="ann", item="tea", cents=number, is_paid=False)
        return (time.process_time() - began_s) / records


def _in_slices_s(work: Callable[[], object]) -> float:
    gc.collect()
    began_s = time.process_time()
    for _ in slices.steps(work):
        pass
    return time.process_time() - began_s


def main() -> None:
    """Serve requests until the input ends."""
    kind, *settings = json.loads(sys.argv[1])
    host = {"member": MemberHost, "machine": MachineHost}[kind](*settings)
    for line in sys.stdin:
        name, *arguments = json.loads(line)
        print(json.dumps({"result": getattr(host, name)(*arguments)}), flush=True)


if __name__ == "__main__":
    main()
