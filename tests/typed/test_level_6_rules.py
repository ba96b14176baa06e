"""Before the first switch, a class may lack an addition only until an entry uses it."""

from types import SimpleNamespace

import pytest

from quorate import NeedsVersion, SchemaDiffers
from quorate.typed.packing import pack, pack_state
from quorate.typed.safety import level_6
from quorate.typed.safety.in_force import AMEND, unpacked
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
OTHER_DEFAULT = FIRST.replace("total: int = 1", "total: int = 2")
RAISED_OLDEST = "\n    version, oldest = 2, 2"
ALARMS = """
    version = 2

    @command
    def remind(self, is_typed: bool) -> None: self.alarm(10, self.ring, Card(1) if is_typed else None)

    @command
    def forget(self) -> bool: return self.cancel_alarm(self.ring, Card(1))

    def ring(self, card: Card | None) -> None: pass
"""


def started(source, after=None, accepts_any=False, expects_switch=False):
    names = {"__name__": "shop"}
    exec(IMPORTS + source, names)
    machine = names["Shop"]()
    machine.__quorate__.schema.accepts_any = accepts_any
    machine.__quorate__.schema.expects_switch = expects_switch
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
        (FIRST.replace("total: int = 1", ""), "to remove it, first deploy a release with a higher version"),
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


def run(machine, name, *args):
    command = request(machine, name, *args)
    return machine.decode_answer(command, machine.apply(command))


def pay(names, body):
    """Return a call of `pay` that a client may have written by hand."""
    return request(started(FIRST), "pay", 1).partition(b"(")[0] + b"(%b)%b" % (names, body)


def test_call_with_the_default_of_an_unused_argument_is_rewritten_only_by_a_class_without_it():
    new = adopted(FIRST, ARGUMENT)
    command = pay(b"cents,rush", pack([1, False]))

    assert new.__quorate__.schema.admit("pay", command) is command
    assert started(FIRST, new).__quorate__.schema.admit("pay", command) == pay(b"cents", pack([1]))


@pytest.mark.parametrize(("names", "values"), [(b"cents,rush", [1]), (b"cents,cents,rush", [1, 2, False])])
def test_malformed_call_is_not_repaired_by_a_class_that_lacks_one_of_its_arguments(names, values):
    schema = started(FIRST, adopted(FIRST, ARGUMENT)).__quorate__.schema
    command = pay(names, pack(values))

    assert schema.admit("pay", command) == command


def test_missing_argument_is_no_part_of_a_result():
    schema = started(FIRST, adopted(FIRST, ARGUMENT)).__quorate__.schema

    assert (schema.lacks_result_of("pay"), schema.lacked_by("pay")) == (False, "")


def test_class_that_gives_up_an_argument_replays_a_call_with_its_default():
    new = started(FIRST + RAISED_OLDEST, adopted(ARGUMENT + "\n    version = 2"))

    assert new.apply(pay(b"cents,rush", pack([1, False]))) == pack(1)


def test_class_that_gives_up_a_command_does_not_admit_a_call_of_it():
    old = adopted(FIELD + "\n    version = 2")
    schema = started(FIRST + "\n    extra: int" + RAISED_OLDEST, old).__quorate__.schema

    with pytest.raises(SchemaDiffers, match="the command put is missing.*start the previous release"):
        schema.admit("put", request(old, "put"))


def test_first_use_of_an_addition_outdates_wishes_and_ends_the_watch():
    machine = adopted(FIRST, ARGUMENT)
    schema = machine.__quorate__.schema
    generation = schema.generation
    run(machine, "pay", 1)
    assert (schema.generation, schema.watched) == (generation, {"pay"})

    run(machine, "pay", 1, True)

    assert (schema.generation, schema.watched) == (generation + 1, set())


def test_part_of_the_first_schema_never_counts_as_unused():
    with pytest.raises(SchemaDiffers, match="the field total is missing"):
        started(FIRST.replace("total: int = 1", ""), adopted(FIRST, FIELD))


def test_command_that_an_amendment_removes_is_too_early_instead_of_unknown():
    new = adopted(FIRST, FIELD)
    new.__quorate__.change_schema(decide(new, started(FIRST, new)))

    assert isinstance(run(new, "put"), NeedsVersion)


def announced(source, machine):
    """Return the schema of a replica after an entry that announces its class, and amends nothing else."""
    hooks = started(source, machine).__quorate__
    generation, digest, *_ = unpacked(hooks.schema.wish())
    hooks.change_schema(pack_state([AMEND, generation, [], [], hooks.schema.max_version, [], [digest]]))
    return hooks.schema


@pytest.mark.parametrize(
    ("source", "is_due"),
    [
        (FIRST + "\n    version = 2", True),
        (FIELD.replace("return cents", "return self.extra") + "\n    version = 2", True),
        (FIELD + "\n    version = 2\n    later: int", False),
    ],
    ids=["lacks a part", "uses a part in more methods", "only adds"],
)
def test_announced_class_is_not_known_while_it_needs_another_amendment(source, is_due):
    schema = announced(source, adopted(FIRST, FIELD + "\n    version = 2"))

    assert schema.is_known is not is_due
    assert (schema.decide([], is_complete=False, may_wait=False) is not None) is is_due


