"""The state follows the code in force, and loses only the data that all replicas name."""

from itertools import product
from operator import attrgetter, itemgetter

import pytest

from quorate import InvalidMachine, NeedsVersion, SchemaDiffers, UnknownCommand
from quorate.raft.entries import COMMAND, Entry
from quorate.typed.description import DESCRIBE_STATE
from quorate.typed.json_snapshots import snapshot_as_json
from quorate.typed.packing import pack, unpack
from quorate.typed.safety.compatibility import Compatibility
from tests.typed.lockstep import Rollout, started
from tests.typed.releases import release, request

pytestmark = pytest.mark.contract("T4")

FULL = """
@dataclass
class Order:
    id: int
    note: str = ""

class Shop(Machine):
    version = 2
    orders: list[Order]
    legacy: dict[int, str]

    @command
    def place(self, id: int) -> Order:
        self.orders.insert(0, Order(id=id, note=f"secret {id}"))
        self.legacy[id] = "secret"
        return self.orders[0]
"""
FORMS = ["@dataclass\nclass Order", "@dataclass(frozen=True, slots=True)\nclass Order"]
FORMS += [f"class Order({base})" for base in ("NamedTuple", "BaseModel", "TypedDict, total=False")]


def lean(source):
    lines = source.replace(', note=f"secret {id}"', "").splitlines()
    return "\n".join(line for line in lines if "legacy" not in line and "note" not in line) + "\n"


def dropping(source, *names):
    return source.replace("(Machine)", f"(Machine, drops={names or ['legacy', 'Order.note']})")


def with_order(source=FULL):
    rollout = Rollout(source)
    rollout.call("place", 1)
    return rollout


def test_new_fields_keep_what_the_code_in_force_writes_and_nothing_earlier():
    rollout = Rollout(lean(FULL))
    new = rollout.start(FULL)
    rollout.call("place", 1)
    assert new.__quorate__.has_extra_state
    assert new.__quorate__.by_field() == rollout.holder.__quorate__.by_field()
    rollout.fence = lambda: None  # the digest has verified the state
    rollout.switch(new)

    assert rollout.call("place", 2).note == "secret 2"
    last = rollout.deploy(FULL)

    assert (last.legacy, [each.note for each in last.orders]) == ({2: "secret"}, ["secret 2", ""])


def with_new_fields():
    """Return a rollout in which the code in force has written to fields that one replica has never had."""
    rollout = Rollout(lean(FULL))
    rollout.switch(rollout.start(FULL))
    rollout.call("place", 1)
    return rollout


def test_rollback_keeps_the_fields_that_not_all_replicas_have_had_and_warns():
    rollout = with_new_fields()
    assert rollout.start(lean(FULL)).__quorate__.schema.undeclared_rename() == ""

    old = rollout.deploy(lean(FULL))

    assert [each.partition(",")[0] for each in old.__quorate__.schema.warnings()] == [
        "Order.note is missing",
        "the field legacy is missing",
    ]
    assert rollout.start(lean(FULL) + "    other: int").__quorate__.schema.undeclared_rename() == ""
    again = rollout.deploy(FULL)
    assert (again.legacy, again.orders[0].note) == ({1: "secret"}, "secret 1")


def test_data_that_a_rollback_has_kept_goes_with_drops_and_leaves_no_snapshot_behind():
    rollout = with_new_fields()
    old = rollout.deploy(lean(FULL))
    named, _ = started(dropping(lean(FULL)))
    named.restore(old.snapshot())
    adoption, _ = named.__quorate__.schema.decide([], is_complete=True, may_wait=False)

    needs_snapshot = named.__quorate__.change_schema(adoption)

    assert needs_snapshot
    assert b"secret" not in b"".join(named.snapshot())


