"""Annotations may name what is defined further down."""

import sys

import pytest

from quorate import InvalidConfig, InvalidMachine, LocalCluster, Member
from quorate.actors.arguments import check_function
from quorate.actors.machine import import_machine
from quorate.transport_sim.user_test import checked_jobs
from tests.typed.calls import copy, do, request, saved
from tests.typed.modules import load, source_of

__all__ = ["load"]

SHOP = """
class Shop(Machine):
    version = 2
    orders: Annotated[list[Order], Was("sales")]
    last: Annotated[Line | None, Since(2)]
    instance: ClassVar[Shop | None] = None

    @command
    def add(self, order: Order, line: Annotated[Line | None, Since(2)] = None) -> Order:
        if order in self.orders:
            raise OrderedTwice(order)
        self.orders.append(order)
        self.alarm(5, self.expire, order)
        return order

    def expire(self, order: Order) -> None:
        self.orders.remove(order)

    @query
    def list(self) -> list[Order]:
        return self.orders
"""
TYPES = """
class OrderedTwice(Refused):
    def __init__(self, order: Order):
        super().__init__("no")
        self.order = order

@dataclass(slots=True)
class Order:
    line: Annotated[Line, Was("row")]
    parent: Order | None = None

class Line(NamedTuple):
    details: Details

class Details(TypedDict):
    size: Size
    spare: NotRequired[Size]
"""
SIZE = "class Size(Enum): SMALL = 1"


def order_of(shop):
    return shop.Order(shop.Line({"size": shop.Size.SMALL}))


@pytest.mark.parametrize("parts", [(SHOP, TYPES, SIZE), (TYPES, SHOP, SIZE)], ids=["first", "between"])
def test_machine_may_precede_its_types(load, parts):
    shop = load(*parts)
    order = order_of(shop)
    machine = shop.Shop()
    assert do(machine, "add", order) == order
    refusal = machine.apply(request(machine, "add", order))
    assert b"OrderedTwice" in refusal and b"SMALL" in refusal

    machine = copy(machine)
    assert do(machine, "list") == [order]
    machine.pass_time(5)
    assert do(machine, "list") == []


def test_order_of_definitions_changes_neither_schema_nor_code_nor_snapshot(load):
    def stored(shop):
        machine = shop.Shop()
        do(machine, "add", order_of(shop))
        return machine._typed.extraction.schema, machine.__quorate__.release.own_code, saved(machine)

    source = SHOP.replace("ClassVar[Shop | None]", "ClassVar")
    assert stored(load(source, TYPES, SIZE)) == stored(load(SIZE, TYPES, source))


def test_subclass_may_precede_the_types_of_its_base(load):
    shop = load(SHOP, "class Outlet(Shop): sizes: set[Size]", TYPES, SIZE)
    assert (shop.Outlet().orders, shop.Outlet().sizes) == ([], set())
    assert not hasattr(shop.Shop(), "sizes")


def test_module_that_runs_again_uses_its_new_classes(load):
    shop = load(SHOP, TYPES, SIZE)
    shop.Shop()
    exec(source_of(SHOP, TYPES, SIZE), vars(shop))
    assert do(shop.Shop(), "add", order_of(shop)) == order_of(shop)


def test_type_may_come_from_a_module_that_is_still_being_imported(load):
    shop = load("import shop", "class Shop(Machine): sizes: list[shop.Size]", SIZE)
    assert shop.Shop().sizes == []


def test_use_before_the_definition_is_an_error_that_does_not_last(load):
    shop = load(SHOP, TYPES)
    with pytest.raises(InvalidMachine, match=r"Line.details: .* 'Size' is not defined; .* before the machine is"):
        shop.Shop()
    exec(SIZE, vars(shop))
    assert do(shop.Shop(), "add", order_of(shop)) == order_of(shop)


USES = {
    "client": lambda cls, folder: cls.client("127.0.0.1:1"),
    "cluster": lambda cls, folder: LocalCluster(1, machine=cls).start(),
    "member": lambda cls, folder: Member(machine=cls, dev=True, data_dir=folder).start(),
}


@pytest.mark.parametrize("use", USES)
def test_undefined_name_is_reported_at_the_first_use(load, use, tmp_path):
    shop = load("class Shop(Machine): orders: list[Odrer]")
    with pytest.raises(InvalidMachine, match="annotations of Shop cannot be resolved: name 'Odrer' is not defined"):
        USES[use](shop.Shop, tmp_path)
    assert not list(tmp_path.iterdir())


def test_undefined_name_is_a_usage_error_on_the_command_line(load, monkeypatch):
    monkeypatch.setattr(sys, "path", [*sys.path])
    load("class Shop(Machine): orders: list[Odrer]")
    with pytest.raises(InvalidConfig, match="name 'Odrer' is not defined"):
        import_machine("shop:Shop")


@pytest.mark.parametrize("name", ["Shop", "Outlet"])
def test_forward_reference_skips_no_check(load, name):
    shop = load(SHOP + "    seen = []", "class Outlet(Shop): pass", TYPES, SIZE)
    with pytest.raises(InvalidMachine, match=r"Shop.seen = \[\] has no type"):
        getattr(shop, name)()


def test_alarm_with_plain_arguments_may_name_what_only_type_checkers_import(load):
    shop = load("""
        class Shop(Machine):
            rung: str
            @command
            def set(self) -> None: self.alarm(1, self.ring, "bell")
            def ring(self, key: Absent) -> None: self.rung = key
    """)
    machine = shop.Shop()
    do(machine, "set")
    machine = copy(machine)
    machine.pass_time(1)
    assert machine.rung == "bell"


def test_callback_may_name_what_only_type_checkers_import(load):
    shop = load("def work(job: Absent[int]) -> absent.Result: pass", "def lead(client: Absent, lead: Absent): yield")
    check_function("function", shop.work, "job", is_async=False, async_class="AsyncQueue")
    assert checked_jobs([shop.lead], "always") == (shop.lead,)
