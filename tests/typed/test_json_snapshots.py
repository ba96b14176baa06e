"""Converting the snapshots of typed machines to JSON."""

import json
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import date
from typing import Annotated, Any

import pytest

from quorate import Machine, Since
from quorate.typed.description import DESCRIBE, DESCRIBE_STATE
from quorate.typed.json_snapshots import is_typed, snapshot_as_json
from quorate.typed.packing import unpacker


@dataclass
class Job:
    name: str
    data: bytes = b""


@dataclass(eq=False)
class Node:
    next: "Node | None" = None


class Everything(Machine):
    version = 2

    count: int
    names: list[str]
    jobs: dict[str, Job]
    by_day: dict[tuple[date, int], set[int]]
    current: Job | None
    either: int | Job = 0
    history: Sequence[int]
    head: Node | None
    extra: Any = None
    region: Annotated[str, Since(2)] = "eu"

    def ring(self, data: bytes) -> None:
        pass


def description_of(machine, query=DESCRIBE_STATE):
    return next(unpacker([machine.read(query)]))


def as_json(machine):
    snapshot = b"".join(machine.snapshot())
    assert is_typed(snapshot)
    return json.loads(json.dumps(snapshot_as_json(snapshot, description_of(machine)), allow_nan=False))


@pytest.mark.parametrize("level", [4, 5])
def test_fields_and_alarms_have_their_json_form_in_both_encodings(level):
    machine = Everything()
    machine.__quorate__.use_level(level)
    machine.use_version(1)
    machine.names = [str(number) for number in range(100)]  # several batches
    machine.jobs = {name: Job(name, b"\xff") for name in machine.names}
    machine.by_day = {(date(2030, 1, 31), 1): {2}}
    machine.either, machine.history, machine.extra = Job("j"), (1, 2), {"a": [float("inf")]}
    machine.alarm(50, machine.ring, b"\xff")

    assert as_json(machine) == {
        "version": 1,
        "now_ms": 0,
        "fields": {
            "count": 0,
            "names": machine.names,
            "jobs": {name: {"name": name, "data": "/w=="} for name in machine.names},
            "by_day": [[["2030-01-31", 1], [2]]],
            "current": None,
            "either": {"name": "j", "data": ""},
            "history": [1, 2],
            "head": None,
            "extra": {"a": ["Infinity"]},
            "region": "eu",
        },
        "alarms": [{"due_ms": 50, "method": "ring", "arguments": ["/w=="]}],
        "objects": [],
    }


def test_shared_object_is_listed_once():
    machine = Everything()
    machine.current = machine.either = machine.jobs["a"] = Job("a")

    state = as_json(machine)

    assert state["objects"] == [{"name": "a", "data": ""}]
    assert [state["fields"]["current"], state["fields"]["either"], state["fields"]["jobs"]["a"]] == [{"$object": 0}] * 3


def test_long_cycle_is_flat():
    machine = Everything()
    last = machine.head = Node()
    for _ in range(4999):
        machine.head = Node(machine.head)
    last.next = machine.head

    state = as_json(machine)

    assert state["fields"]["head"] == {"$object": 0}
    assert state["objects"] == [{"next": {"$object": (number + 1) % 5000}} for number in range(5000)]


def test_repeated_sharing_does_not_grow_exponentially():
    machine = Everything()
    for _ in range(16):
        machine.extra = [machine.extra, machine.extra]

    assert len(json.dumps(as_json(machine))) < 2000


def test_snapshot_of_another_class_is_rejected():
    class Fewer(Machine):
        count: int

    class Changed(Machine):
        count: list[Job]

    with pytest.raises(ValueError, match="the field by_day is not described"):
        snapshot_as_json(b"".join(Everything().snapshot()), description_of(Fewer()))
    with pytest.raises(ValueError, match="count does not have the described type"):
        snapshot_as_json(b"".join(Fewer().snapshot()), description_of(Changed()))


def test_description_of_calls_omits_the_types_of_the_state():
    assert description_of(Everything(), DESCRIBE)["records"] == {}
