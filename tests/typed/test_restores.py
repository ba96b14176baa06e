"""A restored replica is indistinguishable from one that applied the whole log, or the snapshot names the field."""

from collections import defaultdict
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta, timezone, tzinfo
from functools import cached_property
from typing import Annotated, Any, Dict, List, Literal, NotRequired, Optional, TypedDict, Union  # noqa: UP035
from uuid import UUID, uuid4
from zoneinfo import ZoneInfo

import pydantic
import pytest

from quorate import InvalidMachine, Machine, Refused, Since, UnknownCommand, WrongState, command
from quorate.typed import capture, references
from quorate.typed.hooks import first_difference
from quorate.typed.packing import pack
from quorate.typed.type_names import canonical
from tests.typed import generated
from tests.typed.calls import copy, do, request, saved
from tests.typed.schedulers import Job

pytestmark = pytest.mark.contract("T1")

BERLIN = ZoneInfo("Europe/Berlin")


def holder(settings=(), **annotations):
    return type("Holder", (Machine,), {"__module__": __name__, "__annotations__": annotations, **dict(settings)})


def compared(machine):
    layout, content = machine.__quorate__.comparable()
    return layout, b"".join(content)


def disagreements(seeds):
    for seed in seeds:
        (steady, restored), answers = generated.run(seed)
        assert steady.__quorate__.failures == 0, steady.__quorate__.last_failure
        fields = {name: getattr(steady, name) for name in steady._typed.fields}
        if answers[0] != answers[1] or saved(steady) != saved(restored) or first_difference(fields, vars(restored)):
            yield seed


@pytest.mark.parametrize("seed", range(0, 400, 50))
def test_generated_machines_survive_a_restore_at_a_random_point(seed):
    assert list(disagreements(range(seed, seed + 50))) == []


def test_restore_test_detects_lost_object_sharing_in_generated_machines(monkeypatch):
    monkeypatch.setattr(capture, "Rows", lambda shared: references.Rows(()))
    assert len(list(disagreements(range(10)))) >= 5


def test_object_sharing_is_preserved_across_different_annotations():
    machine = holder(a=list[int], b=Any, c=dict[str, list[str] | list[int]], settings={"b": None})()
    machine.a = machine.b = machine.c["key"] = [1]

    restored = copy(machine)

    assert restored.a == [1]
    assert restored.a is restored.b is restored.c["key"]


@dataclass(eq=False)
class Node:
    next: "Node | None" = None


def test_object_sharing_is_preserved_in_dict_keys_and_shared_tuples():
    @dataclass(eq=False)
    class Seat:
        row: int

    machine = holder(a=list[tuple[list[int]]], b=list[tuple[list[int]]], sold=dict[Seat, int], seats=list[Seat])()
    machine.a.append(([1],))
    machine.b += machine.a
    machine.sold[Seat(1)] = 1
    machine.seats += machine.sold

    restored = copy(machine)

    assert restored.a[0][0] is restored.b[0][0]
    assert restored.seats[0] in restored.sold


def test_long_reference_cycle_needs_no_recursion():
    machine = holder(head=Node)()
    last = machine.head
    for _ in range(5000):
        machine.head = Node(machine.head)
    last.next = machine.head

    node = head = copy(machine).head
    for _ in range(5000):
        node = node.next
        assert node is not head
    assert node.next is head


def test_a_stored_constant_does_not_make_correct_replicas_look_diverged():
    constant = Job("default")
    steady = holder(jobs=list[Job])()
    steady.jobs.append(constant)
    restored = copy(steady)
    for machine in (steady, restored):
        machine.jobs.append(constant)

    assert compared(steady) == compared(restored)


class Seasonal(tzinfo):
    def utcoffset(self, moment):
        return moment and timedelta(hours=moment.month % 2)


@dataclass
class Cached:
    a: int = 0
    b: int = 0

    @cached_property
    def total(self):
        return self.a + self.b


def cached():
    value = Cached()
    assert value.total == 0
    return value


