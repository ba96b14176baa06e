"""Records are undone however their class keeps its fields."""

from dataclasses import dataclass, field

import pydantic
import pytest
from pydantic import BaseModel, Field

from quorate import Machine, Refused, command, query
from tests.typed.calls import copy, do

pytestmark = [pytest.mark.contract("T2"), pytest.mark.filterwarnings("ignore::DeprecationWarning")]


class Rising:
    """Keeps a field under its own name, and would reject an earlier value."""

    def __set_name__(self, owner, name):
        self.name = name

    def __get__(self, record, owner=None):
        return 0 if record is None else vars(record)[self.name]

    def __set__(self, record, value):
        assert value >= vars(record).get(self.name, 0)
        vars(record)[self.name] = value


@dataclass
class WithDescriptor:
    marks: list[int]
    size: int = Rising()


@dataclass
class WithProperties:
    marks: list[int]
    size: int = 0


WithProperties.marks = property(lambda self: self._marks, lambda self, value: setattr(self, "_marks", list(value)))
WithProperties.size = property(lambda self: self._size, lambda self, value: setattr(self, "_size", int(value)))


@dataclass
class WithLookup:
    marks: list[int]
    size: int = 0

    def __getattribute__(self, name):
        attributes = super().__getattribute__("__dict__")
        return attributes[name] if name in attributes else super().__getattribute__(name)


@dataclass(slots=True)
class WithSlots:
    marks: list[int]
    size: int = 0


@pydantic.dataclasses.dataclass(config={"validate_assignment": True})
class Validated:
    marks: list[int]
    size: int = 0


class Model(BaseModel):
    marks: list[int]
    size: int = 0


class Deprecated(BaseModel):
    marks: list[int] = Field(deprecated=True)
    size: int = Field(0, deprecated=True)


def contents(records):
    return [(each.marks[:], each.size, set(getattr(each, "model_fields_set", ()))) for each in records]


@pytest.mark.parametrize("count", [1, 20], ids=["one", "many"])
@pytest.mark.parametrize("cls", [WithDescriptor, WithProperties, WithLookup, WithSlots, Validated, Model, Deprecated])
def test_edits_stay_only_if_the_command_succeeds(cls, count):
    class Shelf(Machine):
        records: list[cls]

        @command
        def fill(self) -> None:
            self.records = [cls(marks=[1]) for _ in range(count)]

        @command
        def edit(self, is_refused: bool) -> None:
            self.peek()
            if is_refused:
                raise Refused("no")

        @query
        def peek(self) -> None:
            for record in self.records:
                record.size += 1
                record.marks.append(2)
                record.marks = [*record.marks, 3]

    built = Shelf()
    do(built, "fill")

    for shelf in (built, copy(built)):
        for marks, size in ([1, 2, 3], 1), ([1, 2, 3, 2, 3], 2):
            before = contents(shelf.records)
            do(shelf, "peek")
            with pytest.raises(Refused):
                do(shelf, "edit", True)
            assert contents(shelf.records) == contents(copy(shelf).records) == before

            do(shelf, "edit", False)
            assert [each[:2] for each in contents(copy(shelf).records)] == [(marks, size)] * count


def test_record_without_attributes_of_its_own_is_not_taken_for_a_new_one():
    @dataclass
    class Tally:
        hits: int = field(default=0, init=False)

    class Page(Machine):
        tallies: list[Tally]

        @command
        def add(self) -> None:
            self.tallies.append(Tally())

        @command
        def hit(self) -> None:
            self.tallies[0].hits += 1
            raise Refused("no")

    page = Page()
    page.__quorate__.use_level(7)  # a commit would give the record a dict
    do(page, "add")
    page.__quorate__.use_level(8)
    with pytest.raises(Refused):
        do(page, "hit")

    assert page.tallies[0].hits == 0
