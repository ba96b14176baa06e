"""The random decisions of a run are independent, each has a key, and each can be suppressed."""

from functools import cache

import pytest

from quorate import Simulation
from quorate.transport_sim.world.rng import DecisionLog, RandomSource


def run(seed, only=None, seconds=3, **settings):
    """A run, its result and the lines of its trace."""
    lines = []
    simulation = Simulation(seed, seconds=seconds, only=only, trace=lines.append, **settings)
    return simulation, simulation.run(), lines


@pytest.fixture(scope="module")
def whole_run():
    """`run` with all decisions, which simulates each seed only once."""
    return cache(run)


def first_of(rng, count=50):
    return [rng.unit() for _ in range(count)]


def test_rng_forks_are_independent_of_creation_order():
    names = ["injector", "n1", "n2", "n1>n2"]
    forward, backward = RandomSource(7), RandomSource(7)
    first = {name: first_of(forward.fork(name)) for name in names}
    second = {name: first_of(backward.fork(name)) for name in reversed(names)}
    assert first == second
    assert len({tuple(numbers) for numbers in first.values()}) == len(names)


def test_fork_does_not_depend_on_draws_from_other_forks():
    calm, busy = RandomSource(7), RandomSource(7)
    other = busy.fork("other")
    assert busy.strikes("drop") and other.acts("command")
    fork = calm.fork("n1")
    expected = first_of(fork)

    interleaved = busy.fork("n1")
    found = []
    for _ in range(50):
        first_of(busy, 3)
        first_of(other, 2)
        found.append(interleaved.unit())
    assert found == expected


def test_each_seed_and_name_gives_a_distinct_stream():
    streams = {
        tuple(first_of(RandomSource(seed).fork(name), 4)) for seed in range(30) for name in ("", "n1", "n2", "disk n1")
    }
    assert len(streams) == 120


def test_decision_key_consists_of_kind_owner_and_number():
    decision_log = DecisionLog()
    rng = RandomSource(1, decision_log)
    link, other = rng.fork("n1>n2"), rng.fork("n2>n1")
    assert [link.strikes("drop"), other.strikes("drop"), link.acts("command"), link.strikes("drop", 0.0)] == [
        True, True, True, False,
    ]  # fmt: skip
    assert decision_log.keys == ["drop n1>n2 1", "drop n2>n1 1", "command n1>n2 2"]
    assert decision_log.faults == {"drop": 2}


def test_only_allowed_decisions_take_effect():
    decision_log = DecisionLog(only=["drop a 2"])
    rng = RandomSource(1, decision_log, "a")
    assert [rng.strikes("drop") for _ in range(3)] == [False, True, False]
    assert decision_log.keys == ["drop a 2"]
    assert decision_log.faults == {"drop": 1}

    decision_log.allow_all()
    assert rng.strikes("drop")
    assert decision_log.keys == ["drop a 2"], "what is decided once all may be is no decision of the run"


@pytest.mark.parametrize("seed", range(4))
@pytest.mark.long
def test_decision_keys_are_unique_within_a_run(seed, whole_run):
    simulation, _, _ = whole_run(seed)
    assert len(simulation.decisions) > 50
    assert len(set(simulation.decisions)) == len(simulation.decisions)


@pytest.mark.parametrize("seed", range(3))
@pytest.mark.long
def test_replay_with_all_decisions_gives_the_same_run(seed, whole_run):
    simulation, result, lines = whole_run(seed)
    again, same, same_lines = run(seed, only=simulation.decisions)
    assert same == result
    assert same_lines[1:] == lines[1:]
    assert again.decisions == simulation.decisions


@pytest.mark.parametrize("seed", range(3))
def test_replay_without_decisions_has_no_faults_or_commands_before_healing(seed):
    simulation, result, lines = run(seed, only=[])
    heal = next(number for number, line in enumerate(lines) if line.get("event") == "heal")
    seen = {line.get("event") for line in lines[:heal]}
    assert seen.isdisjoint({"decision", "fault", "crash", "pause", "drop", "duplicate", "cut", "read", "change"})
    assert "send" in seen, "elections need no decision"
    assert simulation.decisions == []
    assert result.violation is None


@pytest.mark.parametrize("place", [0.1, 0.5, 0.9])
@pytest.mark.long
def test_omitting_a_decision_does_not_affect_earlier_events(place, whole_run):
    simulation, _, lines = whole_run(2)
    keys = simulation.decisions
    key = keys[int(len(keys) * place)]

    shorter, _, other_lines = run(2, only=[other for other in keys if other != key])

    where = next(number for number, line in enumerate(lines) if line.get("key") == key)
    assert where > 1
    assert other_lines[1:where] == lines[1:where]
    assert other_lines[where] != lines[where]
    assert key not in shorter.decisions
