"""The fault schedule that a seed generates, checked without injecting the faults."""

from itertools import islice

from tests.faults.kinds import KINDS, LASTING
from tests.faults.schedule import FIRST_ACTS, schedule


def test_schedule_is_determined_by_the_seed():
    assert [*islice(schedule(1), 50)] == [*islice(schedule(1), 50)]
    assert [*islice(schedule(1), 50)] != [*islice(schedule(2), 50)]


def test_every_fault_kind_occurs_before_any_repeats():
    for seed in range(50):
        long, *kinds = [step.kind for act in islice(schedule(seed), FIRST_ACTS) for step in act.steps]
        assert long in LASTING
        assert sorted(kinds) == sorted(KINDS)