@pytest.mark.parametrize(("name", "type"), [("legacy", "dict[int, str]"), ("note", "str")])
def test_rename_of_a_field_that_not_all_replicas_have_had_needs_a_declaration(name, type):
    rollout = with_new_fields()
    renamed = FULL.replace(name, "typo")
    declared = renamed.replace(f"typo: {type}", f"typo: Annotated[{type}, Was({name!r})]")

    schema = rollout.start(renamed).__quorate__.schema

    assert f'Annotated[..., Was("{name}")]' in schema.undeclared_rename()
    assert "place" in schema.gaps.in_state
    assert rollout.start(dropping(renamed)).__quorate__.schema.undeclared_rename() == ""
    assert b"secret 1" in b"".join(rollout.deploy(declared).snapshot())


def test_new_field_without_data_can_be_renamed():
    rollout = Rollout(lean(FULL))
    rollout.switch(rollout.start(FULL))

    assert rollout.start(FULL.replace("legacy", "typo")).__quorate__.schema.undeclared_rename() == ""


def test_rollback_may_bring_back_an_enum_member():
    first = "Size = Enum('Size', 'S XL')" + lean(FULL) + "    size: Size = Size.S"
    rollout = Rollout(first)
    second = "Size = Enum('Size', 'S')" + dropping(FULL, "Size.XL") + "    size: Size = Size.S"
    rollout.switch(rollout.start(second))
    rollout.call("place", 1)

    schema = rollout.start(first).__quorate__.schema

    assert (schema.undeclared_rename(), schema.gaps.in_state) == ("", {})


@pytest.mark.parametrize(("before", "after"), [("dict[int, str]", "list[str]"), ('str = ""', "int = 0")])
def test_field_that_not_all_replicas_have_had_keeps_its_type_while_it_holds_data(before, after):
    empty = Rollout(lean(FULL))
    empty.switch(empty.start(FULL))
    assert "place" in empty.start(FULL.replace(before, after)).__quorate__.schema.gaps.in_state

    with pytest.raises(SchemaDiffers, match="holds data of type"):
        with_new_fields().start(FULL.replace(before, after))


@pytest.mark.parametrize(
    ("first", "second"),
    [(lean(FULL), FULL), (FULL, FULL.replace("dict[int, str]", "dict[int, str] | None"))],
    ids=["added", "widened"],
)
def test_replay_of_an_edit_to_a_field_that_the_class_lacks_is_provisional(first, second):
    rollout = with_order(first)
    replaying, _ = started(dropping(lean(FULL)))
    replaying.restore(rollout.holder.snapshot())
    replaying.__quorate__.checksums.entry = Entry(1, 1, COMMAND, b"", 0)
    rollout.log.clear()
    rollout.deploy(second)

    for entry in rollout.log:
        entry(replaying)

    assert not replaying.__quorate__.release.trust.is_certain


def test_unnamed_removal_is_refused_with_the_name_to_use():
    with pytest.raises(SchemaDiffers, match=r'Order.note is missing.*drops=\["Order.note"\]'):
        with_order().start(dropping(lean(FULL), "legacy"))


@pytest.mark.parametrize("form", FORMS)
def test_dropped_data_comes_back_with_a_rollback(form):
    full = FULL.replace(FORMS[0], form)
    rollout = with_order(full)
    old = rollout.holder
    new = rollout.start(dropping(lean(full)))
    rollout.call("place", 2)
    rollout.switch(new)
    rollout.call("place", 3)
    rollout.switch(rollout.start(dropping(lean(full))))

    rollout.switch(old)

    expected = rollout.value("[Order(id=3), Order(id=2, note='secret 2'), Order(id=1, note='secret 1')]")
    assert (old.legacy, old.orders) == ({1: "secret", 2: "secret"}, expected)
    if "BaseModel" in form:
        assert [each.model_fields_set for each in old.orders] == [each.model_fields_set for each in expected]


@pytest.mark.parametrize("form", FORMS)
def test_class_that_has_a_field_sees_its_data_while_it_is_set_aside(form):
    full = FULL.replace(FORMS[0], form)
    rollout = with_order(full)
    old = rollout.holder
    expected = {1: "secret"}, rollout.value("[Order(id=1, note='secret 1')]")
    new = rollout.switch(rollout.start(dropping(lean(full))))
    assert (old.legacy, old.orders) == expected

    old.legacy[2] = "provisional"
    assert list(old.snapshot()) == list(new.snapshot())
    rollout.fence()

    assert (old.legacy, old.orders) == expected


