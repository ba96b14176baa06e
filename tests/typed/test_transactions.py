"""What a transaction undoes, what its commit rejects, and what it costs."""

import copy as copying
import gc  # noqa: F401 - for the bodies of commands
import heapq
import sys
import threading
import tracemalloc
from collections import OrderedDict, defaultdict, deque
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta, tzinfo
from functools import cache, cached_property
from itertools import count
from typing import Any, Literal, TypedDict

import pytest
from pydantic import BaseModel

from quorate import CommandFailed, Machine, Member, NoEffect, Refused, TookEffect, command, query
from quorate.actors.runtime.slices import steps
from quorate.typed.releases.names import Name
from quorate.typed.transactions.manager import Transactions
from tests.typed.calls import copy, do, saved

pytestmark = pytest.mark.contract("T2")


@dataclass
class Order:
    cents: int = 0
    tags: list[str] = field(default_factory=list)

    @cached_property
    def tax(self):
        return self.cents // 5


@dataclass(eq=False)
class Node:
    marks: list[int] | None = None
    next: "Node | None" = None


@dataclass
class Parcel:
    node: Node


class Cart(BaseModel):
    items: dict[int, int] = {}
    note: str = ""


class Address(TypedDict):
    city: str


class Summer(tzinfo):
    def utcoffset(self, moment):
        return moment and timedelta(hours=2)


BODY = []


class Shop(Machine):
    total: int
    orders: dict[str, Order] = {"a": Order(1, ["x"]), "b": Order(2)}
    counts: dict[int, dict[int, int]] = {0: {}}
    recent: OrderedDict[int, int]
    cart: Cart
    whole: list[int]
    real: list[float]
    either: list[int] | list[str] = []
    shelves: dict[str, list[int]] = {"a": [1]}
    heap: list[tuple[int, str]]
    queue: deque[Order]
    visits: defaultdict[str, int]
    labels: set[str]
    address: Address = {"city": "Rome"}
    head: Node | None
    anything: Any = None
    at: datetime | None
    size: Literal["S", "M"] = "S"

    @command
    def change(self) -> Any:
        return BODY[-1](self)

    @command
    def link(self, node: Node) -> None:
        node.next.next.next, self.head = self.head, node

    @command
    def charge(self, order: Order) -> None:
        self.total += order.tax

    @command
    def deliver(self, parcel: Parcel) -> None:
        self.head = parcel.node

    @command
    def later(self) -> None:
        self.alarm(10, self.change)

    @query
    def look(self) -> Any:
        return BODY[-1](self)


def run(shop, body, how="change"):
    """Run a function, or a line of Python, as the body of a command or a query."""
    BODY.append(body if callable(body) else lambda self: exec(body, globals() | {"self": self}))
    try:
        return do(shop, how)
    finally:
        BODY.pop()


def test_failed_command_is_undone_and_its_error_says_so():
    shop = Shop()
    before = saved(shop)

    with pytest.raises(CommandFailed, match="Shop.change failed, and changed nothing") as failed:
        run(shop, "self.orders['a'].cents -= 1; self.orders['typo'].cents += 1")

    assert saved(shop) == before
    assert isinstance(failed.value, NoEffect)
    assert not isinstance(failed.value, TookEffect)


def test_earlier_entries_keep_what_they_changed_before_raising():
    shop = Shop()
    shop.__quorate__.use_level(7)

    with pytest.raises(CommandFailed, match="may have had partial effect") as failed:
        run(shop, "self.whole.append(type(self.whole) is list); self.orders['typo']")
    run(shop, "self.real = self.whole")
    restored = copy(shop)

    assert isinstance(failed.value, TookEffect)
    assert (shop.whole, type(restored.whole)) == ([True], list)
    for each in (shop, restored):
        each.__quorate__.use_level(8)
        with pytest.raises(Refused):
            run(each, "self.real.append(2); raise Refused('no')")
        assert each.whole == [True]
        assert each.real is each.whole


