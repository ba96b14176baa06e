"""Wider types, other defaults and reverts deploy in one release, and change no stored value."""

from contextlib import nullcontext

import pytest

from quorate import NeedsVersion, SchemaDiffers
from quorate.typed.description import DESCRIBE
from quorate.typed.json_calls import DescribedMachine
from quorate.typed.packing import pack, unpack
from tests.typed.lockstep import Rollout, started

pytestmark = pytest.mark.contract("T4")

TYPES = """
@dataclass(frozen=True)
class Card:
    limit: int = 30

class Options(BaseModel):
    days: int = 30

"""
STORING = """
@dataclass
class Order:
    value: {0}

class Shop(Machine):
    value: {0} = {1}
    orders: list[Order]

    @command
    def store(self, text: str) -> None:
        self.value = eval(text)
        self.orders = [Order(eval(text))]
"""
ECHOING = """
class Shop(Machine):
    @command
    def echo(self, value: {0}) -> {0}:
        return value
"""
WIDER = [
    ("str", "str | None", "'a'", "None"),
    ("int", "float", "1", "1.5"),
    ("int | None", "int | str | None", "None", "'a'"),
    ("Card", "Card | None", "Card(1)", "None"),
    ("list[int]", "list[int] | None", "[1, 2]", "None"),
    ("dict[str, Card]", "dict[str, Card | None]", "{'a': Card(1)}", "{'a': None}"),
    ("set[tuple[int, str]]", "set[tuple[int, str | None]]", "{(1, 'a'), (2, 'b')}", "{(1, None)}"),
    ("Literal['a']", "Literal['a', 'b']", "'a'", "'b'"),
    ("Literal['a'] | None", "Literal['a', 'b'] | None", "'a'", "'b'"),
    ("Literal['b']", "Optional[Literal['a', 'b']]", "'b'", "'a'"),
    ("Literal['a']", "Literal['a', None]", "'a'", "None"),
    ("list[Literal[1]]", "list[Literal[1, 2]]", "[1]", "[2]"),
    ("int", "int | str", "1", "'a'"),
    ("Literal['a'] | int", "Literal['a'] | Literal['b'] | int", "'a'", "'b'"),
    ("Card | int", "Card | int | date", "Card(1)", "date.min"),
]
TAGGED = [
    ("int", "int | Literal['all']", "1", "'all'"),
    ("Card", "Card | date", "Card(1)", "date.min"),
    ("str | None", "str | list[str] | None", "'a'", "['a']"),
    ("list[Card]", "list[Card] | int", "[Card(1)]", "1"),
    ("list[int | str]", "list[int | str | Card]", "[1, 'a']", "[Card()]"),
]


def shop(*lines):
    return TYPES + "\n    ".join(["class Shop(Machine):", "count: int", *lines])


@pytest.mark.parametrize(("narrow", "wide", "old_value", "new_value"), WIDER + TAGGED)
def test_stored_type_widens_and_narrows_again_while_the_data_allows(narrow, wide, old_value, new_value):
    first, second = (TYPES + STORING.format(each, old_value) for each in (narrow, wide))
    rollout = Rollout(first)
    rollout.call("store", old_value)
    new = rollout.start(second)
    assert list(new.snapshot()) == list(rollout.holder.snapshot())

    new = rollout.deploy(second)
    assert new.value == new.orders[0].value == rollout.value(old_value)
    rollout.call("store", new_value)
    with pytest.raises(SchemaDiffers, match="until no such value is left"):
        rollout.start(first)
    rollout.call("store", old_value)
    old = rollout.deploy(first)

    assert old.value == old.orders[0].value == rollout.value(old_value)


@pytest.mark.parametrize(("narrow", "wide", "old_value", "new_value"), WIDER)
def test_wider_argument_waits_for_all_replicas(narrow, wide, old_value, new_value):
    rollout = Rollout(TYPES + ECHOING.format(narrow))
    rollout.switch(rollout.start(TYPES + ECHOING.format(wide)))

    assert rollout.call("echo", rollout.value(old_value)) == rollout.value(old_value)
    assert isinstance(rollout.call("echo", rollout.value(new_value)), NeedsVersion)
    rollout.deploy(TYPES + ECHOING.format(wide))
    assert rollout.call("echo", rollout.value(new_value)) == rollout.value(new_value)


