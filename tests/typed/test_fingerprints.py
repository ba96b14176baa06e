"""A fingerprint changes with all that commands reach, and with nothing that differs between a release's processes."""

import os
import subprocess
import sys
import types
from types import ModuleType

import pytest

from quorate import Machine, command
from quorate.typed.safety.fingerprints import code_of, query_codes

pytestmark = pytest.mark.contract("T5")

SHOP = """
import argparse, collections, contextlib, datetime, decimal, enum, fractions, functools, ipaddress, logging, operator
import os, pathlib, re, string, struct, sys, threading, time, types, typing, uuid, zoneinfo
from dataclasses import dataclass, field
import pydantic
from quorate import Machine, command, query
{}
@dataclass
class Order:
    cents: int
    def net(self): return self.cents - 11

class Shop(Machine):
    orders: dict[str, Order]
    def __init__(self): self.orders["first"] = Order(12)
    def migrate(self, before): self.orders["migrated"] = Order(13)
    def old_alarm(self): self.orders["late"] = Order(14)
    def shown(self): return 15
    @command
    def pay(self, cents: int = 16) -> None:
        print(self.orders.get("first"), self.fee(), {})
    @query
    def fee(self) -> int: return 17
    @query
    def get(self, key: str) -> int: return self.orders[key].net() + self.shown()
"""

VALIDATED = "class X(pydantic.BaseModel):\n a: int\n b: int\n @pydantic.{}\n def check(cls, value): return value"