def test_failed_alarm_is_spent_and_leaves_nothing_else():
    shop = Shop()
    do(shop, "later")
    BODY.append(lambda self: [self.whole.append(self.uuid().version), self.alarm(5, self.later), 1 / 0])

    shop.pass_time(10)

    BODY.pop()
    assert (shop.whole, shop.due_ms(), shop.__quorate__.failures) == ([], None, 1)
    assert shop.uuid() == Shop().uuid()


def test_refusal_shows_the_values_from_before_the_rollback():
    class TooMany(Refused):
        pass

    def refuse(self):
        self.whole.append(1)
        refusal = TooMany("no")
        refusal.seen = self.whole
        raise refusal

    with pytest.raises(TooMany) as refused:
        run(Shop(), refuse)

    assert refused.value.seen == [1]


def test_query_returns_what_it_has_edited_and_keeps_nothing():
    def masked(self):
        order = self.orders["a"]
        order.cents = self.total = self.visits["home"]
        vars(order).pop("tags")
        self.alarm(5, self.later)
        return vars(order)

    shop = Shop()
    before = saved(shop)

    assert run(shop, masked, "look") == {"cents": 0}
    assert saved(shop) == before


def test_record_that_a_query_builds_for_a_cache_is_not_undone():
    @cache
    def template():
        order = copying.copy(Order(5))
        order.cents += 1
        return order, Cart(note="new")

    run(Shop(), lambda self: template() and None, "look")

    assert template() == (Order(6), Cart(note="new"))


def test_local_reads_waits_and_callbacks_leave_no_trace(tmp_path):
    class Profiles(Machine):
        orders: dict[str, Order] = {"a": Order(1, ["secret"])}

        @query
        def public(self) -> Order:
            self.orders["a"].tags.clear()
            return self.orders.pop("a")

        @query
        def tags(self) -> list[str]:
            return self.orders["a"].tags

    called = threading.Event()
    with Member(Profiles, dev=True, data_dir=tmp_path) as member:
        member.on_change(Profiles.public)(lambda _: called.set())

        assert member.local.public() == member.calls.public() == member.calls.public.wait(timeout=30) == Order(1)
        assert called.wait(30)
        assert member.calls.tags() == ["secret"]


def test_queries_in_two_threads_do_not_see_each_other():
    class Tally(Machine):
        numbers: list[int]

        @query
        def count(self, extra: int) -> int:
            for number in range(extra):
                self.numbers.append(number)
            return sum(len(self.numbers) for _ in range(50))

    tally, interval_s = Tally(), sys.getswitchinterval()
    sys.setswitchinterval(1e-5)
    try:
        with ThreadPoolExecutor(3) as pool:
            answers = list(pool.map(lambda extra: {do(tally, "count", extra) for _ in range(500)}, (0, 20, 30)))
    finally:
        sys.setswitchinterval(interval_s)

    assert (answers, tally.numbers) == ([{0}, {1000}, {1500}], [])


WRONG = {
    "self.total = 1.5": "total must be int, not float",
    "self.orders['a'].cents = '1'": "Order.cents must be int, not str",
    "self.orders['c'] = Order(tags=[1])": r"orders\[…\].tags\[…\] must be str, not int",
    "self.orders['a'].tags.append(None)": r"in a list\[str\], an item must be str, not None",
    "self.orders[1] = Order()": r"orders\[…\] must be str, not int",
    "self.orders['a'].note = ''": "the state has a Order with the attribute note",
    "del self.orders['a'].tags": "has a Order without the field tags",
    "self.cart.note = 5": "Cart.note must be str, not int",
    "self.queue = deque(maxlen=3)": "without maxlen",
    "self.queue.appendleft(1); self.queue.appendleft(Order())": r"queue\[…\] must be Order, not int",
    "self.visits.default_factory = lambda: 5": "visits must have the empty value",
    "self.labels.add(1)": r"labels\[…\] must be str, not int",
    "del self.address['city']": "address must be Address with a value for city",
    "self.address['town'] = ''": "address has a key that Address lacks",
    "self.either.extend([1, 'a'])": "either",
    "self.real = self.whole; self.real.append(1.5)": r"whole\[…\] must be int, not float",
    "self.anything = {'a': [(1, 2)]}": "not tuple",
    "self.anything = []; self.anything.append(self.anything)": "must not contain itself",
    "self.head = Node(None, Node(['a']))": "must be int, not str",
    "self.at = datetime(2026, 1, 1, tzinfo=Summer())": "use ZoneInfo",
    "self.size = ([],)": "size must be Literal",
    "heapq.heappush(self.heap, (1, 2))": r"heap\[…\] must be str, not int",
    "vars(self)['cached'] = 1": "cached must be a field",
}


