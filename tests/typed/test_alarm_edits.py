"""A pending alarm keeps its values and its identity when the class of its argument is edited."""

import pytest

from quorate import CommandFailed, SchemaDiffers, WrongState

pytestmark = pytest.mark.contract("T4")

SOURCE = """
from dataclasses import dataclass
from enum import StrEnum
from typing import Annotated
from pydantic import BaseModel
from quorate import Machine, Since, Was, command

{heading}
    {fields}

class Bank(Machine):
    version, oldest = 2, {oldest}
    paid: list[int]
    {more}

    @command
    def owe(self, tag: int = 7) -> None:
        self.alarm(10 + tag, self.collect, {debt})

    @command
    def forgive(self, tag: int = 7) -> bool:
        return self.cancel_alarm(self.collect, {debt})

    def collect(self, debt: Debt) -> None:
        self.paid.append(debt.cents)
"""
FIRST = {"fields": "cents: int = 5; tag: int = 0", "debt": "Debt(cents=5, tag=tag)", "oldest": 1, "more": ""}
FORMS = {
    "only in alarms": {"heading": "@dataclass\nclass Debt:"},
    "also in a field": {"heading": "@dataclass\nclass Debt:", "more": "debts: list[Debt]"},
    "model": {"heading": "class Debt(BaseModel):"},
}
EDITS = {
    "reordered": {"fields": "tag: int = 0; cents: int = 5"},
    "renamed": {"fields": "cents: int = 5; a: Annotated[int, Was('tag')] = 0", "debt": "Debt(cents=5, a=tag)"},
    "added": {"fields": "cents: int = 5; tag: int = 0; fee: int = 1", "debt": "Debt(cents=5, tag=tag, fee=1)"},
    "removed": {"fields": "cents: int = 5", "debt": "Debt(cents=5)", "oldest": 2},
    "other default": {"fields": "cents: int = 6; tag: int = 7", "oldest": 2},
}


def release(form, edit=None, after=None, source=SOURCE):
    names = {"__name__": "bank"}
    exec(source.format(**FIRST | FORMS[form] | (edit or {})), names)
    machine = names["Bank"]()
    if after is None:
        agree(machine)
    else:
        machine.restore(after.snapshot())
    return machine


def agree(*machines):
    """Apply the schema entry that these members call for, if any."""
    leader, *others = (each.__quorate__.schema for each in machines)
    if entry := leader.decide([each.wish() for each in others], is_complete=True, may_wait=False):
        for each in machines:
            each.__quorate__.change_schema(entry[0])


def call(machine, name, *args):
    declared = machine._typed.calls[name]
    return declared.answer(machine.apply(declared.encode(args, {})))


@pytest.mark.parametrize("stage", ["started", "mixed", "complete"])
@pytest.mark.parametrize("edit", EDITS)
@pytest.mark.parametrize("form", FORMS)
def test_pending_alarm_fires_and_matches_throughout_a_rolling_deploy(form, edit, stage):
    for then, result, paid in [(None, None, [5]), ("owe", None, [5]), ("forgive", True, [])]:
        one = release(form)
        call(one, "owe")
        other = release(form, EDITS[edit], one)
        if stage != "started":
            agree(one, other)
        if stage == "complete":
            one = release(form, EDITS[edit], one)
            agree(one, other)

        if stage != "started" or one.__quorate__.layout == other.__quorate__.layout:
            assert one.__quorate__.by_field() == other.__quorate__.by_field()
        for machine in (one, other):
            assert (then and call(machine, then)) == result
            machine.pass_time(100)
            assert machine.paid == paid


@pytest.mark.contract("M16")
def test_match_that_depends_on_a_field_during_its_removal_shows_in_the_digests():
    old = release("only in alarms")
    call(old, "owe", 1)
    new = release("only in alarms", EDITS["removed"], old)

    assert call(old, "forgive", 2) != call(new, "forgive", 2)
    agree(old, new)

    assert old.__quorate__.layout == new.__quorate__.layout
    assert old.__quorate__.by_field() != new.__quorate__.by_field()


