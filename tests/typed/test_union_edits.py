"""Edits that could change which alternative of a union a value takes."""

import pytest

from quorate import SchemaDiffers
from tests.typed.releases import release, request

pytestmark = pytest.mark.contract("T4")

SOURCE = """
from enum import StrEnum
from typing import Any, NotRequired, TypedDict
from pydantic import BaseModel
Stage = StrEnum('Stage', 'ONE')
Maybe = NotRequired[int]
def keys(name, **types): return TypedDict(name, types)
def model(hint): return type('Model', (BaseModel,), dict(__annotations__=dict(it=hint)), use_enum_values=True)
U = {union}
@dataclass
class Held:
    it: U
Item = {position}
class Shelf(Machine):
    version, oldest = 2, {oldest}
    items: list[Item]
    @command
    def add(self) -> Item:
        it = {value}
        self.items.append({wrapped})
        return self.items[-1]
"""
# A union, the text that the edit puts in place of `$`, an existing value, and whether the edit must be accepted.
EDITS = [
    ("keys('A', x=int$) | keys('B', x=int, y=int)", ", y=Maybe", "dict(x=1, y=2)", False),
    ("keys('A', x=int$) | keys('B', x=int, y=str)", ", y=Maybe", "dict(x=1, y='2')", False),
    ("keys('A', x=int$) | dict[str, Any]", ", y=Maybe", "dict(x=1, y=2)", False),
    ("keys('A', x=list[int]$) | keys('B', x=list[str], y=int)", ", y=Maybe", "dict(x=[], y=2)", False),
    ("keys('A', x=keys('C'$)) | keys('B', x=Any)", ", y=Maybe", "dict(x=dict(y=2))", False),
    ("list[keys('A'$)] | list[keys('B', y=int)]", ", y=Maybe", "[dict(y=2)]", False),
    ("tuple[keys('A'$), int] | tuple[keys('B', y=int), int]", ", y=Maybe", "dict(y=2), 1", False),
    ("keys('A', x=Literal['a'$]) | keys('B', x=str)", ", 'b'", "dict(x='b')", False),
    ("keys('A', x=Literal['a'$]) | keys('B', x=Literal['b'])", ", 'b'", "dict(x='b')", False),
    ("keys('A', x=date | int$) | keys('B', x=str)", " | str", "dict(x='b')", False),
    ("model(StrEnum('E', 'a$') | str)", " b", "U(it='b')", False),
    ("keys('A', x=Literal['a']$) | keys('B', x=Literal['b'], y=int)", ", y=Maybe", "dict(x='b', y=2)", True),
    ("keys('A', x=date | None$) | keys('B', x=Stage | None, y=int)", ", y=Maybe", "dict(x=None, y=2)", False),
    ("keys('A', x=date | None$) | keys('B', x=Stage, y=int)", ", y=Maybe", "dict(x=Stage.ONE, y=2)", True),
    ("keys('A', x=date | None$) | keys('B', x=date, y=int)", ", y=Maybe", "dict(x=date.min, y=2)", False),
    ("keys('A', x=tuple[int, int]$) | keys('B', x=tuple[int, ...], y=int)", ", y=Maybe", "dict(x=(1, 2), y=2)", False),
    ("keys('A', x=tuple[int, int]$) | keys('B', x=tuple[int], y=int)", ", y=Maybe", "dict(x=(1,), y=2)", True),
    ("keys('A', x=tuple[int]$) | keys('B', x=tuple[str], y=int)", ", y=Maybe", "dict(x=('a',), y=2)", True),
    ("list[keys('A', x=int$)] | list[keys('B', y=int)]", ", y=Maybe", "[dict(y=2)]", True),
    ("keys('A', x=int$) | str", ", y=Maybe", "dict(x=1)", True),
    ("StrEnum('E', 'a$') | str", " b", "'b'", True),
    ("date | str$", " | Stage", "Stage.ONE", True),
    ("$date | str", "Literal['a'] | ", "'a'", True),
    ("$date | keys('B', y=int)", "keys('A', y=Maybe) | ", "dict(y=2)", True),
    ("$list[int] | list[str]", "list[str] | ", "[]", True),
]
POSITIONS = {"U": "it", "dict[int, list[U | None]]": "{1: [it]}", "Held | int": "Held(it)"}


def shelf(union, value, position="U", after=None, oldest=1):
    source = SOURCE.format(union=union, value=value, position=position, wrapped=POSITIONS[position], oldest=oldest)
    machine, _ = release(source, after, "Shelf")
    machine._inside.level, machine._inside.is_first = 6, False
    return machine


@pytest.mark.parametrize("position", POSITIONS)
@pytest.mark.parametrize(("union", "edit", "value", "is_safe"), EDITS)
def test_edit_is_refused_or_members_agree_and_lose_nothing(union, edit, value, is_safe, position):
    old = shelf(union.replace("$", ""), value, position)
    try:
        new = shelf(union.replace("$", edit), value, position, old)
    except SchemaDiffers:
        assert not is_safe
        return
    call = request(old, "add")

    assert new.apply(call) == old.apply(call)
    assert new.__quorate__.by_field() == old.__quorate__.by_field()

    late = shelf(union.replace("$", edit), value, position, old)
    adoption = new.__quorate__.schema.adoption([])
    for machine in (new, late):
        machine.__quorate__.change_schema(adoption)
    assert new.__quorate__.by_field() == late.__quorate__.by_field()
    new.apply(call)
    assert new.items[0] == new.items[1]


@pytest.mark.parametrize(("union", "edit", "value"), [each[:3] for each in EDITS if not each[3]])
def test_ambiguous_removal_is_refused_too(union, edit, value):
    old = shelf(union.replace("$", edit), value)

    with pytest.raises(SchemaDiffers, match="may fit both"):
        shelf(union.replace("$", ""), value, after=old, oldest=2)


def test_edited_literal_in_a_union_is_not_called_a_removal():
    old = shelf("Literal['a'] | str", "'a'")

    with pytest.raises(SchemaDiffers, match="keep the old one, and add"):
        shelf("Literal['a', 'b'] | str", "'a'", after=old)
    shelf("Literal['a'] | Literal['b'] | str", "'a'", after=old)
