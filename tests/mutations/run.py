"""Hunt for the planted bugs with the simulator, or with the test that a bug names.

    python tests/mutations/run.py                  how many fresh seeds it takes to find each bug
    python tests/mutations/run.py stickiness       only the bugs whose name contains a word
    python tests/mutations/run.py --group races    only the bugs of races.py
    python tests/mutations/run.py --record         update found.json: the seed or test that finds each bug

A seed runs 6 seconds of faults, with 3 members if it is odd and 5 if it is even. README.md says in which order seeds
are tried. Recording saves every find at once, so it can be interrupted and run again.

The exit code is 0 only if every bug was found.
"""

from __future__ import annotations

import argparse
import importlib
import json
import math
import os
import random
import shutil
import subprocess
import sys
import tempfile
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor, as_completed
from dataclasses import dataclass, replace
from functools import cache
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT))

from tests.mutations.forks import run_module  # noqa: E402
from tests.mutations.hunter import edited  # noqa: E402
from tests.mutations.mutations import MUTATIONS, Mutation  # noqa: E402
from tests.support.arguments import at_least  # noqa: E402

SEEDS = 400
SALTS = 8  # how often a test that no longer finds its bug is run with other random numbers
POOL = 1000  # a search chooses among this many seeds
HUNT_TIMEOUT_S = 3600
REMEMBERED = Path(__file__).with_name("found.json")
LAST_FAILED = ".pytest_cache/v/cache/lastfailed"
PACKAGES = ("quorate", "raft", "micro", "actors", "transport_sim", "transport_zmq", "tests")
# Only the first failure matters, and neither its traceback nor its smallest example.
PYTEST = ("-xq", "--tb=no", "--hypothesis-profile=hunt", "-pno:xdist", "-pno:anyio")
OWN_ERRORS = (AttributeError, ImportError, NameError, SyntaxError, TypeError)  # of a bug that is badly written

Record = int | str | list[str | int]  # a seed, a test, or a test and its salt


@dataclass(frozen=True)
class Catch:
    """What the hunt for a mutation came to.

    Attributes:
        seed: the one that found it, or None when none did; when a test found it, the salt of that run.
        invariant, message: the promise that it broke; or "test", and the first test that failed. Where neither was
            seen, "" and the error that the bug itself raises, if any: that shows no check at work.
        test: the first test that failed, if tests were run.
    """

    mutation: Mutation
    seed: int | None
    invariant: str = ""
    message: str = ""
    test: str = ""

    @property
    def record(self) -> Record | None:
        """What found.json holds for this catch."""
        if self.test and self.seed:
            return [self.test, self.seed]
        return self.test or self.seed


class DirtySeedError(Exception):
    """A seed fails without a planted bug: it would seem to find them all, and hide a real one."""


def apply(mutation: Mutation, folder: Path, *, shared: bool = False) -> None:
    """Put the bug into a copy of the sources.

    Args:
        mutation: the bug.
        folder: for the copy.
        shared: whether the other files are those of the sources themselves, which is quicker. Then change none of them.

    Raises:
        ValueError: when an edit does not fit exactly once.
    """
    for package in PACKAGES:
        shutil.copytree(ROOT / package, folder / package, copy_function=_share if shared else shutil.copy2)
    shutil.copy(ROOT / "pyproject.toml", folder)
    for file, source in edited(mutation.edits).items():
        path = folder / file
        path.unlink()  # it may be the file of the sources, too
        path.write_text(source)
        for compiled in path.parent.glob(f"__pycache__/{path.stem}.*"):
            compiled.unlink()  # it is told from its source by size and second only


def _share(source: str, target: str) -> None:
    try:
        os.link(source, target)
    except OSError:  # another file system
        shutil.copy2(source, target)