def test_announced_class_with_a_lower_version_lowers_the_schemas():
    schema = announced(FIRST, adopted(FIRST, FIRST + "\n    version = 2"))

    entry, _ = schema.decide([], is_complete=False, may_wait=False)

    assert (schema.max_version, schema.changed(entry, 1).max_version) == (2, 1)


def test_first_schema_removes_nothing():
    assert not adopted(FIRST).__quorate__.schema.has_removed_from(started(FIELD).__quorate__.schema)


def test_other_default_of_an_unused_argument_replaces_it_even_if_a_switch_is_expected():
    edited = started(ARGUMENT.replace("False", "True"), adopted(FIRST, ARGUMENT), expects_switch=True)

    assert edited.__quorate__.schema.is_lacking


def test_later_release_carries_the_data_that_it_drops_up_to_the_switch():
    old = adopted(FIELD)
    run(old, "put")

    later = started(FIRST.replace("(Machine)", "(Machine, drops=['extra', 'put'])"), old, expects_switch=True)

    schema = later.__quorate__.schema
    assert (schema.losses(), schema.undeclared_rename(), schema.warnings()) == ([], "", [])
    assert started(FIELD, later).extra == 1


@pytest.mark.parametrize(
    ("edited", "is_adapted"),
    [
        (FIRST, True),
        (FIELD.replace("total: int", "total: int | None"), True),
        (FIELD + "\n    later: int", False),
        (FIELD.replace("total: int = 1", ""), False),
    ],
    ids=["lacks a field", "widens a field", "adds a field", "does not fit"],
)
def test_later_release_adapts_to_the_stored_fields_only_if_it_must_and_can(edited, is_adapted):
    later = started(edited, adopted(FIRST, FIELD), accepts_any=True, expects_switch=True)

    assert (later.__quorate__.schema.state_fit is not None) is is_adapted


@pytest.mark.parametrize(("expects_switch", "total"), [(True, 1), (False, 2)])
def test_unused_state_takes_the_defaults_of_the_first_schema_only_if_a_switch_is_expected(expects_switch, total):
    machine = started(OTHER_DEFAULT + RAISED_OLDEST, expects_switch=expects_switch)

    machine.__quorate__.change_schema(decide(started(FIRST)))

    assert machine.total == total


@pytest.mark.parametrize(
    ("make", "source"), [(adopted, FIELD), (started, FIELD.replace("total: int = 1", ""))], ids=["in force", "unfit"]
)
def test_earlier_schema_is_not_assumed_if_one_is_in_force_or_the_class_does_not_fit(make, source):
    schema = make(source).__quorate__.schema

    assert schema.assume(adopted(FIRST).__quorate__.schema.schema.plain()) is None
    assert "put" in schema.view.calls


def test_foresight_outlasts_a_snapshot_without_a_schema():
    machine = started(FIELD)
    machine.__quorate__.foresee([decide(started(FIRST))])

    machine.restore(started(FIRST).snapshot())

    assert "put" not in machine.__quorate__.schema.view.calls


def test_adoption_resets_a_field_that_was_written_early():
    machine = started(FIELD.replace("return cents", "self.extra = cents; return cents"), adopted(FIRST))
    run(machine, "pay", 7)
    assert machine.extra == 7

    machine.__quorate__.change_schema(decide(machine))

    assert machine.extra == 0


def test_adoption_logs_that_it_could_not_reset_a_state_that_cannot_be_saved(monkeypatch):
    errors = []
    monkeypatch.setattr(level_6, "logger", SimpleNamespace(error=lambda text, *args: errors.append(text.format(*args))))
    machine = started(NESTED, adopted(FIRST))
    machine.total = "no number"

    machine.__quorate__.change_schema(decide(machine))

    assert ["replicas may diverge" in each and "total" in each for each in errors] == [True]
    assert machine.__quorate__.schema.is_settled


def test_alarm_from_before_the_first_schema_can_be_cancelled_after_it():
    machine = started(NESTED.replace("pin: int", "pin: Annotated[int, Since(2)]") + ALARMS)
    run(machine, "remind", True)

    machine.__quorate__.change_schema(decide(machine))

    assert run(machine, "forget")


@pytest.mark.parametrize(("edited", "is_typed"), [(FIRST, True), (NESTED, False)])
def test_schema_entry_makes_no_pass_over_alarms_that_it_cannot_affect(edited, is_typed):
    machine = started(edited + ALARMS, adopted(FIRST + ALARMS))
    run(machine, "remind", is_typed)
    alarms = machine._inside.alarms
    others = [started(FIELD + ALARMS, machine)] if is_typed else []

    machine.__quorate__.change_schema(decide(machine, *others))

    assert machine._inside.alarms is alarms
