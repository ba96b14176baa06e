"""What a member notes about its entries, what a restart finds of that, and what it proves about a replay."""

from types import SimpleNamespace

import pytest

from quorate.runtime.memory import MemoryNotes
from quorate.typed.releases import evidence
from quorate.typed.releases.evidence import Evidence, latest
from quorate.typed.releases.trust import Contradiction, Provisional
from quorate.typed.safety.notebook import DIGEST, OUTCOME, SCHEMA, Notebook
from quorate.typed.safety.unsaveable import Unsaveable
from tests.typed.releases import release

pytestmark = pytest.mark.contract("T5")


@pytest.fixture
def file():
    """Notes with a schema, a digest, and the outcomes of entries 1 and 2."""
    file = MemoryNotes()
    notebook = Notebook(file)
    notebook.put(SCHEMA, b"old")
    notebook.put(SCHEMA, b"schema")
    notebook.put(DIGEST, b"digest")
    for index in 1, 2:
        notebook.add_outcomes(OUTCOME.pack(index, 7, 8), index)
    return file


def found_in(file):
    notebook = Notebook(file)
    return notebook.get(SCHEMA), notebook.get(DIGEST), list(notebook.found)


def test_restart_finds_the_last_note_of_each_kind_and_every_outcome(file):
    assert found_in(file) == (b"schema", b"digest", [1, 2])
    assert Notebook(file).found[2] == (7, 8)


def test_note_is_not_repeated(file):
    notebook = Notebook(file)
    notebook.put(DIGEST, b"new")
    before = file.read()
    notebook.put(DIGEST, b"new")

    assert file.read() == before


@pytest.mark.parametrize("tail", [b"", b"\xff", bytes(40)])
def test_damaged_end_is_cut_off_so_that_later_notes_are_found(file, tail):
    file.replace(file.read()[:-8] + tail)
    Notebook(file).add_outcomes(OUTCOME.pack(3, 7, 8), 3)

    assert found_in(file)[2] == [1, 3]


def test_zeros_after_the_last_note_are_cut_off(file):
    whole = file.read()
    file.append(bytes(40))
    Notebook(file)

    assert file.read() == whole


def test_snapshot_drops_the_outcomes_that_it_covers(file):
    notebook = Notebook(file)
    notebook.add_outcomes(OUTCOME.pack(3, 7, 8), 3)
    notebook.trim(1)

    assert (notebook.covered, found_in(file)) == (1, (b"schema", b"digest", [2, 3]))


def test_wrong_state_leaves_only_the_schema(file):
    Notebook(file).forget_state()

    assert found_in(file) == (b"schema", None, [])


def test_abandoned_notes_stay_empty(file):
    notebook = Notebook(file)
    notebook.abandon()
    notebook.put(SCHEMA, b"later")
    notebook.add_outcomes(OUTCOME.pack(3, 7, 8), 3)
    notebook.trim(1)
    notebook.abandon()

    assert file.read() == b""


def test_unsaveable_value_is_remembered_until_a_later_snapshot_succeeds(file):
    node = SimpleNamespace(log=SimpleNamespace(applied_index=5), snapshots=SimpleNamespace(newest=None))
    first = Unsaveable(node, Notebook(file))
    first.record(SimpleNamespace(public_text="the field x"))
    node.log.applied_index = 9
    first.record(SimpleNamespace(public_text="the field x"))
    first.record(OSError("another cause"))

    for unsaveable in first, Unsaveable(node, Notebook(file)):
        for index, problem in (4, "the field x"), (5, ""):
            node.snapshots.newest = SimpleNamespace(index=index)
            assert unsaveable.problem == problem


@pytest.fixture
def in_force():
    return release("Item = int")[0].__quorate__.release


@pytest.mark.parametrize(
    ("base_index", "replayed", "contradiction"),
    [
        (4, (5, 1, 9), (5, "its result")),
        (4, (5, 1, 1 << 32 | 8), (5, "its effect")),
        (4, (5, 1, 8), None),
        (4, (5, 2, 9), None),
        (5, (5, 1, 9), None),
        (None, (5, 1, 9), None),
    ],
)
def test_record_contradicts_only_a_provisional_outcome_of_its_entry(in_force, base_index, replayed, contradiction):
    if base_index:
        in_force.trust = Provisional(base_index)
    Evidence(in_force, {5: (1, 8)}).add_replayed([replayed])

    assert in_force.trust.contradiction == contradiction


def test_evidence_keeps_the_latest_outcomes(in_force, monkeypatch):
    monkeypatch.setattr(evidence, "MAX_KEPT", 2)
    kept = Evidence(in_force, {})
    kept.add_recorded((index, 1, 0) for index in range(4))
    assert (len(kept.recorded), latest(kept.recorded)) == (4, ((2, 1, 0), (3, 1, 0)))

    kept.add_recorded([(4, 1, 0)])
    assert list(kept.recorded) == [(3, 1), (4, 1)]


def test_contradicted_state_keeps_its_earliest_cause_and_its_latest_entry(in_force):
    for index in 6, 4, 5:
        in_force.contradict(index, f"entry {index}")
    trust = in_force.trust.lost(9, "the field x")

    assert trust.contradiction == Contradiction(4, "entry 4")
    assert (trust.base_index, trust.contradicted_index, trust.unconfirmed) == (5, 6, "the field x")
    assert in_force.has_disagreed