def hunt(mutation: Mutation, seeds: Iterable[int]) -> Catch:
    """Simulate the mutated sources, seed after seed, until a promise is broken; or run the test that the bug names.

    Raises:
        DirtySeedError: the seed that broke a promise also fails without the bug.
    """
    if mutation.test:
        return _hunt_by_test(mutation)
    catch = Catch(mutation, *ask_hunter("hunt", mutation.edits, list(seeds), mutation.symptom))
    if catch.seed is not None:
        _require_clean(catch.seed)
    return catch


def search(mutation: Mutation) -> Catch:
    """Try what found the bug the last time, and then a bounded number of fresh seeds, always in the same order."""
    mutation = _with_recorded_test(mutation)
    known = remembered().get(mutation.name)
    catch = hunt(mutation, [known] if isinstance(known, int) else [])
    if catch.seed is not None or mutation.test:
        return catch
    return hunt(mutation, [seed for seed in likely_seeds(known)[:SEEDS] if seed != known])


@cache
def _require_clean(seed: int) -> None:
    _, _, message = ask_hunter("hunt", [], [seed])
    if message:
        raise DirtySeedError(f"Seed {seed} fails without a planted bug; fix that first: {message}")


def ask_hunter(*request: object, module: str = "tests.mutations.hunter"):
    """Call a function of `hunter.py`, or of a module like it, in a process of its own."""
    ran = run_module(ROOT, module, [json.dumps(request)], HUNT_TIMEOUT_S)
    if ran.returncode:
        raise RuntimeError(f"the hunter failed on {request!r:.500}:\n{ran.stderr}")
    return json.loads(ran.stdout)


def recorded_test(mutation: Mutation) -> tuple[str, int]:
    """Return the test that found the bug the last time, and its salt; "" if it is gone, or the bug names another."""
    known = remembered().get(mutation.name)
    test, salt = known if isinstance(known, list) else (known, 0)
    if isinstance(test, str) and test.startswith(mutation.test) and _exists(test):
        return test, salt
    return "", 0


def _exists(test: str) -> bool:
    file, *_, function = test.partition("[")[0].split("::")
    return (ROOT / file).exists() and f"def {function}(" in (ROOT / file).read_text()


def _with_recorded_test(mutation: Mutation) -> Mutation:
    """A bug that names no test, but for which no seed is known either, has a test recorded."""
    test, _ = recorded_test(mutation)
    return replace(mutation, test=mutation.test or test.partition("[")[0])


def salted(salt: int) -> tuple[tuple[str, str, str], ...]:
    """Return harmless edits that give every seed of every test another run; none for salt 0."""
    if not salt:
        return ()
    return (
        ("transport_sim/world/rng.py", 'f"{seed} {name}"', f'f"{{seed}} {{name}} {salt}"'),
        ("raft/node.py", "Prng(seed)", f"Prng(seed + {salt})"),
    )


def _hunt_by_test(mutation: Mutation) -> Catch:
    """Run the recorded test, then all that the bug names, and then the recorded one with other random numbers."""
    known, known_salt = recorded_test(mutation)
    all_cases = known.partition("[")[0] or mutation.test
    attempts = [(known or mutation.test, known_salt), (mutation.test, 0)]
    attempts += [(all_cases, salt) for salt in range(1, SALTS + 1)]
    message = ""
    for tests, salt in dict.fromkeys(attempts):
        catch = _run_tests(mutation, tests, salt)
        if catch.seed is None:
            message = message or catch.message
            if catch.test:  # the bug is badly written, and other numbers would not fix that
                break
        elif not salt or _passes_without_bug(catch.test, salt):  # without salt, the suite itself runs the test
            return catch
        else:
            message = f"With salt {salt}, {catch.test} fails without the bug too."
    return Catch(mutation, None, "", message)


@cache
def _passes_without_bug(test: str, salt: int) -> bool:
    catch = _run_tests(Mutation("no bug", ()), test, salt)
    return not catch.test


