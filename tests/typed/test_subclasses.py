"""Instances of subclasses of str, int, float and bytes, where the annotation names the base class."""

from collections.abc import Sequence
from dataclasses import dataclass
from enum import Enum, IntEnum, StrEnum
from typing import Any, Literal

import pytest

from quorate import Machine, command
from quorate.actors.errors import ResultNotKept
from quorate.raft.features import SCHEMA_LEVEL
from quorate.typed.annotations import Kinds
from quorate.typed.encoding import VALUE_1, VALUE_2, Misfit
from quorate.typed.hooks import Hooks
from quorate.typed.packing import pack_state, unpack

Stage = StrEnum("Stage", {"DONE": "done", "ARCHIVED": "archived"})
Level = IntEnum("Level", {"LOW": -1, "HIGH": 300})
Mixed = Enum("Mixed", {"A": "a"}, type=str)  # its str() is "Mixed.A"


class Metres(float):
    pass


class Digest(bytes):
    pass


@dataclass
class Ticket:
    stage: str
    level: int = 0


CASES = [
    (str, Stage.DONE, "done"),
    (str | None, Mixed.A, "a"),
    (int, Level.HIGH, 300),
    (float, Metres(1.5), 1.5),
    (bytes, Digest(b"x"), b"x"),
    (Literal["done"], Stage.DONE, "done"),
    (dict[str, int], {Stage.DONE: Level.LOW}, {"done": -1}),
    (set[str], set(Stage), {"done", "archived"}),
    (set[int], set(Level), {-1, 300}),
    (set[Literal["done", "archived"] | None], set(Stage), {"done", "archived"}),
    (Sequence[str], (Stage.DONE,), ("done",)),
    (Any, {Stage.DONE: [Level.LOW]}, {"done": [-1]}),
    (list[Ticket], [Ticket(Stage.DONE), Ticket(Stage.DONE)], [Ticket("done"), Ticket("done")]),
]


@pytest.mark.parametrize("encoding", [VALUE_1, VALUE_2])
@pytest.mark.parametrize(("annotation", "value", "plain"), CASES)
def test_a_subclass_is_encoded_like_its_plain_value(annotation, value, plain, encoding):
    kind = Kinds().of(annotation)
    packed = pack_state(kind.encode(value, encoding))
    assert packed == pack_state(kind.encode(plain, encoding.strict))
    assert kind.read(unpack(packed), encoding) == plain
    with pytest.raises(Misfit):
        kind.encode(value, encoding.strict)


@pytest.mark.parametrize(("annotation", "value"), [(int, Stage.DONE), (bool, Level.LOW), (Literal["x"], Stage.DONE)])
def test_a_subclass_of_another_type_is_rejected(annotation, value):
    with pytest.raises(Misfit):
        Kinds().of(annotation).encode(value, VALUE_2)


def test_a_union_prefers_the_exact_type():
    kind = Kinds().of(list[str] | list[Stage])
    assert kind.copy([Stage.DONE])[0] is Stage.DONE


class Tickets(Machine):
    stages: dict[str, str]

    @command
    def finish(self) -> str:
        self.stages[Stage.DONE] = Stage.DONE
        return Stage.DONE


@pytest.mark.parametrize("level", [4, 5, SCHEMA_LEVEL])
def test_the_state_is_saved_at_every_level_but_earlier_results_do_not_change(level):
    machine, finish = Tickets(), Tickets._typed.calls["finish"]
    Hooks(machine).use_level(level)
    answer = machine.apply(finish.encode((), {}))
    if level < SCHEMA_LEVEL:
        with pytest.raises(ResultNotKept, match="must be str, not Stage"):
            finish.answer(answer)
    else:
        assert finish.answer(answer) == "done"
    assert Hooks(machine).lost_by_restore() == ""
    copy = Tickets()
    copy._inside.restore(copy, machine._inside.snapshot(machine))
    assert repr(copy.stages) == "{'done': 'done'}"