@pytest.mark.parametrize(
    ("before", "after"), [("str | None", "str"), ("str", "int"), ("list[int]", "set[int]"), ("Card", "Card | date")]
)
def test_argument_that_earlier_calls_would_not_fit_is_refused(before, after):
    with pytest.raises(SchemaDiffers, match="keep its type"):
        Rollout(TYPES + ECHOING.format(before)).start(TYPES + ECHOING.format(after))


@pytest.mark.parametrize("wide", ["Annotated[list[int] | None, {}]", "Annotated[list[int | None], {}]"])
def test_wider_argument_is_described_with_its_bounds_while_it_waits(wide):
    source = "from pydantic import Field\n" + ECHOING.replace("-> {0}", "-> None").replace("return value", "pass")
    new = Rollout(source.format("list[int]")).start(source.format(wide.format("Field(max_length=4321)")))

    assert "4321" in str(unpack(new.read(DESCRIBE)))


def test_literal_in_a_union_gets_its_new_values_as_another_alternative():
    rollout = Rollout(ECHOING.format("Literal['a'] | int"))

    with pytest.raises(SchemaDiffers, match="another Literal with only the new values"):
        rollout.start(ECHOING.format("Literal['a', 'b'] | int"))
    rollout.deploy(ECHOING.format("Literal['a'] | Literal['b'] | int"))


def test_required_key_becomes_optional_before_it_is_dropped():
    source = "from typing import NotRequired\nRow = TypedDict('Row', dict(a=int, {}))" + ECHOING.format("Row")
    without = source.format("").replace("(Machine)", "(Machine, drops=['Row.b'])")
    rollout = Rollout(source.format("b=int"))

    with pytest.raises(SchemaDiffers, match="mark it NotRequired"):
        rollout.start(without)
    rollout.deploy(source.format("b=NotRequired[int]"))
    rollout.deploy(without)


def test_result_changes_its_type_at_the_switch():
    rollout = Rollout(shop("@command", "def get(self) -> int: return 1"))
    second = shop("@command", "def get(self) -> Card: return Card(2)")

    rollout.switch(rollout.start(second))

    assert rollout.call("get").limit == 2
    rollout.deploy(second)


@pytest.mark.parametrize("is_added", [False, True])
def test_replay_with_other_defaults_starts_from_those_of_the_code_in_force(is_added):
    first = shop("days: int = 30", "card: Card", "title: str")
    second = first.replace("30", "60").replace("title: str", "title: str | None")
    rollout = Rollout(shop() if is_added else first)
    rollout.deploy(first)
    replaying, _ = started(second)

    for entry in rollout.log:
        entry(replaying)

    for machine in (replaying, rollout.deploy(second)):
        assert (machine.days, machine.card.limit, machine.title) == (30, 30, "")


LENDING = shop("@command", "def lend(self, days: int = 30) -> int: return days")


def test_call_that_omits_an_argument_gets_the_default_that_all_replicas_have():
    rollout = Rollout(LENDING)
    new = rollout.switch(rollout.start(LENDING.replace("30", "60")))

    assert (rollout.call("lend"), rollout.send(b"01 lend()" + pack([]), new)) == (60, 30)
    rollout.deploy(LENDING.replace("30", "60"))
    assert rollout.send(b"01 lend()" + pack([]), new) == 60


def test_retry_without_defaults_does_not_get_another_default():
    rollout = Rollout(LENDING)
    new = rollout.start(LENDING.replace("30)", "60, rush: bool = False)"))

    retry = new._typed.calls["lend"].older_form((60,), {}, rollout.call("lend", 60, caller=new))

    assert isinstance(rollout.send(retry, new), NeedsVersion)
    assert rollout.call("lend") == 30
    assert rollout.send(DescribedMachine(unpack(new.read(DESCRIBE))).request("lend", {}), new) == 30


