import sys
from pathlib import Path

import pytest

from tests.support import timeouts

CHECKOUT = Path(__file__).resolve().parents[2]

SHOWN = {
    "counter.py": ["was the leader, and is killed", "4 times 25 additions make 100"],
    "local_cluster.py": ["leads; greeting is b'hello'", "leads; greeting is b'hello again'"],
    "lock_and_election.py": [
        "ann has the printer",
        "ann gives it back",
        "bob has the printer",
        "bob gives it back",
        "cid has the printer",
        "cid gives it back",
        "each token was greater than the one before: True",
        "ann leads",
        "bob leads",
    ],
    "members.py": [
        "3 nodes: n1, n2, n3",
        "5 nodes: n1, n2, n3, n4, n5",
        "the new leader is n3",
        "without n1: n2, n3, n4, n5",
        "writes, all kept: True",
    ],
    "own_state_machine.py": [
        "added wash, 1 waiting",
        "added dry, 2 waiting",
        "added fold, 3 waiting",
        "took wash",
        "took dry, by the next leader",
    ],
    "rate_limiter.py": [
        "10 runs under faults, and nobody exceeds the limit",
        "5 of 5 requests at once are allowed",
        "nobody is remembered who asks no more",
    ],
    "scheduler.py": ["10 runs under faults, and no job is lost or done twice", "extinguish: done"],
    "simulate_your_own.py": ["40 runs under faults, and the shop adds up"],
    "users.py": [
        "10 runs under faults, and no update is lost",
        "admins: ann@example.com",
        "refused: ann@example.com belongs to somebody else",
    ],
}


@pytest.mark.parametrize("example", sorted(SHOWN))
def test_the_example_runs_as_a_script(example):
    command = [sys.executable, str(CHECKOUT / "examples" / example)]
    environment = {"PYTHONPATH": str(CHECKOUT)}

    ran = timeouts.run(command, 60, environment)

    assert (ran.returncode, ran.stderr) == (0, "")
    lines = ran.stdout.splitlines()
    assert len(lines) == len(SHOWN[example])
    assert all(expected in line for expected, line in zip(SHOWN[example], lines, strict=True))


def test_simulator_finds_the_bug_in_the_example():
    command = [sys.executable, str(CHECKOUT / "examples" / "simulate_your_own.py"), "buggy"]

    ran = timeouts.run(command, 60, {"PYTHONPATH": str(CHECKOUT)})

    assert (ran.returncode, ran.stderr) == (0, "")
    assert "BuggyShop.restore does not restore what snapshot saved" in ran.stdout
    assert "replay: Simulation(" in ran.stdout
