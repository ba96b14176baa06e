"""The walk visits each state once, with any number of processes, and resumes from its checkpoint."""

import os
import signal
import subprocess
import sys
import time
from pathlib import Path

import pytest

from quorate.transport_sim.explore import checkpoint
from quorate.transport_sim.explore.bounds import Bounds
from quorate.transport_sim.explore.walk import Limits, ShareFailed, Shares, Walk
from tests.transport_sim.explore.worlds import ONE_COMMAND, PARTED_LOGS, THREE_NODES, TWO_NODES, TWO_TERMS

CHECKOUT = Path(__file__).resolve().parents[3]


@pytest.mark.contract("S1", "S6", "E1")
@pytest.mark.extended
def test_no_violation_in_the_first_300_000_states():
    progress = Walk(Bounds(), jobs=2).run(Limits(states=300_000))

    assert progress.violations == []
    assert progress.states == 300_000
    assert progress.elections == 1


@pytest.mark.contract("S1", "S2", "S3", "S4", "S5", "S6", "S8", "E1", "R1", "R3")
@pytest.mark.extended
def test_no_violation_from_diverged_initial_logs():
    progress = Walk(PARTED_LOGS, jobs=2).run()

    assert progress.violations == []
    assert progress.complete
    assert (progress.elections, progress.committed) == (2, 2)


@pytest.mark.contract("S2", "S3", "S4", "S5", "S7", "S8", "R2")
@pytest.mark.extended
def test_no_violation_while_one_command_is_replicated():
    progress = Walk(ONE_COMMAND, jobs=2).run(Limits(states=500_000))

    assert progress.violations == []
    assert progress.committed == 2


@pytest.mark.contract("S1", "S4", "S5", "S7", "S8", "E1", "R3")
@pytest.mark.extended
def test_no_violation_with_two_leaders_a_command_and_a_crash():
    progress = Walk(TWO_TERMS, jobs=2).run()

    assert progress.violations == []
    assert progress.complete
    assert (progress.elections, progress.committed) == (2, 3)


@pytest.fixture(scope="module")
def whole():
    """What one process sees of a small space at one go."""
    progress = Walk(THREE_NODES).run()
    assert progress.complete
    return progress


def test_small_space_is_fully_explored_with_any_number_of_processes(whole):
    progress = Walk(THREE_NODES, jobs=3).run()

    assert progress.complete
    assert (progress.states, progress.transitions, progress.depth) == (whole.states, whole.transitions, whole.depth)
    assert progress.frontier == 0
    assert progress.violations == []


@pytest.mark.parametrize("jobs", [1, 2])
def test_exploration_stops_exactly_at_the_state_limit(jobs):
    progress = Walk(THREE_NODES, jobs).run(Limits(states=10_001))

    assert progress.states == 10_001
    assert not progress.complete


@pytest.mark.parametrize("jobs", [1, 2])
@pytest.mark.extended
def test_interrupted_exploration_resumes_from_its_checkpoint(jobs, whole, tmp_path):
    file = tmp_path / "walk"
    for states in (5_000, 23_457):
        progress = Walk(THREE_NODES, jobs, file=file).run(Limits(states=states))
        assert (progress.states, progress.complete) == (states, False)

    progress = Walk(THREE_NODES, jobs, file=file).run()

    assert (progress.states, progress.depth, progress.complete) == (whole.states, whole.depth, True)


def test_resuming_a_complete_exploration_changes_nothing(tmp_path):
    file = tmp_path / "walk"
    first = Walk(TWO_NODES, file=file).run()

    again = Walk(TWO_NODES, file=file).run()

    assert first.complete and again.complete
    assert (again.states, again.transitions) == (first.states, first.transitions)


def test_exploration_stops_at_the_time_limit_or_on_request():
    assert not Walk(Bounds()).run(Limits(seconds=0.2)).complete
    assert Walk(Bounds()).run(Limits(stopped=lambda: True)).states == 1


def test_killed_exploration_can_be_resumed(whole, tmp_path):
    file = tmp_path / "walk"
    Walk(THREE_NODES, file=file).run(Limits(states=2_000))
    run = (
        "import sys; from pathlib import Path; from quorate.transport_sim.explore import walk\n"
        "from tests.transport_sim.explore.worlds import THREE_NODES\n"
        "walk.SAVE_EVERY_S = 0.0; walk.ROUND = 50\n"
        "walk.Walk(THREE_NODES, file=Path(sys.argv[1])).run(show=lambda progress: print(flush=True))"
    )
    for lines in (1, 4, 9):
        environment = {**os.environ, "PYTHONPATH": str(CHECKOUT)}
        process = subprocess.Popen(
            [sys.executable, "-c", run, file], env=environment, cwd=CHECKOUT, stdout=subprocess.PIPE
        )
        for _ in range(lines):
            process.stdout.readline()
        time.sleep(0.003 * lines)
        process.kill()
        process.wait()
        process.stdout.close()
        assert process.returncode == -signal.SIGKILL

    progress = Walk(THREE_NODES, file=file).run()

    assert (progress.states, progress.complete) == (whole.states, True)


def test_death_of_a_worker_is_reported():
    with Shares(Bounds(), True, 2) as shares:
        shares._workers[1].child.process.kill()
        with pytest.raises(ShareFailed, match="exited with code -9; check that there is enough memory"):
            shares.call_all("begin")


def test_checkpoint_from_another_exploration_is_rejected(tmp_path):
    file = tmp_path / "walk"
    Walk(TWO_NODES, file=file).run(Limits(states=100))

    with pytest.raises(checkpoint.Unusable, match=r"created with --nodes 2, not 3"):
        Walk(THREE_NODES, file=file).run()
    with pytest.raises(checkpoint.Unusable, match=r"created with --jobs 1, not 2"):
        Walk(TWO_NODES, jobs=2, file=file).run()
    with pytest.raises(checkpoint.Unusable, match=r"symmetry"):
        Walk(TWO_NODES, symmetric=False, file=file).run()


def test_a_damaged_checkpoint_is_refused(tmp_path):
    file = tmp_path / "walk"
    Walk(TWO_NODES, file=file).run(Limits(states=100))
    whole = file.read_bytes()

    for damaged in (whole[:-1], whole[:50], whole[:100] + b"x" + whole[101:]):
        file.write_bytes(damaged)
        with pytest.raises(checkpoint.Unusable, match="it is damaged"):
            Walk(TWO_NODES, file=file).run()
    file.write_bytes(b"something else")
    with pytest.raises(checkpoint.Unusable, match="it is not the checkpoint of an exploration"):
        Walk(TWO_NODES, file=file).run()