@pytest.mark.contract("T1")
@pytest.mark.parametrize("body", WRONG)
def test_value_that_cannot_be_saved_fails_its_command(body):
    shop = Shop()
    before = saved(shop)

    with pytest.raises(CommandFailed, match=WRONG[body]):
        run(shop, body)

    assert saved(shop) == before


@pytest.mark.contract("T1")
def test_container_is_rejected_under_another_annotation_each_time():
    shop = Shop()
    run(shop, "self.real.append(1.5)")

    for _ in range(2):
        with pytest.raises(CommandFailed, match="must be int, not float"):
            run(shop, "self.whole = self.real")


@pytest.mark.parametrize("other_change", ["self.orders['a'].cents = 5; del self.shelves['a']", "self.cart.note = ''"])
def test_wrong_item_is_rejected_without_a_pass_over_the_state(other_change, monkeypatch):
    monkeypatch.delattr(Transactions, "check_whole")

    for wrong in ("self.orders['a'].tags.append(1)", "self.cart.items[1] = 'a'"):
        with pytest.raises(CommandFailed, match="must be"):
            run(Shop(), f"{other_change}; {wrong}")


RIGHT = [
    "self.total = 1.5; self.total = 2",
    "self.whole.append(1.5); self.whole.pop()",
    "Order().cents = 'never stored'",
    "self.shelves.pop('a').append('left the state')",
    "self.orders.pop('a').tags.append(1)",
    "self.orders.pop('a').cents = 0.5",
    "self.total = self.orders.pop('a').tax",
    "tags = self.orders['a'].tags; self.orders['a'].tags = []; tags.append(1)",
    "items = self.cart.items; self.cart.items = {}; items[1] = 'a'",
    "self.head = Node([1]);; marks = self.head.marks; self.head.marks = None; marks.append('a')",
    "self.either.append('a')",
    "self.real = self.whole; self.whole = [];; self.real.append(1.5)",
    "self.real = self.whole;; self.whole = [];; self.real.append(1.5)",
]


@pytest.mark.contract("T1")
@pytest.mark.parametrize("bodies", RIGHT)
def test_only_the_state_after_a_command_must_fit(bodies):
    shop = Shop()

    for body in bodies.split(";; "):
        restored = copy(shop)
        run(shop, body)
        run(restored, body)
        assert saved(shop) == saved(restored)


@pytest.mark.parametrize(
    "body",
    [
        "self.whole.extend(each for each in [1, 1, 2] if each not in self.whole)",
        "self.queue.extendleft(Order(len(self.queue)) for _ in range(3))",
        "self.visits.update((name, self.visits.get(name, 0) + 1) for name in 'aab')",
    ],
)
def test_generator_sees_the_items_that_it_has_added(body):
    shop, plain = Shop(), Shop()
    plain.__quorate__.use_level(7)

    run(shop, body)
    run(plain, body)

    assert (shop.whole, shop.queue, shop.visits) == (plain.whole, plain.queue, plain.visits)


@pytest.mark.parametrize(
    "change",
    [
        lambda self, at: self.labels.add(str(at)),
        lambda self, at: self.labels.pop(),
        lambda self, at: self.recent.pop(at),
        lambda self, at: heapq.heappush(self.heap, (-at, "")),
    ],
)
def test_command_that_runs_out_of_stack_inside_a_container_is_undone(change):
    def visit(self, at=0):
        change(self, at)
        visit(self, at + 1)

    shop = Shop()
    run(shop, "self.recent = OrderedDict.fromkeys(range(5000), 0); self.labels = {f'x{at}' for at in self.recent}")
    before = saved(shop)

    with pytest.raises(CommandFailed):
        run(shop, visit)

    assert saved(shop) == before


