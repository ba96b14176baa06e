"""A planted bug is searched for with its recorded seed first, then with fresh ones, and the records are updated."""

import json

import pytest

from tests.mutations import run
from tests.mutations.mutations import MUTATIONS

NAME = "half of the voters are a majority"
TEST = "tests/mutations/test_recording.py::test_stale_test_gets_other_random_numbers"
[BUG] = [mutation for mutation in MUTATIONS if mutation.name == NAME]


@pytest.fixture
def without_bug():
    """What the hunter answers for the source as it is."""
    return None, "", ""


@pytest.fixture
def hunted(monkeypatch, tmp_path, without_bug):
    """Which seeds are tried; those from 25 on find the bug."""
    tried = []

    def ask_hunter(_, edits, seeds, *expected):
        if not edits:
            return without_bug
        tried.extend(seeds)
        return next((seed for seed in seeds if seed >= 25), None), "", ""

    monkeypatch.setattr(run, "ask_hunter", ask_hunter)
    monkeypatch.setattr(run, "_require_clean", run._require_clean.__wrapped__)  # past its cache
    monkeypatch.setattr(run, "_features", lambda: [["rare"] * (seed in (5, 700, 900)) for seed in range(run.POOL)])
    monkeypatch.setattr(run, "REMEMBERED", tmp_path / "found.json")
    return tried


@pytest.mark.parametrize(
    ("known", "most", "tried", "found"), [(30, 200, 8, 30), (7, 200, 32, 25), (7, 20, 20, 7), (5, 200, 8, 700)]
)
def test_recording_tries_the_known_seed_first_and_similar_seeds_next(hunted, known, most, tried, found):
    run.REMEMBERED.write_text(json.dumps({NAME: known}))

    lost = run.record([BUG], most)

    assert len(hunted) == tried
    assert json.loads(run.REMEMBERED.read_text()) == {NAME: found}
    assert lost == ([] if found >= 25 else [NAME])


@pytest.mark.parametrize(("known", "tried", "found"), [(30, 1, 30), (7, run.SEEDS, 25), (5, run.SEEDS, 700)])
def test_search_tries_fresh_seeds_only_if_the_recorded_one_is_stale(hunted, known, tried, found):
    run.REMEMBERED.write_text(json.dumps({NAME: known}))

    assert run.search(BUG).seed == found
    assert hunted[0] == known
    assert len(set(hunted)) == len(hunted) == tried


@pytest.mark.parametrize("known", [7, 25])
@pytest.mark.parametrize(
    "without_bug", [(25, "C7", "a real bug"), (None, "", "an IndexError")], ids=["broken", "crash"]
)
def test_seed_that_fails_without_the_bug_is_no_find(hunted, known):
    run.REMEMBERED.write_text(json.dumps({NAME: known}))

    with pytest.raises(run.DirtySeedError, match="Seed 25 fails without a planted bug"):
        run.search(BUG)
    with pytest.raises(SystemExit, match="Seed 25 fails without a planted bug"):
        run.record([BUG], 200)

    assert json.loads(run.REMEMBERED.read_text()) == {NAME: known}


@pytest.mark.parametrize(
    ("fails_with_bug", "fails_without_bug", "recorded"),
    [
        ({0, 1}, set(), f"{TEST}[3]"),
        ({2, 4}, set(), [f"{TEST}[3]", 2]),
        ({2, 4}, {2}, [f"{TEST}[3]", 4]),
        ({2}, {2}, None),
    ],
)
def test_stale_test_gets_other_random_numbers(hunted, monkeypatch, fails_with_bug, fails_without_bug, recorded):
    def run_tests(mutation, tests, salt):
        fails = salt in (fails_with_bug if mutation.edits else fails_without_bug)
        return run.Catch(mutation, salt, test=f"{TEST}[3]") if fails else run.Catch(mutation, None)

    monkeypatch.setattr(run, "_run_tests", run_tests)
    monkeypatch.setattr(run, "_passes_without_bug", run._passes_without_bug.__wrapped__)
    run.REMEMBERED.write_text(json.dumps({NAME: f"{TEST}[0]"}))

    assert run.search(BUG).record == recorded
    assert run.record([BUG], 200) == ([] if recorded else [NAME])
    assert json.loads(run.REMEMBERED.read_text()) == {NAME: recorded or f"{TEST}[0]"}
    assert hunted == []


@pytest.mark.parametrize("gone", [f"{TEST}_renamed[0]", "tests/mutations/test_deleted.py::test_it"])
def test_record_of_a_test_that_is_gone_is_ignored(hunted, gone):
    run.REMEMBERED.write_text(json.dumps({NAME: gone}))

    assert run.search(BUG).seed == 25


def test_recording_drops_bugs_that_no_longer_exist(hunted):
    run.REMEMBERED.write_text(json.dumps({NAME: 30, "deleted": 1}))

    run.record([BUG], 1)

    assert json.loads(run.REMEMBERED.read_text()) == {NAME: 30}
