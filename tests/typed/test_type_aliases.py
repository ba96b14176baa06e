"""`type` statements in machines, and lazy annotations in what pydantic and the simulator read."""

import re
import subprocess
import sys

import pytest

from quorate import CommandFailed, InvalidMachine, SchemaDiffers
from quorate.raft.features import RELEASE_LEVEL
from quorate.typed.alarms import signatures
from quorate.typed.answers import REFUSED, refused
from quorate.typed.encoding import VALUE_2
from quorate.typed.packing import pack_refusal
from tests.typed.calls import copy, do, request, saved
from tests.typed.modules import load, source_of
from tests.typed.releases import release

__all__ = ["load"]

SHOP = """
class Shop(Machine):
    version = 2
    item: {0} = {1}

    @command
    def put(self, item: {0} = {1}) -> {0}:
        self.item = item
        return item
"""
RECORDS = """
@dataclass
class Card: number: int
@dataclass
class Cash: cents: int
"""
ALIASES = """
type Id = int
type Ids = list[Id]
type Payment = Card | Cash
type Color = Literal["red", "blue"]
type Added = Annotated[int, Since(2)]
type Renamed[T] = Annotated[T, Was("thing")]
type Same[T] = T
type Maybe[T] = T | None
type Pair[T] = tuple[T, T]
type Index[V, K = str] = dict[K, V]
type Row[*Ts] = tuple[Id, *Ts]
type Tagged[T] = int
"""


@pytest.mark.parametrize(
    ("aliased", "plain", "value"),
    [
        ("Id", "int", "1"),
        ("Id | str | None", "int | str | None", "1"),
        ("dict[Id, Ids]", "dict[int, list[int]]", "{1: [2]}"),
        ("Id | Card", "int | Card", "1"),
        ("list[Payment]", "list[Card | Cash]", "[Cash(1)]"),
        ("Payment | None", "Card | Cash | None", "Cash(1)"),
        ("Color | Card", "Literal['red', 'blue'] | Card", "'red'"),
        ("Added", "Annotated[int, Since(2)]", "1"),
        ("Annotated[Id, Was('thing')]", "Annotated[int, Was('thing')]", "1"),
        ("Renamed[Added]", "Annotated[int, Since(2), Was('thing')]", "1"),
        ("Same[Same[date]]", "date", "date.min"),
        ("Maybe[Card]", "Card | None", "Card(1)"),
        ("Maybe[Card | Cash]", "Card | Cash | None", "Card(1)"),
        ("set[Pair[Pair[Id]]]", "set[tuple[tuple[int, int], tuple[int, int]]]", "{((1, 2), (3, 4))}"),
        ("Pair[int] | Card", "tuple[int, int] | Card", "(1, 2)"),
        ("Index[Card, int]", "dict[int, Card]", "{1: Card(2)}"),
        ("Index[Card]", "dict[str, Card]", "{'a': Card(2)}"),
        ("Row[str, Card]", "tuple[int, str, Card]", "(1, 'a', Card(2))"),
        ("Tagged[Card]", "int", "1"),
    ],
)
def test_alias_changes_neither_schema_nor_bytes(load, aliased, plain, value):
    def stored(annotation):
        shop = load(RECORDS, SHOP.format(annotation, value), ALIASES)
        machine = shop.Shop()
        machine.use_version(2)
        assert do(machine, "put") == copy(machine).item == shop.Shop.item
        command = request(machine, "put")
        return machine._typed.extraction.schema.unlabelled(), command, machine.apply(command), saved(machine)

    assert stored(aliased) == stored(plain)


@pytest.mark.parametrize(
    ("aliased", "plain", "tag"),
    [("list[Id] | str", "list[int] | str", "list[Id]"), ("Payment | str", "Card | Cash | str", "Card | Cash")],
)
def test_union_keeps_its_released_tags_so_a_new_alias_in_one_is_refused(aliased, plain, tag):
    types = RECORDS + ALIASES + "Item = "
    machine, _ = release(types + aliased)
    assert {tag, "str"} in map(set, machine._typed.extraction.schema.parts.values())
    with pytest.raises(SchemaDiffers):
        release(types + aliased, after=release(types + plain)[0])