def _run_tests(mutation: Mutation, tests: str, salt: int) -> Catch:
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        apply(replace(mutation, edits=mutation.edits + salted(salt)), folder, shared=True)
        ran = run_module(folder, "pytest", [*PYTEST, tests], HUNT_TIMEOUT_S)
        if ran.returncode == 0:
            return Catch(mutation, None)
        if ran.returncode == pytest.ExitCode.USAGE_ERROR and tests != mutation.test and mutation.test:
            return Catch(mutation, None)  # the recorded case of the test is gone
        if ran.returncode != 1:
            raise RuntimeError(f"the hunt for {mutation.name!r} failed:\n{ran.stdout}{ran.stderr}")
        [test] = json.loads((folder / LAST_FAILED).read_text())
    failed = first_failed(ran)
    if failed.partition(" - ")[2].startswith(tuple(error.__name__ for error in OWN_ERRORS)):
        return Catch(mutation, None, "", failed[:200], test)
    return Catch(mutation, salt, "test", failed.partition(" ")[2][:200], test)


def first_failed(ran: subprocess.CompletedProcess[str]) -> str:
    """Return the first failure in pytest's summary. Captured logs before it may have lines that look the same."""
    summary = ran.stdout.rpartition("short test summary info")[2].splitlines()
    return next((line for line in summary if line.startswith(("FAILED ", "ERROR "))), "")


def remembered() -> dict[str, Record]:
    """Return which seed or test has found each mutation the last time that was recorded."""
    found: dict[str, Record] = json.loads(REMEMBERED.read_text())
    return found


@cache
def _features() -> list[list[str]]:
    return ask_hunter("features", POOL)


def likely_seeds(known: Record | None) -> list[int]:
    """Return the seeds of the pool, those first that are most likely to find the bug that `known` once found.

    A change of the code gives a seed another course, but the same settings. A bug that is hard to find usually needs
    rare ones, such as a second cluster or the real storage. Every third seed is taken in plain order, in case the bug
    needs none of them.
    """
    if not isinstance(known, int) or known >= POOL:
        return list(range(POOL))
    features = _features()
    runs = Counter(feature for each in features for feature in each)
    rarity = {feature: math.log(POOL / runs[feature]) for feature in features[known]}
    alike = sorted(range(POOL), key=lambda seed: -sum(rarity.get(feature, 0) for feature in features[seed]))
    mixed = [seed for plain in range(POOL) for seed in (*alike[2 * plain : 2 * plain + 2], plain)]
    return list(dict.fromkeys([known, *mixed]))


def _hunts(tasks: Sequence[tuple[Mutation, Sequence[int]]], jobs: int | None) -> Iterator[Catch]:
    """Hunt in parallel, and yield each result as soon as it is known."""
    pool = ThreadPoolExecutor(jobs or os.cpu_count())
    try:
        for done in as_completed([pool.submit(hunt, *task) for task in tasks]):
            yield done.result()
    except DirtySeedError as error:
        sys.exit(str(error))
    finally:
        pool.shutdown(cancel_futures=True)


def record(chosen: Sequence[Mutation], most: int, jobs: int | None = None) -> list[str]:
    """Update what finds each bug, and return the names of those that nothing finds.

    Args:
        chosen: the bugs to look at; the records of others stay.
        most: how many seeds to try for each.
        jobs: how many processes to run at once; None for one per core.
    """
    names = {mutation.name for mutation in MUTATIONS}
    known = {name: by for name, by in remembered().items() if name in names}
    lost = [_with_recorded_test(each) for each in chosen]
    seeds = {each.name: likely_seeds(known.get(each.name))[:most] for each in lost}
    tasks = lost
    start, stop = 0, 8
    while tasks and start < most:  # in rounds, so that the few hard bugs do not delay the many easy ones
        print(f"{len(tasks)} bugs, attempts {start + 1} to {min(stop, most)}", flush=True)
        for catch in _hunts([(each, seeds[each.name][start:stop]) for each in tasks], jobs):
            if catch.seed is not None:
                lost = [each for each in lost if each is not catch.mutation]
                known[catch.mutation.name] = catch.record
                _save(known)
                print(f"{len(lost):4} left  {catch.mutation.name}: {catch.record}", flush=True)
        tasks = [each for each in lost if not each.test]
        print("".join(f"     still lost: {each.name}\n" for each in tasks), end="", flush=True)
        start, stop = stop, 2 * stop
    return [each.name for each in lost]


