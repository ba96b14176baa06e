"""The pytest plugin, tested by running pytest on sample user tests."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

CHECKOUT = Path(__file__).resolve().parents[2]

ACCOUNT = """
import random

import pytest


class Account:
    def __init__(self):
        self.balance = 100

    def apply(self, command):
        if self.balance >= LIMIT:
            self.balance -= 10
        return self.balance

    def snapshot(self):
        return [str(self.balance).encode()]

    def restore(self, chunks):
        self.balance = int(b"".join(chunks))


def spend(client):
    while True:
        yield client.call(b"withdraw 10")
        yield client.sleep(0.1)


def never_negative(account):
    assert account.balance >= 0
"""

PASSING = (
    ACCOUNT
    + """
LIMIT = 10


@pytest.mark.simulation(seeds=3, nodes=3, seconds=4)
def test_account(simulation):
    results = simulation(machine=Account, clients=[spend], invariant=never_negative)
    assert [result.seed for result in results] == [0, 1, 2]
"""
)

FAILING = (
    ACCOUNT
    + """
LIMIT = 0


class TestAccounts:
    @pytest.mark.simulation(seeds=30, seconds=4)
    @pytest.mark.parametrize("name", ["a b"])
    def test_account(self, simulation, name):
        simulation(machine=Account, clients=[spend, spend], invariant=never_negative)
"""
)

CHANCY = (
    ACCOUNT
    + """
LIMIT = 10


class Chancy(Account):
    def apply(self, command):
        return super().apply(command) + random.random()


def test_account(simulation):
    simulation(machine=Chancy, clients=[spend])
