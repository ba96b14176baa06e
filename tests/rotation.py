"""Runs CI's share of the extended tier: the scenarios whose files have changed, or else the scenario of the day.

    python -m tests.rotation [BASE]

Changes count from the commit BASE, by default the last one that is three hours older than HEAD. The day is that of
HEAD too, so a commit gets the same scenarios whenever it is tested.
"""

import subprocess
import sys
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).resolve().parents[1]
DAY_S = 86_400
RECENT_S = 3 * 3600  # a fresh clone does not know which of its commits are new


class Scenario(NamedTuple):
    """The extended tests in some paths of `tests/`, and the files that only they cover."""

    tests: tuple[str, ...]
    files: tuple[str, ...]


SCENARIOS = (
    Scenario(("machines_aws", "terraform"), ("ops/terraform/",)),
    Scenario(("kubernetes", "ops"), ("ops/helm/", "quorate/kubernetes/", "examples/kubernetes/")),
    Scenario(("containers",), ("ops/docker/",)),
    Scenario(("patroni",), ("examples/patroni/",)),
    Scenario(("faults", "gateway", "shell", "daemon"), ("examples/web/", "quorate/gateway/", "quorate/recipes/")),
    Scenario(("firmware", "micro"), ("micro/", "examples/boards/")),
    Scenario(("bench",), ("bench/",)),
)


def choose(changed, day):
    """Return the scenarios to run, given the changed files and the number of the day."""
    touched = [each for each in SCENARIOS if any(file.startswith(each.files) for file in changed)]
    return touched or [SCENARIOS[day % len(SCENARIOS)]]


def git(*arguments):
    return subprocess.check_output(["git", *arguments], cwd=ROOT, text=True).strip()


def main(base=""):
    committed_s = int(git("log", "-1", "--format=%ct"))
    base = base or git("rev-list", "-1", f"--before=@{committed_s - RECENT_S}", "HEAD") or "HEAD"
    chosen = choose(git("diff", "--name-only", base, "--").splitlines(), committed_s // DAY_S)
    paths = [f"tests/{path}" for each in chosen for path in each.tests]
    for path in paths:
        if (ROOT / path / "fetch").exists():
            subprocess.check_call(ROOT / path / "fetch")
    subprocess.check_call(["make", "test-extended", f"ARGS={' '.join(paths)}"], cwd=ROOT)


if __name__ == "__main__":
    try:
        main(*sys.argv[1:])
    except subprocess.CalledProcessError as failed:  # the command has said why
        sys.exit(failed.returncode)