@pytest.mark.parametrize("large", ["self.counts[0]", "self.recent"])
def test_large_dict_can_be_printed_in_a_loop_over_it(large):
    shop = Shop()
    run(shop, f"{large}.update(dict.fromkeys(range(300), 0))")

    run(
        shop,
        f"large = {large}; del large[0]\nfor _ in large: assert repr(large) == repr(large.copy()) and large != dict()",
    )

    assert 0 not in eval(large, {"self": shop})


def test_argument_that_is_not_stored_need_not_fit():
    shop = Shop()

    do(shop, "charge", Order(10))

    assert shop.total == 2


def test_argument_that_is_linked_to_the_state_costs_no_pass_over_it(large_shop):
    tracemalloc.start()
    try:
        do(large_shop, "link", Node(None, Node(None, Node())))
        _, peak_bytes = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()

    assert peak_bytes < 30_000


def test_items_of_a_large_dict_contain_only_pairs():
    shop = Shop()
    run(shop, "self.counts[0] = dict.fromkeys(range(300), 0)")

    found = run(shop, lambda self: [each in self.counts[0].items() for each in [(1, 0), [1, 0], (1, 0, 0), 1]])

    assert found == [True, False, False, False]
    assert run(shop, lambda self: self.counts[0].items().mapping[1]) == 0


def test_record_cannot_change_its_class():
    shop = Shop()

    with pytest.raises(CommandFailed):
        run(shop, "self.orders['a'].__class__ = Node")

    assert "store a new record instead" in shop.__quorate__.last_failure
    assert type(shop.orders["a"]) is Order


def test_stored_constant_is_copied():
    shop, constant = Shop(), [1]

    run(shop, lambda self: self.shelves.update(b=constant, c=constant))
    run(shop, "self.shelves['b'].append(2)")

    assert (constant, shop.shelves["c"]) == ([1], [1, 2])


@pytest.mark.parametrize(("name", "wrap"), [("link", lambda node: node), ("deliver", Parcel)])
def test_containers_deep_in_an_argument_are_journaled(name, wrap):
    shop = Shop()
    do(shop, name, wrap(Node(None, Node(None, Node([1])))))

    with pytest.raises(Refused):
        run(shop, "self.head.next.next.marks.clear(); raise Refused('no')")

    assert shop.head.next.next.marks == [1]


def test_containers_from_migrate_are_journaled():
    class Migrated(Shop):
        version = 2

        def migrate(self, before):
            self.orders["a"].tags = ["migrated"]

    shop = Migrated()
    shop.use_version(1)
    run(shop, "pass")
    shop.use_version(2)

    run(shop, "self.orders['a'].tags.clear()", "look")

    assert shop.orders["a"].tags == ["migrated"]


def test_conversion_in_slices_keeps_aliases_among_many_containers():
    shop = Shop()
    shop.__quorate__.use_level(7)
    run(shop, "self.shelves = {str(at): [at] for at in range(600)}; self.whole = self.shelves['300']")

    assert len(list(steps(lambda: shop.__quorate__.use_level(8), lambda: lambda: True, 20))) > 20
    run(shop, "[each.clear() for each in self.shelves.values()]", "look")

    assert shop.whole is shop.shelves["300"]
    assert all(shop.shelves.values())


def test_command_never_pauses_with_its_entry_half_applied():
    shop = Shop()
    run(shop, "self.shelves = {str(at): [at] for at in range(600)}")
    with pytest.raises(CommandFailed):  # finding out that the list is still in the state takes a pass over all of it
        run(shop, "self.shelves['0'].append('a word'); del self.shelves['1']")

    body = "self.total += 1; self.labels = set(map(str, range(3000)))"
    assert not list(steps(lambda: run(shop, body), lambda: lambda: True, 20))


