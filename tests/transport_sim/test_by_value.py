"""Objects that another process cannot import are pickled by value, and behave the same there."""

import dataclasses
import enum
import functools
import os
import pickle
import subprocess
import sys
import typing
from collections import namedtuple
from pathlib import Path

import cloudpickle
import pytest

from quorate.transport_sim.hash_seeds.by_value import dumps

CHECKOUT = Path(__file__).resolve().parents[2]
FIRST = 1
CALL = "import pickle, sys; print(repr(pickle.load(sys.stdin.buffer)()))"


class State(enum.Enum):
    QUEUED = "queued"
    RUNNING = "running"

    @property
    def is_over(self):
        return self is not State.QUEUED


@dataclasses.dataclass(frozen=True, slots=True)
class Job:
    id: str
    state: State = State.QUEUED
    tries: list = dataclasses.field(default_factory=list)


Point = namedtuple("Point", "x y")


class Place(typing.NamedTuple):
    name: str
    rank: int = 1


class Base:
    made = 0

    def __init__(self, start):
        self.count = start

    def __init_subclass__(cls, **more):
        super().__init_subclass__(**more)
        cls.is_derived = True

    @classmethod
    def twice(cls, value):
        return cls(2 * value)


class Derived(Base):
    __slots__ = ("extra",)

    def __init__(self, start):
        super().__init__(start + FIRST)
        self.extra = self.both

    @property
    def both(self):
        return _doubled(self.count)

    @staticmethod
    def name():
        return __name__


def _doubled(number):
    return 2 * number if number < 100 else _doubled(number // 2)


def use_dataclass():
    job = dataclasses.replace(Job("a"), state=State("running"))
    assert job.state.is_over
    assert job == Job("a", State.RUNNING)
    return dataclasses.asdict(job)["tries"], job.state.name, len(dataclasses.fields(Job))


def use_tuples():
    return Point(1, y=2).y, Place("x")._replace(rank=5).rank


def use_inheritance():
    derived = Derived.twice(3)
    assert isinstance(derived, Base)
    return derived.extra, derived.is_derived, Derived.name() == __name__, _doubled(500)


def use_closures():
    total = 0

    def add(number):
        nonlocal total
        total += number
        return total

    def read():
        return total

    def climb(number):
        return 0 if not number else 1 + climb(number - 1)

    class Local(Derived):
        def __init__(self):
            super().__init__(total)

    return functools.partial(_use, add, read, climb, Local, lambda: FIRST)


def _use(add, read, climb, local, constant):
    add(2)
    return add(3), read(), climb(4), local().extra, constant()


class Outer:
    @dataclasses.dataclass
    class Inner:
        size: int


def use_introspection():
    missing = [field.default is dataclasses.MISSING for field in dataclasses.fields(Job)]
    return missing, hasattr(Job("a"), "__dict__"), repr(Outer.Inner(1)), list(Outer.Inner.__annotations__)


@pytest.mark.parametrize("function", [use_dataclass, use_tuples, use_inheritance, use_closures(), use_introspection])
@pytest.mark.system
def test_function_gives_the_same_result_in_another_process(function):
    ran = subprocess.run(
        [sys.executable, "-c", CALL],
        input=dumps(function),
        cwd="/",
        env={**os.environ, "PYTHONPATH": str(CHECKOUT)},
        capture_output=True,
        check=False,
    )
    assert ran.stdout.decode().strip() == repr(function()), ran.stderr.decode()


def test_annotation_may_use_a_name_imported_only_for_type_checking():
    annotation = "Absent"
    names = {"__name__": "__main__"}
    exec(f"def double(number: {annotation}, *, factor=2): return factor * number", names)
    assert pickle.loads(dumps(names["double"]))(4) == 8


def test_dumps_leaves_the_registry_of_cloudpickle_unchanged():
    dumps(Job)
    assert cloudpickle.list_registry_pickle_by_value() == set()


def test_importable_objects_are_pickled_by_name():
    assert len(dumps(Path)) < 60
    assert pickle.loads(dumps(dataclasses.replace)) is dataclasses.replace
