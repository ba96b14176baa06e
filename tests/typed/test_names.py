"""A name changes with the functions and plain constants that commands name, and with nothing that varies by process."""

import sys
import weakref
from binascii import crc32
from itertools import count, islice
from types import ModuleType

import pytest

from quorate.typed.releases import reach
from quorate.typed.releases.differences import BUCKETS, MAX_SHOWN, MORE, Differences
from quorate.typed.releases.names import Name

pytestmark = pytest.mark.contract("T5")

SHOP = """
import collections, contextlib, datetime, decimal, enum, fractions, functools, logging, os, sys, threading, types
import typing, uuid, zoneinfo
from dataclasses import dataclass
import pydantic
from quorate import Machine, command, query
{}
@dataclass
class Order:
    cents: int
    def net(self): return self.cents - 11

class Shop(Machine):
    orders: dict[str, Order]
    def migrate(self, before): self.orders["migrated"] = Order(13)
    def old_alarm(self): self.orders["late"] = Order(14)
    def shown(self): return 15
    @command
    def pay(self, cents: int = 16) -> None:
        print(self.orders, self.fee(), {})
    @query
    def fee(self) -> int: return 17
    @query
    def find(self, key: str) -> int: return self.orders[key].net() + self.shown()
"""
MODULE = "m = types.ModuleType('m')\n"
LIBRARY_CLASS = "class L:\n __module__ = 'logging'\n FEE = rate = «1¦2»\n"