def _save(records: dict[str, Record]) -> None:
    """Replace the file in one step, because other threads read it."""
    draft = REMEMBERED.with_suffix(".tmp")
    draft.write_text(json.dumps(records, indent=1, sort_keys=True) + "\n")
    draft.replace(REMEMBERED)


def measure(chosen: Sequence[Mutation], seeds: range, jobs: int | None = None) -> list[str]:
    """Print how many of these seeds it takes to find each bug, and return the names of those that nothing finds."""
    print(f"Seeds {seeds[0]} to {seeds[-1]}; repeat with --first {seeds[0]}.\nseeds  broke  bug", flush=True)
    lost = []
    for catch in _hunts([(each, seeds) for each in chosen], jobs):
        name = catch.mutation.name
        if catch.seed is None:
            lost.append(name)
        took = "-" if catch.seed is None else "" if catch.test else seeds.index(catch.seed) + 1
        print(f"{took:>5}  {catch.invariant:5}  {name}\n{'':16}{catch.message[:140] or 'not found'}", flush=True)
    return lost


def summary(chosen: Sequence[Mutation], lost: Sequence[str]) -> str:
    """Count the catches of random seeds apart, since the author of a scripted test may have known the bug."""
    found = [mutation for mutation in chosen if mutation.name not in lost]
    by_tests = sum(bool(mutation.test) for mutation in found)
    counts = f"{len(found) - by_tests} by random seeds, {by_tests} by scripted tests"
    return "".join(f"not found: {name}\n" for name in lost) + f"Found {len(found)} of {len(chosen)}: {counts}."


def _group(name: str) -> Sequence[Mutation]:
    try:
        return getattr(importlib.import_module(f"tests.mutations.{name}"), name.upper())
    except ImportError, AttributeError:
        raise argparse.ArgumentTypeError(f"tests/mutations/{name}.py is not a file of planted bugs") from None


def main() -> int:
    """Hunt for the bugs named on the command line and print what it took."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("words", nargs="*", help="only bugs whose name contains one of these words")
    parser.add_argument("--group", type=_group, default=MUTATIONS, help="only the bugs of this file, such as races")
    parser.add_argument("--seeds", type=at_least(1), default=SEEDS, help=f"how many seeds to try (default {SEEDS})")
    parser.add_argument("--first", type=at_least(0), help="the first seed (default: a random one)")
    parser.add_argument("--jobs", type=at_least(1), help="how many processes to run at once (default: one per core)")
    mode = parser.add_mutually_exclusive_group()
    mode.add_argument("--simulate", action="store_true", help="use the simulator also for bugs that name a test")
    mode.add_argument("--record", action="store_true", help=f"write what finds them to {REMEMBERED.name}")
    options = parser.parse_args()
    chosen = [m for m in options.group if not options.words or any(word in m.name for word in options.words)]
    if not chosen:
        parser.error("no bug has one of these words in its name")
    if options.simulate:
        chosen = [replace(mutation, test="") for mutation in chosen]
    if options.record:
        chosen = [_with_recorded_test(mutation) for mutation in chosen]
        lost = record(chosen, options.seeds, options.jobs)
    else:
        first = random.randrange(POOL, 10**9) if options.first is None else options.first
        lost = measure(chosen, range(first, first + options.seeds), options.jobs)
    print(summary(chosen, lost))
    return 1 if lost else 0


if __name__ == "__main__":
    sys.exit(main())
