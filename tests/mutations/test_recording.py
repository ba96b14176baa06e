"""The recorded seeds of planted bugs are updated without searching for all of them again."""

import json

import pytest

from tests.mutations import run
from tests.mutations.mutations import MUTATIONS

NAME = "half of the voters are a majority"


@pytest.fixture
def hunted(monkeypatch, tmp_path):
    """Which seeds are tried; those from 25 on find the bug."""
    tried = []

    def hunt(mutation, seeds):
        tried.extend(seeds)
        return run.Catch(mutation, next((seed for seed in seeds if seed >= 25), None))

    monkeypatch.setattr(run, "hunt", hunt)
    monkeypatch.setattr(run, "ask_hunter", lambda *request: (None, "", ""))
    monkeypatch.setattr(run, "_require_clean", run._require_clean.__wrapped__)  # past its cache
    monkeypatch.setattr(run, "_features", lambda: [["rare"] * (seed in (5, 700, 900)) for seed in range(run.POOL)])
    monkeypatch.setattr(run, "REMEMBERED", tmp_path / "found.json")
    return tried


@pytest.mark.parametrize(
    ("known", "most", "tried", "found"), [(30, 200, 8, 30), (7, 200, 32, 25), (7, 20, 20, 7), (5, 200, 8, 700)]
)
def test_recording_tries_the_known_seed_first_and_similar_seeds_next(hunted, known, most, tried, found):
    run.REMEMBERED.write_text(json.dumps({NAME: known}))

    lost = run.record([mutation for mutation in MUTATIONS if mutation.name == NAME], most)

    assert len(hunted) == tried
    assert json.loads(run.REMEMBERED.read_text()) == {NAME: found}
    assert lost == ([] if found >= 25 else [NAME])


def test_recording_does_not_search_for_a_bug_that_only_a_test_finds(hunted):
    run.REMEMBERED.write_text(json.dumps({NAME: "tests/raft/test_elections.py::test_majority"}))

    assert run.record([mutation for mutation in MUTATIONS if mutation.name == NAME], 200) == []
    assert hunted == []


@pytest.mark.parametrize("outcome", [(25, "C7", "a real bug"), (None, "", "an IndexError")], ids=["violation", "crash"])
def test_recording_rejects_a_seed_that_fails_without_the_bug(hunted, monkeypatch, outcome):
    run.REMEMBERED.write_text(json.dumps({NAME: 7}))
    monkeypatch.setattr(run, "ask_hunter", lambda *request: outcome)

    with pytest.raises(SystemExit, match="Seed 25 fails without a planted bug"):
        run.record([mutation for mutation in MUTATIONS if mutation.name == NAME], 200)

    assert json.loads(run.REMEMBERED.read_text()) == {NAME: 7}


def test_recording_drops_bugs_that_no_longer_exist(hunted):
    run.REMEMBERED.write_text(json.dumps({NAME: 30, "deleted": 1}))

    run.record([mutation for mutation in MUTATIONS if mutation.name == NAME], 1)

    assert json.loads(run.REMEMBERED.read_text()) == {NAME: 30}