@pytest.mark.parametrize("fired", range(4))
def test_alarms_that_differed_in_a_removed_field_all_fire_until_cancelled(fired):
    old = release("only in alarms")
    for tag in (2, 1, 3):
        call(old, "owe", tag)
    new = release("only in alarms", EDITS["removed"], old)
    agree(old, new)

    for machine in (old, new, release("only in alarms", after=new)):
        machine.pass_time(10 + fired)
        assert call(machine, "forgive") == (fired < 3)
        machine.pass_time(100)
        assert machine.paid == [5] * fired


@pytest.mark.parametrize("form", FORMS)
def test_undeclared_default_is_refused(form):
    with pytest.raises(SchemaDiffers, match=r"the default of Debt\.cents was 5 and is now 6"):
        release(form, {"fields": "cents: int = 6; tag: int = 0"}, release(form))


@pytest.mark.parametrize("form", FORMS)
def test_new_field_can_be_rolled_back_until_an_alarm_has_used_it(form):
    old = release(form)
    call(old, "owe")
    new = release(form, EDITS["added"], old)
    agree(new)

    old = release(form, after=new)
    agree(old)
    assert call(old, "forgive")
    call(new, "owe")
    with pytest.raises(SchemaDiffers, match=r"Debt\.fee is missing"):
        release(form, after=new)


def test_method_without_pending_alarms_can_be_renamed_and_its_types_stay_guarded():
    renamed = SOURCE.replace("collect", "charge")
    new = release("model", after=release("model"), source=renamed)
    agree(new)

    with pytest.raises(SchemaDiffers, match="the default of"):
        release("model", {"fields": "cents: int = 6; tag: int = 0"}, new, renamed)


def test_class_that_only_a_helper_takes_is_not_in_the_schema():
    source = SOURCE.replace("self.collect, {debt}", "self.owe, self.collect({debt})")
    old = release("model", source=source)

    assert release("model", {"fields": "other: str"}, old, source).__quorate__.schema.is_settled


def test_alarm_cannot_hold_a_class_that_the_schema_lacks():
    machine = release("model", source=SOURCE.replace("self.collect", "getattr(self, 'collect')"))

    with pytest.raises(CommandFailed):
        call(machine, "owe")
    assert "the schema lacks a class" in machine.__quorate__.last_failure


def test_model_keeps_the_fields_that_were_set():
    source = SOURCE.replace("debt.cents", "debt.model_dump(exclude_unset=True)").replace("[int]", "[dict[str, int]]")
    machine = release("model", {"debt": "Debt(tag=0)"}, source=source)
    call(machine, "owe")

    machine.pass_time(100)
    assert machine.paid == [{"tag": 0}]


@pytest.mark.contract("T1")
def test_enum_member_in_a_str_field_matches_its_alarm_after_a_restore():
    edit, source = {"more": "stage: str", "debt": "self.stage"}, SOURCE.replace("debt: Debt", "debt: str")
    source = source.replace("self.alarm(", "self.stage = StrEnum('Stage', ['due']).due; self.alarm(")
    machine = release("model", edit, source=source)
    call(machine, "owe")

    for each in (machine, release("model", edit, machine, source)):
        assert call(each, "forgive")


def test_alarm_with_too_few_arguments_fails_its_command_and_not_the_next_start():
    source = SOURCE.replace(", {debt}", "")
    machine = release("model", source=source)

    with pytest.raises(CommandFailed):
        call(machine, "owe")
    assert release("model", after=machine, source=source).due_ms() is None


def test_earlier_alarm_with_too_few_arguments_is_restored_and_holds_the_level_back():
    source = SOURCE.replace(", {debt}", "")
    old = type(release("model", source=source))()
    old.__quorate__.use_level(5)
    call(old, "owe")
    new = release("model", after=old, source=source)

    with pytest.raises(WrongState, match="alarm collect"):
        list(new.__quorate__.trial())
    new.pass_time(100)
    assert list(new.__quorate__.trial())


def test_decorator_may_supply_an_argument_of_an_alarm():
    decorated = "    @(lambda method: wraps(method)(lambda self: method(self, Debt())))\n    def collect"
    source = "from functools import wraps" + SOURCE.replace(", {debt}", "").replace("    def collect", decorated)
    old = release("model", source=source)
    call(old, "owe")
    new = release("model", after=old, source=source)

    new.pass_time(100)
    assert new.paid == [5]


