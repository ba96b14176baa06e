"""After the first switch: which entries change the schema, what it remembers, and which fields hold data."""

import pytest

from quorate import SchemaDiffers
from quorate.typed.packing import pack_state
from quorate.typed.safety.in_force import ADOPT, AMEND, unpacked
from quorate.typed.safety.state_shape import StateShape
from tests.typed.lockstep import Rollout, started
from tests.typed.releases import request

pytestmark = pytest.mark.contract("T4")

FIRST = """
from typing import Any

@dataclass
class Order:
    id: int

class Shop(Machine):
    total: int = 1
    orders: list[Order]

    @command
    def pay(self, cents: int = 5) -> int: return cents

    @command
    def place(self) -> Order:
        self.orders.append(Order(1))
        return self.orders[-1]
"""
FIELD = FIRST + "    extra: int\n"
COMMAND = FIRST + "    @command\n    def ping(self) -> None: pass\n"
WIDER = FIRST.replace("total: int", "total: int | None")
NOTED = FIRST.replace("id: int", "id: int; note: str = ''").replace("Order(1)", "Order(1, 'noted')")


def schema_of(machine):
    return machine.__quorate__.schema


def dropping(source, *names):
    return source.replace("(Machine)", f"(Machine, drops={names})")


def restored(source, rollout, accepts_any=False):
    """Return a replica of which the leader has not heard yet."""
    machine, _ = started(source)
    schema_of(machine).accepts_any = accepts_any
    machine.restore(rollout.holder.snapshot())
    return machine


def decision(leader, *others, is_complete=True, may_wait=False):
    found = schema_of(leader).decide([schema_of(each).wish() for each in others], is_complete, may_wait)
    return found and found[0]


def written(source, **values):
    """Return a rollout whose state has these values."""
    rollout = Rollout(source)
    vars(rollout.holder).update(values)
    return rollout


# Which entries the leader logs


def test_class_is_known_once_announced_and_schema_is_settled_once_the_others_are_gone():
    rollout = Rollout(FIRST)
    assert decision(rollout.holder) is None
    assert not schema_of(restored(COMMAND, rollout)).is_known

    assert schema_of(rollout.start(COMMAND)).is_known
    assert not schema_of(rollout.holder).is_settled

    rollout.holder.__quorate__.change_schema(decision(rollout.holder))
    assert schema_of(rollout.holder).is_settled


def test_schema_is_not_settled_while_data_that_the_class_drops_is_set_aside():
    rollout = Rollout(FIRST)
    rollout.switch(rollout.start(FIELD))
    rollout.holder.extra = 7
    rollout.deploy(FIRST)

    assert not schema_of(restored(dropping(FIRST, "extra"), rollout)).is_settled


@pytest.mark.parametrize(
    ("other", "may_wait", "kind"), [(COMMAND, True, None), (COMMAND, False, AMEND), (FIRST, True, AMEND)]
)
def test_leader_waits_for_a_silent_member_only_while_the_others_have_its_class(other, may_wait, kind):
    rollout = Rollout(FIRST)

    entry = decision(restored(COMMAND, rollout), restored(other, rollout), is_complete=False, may_wait=may_wait)

    assert (entry and unpacked(entry)[0]) == kind


@pytest.mark.parametrize("edited", [FIELD, dropping(FIRST.replace("total: int = 1", ""), "total")])
def test_class_with_other_fields_is_adopted_only_after_its_switch(edited):
    rollout = Rollout(FIRST)
    new = rollout.start(edited)
    assert decision(new) is None

    assert unpacked(decision(rollout.switch(new)))[0] == ADOPT


def test_contested_default_is_logged_once():
    rollout = Rollout(FIRST)
    new = rollout.start(FIRST.replace("cents: int = 5", "cents: int = 6, rush: bool = False"))

    assert schema_of(new).contested == [("pay()", "cents")]
    assert decision(rollout.holder, new) is None


def test_outdated_entry_changes_nothing():
    rollout = Rollout(FIRST)
    adoption = decision(restored(COMMAND, rollout))
    new = rollout.start(COMMAND)
    before = new.__quorate__.saved_schema()

    new.__quorate__.change_schema(adoption)

    assert new.__quorate__.saved_schema() == before


@pytest.mark.parametrize(
    ("edited", "compacts"),
    [
        (COMMAND, False),
        (dropping(FIRST.replace("cents: int = 5", ""), "pay.cents"), True),
        (FIRST.replace("-> int", "-> float"), True),
        (FIRST.replace("= 5", "= 6"), True),
    ],
    ids=["addition", "removal", "other type", "other default"],
)
def test_adoption_compacts_the_log_unless_it_only_adds(edited, compacts):
    rollout = Rollout(FIRST)
    new = rollout.switch(rollout.start(edited))

    assert new.__quorate__.change_schema(decision(new)) is compacts


# What the schema remembers


@pytest.mark.parametrize("edited", [FIELD, WIDER], ids=["added", "widened"])
def test_edit_can_be_rolled_back_after_further_releases_but_the_first_parts_stay(edited):
    rollout = Rollout(FIRST)
    rollout.deploy(edited)
    rollout.deploy(edited + "    later: int")

    restored(FIRST, rollout)
    with pytest.raises(SchemaDiffers, match="the field orders is missing"):
        restored(FIRST.replace("orders: list[Order]", ""), rollout)


def test_type_that_was_always_wide_cannot_be_narrowed():
    rollout = Rollout(WIDER)
    rollout.deploy(WIDER + "    later: int")

    with pytest.raises(SchemaDiffers, match="rejects values that were valid"):
        restored(FIRST, rollout)


