"""Before the first switch, a class may lack an addition only until an entry uses it."""

import pytest

from quorate import SchemaDiffers
from quorate.typed.packing import pack
from tests.typed.lockstep import IMPORTS
from tests.typed.releases import request

pytestmark = pytest.mark.contract("T4")

FIRST = """
@dataclass
class Card:
    limit: int

class Shop(Machine):
    total: int = 1

    @command
    def pay(self, cents: int) -> int: return cents

    @command
    def show(self, card: Card) -> Card: return card
"""
FIELD = FIRST + "\n    extra: int\n    @command\n    def put(self) -> None: self.extra = 1"
ARGUMENT = FIRST.replace("cents: int", "cents: int, rush: bool = False")
NESTED = FIRST.replace("limit: int", "limit: int; pin: int = 0")


def started(source, after=None, accepts_any=False):
    names = {"__name__": "shop"}
    exec(IMPORTS + source, names)
    machine = names["Shop"]()
    machine.__quorate__.schema.accepts_any = accepts_any
    if after is not None:
        machine.restore(after.snapshot())
    return machine


def decide(leader, *others):
    wishes = [each.__quorate__.schema.wish() for each in others]
    return leader.__quorate__.schema.decide(wishes, is_complete=True, may_wait=False)[0]


def adopted(*sources):
    machine = None
    for source in sources:
        machine = started(source, machine)
        machine.__quorate__.change_schema(decide(machine))
    return machine


@pytest.mark.parametrize(("source", "call"), [(FIELD, ["put"]), (ARGUMENT, ["pay", 1, True])])
def test_call_that_uses_an_addition_stops_a_class_without_it_and_rules_out_a_rollback(source, call):
    new = adopted(FIRST, source)
    old, careless = started(FIRST, new), started(FIRST, new, accepts_any=True)
    new.apply(request(new, "pay", 1))
    assert old.apply(request(new, "pay", 1)) == started(FIRST, new).apply(request(old, "pay", 1))

    with pytest.raises(SchemaDiffers, match=f"a call of {call[0]} in the log has used it; keep it in the class"):
        old.apply(request(new, *call))
    careless.apply(request(new, *call))
    new.apply(request(new, *call))
    with pytest.raises(SchemaDiffers, match="is missing"):
        started(FIRST, new)


def test_class_that_lacks_a_part_of_a_command_may_reject_only_other_commands():
    schema = started(FIRST, adopted(FIRST, NESTED)).__quorate__.schema
    schema.rejected("pay")

    with pytest.raises(SchemaDiffers, match="Card.pin is missing"):
        schema.rejected("show")
    assert [schema.lacks_result_of(name) for name in ("pay", "show")] == [False, True]
    assert [schema.lacked_by(name) for name in ("pay", "show")] == ["", "Card.pin"]


def test_addition_stays_unused_through_later_schemas_unless_a_member_marks_it():
    both = FIELD.replace("cents: int", "cents: int, rush: bool = False")
    new = adopted(FIRST, FIELD, both)
    assert not started(FIRST, new).__quorate__.schema.is_known

    uses_more = started(both.replace("return cents", "return self.extra"), new)
    assert not (uses_more.__quorate__.schema.is_known or uses_more.__quorate__.schema.is_settled)
    new.__quorate__.change_schema(decide(new, uses_more))
    started(FIELD, new)
    with pytest.raises(SchemaDiffers, match="extra is missing"):
        started(FIRST, new)


def test_amendment_removes_only_what_a_member_lacks():
    new = adopted(FIRST, FIELD.replace("cents: int", "cents: int, rush: bool = False"))
    new.__quorate__.change_schema(decide(new, started(FIELD, new)))

    assert not started(FIELD, new).__quorate__.schema.is_lacking
    assert started(FIRST, new).__quorate__.schema.is_lacking


@pytest.mark.parametrize(
    ("edited", "problem"),
    [
        (FIRST.replace("-> int", "-> float"), "that changes behaviour, so raise the class's version"),
        (FIRST.replace("limit: int", "pass").replace("(Machine)", "(Machine, drops=['Card.limit'])"), "level 7"),
        (FIRST.replace("total: int = 1", "total: int = 2"), "the default of the field total was 1 and is now 2"),
    ],
)
def test_edit_that_needs_a_switch_is_refused(edited, problem):
    with pytest.raises(SchemaDiffers, match=problem):
        started(edited, adopted(FIRST))


def test_result_may_change_with_the_version():
    started(FIRST.replace("-> int", "-> float") + "\n    version = 2", adopted(FIRST))


def test_foresight_of_a_schema_that_leaves_the_log_is_undone():
    machine = started(FIELD.replace("total: int = 1", "total: int = 2"))
    hooks = machine.__quorate__
    hooks.schema.expects_switch = True
    hooks.foresee([decide(started(FIRST))])
    assert (machine.total, hooks.schema.view is hooks.schema.own) == (1, False)

    hooks.foresee([])
    assert (machine.total, hooks.schema.view is hooks.schema.own) == (2, True)


def test_malformed_wish_decides_nothing_and_malformed_entry_is_rejected():
    schema = adopted(FIRST).__quorate__.schema

    assert schema.decide([pack([schema.generation])], is_complete=True, may_wait=False) is None
    with pytest.raises(ValueError, match="malformed"):
        schema.changed(pack(["adopt", schema.generation]), 1)