"""
)


def run_pytest(folder, *arguments, code=None, typed=None, **environment):
    """Run pytest with arguments, or as the command line `typed` in the system's shell."""
    if code is not None:
        (folder / "test_bank.py").write_text(code)
    inherited = {name: value for name, value in os.environ.items() if not name.startswith("PYTEST_")}
    inherited.pop("PYTHONHASHSEED", None)
    inherited["PYTEST_ADDOPTS"] = "-p quorate.transport_sim.pytest_plugin -p no:cacheprovider"
    inherited["PYTHONIOENCODING"] = "utf-8"
    return subprocess.run(
        f'"{sys.executable}" -m {typed}' if typed else [sys.executable, "-m", "pytest", *arguments],
        shell=bool(typed),
        cwd=folder,
        env={**inherited, "PYTHONPATH": str(CHECKOUT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", **environment},
        capture_output=True,
        encoding="utf-8",
        timeout=120,
        check=False,
    )


def test_correct_machine_passes(tmp_path):
    ran = run_pytest(tmp_path, "--strict-markers", code=PASSING)
    assert ran.returncode == 0, ran.stdout
    assert "1 passed" in ran.stdout


def test_failure_prints_a_working_replay_command(tmp_path):
    first = run_pytest(tmp_path, code=FAILING)
    assert first.returncode == 1, first.stdout
    section = first.stdout.partition("- simulation -")[2]
    replay = re.search(r"replay: (pytest .test_bank.py::TestAccounts::test_account\[a b\]. --sim-seed \d+)\n", section)
    assert replay is not None, first.stdout
    told = re.search(r"seed \d+: invariant: never_negative does not hold on n\d.*", section)[0]
    assert "assert account.balance >= 0" in first.stdout, "the line of the user's code"

    again = run_pytest(tmp_path, typed=replay[1])
    assert again.returncode == 1
    assert told in again.stdout


def test_replay_command_works_from_the_directory_where_pytest_started(tmp_path):
    (tmp_path / "pyproject.toml").write_text("[tool.pytest.ini_options]\n")
    inner = tmp_path / "inner"
    inner.mkdir()
    (tmp_path / "test_bank.py").write_text(FAILING)
    ran = run_pytest(inner, "../test_bank.py", PYTHONHASHSEED="5")
    test = "../test_bank.py::TestAccounts::test_account[a b]"
    if sys.platform == "win32":
        assert f'replay: pytest "{test}" --sim-seed' in ran.stdout
        assert "set the environment variable PYTHONHASHSEED to 5" in ran.stdout
    else:
        assert f"replay: PYTHONHASHSEED=5 pytest '{test}' --sim-seed" in ran.stdout


@pytest.mark.contract("W2")
def test_awkward_test_ids_get_their_own_traces_and_a_replay_command(tmp_path):
    names = ["a", "A", "a:b", "a?b", "x" * 300, '"$HOME" & %OS%']
    code = f"""
import pytest

def fail(client):
    yield client.sleep(0.01)
    raise ValueError

@pytest.mark.simulation(nodes=1, seconds=1)
@pytest.mark.parametrize("name", {names!r})
def test_it(simulation, name):
    simulation(clients=[fail], second_process=False)
"""
    ran = run_pytest(tmp_path, "--sim-trace", "traces", code=code)
    assert len({path.name.lower() for path in (tmp_path / "traces").iterdir()}) == len(names), ran.stdout

    again = run_pytest(tmp_path, typed=re.findall(r"^replay: (.*)", ran.stdout, re.MULTILINE)[-1])
    assert f"FAILED test_bank.py::test_it[{names[-1]}]" in again.stdout, again.stderr


def test_traces_of_failing_runs_are_kept(tmp_path):
    from quorate.transport_sim.traces.reading import opened

    ran = run_pytest(tmp_path, "--sim-trace", "traces", code=FAILING)
    assert ran.returncode == 1
    (path,) = (tmp_path / "traces").iterdir()
    shown = path.relative_to(tmp_path)
    assert f"trace: {shown}; quorate sim explain {shown} --output run.html" in ran.stdout
    with opened(path) as trace:
        assert any(event["event"] == "violation" for event in trace.events())


def test_nondeterministic_machine_is_reported(tmp_path):
    ran = run_pytest(tmp_path, code=CHANCY)
    assert ran.returncode == 1
    assert "Chancy is not deterministic" in ran.stdout
    assert "PYTHONHASHSEED=0" in ran.stdout


SHARED = """
import pytest


class Tickets:
    def __init__(self):
        self.last = 0

    def apply(self, command):
        self.last += 1
        return self.last

    def describe(self, command):
        return "draw()"


def clients():
    drawn = set()

    def draw(client):
        while True:
            number = yield client.call(b"draw")
            assert number not in drawn, f"{number} was drawn twice"
            drawn.add(number)
            yield client.sleep(0.1)

    return [draw]


@pytest.mark.simulation(seeds=3, seconds=1, faults="none")
def test_tickets(simulation):
    simulation(machine=MACHINE, clients=clients())
"""


def test_seed_that_fails_only_after_other_seeds_is_reported(tmp_path):
    ran = run_pytest(tmp_path, code=SHARED.replace("MACHINE", "Tickets"))
    assert ran.returncode == 1
    assert "seed 1 passes alone: earlier runs have changed drawn, which clients use; keep shared state" in ran.stdout
    assert run_pytest(tmp_path, "--sim-seed", "1").returncode == 0


def test_failure_is_shrunk_to_a_few_commands(tmp_path):
    wrong = "type('Wrong', (Tickets,), {'apply': lambda self, command: 1})"
    ran = run_pytest(tmp_path, "--sim-shrink", code=SHARED.replace("MACHINE", wrong))
    assert ran.returncode == 1
    section = ran.stdout.partition("- simulation -")[2]
    assert re.search(r"2 of \d+ commands and faults are left after \d+ runs, with 1 of 3 members:\n", section), section
    assert len(re.findall(r"\d s  draw1: draw\(\) → 1 \(asked at", section)) == 2
    assert "passes alone" not in section


def test_summary_shows_time_spent_and_skipped_checks(tmp_path):
    code = SHARED.replace("MACHINE", "Locked").replace("seeds=3", "seeds=1")
    code += """

import threading

from quorate.transport_sim import pytest_plugin

pytest_plugin.SLOW_S = 0


class Locked(Tickets):
    lock = threading.Lock()
"""
    ran = run_pytest(tmp_path, code=code)
    assert ran.returncode == 0, ran.stdout
    assert re.search(r"test_bank.py::test_tickets: \d+\.\d s for 1 run: simulator \d+%, ", ran.stdout)
    assert "test_bank.py::test_tickets: the order of sets was not varied: the machine cannot be sent" in ran.stdout


@pytest.mark.parametrize(
    ("marker", "told"),
    [
        ("seed=3", "takes the arguments seeds, nodes, faults and seconds"),
        ("seeds=0", "seeds is 0; it must be an integer, 1 or more"),
    ],
)
def test_invalid_marker_is_reported(tmp_path, marker, told):
    ran = run_pytest(tmp_path, code=PASSING.replace("seeds=3, nodes=3, seconds=4", marker))
    assert ran.returncode != 0
    assert told in ran.stdout


@pytest.mark.contract("W2")
def test_cluster_and_member_fixtures_are_new_for_each_test(tmp_path):
    code = """
import pytest

from quorate import Client, Machine, Member, command


class Counter(Machine):
    count: int

    @command
    def add(self) -> int:
        self.count += 1
        return self.count


def test_default(quorate_cluster):
    assert quorate_cluster.members == ("n1", "n2", "n3")
    with Client(quorate_cluster.endpoints) as client:
        client.put("key", "value", timeout=60)


@pytest.mark.quorate_cluster(nodes=1, machine=Counter)
@pytest.mark.parametrize("attempt", [1, 2])
def test_marked(quorate_cluster, attempt):
    assert quorate_cluster.leader() == "n1"
    with Counter.client(quorate_cluster.endpoints) as counter:
        assert counter.add(timeout=60) == 1


member = Member(Counter, dev=True)


@pytest.mark.parametrize("attempt", [1, 2])
def test_member(quorate_member, attempt):
    quorate_member(member).start()
    assert member.calls.add(timeout=60) == 1


@pytest.mark.quorate_cluster(nodes=0)
def test_invalid(quorate_cluster):
    pass
"""
    ran = run_pytest(tmp_path, "--strict-markers", code=code)
    assert "5 passed, 1 error" in ran.stdout, ran.stdout
    assert "nodes is 0; it must be an integer from 1 to 9" in ran.stdout


def test_plugin_does_not_affect_other_tests(tmp_path):
    code = """
import sys

import pytest


@pytest.fixture
def simulation():
    return "my own"


def test_mine(simulation):
    assert simulation == "my own"
    heavy = {"quorate.raft.node", "quorate.actors", "quorate.transport_sim.simulation"}
    heavy |= {"pykka", "gevent", "loguru", "rich", "zmq"}
    assert not heavy & set(sys.modules)
"""
    ran = run_pytest(tmp_path, code=code)
    assert ran.returncode == 0, ran.stdout


def test_pytest_finds_the_plugin_where_quorate_is_installed():
    import configparser

    metadata = configparser.ConfigParser()
    metadata.read(CHECKOUT / "setup.cfg")
    assert metadata["options.entry_points"]["pytest11"].strip() == "quorate = quorate.transport_sim.pytest_plugin"
