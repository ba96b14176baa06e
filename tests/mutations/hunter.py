"""The process that simulates one planted bug. `run.py` passes it a request as JSON, and reads the answer.

The bug is applied as its modules are imported, so nothing of the product may be imported before.
"""

from __future__ import annotations

import builtins
import io
import json
import os
import signal
import sys
import time
from collections.abc import Iterable, Sequence
from contextlib import contextmanager, redirect_stdout
from importlib import import_module
from importlib.machinery import SourceFileLoader
from importlib.util import spec_from_file_location
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
SEED_TIMEOUT_S = 10  # of CPU time: a bug may make one run endless, and the next seed find it at once
ONLY_SEED_TIMEOUT_S = 120  # a recorded seed must find its bug on a slower machine too


def edited(edits: Iterable[Sequence[str]]) -> dict[str, str]:
    """Return the source of each file after the edits.

    Raises:
        ValueError: an edit does not fit exactly once.
    """
    sources: dict[str, str] = {}
    for file, before, after in edits:
        source = sources.get(file) or (ROOT / file).read_text()
        if source.count(before) != 1:
            raise ValueError(f"{before!r} occurs {source.count(before)} times in {file}: update the planted bug")
        sources[file] = source.replace(before, after)
    return sources


class EditedModules:
    """An import hook that loads some modules from edited sources, past the bytecode cache."""

    def __init__(self, sources: dict[str, str]) -> None:
        self._sources = sources

    def find_spec(self, name, path=None, target=None):
        # By folder, not by name: the simulator imports the store a second time, under another name.
        file = os.path.relpath(f"{next(iter(path))}/{name.rpartition('.')[2]}.py", ROOT) if path else ""
        if file not in self._sources:
            return None
        loader = SourceFileLoader(name, str(ROOT / file))
        loader.get_code = lambda _: compile(self._sources[file], loader.path, "exec", dont_inherit=True)
        return spec_from_file_location(name, loader.path, loader=loader)


class EndlessError(BaseException):
    """A run has used up its CPU time."""


def _give_up(*_):
    raise EndlessError


def _simulation(seed, family="cluster"):
    from tests.seeds import FAMILIES

    return FAMILIES[family](seed)


@contextmanager
def cpu_limit(seconds):
    signal.signal(signal.SIGPROF, _give_up)
    signal.setitimer(signal.ITIMER_PROF, seconds, 1)  # again and again: an actor may swallow the first one
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_PROF, 0)


def _violation(seed, timeout_s, family="cluster"):
    with cpu_limit(timeout_s):
        return _simulation(seed, family).run().violation


def _described(seed, violation):
    if violation is None:
        return ""
    return f"seed {seed}, {violation.invariant}: {violation.message}"


def survey(edits, family, seeds):
    """Run every seed with sources that have probes, and return what each run has cost and reached."""
    hit = set()
    builtins.__probe__ = hit.add
    sys.meta_path.insert(0, EditedModules(edited(edits)))
    import_module("tests.workloads")
    at_import = set(hit)
    runs = []
    for seed in seeds:
        hit.clear()
        began_s = time.process_time()
        result = _simulation(seed, family).run()
        run = {
            "family": family,
            "seed": seed,
            "events": result.events,
            "seconds": time.process_time() - began_s,
            "probes": sorted(hit | at_import),
            "pairs": list(result.pairs),
            "failure": _described(seed, result.violation),
        }
        runs.append(run)
    return runs


def survey_tests(edits, paths):
    """Run tests with sources that have probes, and return what they have reached, or their output if one fails."""
    import pytest

    hit = set()
    builtins.__probe__ = hit.add
    sys.meta_path.insert(0, EditedModules(edited(edits)))
    with redirect_stdout(io.StringIO()) as output:
        # To rewrite assertions, pytest would load the product itself, without the edits.
        has_failed = pytest.main(["-xq", "--tb=line", "--assert=plain", "-pno:xdist", "-pno:cacheprovider", *paths])
    return {"probes": sorted(hit), "failure": output.getvalue() if has_failed else ""}


def first_failure(edits, family, limits):
    """Return how the first failing seed fails, whatever the cause; "" if all pass within their CPU time."""
    sys.meta_path.insert(0, EditedModules(edited(edits)))
    for seed, timeout_s in limits:
        try:
            if violation := _violation(seed, timeout_s, family):
                return _described(seed, violation)
        except (Exception, EndlessError) as error:
            return f"seed {seed}, S9: the run cannot start or does not end: {error!r}"
    return ""


def hunt(edits, seeds, symptom=""):
    """Return the first seed that breaks a promise, the promise, and the message; the seed is None if none does."""
    sys.meta_path.insert(0, EditedModules(edited(edits)))
    own_error = ""
    for seed in seeds:
        try:
            violation = _violation(seed, SEED_TIMEOUT_S if len(seeds) > 1 else ONLY_SEED_TIMEOUT_S)
        except EndlessError:
            continue
        if violation is None or symptom not in violation.message:
            continue
        # A crash or a spin shows no check at work, unless the member stopped because it compared its state (M16).
        is_crash = violation.invariant == "S9" or (violation.place and violation.invariant != "M16")
        if not is_crash:
            return seed, violation.invariant, violation.message
        own_error = own_error or violation.message
    return None, "", own_error


def features(count):
    """Return, for each of the first seeds, the optional parts of the simulator and the product that its run uses."""
    return [_features(_simulation(seed)) for seed in range(count)]


def _features(simulation):
    setting, profile, neighbour = simulation.cluster.setting, simulation._profile, simulation.neighbour
    present = {
        setting.storage: True,
        setting.policy.text.partition("(")[0]: True,
        f"neighbour {neighbour and neighbour._origin}": neighbour,
        "moves": setting.may_move,
        "upgrades": setting.programs,
        "base level": set(setting.programs.values()) == {1},
        "witnesses": setting.witnesses,
        "leases": setting.config.lease_promise_ms,
        "lease attacks": setting.config.lease_promise_ms and profile.usurper,
        "snapshots": setting.config.snapshot_entries <= 100,
        "corrupt disks": profile.rot and "crash" in profile.struck,
        "torn writes": profile.tearing and "crash" in profile.struck,
        "disk errors": "disk-error" in profile.struck,
        "cache": simulation.workload and simulation.workload._oracle.is_cache,
        "typed": simulation.deploys,
        "slices": simulation.deploys and setting.sliced_work,
        "locks": simulation.lock_users,
        "embedded": simulation.embedded is not None,
        "product client": any(type(client).__name__ == "RealClient" for client in simulation.session_clients),
    }
    return [feature for feature in present if present[feature]]


if __name__ == "__main__":
    command, *arguments = json.loads(sys.argv[1])
    commands = {each.__name__: each for each in (hunt, survey, survey_tests, first_failure, features)}
    print(json.dumps(commands[command](*arguments)))