@pytest.mark.parametrize(
    ("alias", "problem"),
    [
        ("type X = X", "X is recursive; use a dataclass, or Any"),
        ("type X = int | list[X]", "X is recursive"),
        ("type X = Y | None\ntype Y = X | None", "X is recursive"),
        ("type X = list[Y]\nY = NewType('Y', X)", "X is recursive"),
        ("type X = Y[int]\ntype Y[T] = list[Y[list[T]]]", "Y is recursive"),
        ("type X = list[Absent]", "the type alias X cannot be resolved: name 'Absent' is not defined"),
        ("type X = list['Id']", "'Id' cannot be a string here; remove the quotes"),
        ("class C:\n type X = list[int]\n def list(self): pass\nX = C.X", "move the alias out of the class"),
        ("type X = Pair", "T is a type variable"),
        ("type X = Pair[int, str]", r"Pair\[int, str\] does not match Pair\[T\]"),
    ],
)
def test_unusable_alias_is_rejected(load, alias, problem):
    with pytest.raises(InvalidMachine, match=f"Shop.items: .*{problem}"):
        load(ALIASES, alias, "class Item(TypedDict): x: X", "class Shop(Machine): items: list[Item]").Shop()


def test_generic_alias_in_a_refusal_waits_for_the_feature_level(load):
    refusal = load(RECORDS, ALIASES, "class Declined(Refused): card: Maybe[Card]\nerror = Declined('no')")
    refusal.error.card = refusal.Card(1)
    for level, attributes in {RELEASE_LEVEL - 1: {}, RELEASE_LEVEL: {"card": {"number": 1}}}.items():
        assert refused(refusal.error, VALUE_2, level) == pack_refusal(REFUSED, "Declined", "no", attributes)


def test_generic_alias_in_an_alarm_waits_for_the_feature_level(load):
    source = """
        class Shop(Machine):
            @command
            def set(self) -> None: self.alarm(1, self.ring, date.min)
            def ring(self, day: Maybe[date]) -> None: pass
    """
    machine = load(ALIASES, source).Shop()
    replica = machine._inside

    replica.level = RELEASE_LEVEL - 1
    with pytest.raises(CommandFailed):
        do(machine, "set")
    assert signatures(replica.schema, {"ring"}, replica.level) == {"ring": [["day", "Any", True]]}

    replica.level = RELEASE_LEVEL
    do(machine, "set")
    assert len(replica.alarms) == 1


def test_model_may_name_a_later_one(load):
    shop = load("""
        from pydantic import BaseModel, JsonValue
        type Notes = list[JsonValue]
        class Order(BaseModel): lines: list[Line]
        class Shop(Machine): orders: list[Order]
        class Line(BaseModel): notes: Notes
    """)
    machine = shop.Shop()
    machine.orders.append(shop.Order(lines=[{"notes": [1]}]))
    assert copy(machine).orders == machine.orders


SIMULATED = """
import pytest

type Json = int | list[Json]
type Many[T] = list[T]

def logged(method):
    @functools.wraps(method)
    def call(*args: Absent): return method(*args)
    return call

@pytest.mark.simulation(seeds=1, seconds=5, faults=[])
def test_forest(simulation):
    type Tree = Leaf | Branch

    class Forest(Machine):
        trees: Many[Tree]
        notes: list[Note]

        @command
        @logged
        def list(self, tree: Tree) -> list[str]:
            self.trees = [tree]
            self.alarm(1, self.fell, 1)
            return [*set("abcdefghijklmnop")]

        @logged
        def fell(self, count: Absent) -> None: self.trees.clear()
        def first(self) -> list[Tree]: return self.trees[:1]
        def export(self) -> Json: return 1

        class Note(TypedDict): about: Leaf

    @dataclass
    class Branch: children: Many[Tree]
    class Leaf(NamedTuple): size: Size
    class Size(Enum): SMALL = 1

    def forester(client: Absent):
        yield Forest.on(client).list(Branch([Leaf(Size.SMALL)]))

    simulation(machine=Forest, clients=[forester])
"""


@pytest.mark.system
def test_simulator_copies_local_classes_and_aliases_to_its_second_process(tmp_path):
    (tmp_path / "test_forest.py").write_text(source_of(SIMULATED))
    ran = subprocess.run([sys.executable, "-m", "pytest"], cwd=tmp_path, capture_output=True, text=True)
    assert re.search(r"PYTHONHASHSEED=\d+ and \d+", ran.stdout), ran.stdout  # only that process varies the set's order
