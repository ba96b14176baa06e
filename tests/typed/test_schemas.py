"""Edits to the types that `tests/deploys` does not generate."""

from types import SimpleNamespace

import pytest

from quorate import ReadFailed, SchemaDiffers
from quorate.actors.machine import with_sessions
from quorate.raft.machines.session_table import SessionLimits
from quorate.raft.node import Node
from quorate.typed.description import DESCRIBE_STATE
from quorate.typed.guards import Guards
from quorate.typed.json_snapshots import snapshot_as_json
from quorate.typed.packing import pack, unpack
from tests.typed.releases import release, request

pytestmark = pytest.mark.contract("T4")

ALARMS = """
Item = int

@dataclass
class Debt:
    cents: int = 0

class Bank(Machine):
    paid: int

    @command
    def owe(self, cents: int) -> None:
        self.alarm(10, self.collect, Debt(cents))
        self.alarm(10, self.pay, cents)

    def collect(self, debt: Debt) -> None:
        self.paid += debt.cents

    @command
    def pay(self, amount: int) -> None:
        self.paid += amount
"""
COMPUTED = [
    "at: datetime = datetime.now()",
    "at: float = time.time()",
    "at: date = field(default_factory=date.today)",
    "at: int = field(default_factory=lambda: int(time.time()))",
    "id: UUID = uuid4()",
    "by: str = field(default_factory=lambda: os.environ['SET_ONLY_FOR_CALLERS'])",
]


def record(*lines):
    return "\n    ".join(["@dataclass\nclass Item:", "size: int", *lines])


@pytest.mark.parametrize("line", COMPUTED)
def test_unchanged_class_with_a_computed_default_fits_exactly(line):
    first, _ = release(record(line))

    assert release(record(line), first)[0].__quorate__.schema.is_settled


@pytest.mark.parametrize("line", COMPUTED)
def test_new_field_with_a_computed_default_is_refused(line):
    with pytest.raises(SchemaDiffers, match="must be the same on every member"):
        release(record(line), release(record())[0])


@pytest.mark.parametrize(
    ("before", "after", "value"),
    [
        ("Item = Flag('Item', {'R': 1, 'W': 2})", "Item = Flag('Item', {'R': 1, 'W': 2, 'ALL': 3})", "Item.R"),
        ("Item = Enum('Item', {'OLD': 1})", "Item = Enum('Item', {'OLD': 1, 'ALIAS': 1})", "Item.OLD"),
        ("Item = date | int", "Item = date | int | float", "1"),
        ("Item = str | list[str]", "Item = str | list[str] | list[int]", "[]"),
    ],
)
def test_pending_alternative_changes_no_answer(before, after, value):
    old, names = release(before)
    new, _ = release(after, old)
    call = request(old, "add", eval(value, names))

    assert new.apply(call) == old.apply(call)
    assert new.__quorate__.by_field() == old.__quorate__.by_field()


@pytest.mark.parametrize(
    ("annotation", "value"),
    [
        ("Tag", "new"),
        ("list[Tag]", "[new]"),
        ("set[Tag]", "{new}"),
        ("tuple[Tag, int]", "(new, 1)"),
        ("dict[Tag, int]", "{new: 1}"),
        ("dict[int, Tag]", "{1: new}"),
        ("list[Tag | None]", "[new]"),
    ],
)
@pytest.mark.parametrize(
    ("before", "after"),
    [
        ("Enum('Tag', 'OLD')", "Enum('Tag', 'OLD NEW'); new = Tag.NEW"),
        ("Flag('Tag', 'OLD', boundary=STRICT)", "Flag('Tag', 'OLD NEW', boundary=STRICT); new = Tag.NEW"),
        ("Literal['old']", "Literal['old', 'new']; new = 'new'"),
        ("date | int", "date | int | str; new = 'new'"),
    ],
)
def test_pending_alternative_is_rejected_inside_any_container(before, after, annotation, value):
    old, _ = release(f"Tag = {before}\nItem = {annotation}")
    new, names = release(f"Tag = {after}\nItem = {annotation}", old)
    call = request(new, "add", eval(value, names))

    assert new.apply(call) == old.apply(call)
    assert new.items == old.items == []


@pytest.mark.parametrize("boundary", ["CONFORM", "EJECT", "KEEP", "STRICT"])
def test_pending_flag_is_an_unknown_bit_to_every_member(boundary):
    old, _ = release(f"Item = IntFlag('Item', 'OLD', boundary={boundary})")
    new, names = release(f"Item = IntFlag('Item', 'OLD NEW', boundary={boundary})", old)
    call = request(new, "add", names["Item"](3))

    assert new.apply(call) == old.apply(call)
    assert new.items == old.items