# Each defines X, with both sides of an edit in «before¦after».
CONSTANTS = [
    "X = re.compile('a' * 300 + '«b¦c»')",
    "X = re.compile('a', «0¦re.I»).match",
    "X = «1¦1.0»",
    "X = «[[1], 2]¦[[1, 2]]»",
    "X = «[1]¦(1,)»",
    "X = {('a', 1), ('b', «1¦2»), ('c', frozenset('xyz'))}",
    "a, b = [1], [2]\nX = [a, b, «a¦b»]",
    "X = fractions.Fraction(1, «3¦4»)",
    "X = decimal.Decimal('«1¦1.0»')",
    "X = decimal.Context(prec=«3¦4»)",
    "X = range(«3¦4»)",
    "X = zoneinfo.ZoneInfo('Europe/«Rome¦Paris»')",
    "X = datetime.time(«3¦4»)",
    "X = datetime.datetime(2020, 1, «3¦4»)",
    "X = pathlib.Path(__file__).parent / '«a¦b»'",
    "X = uuid.UUID(int=«1¦2»)",
    "X = ipaddress.ip_network('10.0.0.0/«8¦9»')",
    "X = string.Template('$«a¦b»')",
    "X = struct.Struct('«i¦q»')",
    "X = operator.itemgetter(«0¦1»)",
    "X = str.«upper¦lower»",
    "X = functools.partial(round, ndigits=«1¦2»)",
    "X = collections.defaultdict(lambda: «1¦2»)",
    "X = types.MappingProxyType({'a': «1¦2»})",
    "X = types.SimpleNamespace(a=«1¦2»)",
    "X = typing.Literal['«a¦b»']",
    "from math import «floor¦ceil» as X",
    "from statistics import «mean¦median» as X",
    "import «math¦cmath» as X",
    "X = lambda: dict(«a¦b»=1)",
    "X = functools.cache(lambda: «1¦2»)",
    "@contextlib.contextmanager\ndef X(): yield «1¦2»",
    "X = functools.singledispatch(lambda a: 0)\nX.register(int, lambda a: «1¦2»)",
    "def by(n): return lambda f: functools.wraps(f)(lambda: n * f())\nX = by(«1¦2»)(time.time)",
    "@dataclass(slots=True)\nclass C: a: int\nX = C(«1¦2»)",
    "@dataclass\nclass X: a: list = field(default_factory=lambda: [«1¦2»])",
    "class C(typing.NamedTuple): a: int\nX = C(«1¦2»)",
    "class C(pydantic.BaseModel): a: int\nX = C(a=«1¦2»)",
    "class X(pydantic.BaseModel): a: int = pydantic.Field(le=«1¦2»)",
    "class X(pydantic.BaseModel): a: typing.Annotated[int, pydantic.AfterValidator(lambda a: «1¦2»)]",
    VALIDATED.format("field_validator(«'a'¦'a', 'b'»)"),
    VALIDATED.format("field_validator('a', mode='«before¦after»')"),
    "@pydantic.dataclasses.dataclass(config={'str_to_lower': «True¦False»})\nclass X: a: str",
    "@dataclass\nclass X: a: int = field(metadata={'weight': «1¦2»})",
    "@contextlib.contextmanager\ndef digits(n): yield\n@digits(«1¦2»)\ndef X(): pass",
    "X = {'a': «1¦2»}.values()",
    "X = collections.deque(maxlen=«1¦2»)",
    "class Rule: pass\nclass A(Rule): pass\nclass B(A): fee = «1¦2»\nX = lambda: Rule.__subclasses__()",
    "class X:\n @classmethod\n def all(cls): return cls.__subclasses__()\nclass A(X): fee = «1¦2»",
    "class C: pass\nX = C()\nX.a = «1¦2»\nX.itself = X",
    "class C(str): pass\nX = C('«a¦b»')",
    "class X:\n @property\n def a(self): return «1¦2»",
    "class C(enum.Enum): A = «1¦2»; B = 3; D = 4\nX = set(C)",
    "m = types.ModuleType('m')\nm.n = types.ModuleType('m.n')\nm.n.FEE = «1¦2»\nX = lambda: m.n.FEE",
    "class Lazy:\n def __getattr__(self, name): return «1¦2»\nlazy = Lazy()\nX = lambda: lazy.FEE",
    "CACHE_TTLS = {'a': «1¦2»}\nX = lambda: CACHE_TTLS['a']",
    "RATES = {'a': «1¦2»}\nX = lambda key: RATES.setdefault(key, 0)",
]
INCIDENTALS = [
    "def X():\n «¦'A docstring.'»\n print(1)",
    "X = logging.getLogger(__name__ + '«a¦b»'), threading.Lock(), os.environ, object()",
    "X = datetime.datetime.fromtimestamp(int(time.time()) - «1.2345¦2.3456»), int(time.time()) - «1.2345¦2.3456»",
    "_cache = {}\ndef X(key): _cache[key] = 1\nX(«1¦2»)",
    "X = functools.cache(lambda a: a)\nX(«1¦2»)",
    "args = argparse.Namespace(fee=1, name='«a¦b»')\nX = lambda: args.fee",
    "app = types.SimpleNamespace(host='«a¦b»')\nX = lambda: app.logger.info('paid')",
    "class X(enum.Flag): A = 1; B = 2\n«¦X.A | X.B, ~X.A»",
    "class C:\n @functools.cached_property\n def a(self): return 1\nX = C()\n«¦X.a»",
]


def sides(edit):
    head, *changes = edit.replace("»", "«").split("«")
    return [head + "".join(each.split("¦")[side] for each in changes) for side in (0, -1)]


@pytest.fixture
def load(monkeypatch):
    def load(source, name="shop"):
        module = ModuleType(name)
        module.__file__ = f"/srv/{name}.py"
        monkeypatch.setitem(sys.modules, name, module)
        exec(source, vars(module))
        return module.Shop._typed

    return load


@pytest.mark.parametrize("edit", CONSTANTS)
def test_edited_constant_changes_the_code(load, edit):
    before, after = sides(edit)
    first, again, edited = (code_of(load(SHOP.format(each, "X"))) for each in (before, before, after))
    assert first == again != edited


@pytest.mark.parametrize("edit", INCIDENTALS)
def test_incidental_difference_keeps_the_code(load, edit):
    before, after = (code_of(load(SHOP.format(each, "X"))) for each in sides(edit))
    assert before == after