# Each defines X, with both sides of an edit in «before¦after».
EDITS = [
    "X = «1¦1.0»",
    "X = «1¦True»",
    "X = «None¦0»",
    "X = 10 ** 5000 + «1¦2»",
    "X = «'a'¦b'a'»",
    "X = b'«a¦b»'",
    "X = '/srv/«a¦b»'",
    "X = «[[1], 2]¦[[1, 2]]»",
    "X = «[1, 2]¦[2, 1]»",
    "X = «[1]¦(1,)»",
    "X = {('a', None), ('b', «1¦2»), ('c', frozenset('xyz'))}",
    "X = types.MappingProxyType({'a': «1¦2»})",
    "X = fractions.Fraction(1, «3¦4»)",
    "X = decimal.Decimal('«1¦1.0»')",
    "X = range(«3¦4»)",
    "X = zoneinfo.ZoneInfo('Europe/«Rome¦Paris»')",
    "X = datetime.timedelta(«3¦4»)",
    "X = datetime.datetime(2020, 1, «3¦4»)",
    "X = uuid.UUID(int=«1¦2»)",
    "class C(typing.NamedTuple): a: int\nX = C(«1¦2»)",
    "class C(enum.Enum): A = «1¦2»; B = 3\nX = set(C)",
    "X = lambda a: a «+¦-» 1",
    "X = lambda: dict(«a¦b»=1)",
    "X = lambda a: a.«b¦c»",
    "X = lambda «a, b¦b, a»: «a¦b»",
    "X = lambda a=«1¦2»: a",
    "X = lambda *, a=«1¦2»: a",
    "FEE = «1¦2»\nX = lambda: [FEE for _ in 'a']",
    "FEE = «1¦2»\nX = functools.partial(lambda: FEE)",
    "FEE = «1¦2»\nX = functools.cache(lambda: FEE)",
    "@contextlib.contextmanager\ndef X(): yield «1¦2»",
    "def by(n): return lambda: n\nX = by(«1¦2»)",
    "def by(n): return lambda: n\na, b = by(«1¦2»), by(«2¦1»)\nX = lambda: a() - b()",
    "def make():\n def f(): return late, «1¦2»\n return f\n late = 1\nX = make()",
    "class C:\n @property\n def a(self): return «1¦2»\nc = C()\nX = lambda: c.a",
    "class C:\n @staticmethod\n def a(): return «1¦2»\nX = lambda: C.a()",
    "class C:\n def a(self): return «1¦2»\nX = C().a",
    "class B:\n def a(self): return «1¦2»\nclass C(B): pass\nX = lambda: C().a()",
    "class X:\n def __init__(self): self.a = «1¦2»",
    "class X:\n rate = «1¦2»\n def __call__(self, order): order.rate = self.rate",
    "class X:\n rates = {'a': «1¦2»}\n def __call__(self): return self.rates.get('a')",
    MODULE + "m.n = types.ModuleType('m.n')\nm.n.fee = «1¦2»\nX = lambda: m.n.fee",
    MODULE + "m.fee = «1¦2»\ndef X(order): order.fee = m.fee",
    MODULE + "m.update = lambda: «1¦2»\nX = lambda: m.update()",
    "class Settings(pydantic.BaseModel): fee: int\nsettings = Settings(fee=«1¦2»)\nX = lambda: settings.fee",
    "class Lazy:\n def __getattr__(self, name): return «1¦2»\nsettings = Lazy()\nX = lambda: settings.FEE",
    "class C:\n def a(self): return «1¦2»\nc = C()\ndef X(): c.b = c.a()",
    "class C:\n def add(self): return «1¦2»\nc = C()\nX = lambda: c.add()",
    "RATES = {'a': «1¦2»}\ndef X(totals, key): totals[key] = RATES[key]",
    "def table(): return {'a': «1¦2»}\ndef X(): table()['a'] = 0",
    "RATES = {'a': «1¦2»}\nX = lambda key: RATES.get(key)",
    LIBRARY_CLASS + "class C(L): pass\nX = lambda: C.FEE",
    "class Lazy:\n def __getattr__(self, name): return len('«a¦b»')\nsettings = Lazy()\nX = lambda: settings.FEE",
]
INCIDENTALS = [
    "X = logging.getLogger('«a¦b»'), threading.Lock(), os.environ, object()",
    "class C(pydantic.BaseModel): a: int\nX = pydantic.TypeAdapter(list[C])",
    "X = «None¦object()»",
    "class «A¦B»(datetime.tzinfo):\n def utcoffset(self, _): pass\nX = datetime.time(tzinfo=«A¦B»())",
    "X = «[]¦[print]»",
    "X = «{}¦{'a': print}»",
    "X = «set()¦{print}»",
    "X = [«1¦2»]\nX.append(X)",
    "X = dict.fromkeys('«ab¦ba»')",
    "CACHE = {}\ndef X(key): CACHE[key] = 1\nX(«1¦2»)",
    "CACHE = {«1¦2»: 1}\ndef X(key): del CACHE[key]",
    "SEEN = []\ndef note(key): SEEN.append(key)\nnote(«1¦2»)\nX = lambda: (SEEN, note, SEEN)",
    "def X(key, cache={}): cache[key] = 1\nX(«1¦2»)",
    "calls = «1¦2»\ndef X():\n global calls\n calls += 1",
    "def make(calls):\n def f():\n  nonlocal calls\n  calls += 1\n return f\nX = make(«1¦2»)",
    "class C:\n def __len__(self): return 1\nc = «None¦C()»\ndef X():\n global c\n c = c or dict()",
    MODULE + "m.calls = «1¦2»\ndef X():\n m.calls += 1\n return m.calls",
    "class C: calls = «1¦2»\ndef X(): C.calls += 1",
    "class X:\n cache = {«1¦2»: 1}\n def __call__(self): self.cache[0] = 1",
    "class X:\n seen = [«1¦2»]\n def __call__(self): self.seen.append(1)",
    "class C: FEE = 1; HOST = '«a¦b»'\nX = lambda: C.FEE",
    MODULE + "m.FEE, m.HOST = 1, '«a¦b»'\nX = lambda: m.FEE",
    MODULE + "m.__file__ = '/srv/m.py'\nm.__doc__ = '«a¦b»'\nX = lambda: m.__doc__",
    "__doc__ = '«a¦b»'\nX = lambda: __doc__",
    "host = '«a¦b»'\nX = lambda order: order.host",
    "member = types.SimpleNamespace(name='«a¦b»')\nX = lambda: member.name",
    "class C:\n @functools.cached_property\n def a(self): return 1\nc = C()\n«¦c.a»\nX = lambda: c.a",
    "class C: pass\nc = C()\nc.calls = «1¦2»\ndef X(): c.calls += 1",
    "class Unbound:\n def __getattr__(self, name): raise RuntimeError\nproxy = Unbound()\nX = lambda: proxy.FEE",
    MODULE + "m.__file__ = '/venv/site-packages/m.py'\nm.FEE = «1¦2»\nX = lambda: m.FEE",
    "m = {'__name__': 'm', '__file__': '/venv/site-packages/m.py'}\nexec('f = lambda: «1¦2»', m)\nX = m['f']",
    "X = functools.cache(lambda a: a)\nX(«1¦2»)",
    "class X(enum.Flag): A = 1; B = 2\n«¦X.A | X.B, ~X.A»",
    "class X:\n def __hash__(self): return «1¦2»\nX.__hash__.__qualname__ = 'renamed, as attrs does'",
    LIBRARY_CLASS + "X = lambda: L.rate",
    "class C: pass\nc = C()\nc.port = «1¦2»\ndef X():\n global c\n c = c or C()\n return c.port",
]


