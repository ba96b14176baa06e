"""Random lives of a service."""

from collections import Counter

import pytest

from tests.lives import cases


@pytest.mark.contract("M18", "M19", "M20")
@pytest.mark.parametrize("seed", range(8))
def test_life(seed):
    cases.run(seed)


@pytest.mark.long
@pytest.mark.contract("M18", "M19", "M20")
def test_many_lives_pass_and_reach_every_kind_of_event():
    seen = sum(map(cases.run, range(8, 68)), Counter())

    assert {
        "clusters that yield as a minority",
        "clusters that yield to an initial member",
        "writes refused by a cluster that yields",
        "leaves",
        "removals for absence",
        "lives with auto that lose a majority",
        "lives with auto in which every member ends as a voter",
    } <= set(seen)