@pytest.mark.parametrize(
    ("old", "new", "changed"),
    [
        ("11", "0", {"commands", "get"}),
        ("12", "0", {"commands"}),
        ("13", "0", {"commands"}),
        ("14", "0", {"commands"}),
        ("15", "0", {"get"}),
        ("16", "0", {"commands"}),
        ("17", "0", {"commands", "fee"}),
        ("key: str", "key: str | None", {"get"}),
        ("(Machine)", "(Machine, stop_on_error=True)", {"commands"}),
        ("(Machine):", "(Machine):\n    version = 2", {"commands"}),
        ("(Machine):", "(Machine):\n    @query\n    def new(self) -> int: return 1", {"new"}),
    ],
)
def test_edit_changes_only_the_codes_that_reach_it(load, old, new, changed):
    source = SHOP.format("", "")
    releases = map(load, (source, source.replace(old, new)))
    before, after = ({"commands": code_of(each), **query_codes(each)} for each in releases)
    assert {name for name in after if before.get(name) != after[name]} == changed


def test_command_that_uses_reflection_reaches_every_method(load):
    source = SHOP.format("", "getattr(self, 'sho' + str(cents))()")
    assert code_of(load(source)) != code_of(load(source.replace("15", "0")))


@pytest.mark.parametrize("namespace", ["globals()", "vars(sys.modules[__name__])"])
def test_command_that_looks_a_function_up_by_name_reaches_its_whole_module(load, namespace):
    before, after = (SHOP.format(f"def fee_1(): return {fee}", f"{namespace}[f'fee_{{cents}}']()") for fee in (1, 2))
    assert code_of(load(before)) != code_of(load(after))


def test_import_inside_a_function_counts_without_being_run(load, tmp_path, monkeypatch):
    monkeypatch.syspath_prepend(tmp_path)
    codes = set()
    for fee in (1, 2):
        (tmp_path / "shop_fees.py").write_text(f"FEE = {fee}")
        codes.add(code_of(load(SHOP.format("def X():\n from shop_fees import FEE", "X"))))
    assert len(codes) == 2
    assert "shop_fees" not in sys.modules


def test_noted_fingerprint_is_the_one_that_release_0_3_computes(load):
    noted = load(SHOP.format("", "")).machine().__quorate__.noted_fingerprint
    assert noted.hex() == "ed25642acebaee1e" or sys.version_info[:2] != (3, 11)  # each Python has its own bytecode


@pytest.mark.system
def test_codes_do_not_depend_on_the_folder_the_hash_seed_or_the_module_name(tmp_path):
    constants = "ALL = []\n" + "".join(f"{sides(each)[0]}\nALL.append(X)\n" for each in CONSTANTS + INCIDENTALS)
    source = SHOP.format(constants, "ALL, __name__, __file__") + "print(Shop().__quorate__.fingerprint)"
    printed = set()
    for seed, arguments in (("1", ["shop.py"]), ("2", ["-c", "import shop"])):
        (tmp_path / seed).mkdir()
        (tmp_path / seed / "shop.py").write_text(source)
        environment = os.environ | {"PYTHONHASHSEED": seed}
        printed.add(subprocess.check_output([sys.executable, *arguments], cwd=tmp_path / seed, env=environment))
    assert len(printed) == 1


def test_installed_package_counts_with_its_code_and_constants_but_not_its_variables(monkeypatch):
    def code(edit=""):
        library = types.ModuleType("pricing")
        library.__file__ = "/venv/site-packages/pricing.py"
        exec("RATE = 1\ncalls = []\ndef fee():\n    calls.append(1)\n    return RATE\n" + edit, vars(library))
        monkeypatch.setitem(sys.modules, "pricing", library)

        class Shop(Machine):
            @command
            def pay(self) -> int:
                return library.fee()

        return code_of(Shop._typed)

    assert code() == code("fee()")
    assert len({code(), code("RATE = 2"), code("def fee(): return 3")}) == 3