def sides(edit):
    head, *changes = edit.replace("»", "«").split("«")
    return [head + "".join(each.split("¦")[side] for each in changes) for side in (0, -1)]


@pytest.fixture
def load(monkeypatch):
    def load(source, label=None, folder="/srv"):
        module = ModuleType("shop")
        module.__file__ = f"{folder}/shop.py"
        monkeypatch.setitem(sys.modules, "shop", module)
        exec(source, vars(module))
        return Name(module.Shop, label)

    return load


def differences(own, other):
    asking = Differences(own)
    answer = Differences(other).answer(asking.question())
    assert len(answer) < 10_000
    asking.record(answer)
    return asking.by_code[other.code]


@pytest.mark.parametrize("edit", EDITS)
def test_edit_changes_the_name(load, edit):
    before, after = sides(edit)
    first, again, edited = (load(SHOP.format(each, "X")).code for each in (before, before, after))
    assert first == again != edited


@pytest.mark.parametrize("edit", INCIDENTALS)
def test_incidental_difference_keeps_the_name(load, edit):
    before, after = (load(SHOP.format(each, "X")) for each in sides(edit))
    assert before.parts == after.parts


@pytest.mark.parametrize(
    ("old", "new", "parts", "queries"),
    [
        ("11", "0", ["function Order.net"], {"find"}),
        ("13", "0", ["function Shop.migrate"], set()),
        ("14", "0", ["function Shop.old_alarm"], set()),
        ("15", "0", ["function Shop.shown"], {"find"}),
        ("16", "0", ["constant Shop.pay(…)", "schema"], set()),
        ("17", "0", ["function Shop.fee"], {"fee"}),
        ("+ self.shown", "- self.shown", ["function Shop.find"], {"find"}),
        ("key: str", "key: str | None", ["signature of find"], {"find"}),
        ("@command", "@command(frees=True)", ["signature of pay"], set()),
        ("(Machine)", "(Machine, stop_on_error=True)", ["constant Shop._stops_on_error"], set()),
        ("(Machine)", "(Machine, drops=['fees'])", ["schema"], set()),
        ("    def net", "    def check(self): pass\n    def net", ["function Order.check"], set()),
    ],
)
def test_edit_changes_only_the_parts_and_the_queries_that_reach_it(load, old, new, parts, queries):
    source = SHOP.format("", "")
    before, after = load(source), load(source.replace(old, new))

    assert differences(before, after) == differences(after, before) == parts
    assert {name for name in after.queries if before.queries[name] != after.queries[name]} == queries


def test_constant_that_only_a_query_names_changes_only_that_query(load):
    source = SHOP.format("HOST = «1¦2»", "").replace("+ self.shown()", "+ HOST")
    before, after = map(load, sides(source))

    assert before.code == after.code
    assert before.queries["find"] != after.queries["find"]


@pytest.mark.parametrize("record", ["«a¦b»: int", "a: int\n def __post_init__(self): «1 / self.a¦pass»"])
def test_query_changes_with_a_record_in_its_result(load, record):
    source = SHOP.format(f"@dataclass\nclass View:\n {record}", "").replace("str) -> int", "str) -> View")
    before, after = map(load, sides(source))

    assert before.queries["find"] != after.queries["find"]


