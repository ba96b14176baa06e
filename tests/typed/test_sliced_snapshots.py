"""Snapshots and restores go in bounded steps, whatever the shape of the state, and the steps never change the bytes."""

import gc
import json
import sys
import weakref
from binascii import crc32
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, make_dataclass
from functools import partial
from itertools import chain, islice, pairwise
from pathlib import Path
from unittest.mock import Mock

import pytest
from msgpack import fallback

from quorate import Machine, WrongState, query
from quorate.actors.runtime import disposal, slices
from quorate.typed import snapshots, streams
from quorate.typed.hooks import first_difference
from quorate.typed.packing import pack
from quorate.typed.transactions import journal
from tests.typed import generated
from tests.typed.calls import copy, do, saved
from tests.typed.shapes import SHAPES, Order, checksums, filled

pytestmark = pytest.mark.contract("T1", "N11")

# Written by 9974a9a0, which encoded one value at a time. Released members compare these, so they must never change.
GOLDEN = json.loads((Path(__file__).parents[1] / "golden/typed/shapes.json").read_text())
FEW = 300
MANY = 8000


def steps(work, run_items=slices.RUN_ITEMS):
    """End a slice at every pause."""
    return slices.steps(work, lambda: lambda: True, run_items)


def sliced(work, run_items, meanwhile=lambda: None):
    results = []
    for _ in steps(lambda: results.append(work()), run_items):
        meanwhile()
    return results[0]


@pytest.mark.parametrize("shape", SHAPES)
def test_bytes_are_those_of_earlier_releases(shape, monkeypatch):
    machine = filled(shape, FEW)
    monkeypatch.setattr(streams, "WINDOW_BYTES", 40)
    restored = sliced(partial(copy, machine), 3)

    assert first_difference({"value": machine.value}, vars(restored)) == ""
    assert checksums(machine) == sliced(partial(checksums, restored), 3) == GOLDEN[f"{shape}, {FEW}"]
    assert sliced(partial(saved, restored), 3) == saved(machine)


@pytest.mark.contract("M10")
@pytest.mark.parametrize("shape", ["dict", "models", "tuples", "typed dicts"])
def test_records_are_tables_only_from_level_7(shape):
    machine = filled(shape, FEW)
    machine.__quorate__.use_level(7)
    with_tables = saved(machine)
    machine.__quorate__.use_level(6)
    restored = copy(machine)

    assert crc32(saved(machine)) == crc32(saved(restored)) == GOLDEN[f"{shape}, {FEW}"][0]
    assert len(with_tables) < len(saved(machine))
    restored.__quorate__.use_level(7)
    assert saved(restored) == with_tables


@pytest.mark.parametrize("value", ["x" * 100, list(range(100)), dict.fromkeys(map(str, range(100)))], ids=type)
def test_long_value_is_read_without_the_c_extension_of_msgpack(value, monkeypatch):
    monkeypatch.setattr("msgpack.Unpacker", fallback.Unpacker)
    monkeypatch.setattr(streams, "WINDOW_BYTES", 40)

    assert streams.Reader([pack(value)]).read() == value


@pytest.mark.parametrize("columns", [{}, [], {"cents": [1], "note": []}, {"cents": [1], "note": "a"}, {"cents": [1]}])
def test_malformed_table_is_rejected(columns):
    heading = {"version": 1, "now_ms": 0, "encoding": 3}

    with pytest.raises(ValueError, match="in the snapshot, value"):
        filled("dict", 0).restore(map(pack, [heading, [snapshots.TABLE, "value", columns, None, ["key"]], []]))


@pytest.mark.parametrize("seed", range(0, 40, 10))
def test_run_length_does_not_change_the_bytes_of_generated_machines(seed):
    digest = partial(generated.digest, range(seed, seed + 10))

    assert sliced(digest, 2 + seed % 3) == digest()


def changes_of_heap(work):
    """Return how many objects each step has allocated or freed, on balance."""
    gc.disable()  # the garbage of other tests would count
    try:
        blocks = [sys.getallocatedblocks() for _ in chain([None], steps(work, 20), [None])]
    finally:
        gc.enable()
    return [abs(after - before) for before, after in pairwise(blocks)]


@pytest.mark.extended
@pytest.mark.parametrize("shape", SHAPES)
def test_no_step_handles_the_whole_state(shape, monkeypatch):
    monkeypatch.setattr(streams, "WINDOW_BYTES", 1000)
    monkeypatch.setattr(disposal, "RUN_ITEMS", 100)
    monkeypatch.setattr(snapshots, "MAX_PARTS", 100)
    machine = filled(shape, MANY)
    captures = []
    chunks = []

    for work in (
        lambda: captures.append(machine.snapshot()),
        lambda: chunks.extend(captures.pop()),
        partial(machine.restore, [saved(type(machine)())]),
        partial(machine.restore, chunks),
    ):
        changes = changes_of_heap(work)
        assert len(changes) > MANY // 300
        assert max(changes) < MANY * 0.75

    monkeypatch.undo()
    assert max(map(len, chunks)) < 2 * snapshots.BATCH_BYTES
    assert checksums(machine) == GOLDEN[f"{shape}, {MANY}"]