def test_class_sees_data_that_was_set_aside_under_a_narrower_type():
    rollout = with_order()
    rollout.switch(rollout.start(dropping(lean(FULL))))

    wider = rollout.start(FULL.replace("dict[int, str]", "dict[int, str] | None").replace("e: str", "e: str | date"))

    assert (wider.legacy, wider.orders[0].note) == ({1: "secret"}, "secret 1")


def test_holder_can_read_the_records_that_a_replay_has_made_without_a_required_field():
    rollout = with_order(FULL.replace('note: str = ""', "note: str"))
    replaying = rollout.start(dropping(lean(FULL)))
    rollout.call("place", 2)

    rollout.holder.restore(replaying.snapshot())

    assert [each.note for each in rollout.holder.orders] == ["", "secret 1"]


def test_required_field_is_empty_in_newer_records_after_a_rollback():
    rollout = with_order(FULL.replace('note: str = ""', "note: str"))
    old = rollout.holder
    rollout.switch(rollout.start(dropping(lean(FULL))))
    rollout.call("place", 2)

    rollout.switch(old)

    assert [each.note for each in old.orders] == ["", "secret 1"]


def test_required_field_that_calls_carry_needs_a_default_first():
    taking = FULL.replace("id: int)", "id: int, like: Order | None = None)")
    rollout = with_order(taking.replace('note: str = ""', "note: str"))

    with pytest.raises(SchemaDiffers, match="give it a default"):
        rollout.start(dropping(lean(taking)))
    rollout.deploy(taking)
    rollout.deploy(dropping(lean(taking)))


@pytest.mark.parametrize(("annotation", "make"), [("dict[Seat, None]", "dict.fromkeys"), ("set[Seat]", "set")])
def test_field_cannot_be_dropped_while_it_tells_keys_apart(annotation, make):
    full = f"""
class Seat(NamedTuple):
    row: int
    note: str = ""

class Shop(Machine):
    taken: {annotation}

    @command
    def take(self, seats: list[Seat]) -> None: self.taken = {make}(seats)
"""
    without = dropping(lean(full), "Seat.note")
    rollout = Rollout(full)

    rollout.call("take", rollout.value("[Seat(1, 'a'), Seat(1, 'b')]"))
    with pytest.raises(SchemaDiffers, match="taken has keys that differ only"):
        rollout.start(without)
    rollout.call("take", rollout.value("[Seat(1, 'a'), Seat(2, 'b')]"))

    assert sorted(rollout.deploy(without).taken) == [(1,), (2,)]


def test_named_data_goes_once_all_replicas_name_it():
    rollout = with_order()

    assert b"secret" not in b"".join(rollout.deploy(dropping(lean(FULL))).snapshot())
    assert rollout.deploy(FULL).legacy == {}


def test_oldest_alone_keeps_the_data_until_a_release_takes_it_back_or_names_it():
    rollout = with_order()
    first = rollout.holder._typed.extraction.schema
    raised = FULL.replace("version = 2", "version = oldest = 2")
    careless = rollout.deploy(lean(raised))
    fit = Compatibility(first, careless._typed.extraction, (), 2)
    assert len(fit.warnings) == 2
    assert careless.__quorate__.schema.warnings() == fit.warnings

    rollout.start(dropping(lean(raised)))
    rollout.switch(rollout.start(raised))
    rollout.switch(careless)
    named = rollout.deploy(dropping(lean(raised), "Order.note"))
    assert b"secret 1" not in b"".join(named.snapshot())

    assert rollout.deploy(lean(raised) + "    back: Annotated[dict[int, str], Was('legacy')]").back == {1: "secret"}


def test_new_field_cannot_overwrite_kept_data_of_its_name():
    rollout = with_order()
    careless = lean(FULL).replace("version = 2", "version = oldest = 2")
    rollout.deploy(careless)

    with pytest.raises(SchemaDiffers, match=r"legacy holds data of type dict\[int, str\]"):
        rollout.start(careless + "    legacy: int")


