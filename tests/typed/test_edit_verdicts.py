"""What the comparison of two releases' schemas says about an edit: its problems, warnings and remedies."""

import pytest

from quorate.typed.safety.compatibility import RAISE_OLDEST, Compatibility, kept_warning
from quorate.typed.safety.level_6 import Level6Compatibility
from quorate.typed.safety.schema import FIELDS, difference
from quorate.typed.safety.unions import Unions
from tests.typed.modules import load

__all__ = ["load"]

pytestmark = pytest.mark.contract("T4")

PRELUDE = """
from dataclasses import field
from enum import StrEnum
from uuid import UUID
Stage = StrEnum('Stage', 'ONE')
Maybe = NotRequired[int]
def keys(name, **types): return TypedDict(name, types)
"""
RAISED = "version, oldest = 2, 2"
CARD = "@dataclass\nclass Card:\n    name: str\n    "
STORES_CARDS = "cards: list[Card]"
PAY = "@command\n    def pay(self, {}) -> None: ..."
TAKES_CARD = PAY.format("card: Card")


@pytest.fixture
def extract(load):
    def extract(*lines, types="", drops=()):
        body = "".join(f"\n    {line}" for line in lines)
        shop = load(PRELUDE, types, f"class Shop(Machine, drops={list(drops)}):\n    total: int{body}").Shop
        return shop._typed.extraction

    return extract


def fit(before, after, *, version=1, unused=(), rules=Compatibility):
    return rules(before.schema, after, unused, version)


@pytest.mark.parametrize(
    ("lines", "is_exact"),
    [
        (["limit: int = 5"], True),
        ([], False),
        (["limit: int = 6"], False),
        (["limit: float = 5"], False),
        (["limit: int = 5", "version = 2"], False),
    ],
)
def test_any_edit_of_the_schema_needs_an_entry_to_adopt_it(extract, lines, is_exact):
    assert fit(extract("limit: int = 5"), extract(*lines)).is_exact is is_exact


def test_removal_of_a_command_needs_an_entry_too(extract):
    assert not fit(extract(PAY.format("")), extract(drops=["pay"])).is_exact


def test_new_argument_needs_a_default(extract):
    found = fit(extract(PAY.format("")), extract(PAY.format("cents: int")))

    assert found.problems == [
        "the argument cents of pay is new, so it needs a default for the stored data and the calls that lack it"
    ]


# Removals


@pytest.mark.parametrize(
    ("lines", "before", "after", "start"),
    [
        (
            ["limit: int"],
            "",
            "",
            'the field limit is missing; put it back, declare a new name with Annotated[..., Was("',
        ),
        (
            [PAY.format("")],
            "",
            "",
            'the command pay is missing; put it back, declare a new name with @command(was="pay',
        ),
        ([], "U = Enum('U', 'A B')", "U = Enum('U', 'A')", "U.B is missing; put it back, or to remove it"),
        ([], "U = date | int | str", "U = date | int", "(date | int | str).str is missing; put it back, or to remove"),
    ],
)
def test_missing_part_is_offered_the_rename_that_suits_it(extract, lines, before, after, start):
    kept = ["items: list[U]"] if before else []

    [problem] = fit(extract(*lines, *kept, types=before), extract(*kept, types=after)).problems

    assert problem.startswith(start)


@pytest.mark.parametrize(
    ("heading", "problems"),
    [
        ("@dataclass\nclass Card:", []),
        (
            "class Card(TypedDict):",
            [
                "Card.pin is required, so it cannot be removed; put it back and mark it NotRequired, deploy that, and "
                "remove it in the next release"
            ],
        ),
    ],
)
def test_required_field_of_a_stored_record_may_be_dropped_but_not_a_required_key(extract, heading, problems):
    before = extract(STORES_CARDS, types=f"{heading}\n    name: str\n    pin: int")
    after = extract(STORES_CARDS, types=f"{heading}\n    name: str", drops=["Card.pin"])

    assert fit(before, after).problems == problems


@pytest.mark.parametrize(("line", "is_refused"), [("", True), (RAISED, False)])
def test_alternative_may_be_replaced_by_a_similar_one_only_with_a_raised_oldest(extract, line, is_refused):
    found = fit(extract("it: date | list[int] | None"), extract("it: date | list[str] | None", line))

    assert ["an alternative is stored by name" in each for each in found.problems] == [True] * is_refused


@pytest.mark.parametrize(
    ("line", "drops", "warnings"),
    [(RAISED, [], [kept_warning((FIELDS, "limit"))]), (RAISED, ["limit"], []), ("", [], [])],
)
def test_field_given_up_by_oldest_alone_is_reported_as_kept(extract, line, drops, warnings):
    assert fit(extract("limit: int"), extract(line, drops=drops)).warnings == warnings


def test_removed_arguments_and_enum_members_leave_no_data_to_warn_about(extract):
    before = extract("items: list[U]", PAY.format("cents: int = 1"), types="U = Enum('U', 'A B')")
    found = fit(before, extract("items: list[U]", PAY.format(""), RAISED, types="U = Enum('U', 'A')"))

    assert found.missing == {("U", "B"), ("pay()", "cents")}
    assert found.warnings == found.problems == []