def test_changes_after_the_capture_do_not_reach_the_snapshot():
    machine = filled("rich records", FEW)
    expected = saved(machine)
    chunks = machine.snapshot()
    for parcel in machine.value[1::3]:
        parcel.order.cents += 1
        parcel.tags.append("late")
        parcel.scans.clear()
    machine.value.clear()

    assert b"".join(chunks) == expected


@pytest.mark.parametrize("level", [7, 8])
def test_query_in_another_thread_may_compact_a_defaultdict_during_a_pause(level, monkeypatch):
    class Sparse(Machine):
        value: defaultdict[int, list[int]]

        @query
        def look_up_missing_keys(self) -> int:
            return sum(len(self.value[-at]) for at in range(1, 100))

    def interrupted_at(pause):
        machine = Sparse()
        machine.__quorate__.use_level(level)
        machine.value.update({key: [key] for key in range(12)})
        for key in range(6):
            del machine.value[key]
        chunks = []
        for at, _ in enumerate(steps(lambda: chunks.extend(machine.snapshot()), 2)):
            if at == pause:
                pool.submit(do, machine, "look_up_missing_keys").result(timeout=60)
        return b"".join(chunks)

    monkeypatch.setattr(journal, "_FEW_ITEMS", 2)
    with ThreadPoolExecutor(1) as pool:
        assert set(map(interrupted_at, range(30))) == {interrupted_at(None)}


def test_restore_leaves_alone_what_a_reader_still_holds():
    machine = filled("under two keys", 5000)
    held = machine.value[0]

    sliced(partial(machine.restore, type(machine)().snapshot()), 3)

    assert (machine.value, len(held.orders)) == ({}, 2500)


@pytest.mark.parametrize(("shape", "path"), [("dict", r"value\[…\]"), ("in a record", r"value…\[…\]")])
def test_wrong_value_in_a_long_collection_is_named(shape, path):
    machine = filled(shape, FEW)
    getattr(machine.value, "orders", machine.value)["last"] = Order("", "1")

    with pytest.raises(WrongState, match=path + r"\.cents must be int, not str"):
        saved(machine)


def test_truncated_snapshot_is_rejected_wherever_it_ends(monkeypatch):
    machine = filled("in a record", 3)
    whole = saved(machine)
    monkeypatch.setattr(streams, "WINDOW_BYTES", 16)

    for size in range(len(whole)):
        with pytest.raises(ValueError, match="the end of the snapshot is missing"):
            machine.restore([whole[:size]])


def test_first_instances_of_a_class_are_restored_without_a_dict_each():
    def holder():
        record = make_dataclass("Record", [(name, int) for name in "abcd"])
        return record, type("Holder", (Machine,), {"__annotations__": {"value": list[record] | None}})

    record, cls = holder()
    machine = cls()
    machine.value = [record(1, 2, 3, 4) for _ in range(FEW)]

    restored = copy(machine, holder()[1])

    assert len(gc.get_referents(*restored.value)) == len(gc.get_referents(*machine.value))


@pytest.mark.parametrize(
    ("shape", "captures"), [("rich records", 1), ("linked", 1), ("shared", 2), ("in a union", 2), ("set of moments", 2)]
)
def test_one_capture_serves_every_form_that_it_can(shape, captures, monkeypatch):
    def begin():
        trial = machine.__quorate__.trial()
        return [machine.__quorate__.comparable()[1], chain([next(trial)], trial), machine.snapshot()]

    machine = filled(shape, FEW)
    expected = list(map(b"".join, begin()))
    monkeypatch.setattr(snapshots, "capture", Mock(wraps=snapshots.capture))

    with machine.__quorate__.one_capture():
        begun = begin()
    machine.value = type(machine)().value

    assert list(map(b"".join, begun)) == expected
    assert snapshots.capture.call_count == captures
    assert saved(machine) != expected[2]


@dataclass(frozen=True)
class Folder:
    parent: "Folder | None"
    files: list[str]


class Drive(Machine):
    folders: list[Folder]


def test_cycle_of_frozen_records_is_reported():
    machine = Drive()
    root = Folder(None, [])
    object.__setattr__(root, "parent", root)
    machine.folders = [root]

    with pytest.raises(WrongState, match="folders"):
        list(islice(steps(partial(saved, machine)), 1000))


def test_list_in_a_shared_frozen_record_stays_shared():
    machine = Drive()
    machine.folders = [Folder(Folder(None, []), [])] * 3

    assert len({id(folder.parent.files) for folder in copy(machine).folders}) == 1


@dataclass
class Ticket:
    number: int


class Tickets(Machine):
    tickets: list[Ticket]


@pytest.mark.parametrize("is_sliced", [True, False])
def test_only_a_sliced_restore_frees_the_old_state_first(is_sliced, monkeypatch):
    monkeypatch.setattr(streams, "WINDOW_BYTES", 400)
    machine = Tickets()
    machine.tickets = [Ticket(number) for number in range(MANY)]
    old = weakref.ref(machine.tickets[0])
    *first, last = machine.snapshot()

    def chunks():
        yield from first
        assert (old() is None) == is_sliced
        yield last

    if is_sliced:
        sliced(partial(machine.restore, chunks()), slices.RUN_ITEMS)
    else:
        machine.restore(chunks())

    assert len(machine.tickets) == MANY
