"""Random lives of a service."""

import pytest

from tests.lives.lives import Lives
from tests.workloads import check_reached, seen_in


@pytest.mark.contract("M18", "M19", "M20")
@pytest.mark.parametrize("seed", range(8))
def test_life(seed):
    seen_in([seed], Lives)


@pytest.mark.long
@pytest.mark.contract("M18", "M19", "M20")
def test_many_lives_pass_and_reach_every_kind_of_event():
    wanted = {
        "clusters that yield as a minority",
        "clusters that yield to an initial member",
        "writes refused by a cluster that yields",
        "leaves",
        "removals for absence",
        "lives with auto that lose a majority",
        "lives with auto in which every member ends as a voter",
    }

    check_reached(wanted, 68, Lives)
