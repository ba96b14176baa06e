"""Runs CI's share of the extended tier: the scenarios whose files have changed, or else the scenario of the day.

    python -m tests.rotation [BASE]

Changes count from the commit BASE, by default the last one that is three hours older than HEAD. The day is that of
HEAD too, and costs are stated rather than timed, so a commit gets the same scenarios whenever it is tested.
"""

import shlex
import subprocess
import sys
from itertools import accumulate
from typing import NamedTuple

from tests.recent import ROOT, changed_files, committed_s

DAY_S = 86_400
BUDGET_MINUTES = 6


class Scenario(NamedTuple):
    """Some extended tests.

    Attributes:
        minutes: an estimate of how long they take on two cores.
        tests: their paths in `tests/`.
        files: what only they cover.
        keywords: selects among them, as `pytest -k` does.
    """

    minutes: int
    tests: tuple[str, ...]
    files: tuple[str, ...] = ()
    keywords: str = ""

    @property
    def command(self):
        keywords = [f'-k "{self.keywords}"'] if self.keywords else []
        return ["make", "test-extended", "ARGS=" + " ".join([f"tests/{path}" for path in self.tests] + keywords)]


AWS = ("ops/terraform/",)
CHART = ("ops/helm/", "quorate/kubernetes/")
LONG_UPGRADES = "test_rolling or test_late_member or test_typed or test_membership"
SCENARIOS = (
    Scenario(6, ("terraform",), AWS),
    Scenario(6, ("machines_aws",), AWS, "upgrade"),
    Scenario(6, ("machines_aws",), AWS, "not upgrade"),
    Scenario(6, ("kubernetes/test_installation.py", "kubernetes/test_operations.py", "ops"), CHART),
    Scenario(6, ("kubernetes/test_failures.py",), CHART, "change or upgrade"),
    Scenario(6, ("kubernetes/test_failures.py",), CHART, "not (change or upgrade)"),
    Scenario(6, ("kubernetes/test_apps.py",), (*CHART, "docs/kubernetes-apps.md")),
    Scenario(6, ("kubernetes/test_embedded.py",), ("examples/kubernetes/",), "restores"),
    Scenario(6, ("kubernetes/test_embedded.py",), ("examples/kubernetes/",), "not restores"),
    Scenario(6, ("kubernetes/test_deployment.py",), ("examples/kubernetes/", "docs/deploy.md"), "rollouts"),
    Scenario(5, ("kubernetes/test_deployment.py",), ("examples/kubernetes/", "docs/deploy.md"), "not rollouts"),
    Scenario(4, ("containers",), ("ops/docker/",), "not test_service"),
    Scenario(3, ("containers/test_service.py",), ("examples/compose/", "docs/deploy.md")),
    Scenario(5, ("patroni",), ("examples/patroni/",)),
    Scenario(2, ("faults/test_gateway.py", "gateway", "shell"), ("quorate/gateway/", "quorate/recipes/")),
    Scenario(3, ("faults/test_service.py", "faults/test_moving.py", "daemon"), ("examples/web/",)),
    Scenario(5, ("firmware", "micro"), ("micro/", "examples/boards/")),
    Scenario(2, ("bench",), ("bench/",)),
    Scenario(2, ("django_app", "rate_limits"), ("quorate/django/", "quorate/limits/")),
    Scenario(5, ("faults/test_django_shop.py", "upstream"), ("examples/django_shop/",)),
    Scenario(5, ("transport_sim/test_many_seeds.py",)),
    Scenario(3, ("deploys",)),
    Scenario(3, ("windows",), ("quorate/system/",)),
    Scenario(6, ("mutations",), keywords="background"),
    Scenario(6, ("mutations",), keywords="not background"),
    Scenario(6, ("upgrade",), keywords=LONG_UPGRADES),
    Scenario(6, ("upgrade",), keywords=f"not ({LONG_UPGRADES})"),
    Scenario(6, ("lives", "workers")),
    Scenario(6, ("transport_sim",), keywords="test_scenarios or test_simulation or test_storage_faults"),
    Scenario(4, ("cluster", "micropython", "nightly", "packaging")),
    Scenario(4, ("actors", "cli", "machines", "member", "raft", "storage", "typed")),
)


def choose(changed, day):
    """Return the scenarios to run, and those of changed files that exceed the budget.

    The shortest come first, so that the most changes are tested. Equally long ones take turns from day to day.
    """
    today = day % len(SCENARIOS)
    rotated = SCENARIOS[today:] + SCENARIOS[:today]
    touched = [each for each in rotated if any(file.startswith(each.files) for file in changed)]
    wanted = sorted(touched or rotated[:1], key=lambda each: each.minutes)
    fitting = sum(total <= BUDGET_MINUTES for total in accumulate(each.minutes for each in wanted))
    return wanted[:fitting], wanted[fitting:]


def main(base=""):
    chosen, left_out = choose(changed_files(base), committed_s() // DAY_S)
    for each in left_out:
        print("No time for this, although its files have changed:", shlex.join(each.command), flush=True)
    for each in chosen:
        for path in each.tests:
            if (fetch := ROOT / "tests" / path / "fetch").exists():
                subprocess.check_call(fetch)
        subprocess.check_call(each.command, cwd=ROOT)


if __name__ == "__main__":
    try:
        main(*sys.argv[1:])
    except subprocess.CalledProcessError as failed:  # the command has said why
        sys.exit(failed.returncode)