def cyclic():
    value = []
    value.append(value)
    return value


@pytest.mark.parametrize(
    ("annotation", "make", "problem"),
    [
        (datetime, lambda: datetime(2026, 1, 1, tzinfo=Seasonal()), "time zone of type Seasonal"),
        (defaultdict[str, int], lambda: defaultdict(lambda: 7), "empty value of its items' type"),
        (Cached, cached, "attribute total, which is not a field"),
        (Any, cyclic, "must not contain itself"),
    ],
)
def test_unrestorable_state_is_named_in_the_error(annotation, make, problem):
    machine = holder(items=list[annotation])()
    machine.items.append(make())

    with pytest.raises(WrongState, match=f"Holder: items.*{problem}"):
        saved(machine)


class Calendar(Machine):
    @command
    def tomorrow(self, moment: datetime) -> datetime:
        return moment + timedelta(days=1)


def test_arguments_and_results_keep_their_time_zone():
    result = do(Calendar(), "tomorrow", datetime(2026, 3, 28, 9, tzinfo=BERLIN))

    assert (result.tzinfo, result.astimezone(UTC).hour) == (BERLIN, 7)


@pytest.mark.parametrize("key", ["Mars/Base", "../../etc/passwd", "Europe", "localtime", "zone.tab"])
def test_unknown_time_zone_is_rejected(key):
    answer = Calendar().apply(b"01 tomorrow(moment)" + pack([["2026-01-01T00:00:00", 0, key]]))

    with pytest.raises(Refused, match="moment has a time zone that is unknown here"):
        Calendar._typed.calls["tomorrow"].answer(answer)


# Spellings and versions


@pytest.mark.parametrize(
    "text",
    [
        "dict[str, Optional[Literal['a|', 'b]']]]",
        "Dict[str, Union[Literal['b]', 'a|'], None]]",
        "dict[str, None | Annotated[Literal['a|', 'b]'], Field(gt=1, tags=[1, 2])]]",
    ],
)
def test_equivalent_annotations_have_one_canonical_name(text):
    assert canonical(text) == "dict[str, Literal['a|', 'b]'] | None]"


def test_equivalent_annotation_changes_neither_snapshots_nor_accepted_values():
    def version(annotation):
        def put(self, value):
            self.values.append(value)

        put.__annotations__ = {"value": annotation, "return": None}
        return holder({"put": command(put)}, values=list[annotation])()

    old = version(Union[str, Dict[str, List[Optional[int]]]])  # noqa: UP006, UP007, UP045
    new = version(dict[str, list[int | None]] | str)
    for sender in (old, new):
        for machine in (old, new):
            machine.apply(request(sender, "put", {"a": [None]}))

    assert len(new.values) == 2
    assert saved(old) == saved(new)
    old.__quorate__.use_level(4)
    assert copy(old, type(new)).values == new.values


def test_field_order_does_not_affect_snapshots():
    @dataclass
    class Reordered:
        owner: str | None
        id: str

    one, other = holder(job=Job | None, count=int)(), holder(count=int, job=Reordered | None)()
    one.job, other.job = Job("a", "ann"), Reordered("ann", "a")

    assert (saved(one), compared(one)) == (saved(other), compared(other))


@pytest.mark.parametrize("level", [4, 5])
def test_field_removal_depends_on_the_oldest_supported_version(level):
    @dataclass
    class Shorter:
        id: str

    old = holder({"version": 2}, users=set[str], jobs=list[Job])()
    old.__quorate__.use_level(level)
    old.users, old.jobs = {"ann"}, [Job("a", "bob")]

    with pytest.raises(ValueError, match="has data in the field users, which the class lacks"):
        copy(old, holder({"version": 3}, accounts=Annotated[set[str], Since(3)], jobs=list[Job]))
    with pytest.raises(ValueError, match=r"jobs\[…\] has data in the field owner"):
        copy(old, holder({"version": 3}, users=set[str], jobs=list[Shorter]))
    new = copy(old, holder({"version": 3, "oldest": 2}, jobs=list[Shorter]))
    assert new.jobs == [Shorter("a")]
    assert compared(new)[0] != compared(old)[0], "or the upgrade would stop members"