def test_path_in_the_project_does_not_depend_on_its_folder(load):
    source = SHOP.format("X = {'rates': os.path.join(os.path.dirname(__file__), 'rates.csv')}", "X")

    assert load(source, folder="/srv/a").code == load(source, folder="/opt/b").code


def test_label_makes_another_release_unless_it_is_unknown(load):
    source = SHOP.format("X = 1", "X")
    unknown, none, first, second = (load(source, label) for label in (None, "", "v1", "v2"))

    assert [first.matches(each.code) for each in (none, first, second)] == [False, True, False]
    assert not none.matches(first.code)
    assert unknown.matches(first.code)
    assert not unknown.matches(load(source.replace("X = 1", "X = 2"), "v1").code)
    assert differences(first, second) == differences(none, first) == ["label"]


def test_name_stays_what_it_was_when_it_was_first_read(load):
    first = load(SHOP.format("X = 1", "X"))
    sys.modules["shop"].X = 2

    assert Name(sys.modules["shop"].Shop).code == first.code


@pytest.mark.parametrize("changed", [MAX_SHOWN, MAX_SHOWN + 1, 2000])
def test_differences_of_large_projects_are_bounded(load, changed):
    own, other = (load(SHOP.format("", "")) for _ in range(2))
    own._parts = {f"file app/module_{number}.py": b"12345678" for number in range(5000)}
    other._parts = dict(list(own._parts.items())[changed:])

    found = differences(own, other)

    assert set(found[:MAX_SHOWN]) <= own.parts.keys() - other.parts.keys()
    assert found[MAX_SHOWN:] == [MORE] * (changed > MAX_SHOWN)
    assert len(set(found)) >= MAX_SHOWN


@pytest.mark.parametrize("changed", [MAX_SHOWN, MAX_SHOWN + 1])
def test_differences_say_that_there_are_more_even_if_all_share_a_bucket(load, changed):
    own, other = (load(SHOP.format("", "")) for _ in range(2))
    files = (f"file {number}.py" for number in count())
    names = sorted(islice((each for each in files if not crc32(each.encode()) % BUCKETS), changed))
    own._parts = other.parts | dict.fromkeys(names, b"12345678")

    assert differences(own, other) == names[:MAX_SHOWN] + [MORE] * (changed > MAX_SHOWN)


def test_name_has_the_methods_of_a_record_but_not_its_generated_ones_or_its_unused_classes(load):
    unused = "    class Admin:\n        def __init__(self): pass\n    def net"
    parts = load(SHOP.format("", "").replace("    def net", unused)).parts

    assert [each for each in parts if each.startswith("function ") and " Shop." not in each] == ["function Order.net"]


def test_name_knows_which_helpers_the_commands_use(load):
    assert [("now" in load(SHOP.format("", call)).attributes) for call in ("", "self.now()")] == [False, True]


def test_name_of_a_class_is_read_once(load):
    load(SHOP.format("reads = []\nclass Lazy:\n FEE = property(reads.append)\nsettings = Lazy()", "settings.FEE"))
    module = sys.modules["shop"]
    assert module.reads
    module.reads.clear()

    Name(module.Shop, "v2")

    assert not module.reads


def test_name_keeps_no_value_alive(load):
    load(SHOP.format("X = {1, 2}", "X"))
    value = weakref.ref(vars(sys.modules["shop"]).pop("X"))

    assert value() is None


def test_name_has_the_constants_of_code_without_columns(load):
    """Python compiles such code under `-X no_debug_ranges`."""
    reach._uses.cache_clear()
    no_columns = r"X.__code__ = X.__code__.replace(co_linetable=b'\xe8\0' * (len(X.__code__.co_code) // 2))"
    source = SHOP.format(f"FEE = 1\ndef X(order): order.fee = FEE\n{no_columns}", "X")

    assert "constant FEE" in load(source).parts


def test_name_does_not_depend_on_the_folder_if_a_string_only_resembles_a_path_in_it(load):
    source = SHOP.format("X = '/api/app/rates'", "X")

    assert len({load(source, folder=folder).code for folder in ("", "/app", "/srv")}) == 1