def test_saved_schema_is_plain_data_and_absent_until_the_first_entry():
    _, schema, *_ = schema_of(Rollout(FIRST).holder).saved()

    assert unpacked(pack_state(schema)) == schema
    assert schema_of(started(FIRST)[0]).saved() is None


# A class that differs from the code in force


def test_all_replicas_answer_with_the_fields_of_the_code_in_force():
    rollout = Rollout(NOTED)
    old = rollout.holder
    new = rollout.switch(rollout.start(dropping(FIRST, "Order.note")))

    assert old.apply(request(new, "place")) == new.apply(request(new, "place"))


def test_class_whose_losses_the_user_accepts_runs_whole_and_reports_none():
    edited = COMMAND.replace("total: int = 1", "")

    schema = schema_of(restored(edited, written(FIRST, total=7), accepts_any=True))

    assert (schema.losses(), schema.gaps) == ([], None)
    assert "ping" in schema.described.calls


def test_frequent_check_for_a_rename_compares_no_schemas_unless_data_is_abandoned(monkeypatch):
    schema = schema_of(restored(dropping(FIRST, "extra"), written(FIELD, extra=7)))
    monkeypatch.setattr(StateShape, "may_roll_back_to", lambda *_: pytest.fail("compared the schemas"))

    assert schema.undeclared_rename() == ""


@pytest.mark.parametrize(
    ("edited", "has_extra"),
    [
        (FIRST, False),
        (FIELD + "    later: int", True),
        (FIELD.replace("extra: int", "extra: str"), True),
        (FIELD.replace("extra: int", "extra: int | None"), True),
    ],
    ids=["removed", "added", "other type", "widened"],
)
def test_class_has_extra_state_if_it_can_store_what_the_code_in_force_cannot(edited, has_extra):
    rollout = Rollout(FIRST)
    rollout.deploy(FIELD)

    assert restored(edited, rollout).__quorate__.has_extra_state is has_extra


# Switching


def test_switch_resets_a_new_field_that_was_written_early():
    rollout = Rollout(FIRST)
    new = rollout.start(FIELD.replace("return cents", "self.extra = cents; return cents"))
    rollout.call("pay")
    assert new.extra == 5

    new.__quorate__.switch(new.__quorate__.offer())

    assert new.extra == 0


@pytest.mark.parametrize("users", [[], {"total": 1}])
def test_offer_with_malformed_users_is_rejected(users):
    hooks = Rollout(FIRST).holder.__quorate__
    schema, _, defaults = unpacked(hooks.offer())

    with pytest.raises(ValueError, match="the offer is malformed"):
        hooks.switch(pack_state([schema, users, defaults]))


def test_new_records_store_nothing_for_a_required_field_that_is_set_aside():
    rollout = Rollout(NOTED.replace("str = ''", "str"))
    new = rollout.switch(rollout.start(dropping(FIRST, "Order.note")))

    new.apply(request(new, "place"))

    assert b"note" not in new.__quorate__.by_field()[0]


def test_field_that_nests_two_classes_of_one_name_comes_back_after_a_rollback():
    types = "@dataclass\nclass Box: size: int\nInner = Box\n@dataclass\nclass Box: inner: Inner\n"
    boxed = types + FIRST + "    boxes: list[Box]"
    rollout = Rollout(FIRST)
    rollout.switch(rollout.start(boxed)).boxes.append(rollout.value("Box(Inner(7))"))
    rollout.deploy(FIRST)

    assert [each.inner.size for each in rollout.deploy(boxed).boxes] == [7]


# Which fields hold data

TYPES = """
@dataclass
class Node:
    next: object = None
Node.__annotations__["next"] = Node | None

@dataclass
class Leaf:
    size: int = 0

@dataclass
class Tree:
    leaf: Leaf | None = None

Odd = TypedDict("Odd", {"": list[int]}, total=False)
Pair = TypedDict("Pair", {"": int, "other": int})
"""


@pytest.mark.parametrize(
    ("declared", "other"),
    [
        ("list[int] | None = None", "[]"),
        ("list[int] = [1, 2]", "[]"),
        ("Node | None = None", "Node()"),
        ("Leaf | None = Leaf(1)", "None"),
        ("Tree = Tree()", "Tree(Leaf())"),
        ("Any = {'a': 1}", "{'a': 2}"),
        ("Odd = {}", "{'': [1]}"),
        ("Pair = {'': 1, 'other': 2}", "{'': 3, 'other': 2}"),
    ],
)
def test_field_holds_data_once_it_differs_from_its_initial_value(declared, other):
    rollout = Rollout(f"{TYPES}{FIRST}    extra: {declared}")
    lean = dropping(FIRST, "extra")
    assert schema_of(restored(lean, rollout)).filled == set()

    rollout.holder.extra = rollout.value(other)

    assert schema_of(restored(lean, rollout)).filled == {("fields", "extra")}


def test_field_with_a_generated_default_holds_data_even_if_it_is_empty():
    rollout = written(FIRST + "    extra: str = '1b4e28ba-2fa1-41d2-883f-0016d3cca427'", extra="")

    assert schema_of(restored(dropping(FIRST, "extra"), rollout)).filled == {("fields", "extra")}


def test_optional_key_holds_data_even_if_it_is_empty():
    lean = FIRST.replace("@dataclass\nclass Order", "class Order(TypedDict, total=False)")
    rollout = written(lean.replace("id: int", "id: int; note: str"), orders=[{"note": ""}])

    assert schema_of(restored(dropping(lean, "Order.note"), rollout)).filled == {("Order", "note")}


def test_field_of_a_record_is_not_confused_with_the_machines_field_of_that_name():
    rollout = written(NOTED + "    note: str", note="kept")

    assert schema_of(restored(dropping(FIRST, "note", "Order.note"), rollout)).filled == {("fields", "note")}
