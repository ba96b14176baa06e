"""The services in examples/compared are correct under simulated faults, and as short as docs/comparison.md says."""

import re
import sys
from itertools import combinations
from pathlib import Path

import pytest

from examples.compared.counter_quorate import Counter
from examples.compared.locks_quorate import Locks
from quorate import Simulation
from quorate.transport_sim.faults.kinds import KINDS
from tests.support import timeouts

CHECKOUT = Path(__file__).resolve().parents[2]
COMPARED = CHECKOUT / "examples" / "compared"
LIBRARIES = ("quorate", "pysyncobj", "hashicorp")
SERVICES = ("counter", "locks")
TRUE_CLOCKS = [kind for kind in KINDS if kind not in ("drift", "clock-jump")]  # else a lease may end at any time


@pytest.mark.system
def test_both_services_respond_like_their_counterparts_in_other_libraries():
    command = [sys.executable, str(COMPARED / "same.py"), "quorate"]

    ran = timeouts.run(command, 60, {"PYTHONPATH": str(CHECKOUT)})

    assert (ran.returncode, ran.stderr) == (0, "")
    assert ran.stdout.splitlines() == ["quorate: Counter is right", "quorate: Locks is right"]


@pytest.mark.system
def test_counter_applies_each_increment_once_under_faults():
    def count(client):
        counter, shared = Counter.on(client), client.shared
        while True:
            shared["begun"] = shared.get("begun", 0) + 1
            before = shared.get("done", 0)
            total = yield counter.add(1)
            assert before < total <= shared["begun"]
            shared["done"] = shared.get("done", 0) + 1
            assert (yield counter.value()) >= total

    for seed in range(5):
        Simulation(seed, 3, seconds=5, machine=Counter, clients=[count, count]).run().check()


@pytest.mark.system
def test_lock_is_not_granted_again_before_expiry():
    # Nobody releases it here: a release whose outcome is unknown may come late, and end the next time.
    def work(client):
        locks, grants = Locks.on(client), client.shared.setdefault("grants", [])
        while True:
            asked, last = client.now, max(grants, default=(0,))[0]
            token = yield locks.acquire("door", client.name, 300)
            if token is None:
                yield client.sleep(0.02)
                continue
            assert token > last
            grants.append((token, asked + 0.29, client.now))
            # A lost response arrives after those of later grants, so compare in the order of the tokens.
            for (earlier, held_until, _), (later, _, answered) in combinations(sorted(grants), 2):
                assert earlier < later
                assert answered >= held_until

    for seed in range(5):
        Simulation(seed, 3, TRUE_CLOCKS, 5, machine=Locks, clients=[work, work]).run().check()


def test_documented_line_counts_match_the_files():
    page = (CHECKOUT / "docs" / "comparison.md").read_text(encoding="utf-8")
    told = {file: int(lines) for lines, file in re.findall(r"\[(\d+)\]\(\.\./examples/compared/(\w+\.\w+)\)", page)}
    files = {file.name: file for file in COMPARED.iterdir() if file.stem.endswith(LIBRARIES)}
    lines = {name: sum(1 for line in file.read_text().splitlines() if line.strip()) for name, file in files.items()}

    assert len(files) == len(SERVICES) * len(LIBRARIES)
    assert told == lines
    for service in SERVICES:
        others = [count for name, count in lines.items() if name.startswith(service) and "quorate" not in name]
        assert lines[f"{service}_quorate.py"] < min(others)