@pytest.mark.parametrize("order", [1, -1])
@pytest.mark.parametrize("value", ["1", "uuid4().int"])
def test_default_in_force_decides_whether_a_request_may_omit_a_field(value, order):
    before, after = ["count: int = 1", f"count: int = field(default_factory=lambda: {value})"][::order]
    old, _ = release(record(before))
    new, _ = release(record(after), old)
    call = b"01 add(item)" + pack([{"size": 3}])

    assert old.apply(call) == new.apply(call)


def test_alarm_of_a_renamed_command_has_its_json_form():
    machine, _ = release(ALARMS.replace("def collect", "@command(was='dun')\n    def collect"), name="Bank")
    machine.apply(request(machine, "owe", 5))

    shown = snapshot_as_json(b"".join(machine.snapshot()), unpack(machine.read(DESCRIBE_STATE)))

    assert shown["alarms"][0] == {"due_ms": 10, "method": "dun", "arguments": [{"cents": 5}]}


def test_enum_member_cannot_be_renamed_through_an_alias():
    with pytest.raises(SchemaDiffers, match="an alias of NEW"):
        release("Item = Enum('Item', {'NEW': 1, 'OLD': 1})", release("Item = Enum('Item', {'OLD': 1})")[0])


def test_renamed_field_of_a_pending_alarm_is_refused():
    old, _ = release(ALARMS, name="Bank")
    old.apply(request(old, "owe", 5))

    with pytest.raises(SchemaDiffers, match="Debt.cents is missing"):
        release(ALARMS.replace("cents: int = 0", "amount: int = 0"), old, "Bank")


def test_previous_release_restores_an_alarm_that_holds_a_removed_field():
    first = ALARMS.replace("cents: int = 0", "cents: int = 0\n    tag: int = 0").replace(
        "Debt(cents)", "Debt(cents, 7)"
    )
    first, second = (
        each.replace("paid: int", "version = 2\n    debts: list[Debt]\n    paid: int") for each in (first, ALARMS)
    )
    old, _ = release(first, name="Bank")
    old.apply(request(old, "owe", 5))
    new, _ = release(second.replace("version = 2", "version = oldest = 2"), old, "Bank")
    new.__quorate__.change_schema(new.__quorate__.schema.decide([], is_complete=True, may_wait=False)[0])

    previous, _ = release(first, new, "Bank")

    previous.pass_time(10)
    assert previous.paid == 10


def test_class_gives_no_backup_until_its_removal_has_taken_effect():
    old, _ = release("class Item(Enum): A = 1\nclass Bank(Machine): version = 2; notes: list[str]", name="Bank")
    new, _ = release("class Item(Enum): A = 1\nclass Bank(Machine): version = oldest = 2", old, "Bank")
    sessions = with_sessions(new, SessionLimits())
    member = Guards(Node("n1", None), sessions, sessions, notes=None)
    member.rollout = SimpleNamespace(is_last_resort=False)

    with pytest.raises(ReadFailed, match="lacks a part"):
        member.snapshot()
    new.__quorate__.change_schema(new.__quorate__.schema.decide([], is_complete=True, may_wait=False)[0])
    assert b"".join(member.snapshot())


@pytest.mark.contract("M16")
def test_snapshots_of_equal_states_are_equal_while_a_rollout_delays_the_first_schema():
    def without_schema(types):
        return type(release(types)[0])()

    replayed, restored = without_schema("Item = int"), without_schema("Item = int")
    other = without_schema("Item = str")
    replayed.apply(request(replayed, "add", 1))
    restored.restore(replayed.snapshot())
    amendment, _ = replayed.__quorate__.schema.decide([other.__quorate__.schema.wish()], True, may_wait=False)

    for machine in (replayed, restored):
        machine.__quorate__.change_schema(amendment)

    assert replayed.__quorate__.schema.generation == 1
    assert list(replayed.snapshot()) == list(restored.snapshot())


def test_alarm_follows_a_declared_rename():
    old, _ = release(ALARMS, name="Bank")
    old.apply(request(old, "owe", 5))
    renamed = ALARMS.replace("self.pay,", "self.credit,").replace("\n    def pay", "(was='pay')\n    def credit")
    new, _ = release(renamed, old, "Bank")
    for machine in (old, new):
        machine.apply(request(old, "owe", 7))

    assert new.__quorate__.by_field() == old.__quorate__.by_field()
    new.pass_time(20)
    assert new.paid == 24


@pytest.mark.contract("T5")
def test_fingerprint_covers_a_class_that_only_annotations_name():
    prints = [release(record(f"def net(self): return {n}"))[0].__quorate__.release.own_code for n in (1, 1, 2)]

    assert prints[0] == prints[1] != prints[2]