def test_field_rename_is_rejected_regardless_of_the_oldest_supported_version():
    old = holder({"version": 2}, users=set[str])()
    old.users.add("ann")

    with pytest.raises(ValueError, match="and no field accounts; keep the old name"):
        copy(old, holder({"version": 3, "oldest": 2}, accounts=set[str]))


def test_since_marker_is_allowed_in_an_optional_but_not_nested_deeper():
    assert holder({"version": 2}, zone=Annotated[str, Since(2)] | None)._typed.fields["zone"].since == 2
    with pytest.raises(InvalidMachine, match="Holder.zones: Since in .* marks only a part of a value"):
        holder({"version": 2}, zones=list[Annotated[str, Since(2)]])


# Models and typed dicts


class Account(pydantic.BaseModel):
    id: UUID = pydantic.Field(default_factory=uuid4)
    name: str = pydantic.Field(min_length=1)
    opened: datetime | None = None
    parent: "Account | None" = None


class Bank(Machine):
    accounts: list[Account]

    @command
    def open(self, account: Account) -> Account:
        account.parent = self.accounts[0] if self.accounts else None
        self.accounts.append(account)
        return account


def test_models_keep_their_values_object_sharing_and_fields_set():
    bank, first = Bank(), Account(name="ann", opened="2026-01-01T00:00:00+01:00")
    assert do(bank, "open", first).model_dump() == first.model_dump()
    do(bank, "open", Account(name="bob"))

    restored = copy(bank).accounts

    assert restored == bank.accounts
    assert restored[1].parent is restored[0]
    assert restored[1].model_fields_set == {"name", "parent"}


def test_request_cannot_trigger_a_default_factory_on_each_member():
    with pytest.raises(UnknownCommand):
        Bank._typed.calls["open"].answer(Bank().apply(b"01 open(account)" + pack([{"name": "ann"}])))


class Row(TypedDict):
    id: int
    note: "NotRequired[str]"


def test_typed_dicts_keep_absent_keys_absent():
    machine = holder(rows=list[Row])()
    machine.rows += [{"note": "a", "id": 1}, {"id": 2}]
    assert [list(row) for row in copy(machine).rows] == [["note", "id"], ["id"]]

    machine.rows.append({"note": "b"})
    with pytest.raises(WrongState, match="must be Row with a value for id"):
        saved(machine)


@dataclass(eq=False)
class Friend:
    friends: "set[Friend]" = field(default_factory=set)


def test_set_of_mutable_recursive_objects_is_rejected():
    with pytest.raises(InvalidMachine, match="cannot hash Friend, which is mutable and recursive"):
        holder(people=list[Friend])


class Sum(TypedDict):
    terms: "list[Sum | Product]"
    operator: Literal["+"]


class Product(TypedDict):
    terms: "list[Sum | Product]"
    operator: Literal["*"]


def test_a_deep_recursive_union_does_not_take_exponential_time():
    machine = holder(terms=list[Sum | Product])()
    for _ in range(40):
        machine.terms = [{"terms": machine.terms, "operator": "+"}]

    assert copy(machine).terms == machine.terms


def test_microsecond_utc_offset_round_trips():
    machine = holder(moments=list[datetime])()
    machine.moments.append(datetime(2026, 1, 1, tzinfo=timezone(timedelta(microseconds=1))))

    assert copy(machine).moments == machine.moments


def test_since_marker_inside_a_union_is_enforced_only_from_level_5():
    class Zones(Machine):
        version = 2

        @command
        def put(self, zone: Annotated[str, Since(2)] | None = None) -> None: ...

    machine, old = Zones(), b"1 put(zone)" + pack([None])
    machine.use_version(1)
    machine.__quorate__.use_level(4)
    assert machine.apply(old) == pack(None)
    machine.__quorate__.use_level(5)
    assert machine.apply(old) != pack(None)