@pytest.mark.filterwarnings("ignore:Pydantic serializer")
def test_large_dict_hides_a_deleted_key_from_views_and_from_c_code():
    def remove(self):
        items = self.cart.items
        keys, get = items.keys(), items.get
        del items[5]
        return [5 in keys, len(keys), get(5), len(self.cart.model_dump()["items"])]

    shop = Shop()
    run(shop, "self.cart.items = dict.fromkeys(range(1000), 0)")

    assert run(shop, remove, "look") == run(shop, remove) == [False, 999, None, 999]
    assert len(shop.cart.items) == 999


FILL = """
self.counts[0] = dict.fromkeys(range(COUNT), 0)
self.recent = OrderedDict(self.counts[0])
self.orders = {str(at): Order() for at in range(COUNT)}
self.queue = deque(self.orders.values())
self.heap = [(at, "") for at in range(COUNT)]
self.labels = set(self.orders)
for _ in range(COUNT):
    self.head = Node(None, self.head)
"""
KEYS = count(1000)  # each write gets another in place of 7
SMALL_WRITES = [
    "self.counts[0][7] += 1",
    "del self.counts[0][7]",
    "self.recent.move_to_end(7); self.recent.popitem(last=False)",
    "self.orders['new'] = replace(self.orders.pop('7'), cents=1)",
    "self.queue.append(Order()); self.queue.popleft()",
    "heapq.heappush(self.heap, (0, 'a')); heapq.heappop(self.heap)",
    "self.labels.add(self.labels.pop())",
    "self.head = Node([1], self.head)",
]


@pytest.mark.parametrize("write", SMALL_WRITES)
@pytest.mark.parametrize("ending", ["", "; raise Refused('no')"], ids=["committed", "refused"])
def test_small_write_needs_no_memory_in_proportion_to_its_container(write, ending, large_shop):
    peak_bytes(large_shop, write + ending)  # a list that is exactly full must grow first

    assert peak_bytes(large_shop, write + ending) < 40_000


@pytest.fixture(scope="module")
def large_shop():
    shop = Shop()
    run(shop, FILL.replace("COUNT", "20_000"))
    return shop


def peak_bytes(shop, body):
    """Any pass over a container would copy it, or list its items."""
    code = compile(body.replace("7", str(next(KEYS))), "", "exec")
    namespace = {"self": shop, **{each.__name__: each for each in (heapq, replace, Order, Node, Refused)}}
    tracemalloc.start()
    try:
        with suppress(Refused):
            run(shop, lambda _: exec(code, namespace))
        return tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()


def till():
    @dataclass
    class Rounded:
        cents: int = 0

        def __setattr__(self, name, value):
            super().__setattr__(name, round(value))

    class Till(Machine):
        last: Rounded

        @command
        def pay(self) -> int:
            self.last.cents = Rounded(2.2).cents + 1.1
            return self.last.cents

    return Till, Rounded


def test_barrier_changes_neither_a_name_nor_how_a_record_behaves():
    used, unused = till(), till()

    assert do(used[0](), "pay") == 3
    assert Name(used[0]).code == Name(unused[0]).code


@pytest.mark.parametrize("edit", ["order.cents += 1", "self.total += 1", "self.counts[0][1] = 2"])
def test_many_edits_leave_nothing_for_the_garbage_collector_to_scan(edit):
    body = f"""
order = self.orders["a"]
before = len(gc.get_objects())
for _ in range(5000):
    {edit}
self.total = len(gc.get_objects()) - before
"""
    shop = Shop()
    run(shop, body)

    assert shop.total < 1000


def test_machine_can_be_copied_in_a_unit_test():
    shop = Shop()
    run(shop, "self.whole.append(1)")
    other = copying.deepcopy(shop)

    run(other, "self.whole.clear()", "look")
    run(other, "self.whole.append(2)")

    assert (shop.whole, other.whole) == ([1], [1, 2])