# Defaults


def default_problem(was, now):
    return f"the default of Card.pin was {was} and is now {now}; restore it, or to change it, {RAISE_OLDEST}"


@pytest.mark.parametrize(
    ("use", "version", "oldest", "is_refused"),
    [(STORES_CARDS, 1, 1, True), (STORES_CARDS, 2, 1, False), (TAKES_CARD, 2, 1, True), (TAKES_CARD, 2, 3, False)],
)
def test_default_stays_while_calls_or_snapshots_omit_it(extract, use, version, oldest, is_refused):
    pin = CARD + "pin: Annotated[int, Since(2)] = "
    before = extract(use, "version, oldest = 2, 1", types=pin + "1")
    after = extract(use, f"version, oldest = 3, {oldest}", types=pin + "2")

    assert fit(before, after, version=version).problems == [default_problem(1, 2)] * is_refused


@pytest.mark.parametrize(
    ("default", "shown"),
    [
        ("1", "1"),
        ("field(default_factory=int)", "empty or computed"),
        ("field(default_factory=iter(range(99)).__next__)", "empty or computed"),
    ],
)
def test_default_of_any_sort_cannot_be_taken_away(extract, default, shown):
    before = extract(TAKES_CARD, types=f"{CARD}pin: int = {default}")
    after = extract(TAKES_CARD, types=f"{CARD}pin: int")

    assert fit(before, after).problems == [default_problem(shown, "absent")]


@pytest.mark.parametrize(
    ("was", "unused", "problems"),
    [("", [], []), (" = 1", [("Card", "pin")], []), (" = 1", [], [default_problem(1, 2)])],
)
def test_at_level_6_only_a_required_or_unused_part_may_get_a_new_default(extract, was, unused, problems):
    before = extract(TAKES_CARD, types=f"{CARD}pin: int{was}")
    after = extract(TAKES_CARD, types=f"{CARD}pin: int = 2")

    assert fit(before, after, unused=unused, rules=Level6Compatibility).problems == problems


# Types and alarms


def test_enum_member_cannot_become_an_alias(extract):
    before, after = (extract("items: list[U]", types=f"U = Enum('U', dict(A=1, B={value}))") for value in (2, 1))

    [problem] = fit(before, after).problems

    assert problem.startswith("U.B was a member and is now (an alias of A);")


def alarm_taking(hint):
    return f"def expire(self, it: {hint}): ...", "def start(self, it): self.alarm(1, self.expire, it)"


def test_argument_of_an_alarm_cannot_become_a_union(extract):
    before, after = (extract(*alarm_taking(hint), types=CARD) for hint in ("Card", "Card | int"))

    [problem] = fit(before, after).problems

    assert "which is encoded differently in calls and alarms" in problem


def test_alarms_may_come_and_go_but_a_key_named_like_one_is_compared(extract):
    plain = extract("items: list[U]", types="U = keys('U')")
    rich = extract("items: list[U]", *alarm_taking("U"), types="U = keys('U', **{'alarm tone': Maybe})")

    assert difference(plain.schema, rich.schema, 1).added == {("U", "alarm tone")}
    assert difference(rich.schema, plain.schema, 1).missing == {("U", "alarm tone")}


# Unions


def ambiguities(extract, types):
    """Return the problems of adding an optional key `y` in place of `$`."""
    before, after = (extract("items: list[U]", types=types.replace("$", edit)) for edit in ("", "y=Maybe"))
    return fit(before, after).problems


@pytest.mark.parametrize(
    ("one", "other", "is_refused"),
    [
        ("Stage", "str", True),
        ("Any", "int", True),
        ("Literal['a', None] | date", "UUID | None", True),
        ("date | int", "str", False),
        ("Literal['a'] | None", "Literal['b']", False),
    ],
)
def test_key_cannot_be_added_unless_a_required_key_tells_the_alternatives_apart(extract, one, other, is_refused):
    problems = ambiguities(extract, f"U = keys('A', x={one}, $) | keys('B', x={other}, y=int)")

    assert [each.partition(" in a union")[0] for each in problems] == [
        "A.y cannot be added or removed, because a value may fit both A and B"
    ] * is_refused


@pytest.mark.parametrize(
    "types",
    [
        "U = keys('A', x=int, $) | keys('B', x=int, z=int)",
        "U = list[keys('A', $)] | tuple[keys('B', y=int), ...]",
        "U = keys('U', a=keys('A', $), b=keys('B', y=int))",
    ],
)
def test_key_may_be_added_where_no_value_could_move_to_another_alternative(extract, types):
    assert ambiguities(extract, types) == []


def test_recursive_alternatives_are_compared_to_the_end(extract):
    types = "A = keys('A', rest='A | int', $)\nB = keys('B', rest='B | int', y=Maybe)\nU = A | B"

    problems = ambiguities(extract, types)

    assert "A.y cannot be added or removed, because a value may fit both A and B" in problems[0]


def test_unions_of_an_unedited_class_are_not_searched(extract):
    class NoEdits(frozenset):
        def __iter__(self):
            raise AssertionError("the search takes quadratic time, and can find nothing")

    assert list(Unions(extract("items: list[date | int]"), NoEdits()).ambiguous()) == []
