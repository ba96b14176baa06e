"""Searches for a simulated run that reaches a state. A pinned seed stops reaching it when the simulator changes."""

import json
import os
from itertools import chain
from pathlib import Path

import pytest

from quorate.transport_sim.world.checker_state import InvariantError

SEEDS = range(40)
RECORDS = Path(__file__).with_name("seeds.json")


def first_seed(finds, seeds=SEEDS, record=None):
    """Return the first seed for which `finds(seed)` holds.

    Args:
        record: for a long search, its name in seeds.json. That seed is tried first. Mark the test `recorded_seed`, so
            that `make record` updates it.
    """
    records = json.loads(RECORDS.read_text())
    recorded = [records[record]] if record in records else []
    for seed in chain(recorded, (seed for seed in seeds if seed not in recorded)):
        if finds(seed):
            _save(record, seed)
            return seed
    raise AssertionError(f"no seed in {seeds} finds what the test looks for")


def reach_all(wanted, seen_in, seeds, record):
    """Run seeds until each of the wanted events has happened, first those that sufficed the last time.

    Args:
        seen_in: runs a seed, which must pass, and returns its events.
        record: as for `first_seed`.
    """
    recorded = json.loads(RECORDS.read_text()).get(record, [])
    wanted = set(wanted)
    reached_by = {}
    for seed in dict.fromkeys(chain(recorded, seeds)):
        reached_by[seed] = wanted.intersection(seen_in(seed))
        never = wanted.difference(*reached_by.values())
        if not never:
            break
    assert not never, f"never reached, and so never tested: {sorted(never)}"

    for seed in list(reached_by):
        others = [events for other, events in reached_by.items() if other != seed]
        if not wanted.difference(*others):
            del reached_by[seed]
    _save(record, sorted(reached_by))


def _save(record, found):
    if record and os.environ.get("QUORATE_RECORD"):
        records = json.loads(RECORDS.read_text())
        RECORDS.write_text(json.dumps(records | {record: found}, indent=1, sort_keys=True) + "\n")


def first_run(simulate, reached, seeds=SEEDS, record=None):
    """Return the first simulation for which `reached(simulation)` holds after its run. Every run must pass.

    Args:
        simulate: returns the `Simulation` for a seed.
        record: as for `first_seed`.
    """
    simulation = None

    def reaches(seed):
        nonlocal simulation
        simulation = simulate(seed)
        simulation.run().check()
        return reached(simulation)

    first_seed(reaches, seeds, record)
    return simulation


def first_violation(simulate, seeds=SEEDS):
    """Return the violation of the first seed that fails."""
    for seed in seeds:
        if violation := simulate(seed).run().violation:
            return violation
    raise AssertionError(f"no seed in {seeds} fails")


def first_find(plant, run, seeds=SEEDS, record=None):
    """Return the error of the first seed that fails with a planted bug. That seed must pass without the bug.

    Args:
        plant: puts the bug into the `pytest.MonkeyPatch` that it is given.
        run: runs a seed, and raises `AssertionError` if a check fails.
        record: as for `first_seed`.
    """
    error = None

    def fails(seed):
        nonlocal error
        with pytest.MonkeyPatch.context() as monkeypatch:
            plant(monkeypatch)
            error = _failure(run, seed)
        return error is not None

    run(first_seed(fails, seeds, record))
    return error


def _failure(run, seed):
    try:
        run(seed)
    except (AssertionError, InvariantError) as error:
        return error
    return None
