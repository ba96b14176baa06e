"""Long work that pauses."""

import pytest

from quorate.actors.runtime import slices

pytestmark = pytest.mark.contract("N11")


def always_late():
    return lambda: True


def test_work_is_suspended_after_each_run():
    seen = []

    for _ in slices.steps(lambda: seen.extend(slices.in_runs(range(5))), always_late, run_items=2):
        seen.append("other work")

    assert seen == [[0, 1], "other work", [2, 3], "other work", [4], "other work"]


def test_outside_steps_nothing_pauses():
    assert list(slices.in_runs(range(5))) == [[0, 1, 2, 3, 4]]


def test_error_after_a_pause_reaches_the_caller():
    def work():
        slices.pause()
        raise KeyError

    with pytest.raises(KeyError):
        list(slices.steps(work, always_late))


def test_abandoned_work_cleans_up_without_pausing():
    seen = []

    def work():
        try:
            slices.pause()
            seen.append("finished")
        finally:
            slices.pause()
            seen.append("cleaned up")

    steps = slices.steps(work, always_late)
    next(steps)
    steps.close()

    assert seen == ["cleaned up"]