@pytest.mark.parametrize("edit", ["reordered", "added", "removed"])
@pytest.mark.parametrize("is_cancelled", [False, True])
def test_pending_alarm_outlives_the_code_that_sets_it(is_cancelled, edit):
    source = SOURCE.replace("self.alarm(10 + tag, self.collect, {debt})", "pass")
    source = source if is_cancelled else source.replace("self.cancel_alarm(self.collect, {debt})", "False")
    old = release("model")
    call(old, "owe")
    new = release("model", EDITS[edit], old, source)
    agree(old, new)
    assert old.__quorate__.by_field() == new.__quorate__.by_field()
    agree(new)

    for machine in (new, release("model", EDITS[edit], new, source)):
        assert call(machine, "forgive") == is_cancelled
        machine.pass_time(100)
        assert machine.paid == ([] if is_cancelled else [5])


def test_new_field_whose_default_is_not_of_its_type_stops_no_member():
    edit = {"fields": "cents: int = 5; tag: int = 0; note: str = None"}
    old = release("only in alarms")
    call(old, "owe")
    new = release("only in alarms", edit, old)
    agree(new)

    for machine in (new, release("only in alarms", edit, new)):
        machine.pass_time(100)
        assert machine.paid == [5]


@pytest.mark.contract("M16")
def test_dropping_an_outdated_since_mark_changes_no_digest():
    old = release("only in alarms", {"fields": "cents: Annotated[int, Since(2)] = 5; tag: int = 0"})
    call(old, "owe")

    assert release("only in alarms", after=old).__quorate__.by_field() == old.__quorate__.by_field()


def with_parameters(parameters, values, after=None):
    source = SOURCE.replace("debt: Debt", parameters).replace("debt.cents", "1")
    return release("model", {"debt": values}, after, "from datetime import date, datetime, timedelta" + source)


@pytest.mark.parametrize(
    ("before", "values", "after"),
    [
        ("payer: str, payee: str", "'a', 'b'", "payee: str, payer: str"),
        ("payer, cents", "'a', 5", "payer, fee=0, cents=0"),
        ("id: int", "1", "id: str"),
        ("id: int", "1", "debt: Debt"),
        ("span: timedelta", "timedelta(1)", "span: int"),
        ("day: date", "date.min", "day: datetime"),
        ("day: date, span: int", "date.min, 1", "day: date, span: timedelta"),
        ("shares: dict[int, int]", "{1: 2}", "shares: list[int]"),
    ],
)
def test_changed_arguments_are_refused_while_an_alarm_is_pending(before, values, after):
    old = with_parameters(before, values)
    call(old, "owe")

    with pytest.raises(SchemaDiffers, match="collect, whose arguments have changed"):
        with_parameters(after, values, old)
    old.pass_time(100)
    assert with_parameters(after, values, old).paid == [1]


@pytest.mark.parametrize(
    ("before", "values", "after"),
    [
        ("payer: str", "'a'", "debtor: str, fee: int = 0"),
        ("id, fee=0", "1", "id: int, note='', fee=0"),
        ("id: str", "1", "id: str"),
        ("id: 'Unknown'", "1", "id: int"),
        ("id: int", "1", "id: 'Unknown'"),
        ("*ids", "1, 2", "first, *ids"),
        ("day: date, cents: int", "date.min, 1", "day: date | None, cents: float"),
    ],
)
def test_arguments_that_keep_their_meaning_are_accepted(before, values, after):
    old = with_parameters(before, values)
    call(old, "owe")

    assert call(with_parameters(after, values, old), "forgive")


def test_renamed_field_is_refused_although_no_code_sets_its_alarm_any_more():
    source = SOURCE.replace("self.collect, {debt}", "self.owe")
    old = release("model")
    call(old, "owe")

    with pytest.raises(SchemaDiffers, match="collect, whose arguments have changed"):
        release("model", {"fields": "amount: int = 0; tag: int = 0", "oldest": 2}, old, source)