def test_class_that_cannot_read_kept_data_objects():
    rollout = with_order(FULL.replace("int, str", "int, Literal['secret']"))
    offer = rollout.holder.__quorate__.offer()
    careless = lean(FULL).replace("version = 2", "version = oldest = 2")
    rollout.deploy(careless)

    narrower = rollout.start(careless + "    legacy: dict[int, Literal['open']]")

    assert "brings back legacy, but cannot read the data" in narrower.__quorate__.objection()
    with pytest.raises(SchemaDiffers) as refusal:
        narrower.__quorate__.switch(offer)
    assert not isinstance(refusal.value, ValueError)


def test_long_collections_come_back_from_being_set_aside():
    full = """
@dataclass
class Order:
    id: int = 0
    note: list[int] = field(default_factory=list)

class Shop(Machine):
    legacy: dict[int, Order]
    live: list[Order]

    @command
    def place(self, id: int) -> None:
        self.live += [Order(at) for at in range(300)]
        self.live[0].note += range(300)
        self.legacy = {at: Order(at) for at in range(300)}
"""
    rollout = with_order(full)
    old = rollout.holder
    expected = repr((old.legacy, old.live))
    rollout.switch(rollout.start(dropping(lean(full))))
    rollout.switch(old)

    assert repr((old.legacy, old.live)) == expected


def test_data_that_is_set_aside_keeps_its_cycles_and_long_chains():
    full = """
@dataclass(eq=False)
class Link:
    next: Optional["Link"] = None

class Shop(Machine):
    legacy: Link | None
    live: list[Link]

    @command
    def place(self, id: int) -> None:
        self.live.append(Link())
        self.legacy = self.live[0]
        for _ in range(1500): self.legacy = Link(self.legacy)
        self.live[0].next = self.legacy
"""
    rollout = with_order(full)
    old = rollout.holder
    rollout.switch(rollout.start(dropping(lean(full))))
    rollout.call("place", 2)
    rollout.switch(old)

    ring = [old.legacy]
    while ring[-1].next is not old.legacy:
        ring.append(ring[-1].next)
    assert (len(ring), len(old.live)) == (1501, 2)


REMINDING = (
    FULL.replace("return self", "self.alarm(10, self.remind, self.orders[0]); return self")
    + "    def remind(self, order: Order) -> None: self.orders.append(order)\n"
)


NOTES = [
    "note: str",
    'note: str = "none"',
    "note: date | None = None",
    "note: tuple[Place, ...] = (Place(),)",
    "note: Place | int = Place()",
    "note: Place = field(default_factory=Place)",
    "note: Model = Model(number=2)",
    'note: Annotated[str, Since(2)] = "none"',
]
PLACE = """
@dataclass(frozen=True)
class Place:
    town: str = ""
    number: int = 1

class Model(BaseModel, frozen=True):
    town: str = ""
    number: int = 1
"""


@pytest.mark.contract("T5")
@pytest.mark.parametrize(("form", "note"), [*product(FORMS, NOTES[:2]), *product(FORMS[:1], NOTES[2:])])
def test_classes_with_and_without_a_field_set_the_same_data_aside_after_a_replay(form, note):
    full = PLACE + REMINDING.replace(FORMS[0], form).replace('note: str = ""', note)
    rollout = Rollout(full)
    old = rollout.holder
    replaying = rollout.start(dropping(lean(full)))
    replaying.apply(request(replaying, "place", 1))
    rollout.holder = replaying  # its replay is adopted

    rollout.switch(replaying)

    assert list(old.snapshot()) == list(replaying.snapshot())
    rollout.switch(old)
    old.pass_time(10)
    expected = rollout.value("Order(id=1)" if "=" in note or "TypedDict" in form else "Order(id=1, note='')")
    assert old.orders == [expected] * 2
    if "BaseModel" in form:
        assert old.orders[0].model_fields_set == {"id"}
    if "Model" in note:
        assert old.orders[0].note.model_fields_set == {"number"}


