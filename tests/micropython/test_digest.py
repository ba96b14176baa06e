"""Every interpreter takes the same steps: a scenario has one digest of every effect, wherever it is replayed.

The scenarios are played here, from their seeds; `scenarios/digests.txt` keeps what came of them when recorded.
"""

import os
import shutil
import subprocess
import sys
from collections import Counter
from pathlib import Path
from tempfile import NamedTemporaryFile

import pytest

from quorate.raft.messages import HigherTerm
from tests.micropython.replay import Digest
from tests.micropython.scenarios.clusters import CLUSTERS, Record, recorded, scenario, text
from tests.micropython.scenarios.reached import MARKS

CHECKOUT = Path(__file__).resolve().parents[2]
SCENARIOS = tuple(CLUSTERS)
PYTHON = (sys.executable,)
# Scenarios compile the core from source, which fragments the heap, and the table of names grows by 14 kB at once.
# tests/micro/test_memory.py measures what a board needs.
HEAP = ("-X", "heapsize=4m")
RECORD_ANEW = "python3 -m tests.micropython.record"


def run(interpreter, module, *arguments, checkout=CHECKOUT, hash_seed="0"):
    """Runs a module of a checkout, which is how `raft` is found on every interpreter."""
    return subprocess.run(
        [*interpreter, "-m", module, *map(str, arguments)],
        cwd=checkout,
        env={**os.environ, "PYTHONHASHSEED": hash_seed, "PYTHONDONTWRITEBYTECODE": "1"},
        capture_output=True,
        text=True,
        timeout=120,
    )


def replay(interpreter, name, **options):
    """The digest and the number of effects, as printed."""
    with NamedTemporaryFile("w", suffix=".txt", encoding="ascii") as file:
        file.write(text(name))
        file.flush()
        done = run(interpreter, "tests.micropython.replay", file.name, **options)
    assert done.returncode == 0, done.stderr or done.stdout
    return done.stdout


def digest(value):
    """The digest of one value."""
    taken = Digest()
    taken.take(value)
    return str(taken)


def on_cpython(name):
    """What a replay shall print: what came of the play itself, in this process."""
    return f"{scenario(name).digest} {scenario(name).effects}\n"


@pytest.fixture
def copy(tmp_path):
    """A checkout of its own, to be changed."""
    shutil.copytree(CHECKOUT / "raft", tmp_path / "raft")
    (tmp_path / "tests/micropython").mkdir(parents=True)
    shutil.copy(CHECKOUT / "tests/micropython/replay.py", tmp_path / "tests/micropython")
    return tmp_path


@pytest.mark.parametrize("name", SCENARIOS)
def test_seed_reproduces_its_recorded_digest(name):
    seed = recorded()[name].seed
    hint = f"if the core is meant to act differently: `{RECORD_ANEW}`"
    assert Record.of(seed, scenario(name)) == recorded()[name], hint


@pytest.mark.parametrize("name", SCENARIOS)
def test_hash_seed_changes_nothing(name):
    """The play in this process has another one."""
    assert replay(PYTHON, name, hash_seed="1") == on_cpython(name)


@pytest.mark.parametrize("name", SCENARIOS)
def test_micropython_produces_the_same_digest(name, any_micropython):
    assert replay((*any_micropython.argv, *HEAP), name) == on_cpython(name)


def test_actors_behave_the_same_on_micropython(any_micropython):
    module = "tests.micropython.scenarios.actor"
    here = run(PYTHON, module)
    there = run((*any_micropython.argv, *HEAP), module)

    assert here.returncode == there.returncode == 0, here.stderr + there.stderr + there.stdout
    assert there.stdout == here.stdout
    outcomes = "NotLeader", "a: did one", "d: (0, None)", "d: 1", "a: 6", "a: d", "d: a", "a: 9", "ReadFailed"
    for outcome in (*outcomes, "StorageFailed", "OutcomeUnknown", "MemberRemoved", "b: did two"):
        assert outcome in here.stdout.replace("\n", ", ")


def test_scenarios_cover_the_failure_paths():
    reached = sum((scenario(name).reached for name in SCENARIOS), Counter())

    missing = [mark for mark in MARKS if not reached[mark]]
    assert not missing, f"the scenarios do not reach {missing}: find others with `{RECORD_ANEW}`"


# One for each kind of effect: none of them changes what happens next, so that only the digest can tell.
@pytest.mark.parametrize(
    ("file", "line", "changed"),
    [
        ("entries.py", "NOOP = 0 ", "NOOP = 3 "),
        ("node.py", "        return deadline\n", "        return deadline and deadline + 1\n"),
        ("errors.py", "self.sent_term = sent_term\n", "self.sent_term = sent_term + 1\n"),
        ("errors.py", "the outcome is unknown: ", "the outcome is not known: "),
        ("leadership_transfer.py", "answer(self.ticket, error, leader)", "answer(self.ticket, error, self.target)"),
        ("events/tracer.py", "follower, stuck))\n", "follower, not stuck))\n"),
    ],
)
def test_digest_detects_a_changed_effect(file, line, changed, copy):
    text = (copy / "raft" / file).read_text(encoding="utf-8")
    assert text.count(line) == 1
    (copy / "raft" / file).write_text(text.replace(line, changed), encoding="utf-8")

    for name in SCENARIOS:
        before, effects = on_cpython(name).split()
        after, effects_after = replay(PYTHON, name, checkout=copy).split()
        assert effects_after == effects
        if after != before:
            return
    pytest.fail("no digest tells")


def test_digest_includes_the_senders_incarnation_and_cluster():
    messages = [HigherTerm("a", 1) for _ in range(3)]
    messages[1].incarnation = 1 << 63
    messages[2].cluster = 1

    assert len({digest(message) for message in messages}) == 3


def test_digest_hashes_dicts_in_key_order():
    assert digest({"a": 1, "b": 2}) == digest({"b": 2, "a": 1})
    assert len({digest(value) for value in ({}, {"a": 1}, {"b": 1}, {"a": 2}, {"a": 1, "b": 1})}) == 5


def test_digest_detects_interpreter_dependent_ordering(copy, any_micropython):
    """A dict keeps its order on CPython alone, so a core that runs over one must not pass here."""
    leader = copy / "raft/leader.py"
    text = leader.read_text(encoding="utf-8")
    loop = "for follower in self._followers:"
    assert loop in text
    leader.write_text(text.replace(loop, "for follower in self.progress or self._followers:"), encoding="utf-8")

    here = replay(PYTHON, "three", checkout=copy)

    assert here == on_cpython("three")
    assert here != replay((*any_micropython.argv, *HEAP), "three", checkout=copy)


def test_scenario_mismatch_is_reported_with_its_line(tmp_path):
    foreign = tmp_path / "foreign.txt"
    foreign.write_text("voters a b\nstart a 0 1\nstart b 0 2\ndeliver a 5 b 1\n", encoding="ascii")

    done = run(PYTHON, "tests.micropython.replay", foreign)

    assert done.returncode == 1
    assert "line 4: no message 1 is on its way from b to a" in done.stderr
