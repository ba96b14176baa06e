"""The stall check distinguishes writes that should have continued from writes that were allowed to stop."""

import pytest

from tests.faults.conditions import Changing, Conditions, Cut, Out, Poor, Slow, judged, stalls

LONG_S = 1000.0


class Clock:
    """Told what time it is."""

    def __init__(self):
        self.now_s = 0.0

    def __call__(self):
        return self.now_s


def lived(*wrong, lasts_s=LONG_S):
    """What was so when, and until when: something is wrong from second 10 on."""
    clock = Clock()
    conditions = Conditions("abc", clock)
    clock.now_s = 10.0
    conditions.begin(*wrong)
    clock.now_s += lasts_s
    conditions.end(*wrong)
    return conditions.moments, clock.now_s


def found(*wrong, written=(), lasts_s=LONG_S, witnesses=""):
    """Stalls of a cluster that writes until something is wrong, and then when it is said to."""
    moments, end_s = lived(*wrong, lasts_s=lasts_s)
    return stalls(moments, [5.0, *written], end_s, witnesses)


@pytest.mark.parametrize(
    ("wrong", "bound_s"),
    [
        ((), 20.5),
        ((Out("a"),), 20.5),
        ((Cut("a", "b"), Cut("a", "c")), 20.5),
        ((Cut("a", "b"), Cut("c", "a")), 20.5),
        ((Slow("a", 3.0),), 20.5),
        ((Slow("a", 3.0), Slow("b", 0.5)), 30.5),
        ((Slow("a", 3.0), Slow("b", 0.5), Slow("c", 4.0)), 80.5),
        ((Out("a"), Slow("b", 0.5)), 30.5),
    ],
)
def test_stall_is_reported_if_a_healthy_majority_completes_no_writes(wrong, bound_s):
    (stall,) = found(*wrong)
    assert (stall.from_s, stall.to_s, stall.bound_s) == (10, 1010, bound_s)
    assert found(*wrong, lasts_s=bound_s) == []
    assert len(found(*wrong, lasts_s=bound_s + 1)) == 1
    assert len(found(*wrong, lasts_s=bound_s + 1, written=[11])) == 0


@pytest.mark.parametrize(
    "wrong",
    [
        (Out("a"), Out("b")),
        (Out("a"), Cut("b", "c")),
        (Cut("a", "b"),),
        (Poor("a", "b"), Poor("a", "c")),
        (Cut("a", "b"), Cut("b", "c"), Cut("a", "c")),
        (Changing(),),
    ],
)
def test_no_stall_is_reported_without_a_healthy_majority(wrong):
    assert found(*wrong) == []


def test_stall_between_two_writes_is_detected():
    (stall,) = found(Out("a"), lasts_s=100, written=[20, 30, 51, 60, 80, 100])
    assert (stall.from_s, stall.to_s) == (30, 51)


def test_short_healthy_periods_are_not_checked_for_stalls():
    assert judged(*lived(Out("a"), lasts_s=20)) == 0
    assert judged(*lived(Out("a"), lasts_s=21)) == 1
    assert judged(*lived(Out("a"), Out("b"))) == 0


def test_witnesses_alone_are_not_a_majority():
    assert found(Out("a"), witnesses="bc") == []
    assert len(found(Out("a"), witnesses="b")) == 1


def test_majority_is_computed_from_voters():
    clock = Clock()
    conditions = Conditions("abc", clock)
    conditions.begin(Out("a"), Out("b"))
    clock.now_s = 100
    conditions.vote("cde")
    (stall,) = stalls(conditions.moments, [], 200)
    assert (stall.from_s, stall.to_s) == (100, 200)