def test_pending_alarm_gets_its_dropped_field_back():
    rollout = with_order(REMINDING)
    old = rollout.holder
    rollout.switch(rollout.start(dropping(lean(REMINDING))))
    rollout.switch(old)

    old.pass_time(10)

    assert [each.note for each in old.orders] == ["secret 1"] * 2


def test_running_replica_holds_an_alarm_that_only_the_code_in_force_can_run():
    rollout = Rollout(FULL)
    old = rollout.holder
    new = rollout.switch(rollout.start(REMINDING))
    rollout.call("place", 1)
    rollout.fence()

    assert list(old.snapshot()) == list(new.snapshot())
    assert "calls remind" in old.__quorate__.objection()
    old.pass_time(10)
    assert old.__quorate__.objection() == ""


def test_commands_arguments_and_enum_members_can_be_named():
    first = """
Size = Enum("Size", "S XL")
class Shop(Machine):
    size: Size = Size.S
    @command
    def pick(self, size: Size, rush: bool = False) -> None: self.size = size
    @command
    def ping(self) -> int: return 1
"""
    second = first.replace(" XL", "").replace(", rush: bool = False", "").replace("ping", "pong")
    second = dropping(second, "ping", "pick.rush", "Size.XL")
    rollout = Rollout(first)
    old = rollout.holder
    small, large = rollout.value("Size")
    new = rollout.start(second)

    assert (rollout.call("ping"), rollout.call("pick", large, True)) == (1, None)
    with pytest.raises(SchemaDiffers, match="Size.XL.*until no such value is left"):
        rollout.start(second)
    rollout.call("pick", small)
    rollout.switch(new)
    assert rollout.call("pick", small, caller=old) is None
    assert isinstance(rollout.call("pick", small, True, caller=old), UnknownCommand)
    assert isinstance(rollout.call("pong"), NeedsVersion)
    rollout.deploy(second)
    assert rollout.call("pong") == 1


def test_json_form_of_a_snapshot_omits_what_is_set_aside():
    rollout = with_order()
    new = rollout.switch(rollout.start(dropping(lean(FULL))))

    shown = snapshot_as_json(b"".join(new.snapshot()), unpack(new.read(DESCRIBE_STATE)))

    assert shown["fields"] == {"orders": [{"id": 1}]}


@pytest.mark.parametrize(
    "offer",
    [
        b"",
        pack(7),
        pack([[1, 1, {}], {}, {}]),
        pack([[1, 1, {"fields": {"a": [1]}}], {}, {}]),
        pack([[1, 1, {"fields": {}, "commands": {}}], {}, {"Order": {"note": b"\xa5"}}]),
    ],
)
def test_malformed_offer_changes_nothing(offer):
    machine = with_order().holder
    before = list(machine.snapshot())

    with pytest.raises(ValueError, match="malformed"):
        machine.__quorate__.switch(offer)

    assert list(machine.snapshot()) == before


def test_drops_needs_feature_level_7():
    old, _ = release("Item = int" + FULL, name="Shop")

    with pytest.raises(SchemaDiffers, match="feature level 7"):
        release("Item = int" + dropping(lean(FULL)), old, "Shop")


def test_drops_must_be_a_list():
    with pytest.raises(InvalidMachine, match="list of names"):
        started("class Shop(Machine, drops='legacy'): pass")


@pytest.mark.parametrize("form", FORMS)
def test_conversion_makes_no_second_copy_of_the_strings(form):
    full = FULL.replace(FORMS[0], form)
    rollout = with_order(full)
    for id in range(2, 50):  # several batches
        rollout.call("place", id)
    rollout.fence = lambda: None
    new = rollout.start(full.replace('note: str = ""', 'note: str = ""\n    coupon: str = ""'))
    note = itemgetter("note") if "TypedDict" in form else attrgetter("note")
    before = {replica: list(replica.orders) for replica in rollout.replicas}

    rollout.switch(new)

    for replica, orders in before.items():
        for old, converted in zip(orders, replica.orders, strict=True):
            assert converted is not old
            assert note(converted) is note(old)