def test_default_that_callers_omit_cannot_change():
    first = LENDING.replace("int = 30)", "Annotated[int, Since(2)] = 30)") + "\n    version = 2"

    with pytest.raises(SchemaDiffers, match="was 30 and is now 60"):
        Rollout(first).start(first.replace("30", "60"))


@pytest.mark.parametrize(
    ("annotation", "initial", "data"),
    [
        ("list[int]", "[]", "[0]"),
        ("int | None", "None", "0"),
        ("int = 5", "5", "0"),
        ("Decimal", "Decimal()", "Decimal(1)"),
        ("Sequence[int]", "[]", "[1]"),
        ("Card", "Card()", "Card(0)"),
        ("Options", "Options()", "Options(days=1)"),
    ],
)
def test_addition_can_be_reverted_while_it_holds_no_data(annotation, initial, data):
    rollout = Rollout(shop())
    rollout.deploy(
        shop(f"extra: {annotation}", "@command", "def put(self, text: str) -> None: self.extra = eval(text)")
    )
    running = rollout.start(shop())

    rollout.call("put", data)
    rollout.fence()
    assert "the field extra is missing, but holds data" in running.__quorate__.objection()
    with pytest.raises(SchemaDiffers, match=r'drops=\["extra"\]'):
        rollout.start(shop())
    rollout.start(shop().replace("(Machine)", '(Machine, drops=["extra"])'))
    rollout.call("put", initial)

    assert b"extra" not in b"".join(rollout.deploy(shop()).snapshot())


def test_nested_addition_is_judged_by_its_own_data():
    first = shop("cards: list[Card]", "@command", "def put(self, cards: list[Card]) -> None: self.cards = cards")
    rollout = Rollout(first)
    rollout.deploy(first.replace("limit: int = 30", "limit: int = 30; pin: str = ''"))

    rollout.call("put", rollout.value("[Card(1), Card(2, 'x')]"))
    with pytest.raises(SchemaDiffers, match="Card.pin is missing, but holds data"):
        rollout.start(first)
    rollout.call("put", rollout.value("[Card(1)]"))

    assert rollout.deploy(first).cards == rollout.value("[Card(1)]")


def test_addition_without_data_can_change_its_type():
    rollout = Rollout(shop())
    rollout.deploy(shop("extra: list[int]"))

    assert rollout.deploy(shop("extra: str = 'a'")).extra == "a"


def test_addition_without_data_can_narrow_its_type():
    rollout = Rollout(shop())
    rollout.deploy(shop("extra: int | None = 0"))

    assert rollout.deploy(shop("extra: int = 0")).extra == 0


@pytest.mark.parametrize(("annotation", "has_empty_value"), [("int", True), ("Card | None", True), ("Card", False)])
def test_required_field_of_a_record_can_be_dropped_if_a_rollback_could_fill_it(annotation, has_empty_value):
    source = TYPES + "@dataclass\nclass Order:\n    size: int\n    {}\nclass Shop(Machine{}):\n    orders: list[Order]"
    rollout = Rollout(source.format(f"extra: {annotation}", ""))

    with nullcontext() if has_empty_value else pytest.raises(SchemaDiffers, match="give it a default"):
        rollout.start(source.format("", ", drops=['Order.extra']"))


def test_version_of_an_addition_cannot_change():
    first = shop("version = 2", "@command", "def lend(self, days: Annotated[int, Since(2)] = 30) -> None: pass")

    with pytest.raises(SchemaDiffers, match="was added in version 2, but the class now says version 3"):
        Rollout(first).start(first.replace("Since(2)", "Since(3)").replace("version = 2", "version = 3"))


@pytest.mark.parametrize(
    ("before", "after", "problem"),
    [(("Card", "Card"), ("Card", "Bare"), "missing in only some"), (("Card", "Bare"), ("Card", "Card"), "new in only")],
)
def test_record_that_is_split_or_merged_must_have_the_same_fields_everywhere(before, after, problem):
    def source(types):
        return "@dataclass\nclass Bare: pass\n" + shop("one: list[{}]", "other: list[{}]").format(*types)

    with pytest.raises(SchemaDiffers, match=problem):
        Rollout(source(before)).start(source(after))
