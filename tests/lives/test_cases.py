"""Random lives of a service."""

import pytest

from tests.lives.lives import Lives
from tests.support.seeds import reach_all
from tests.workloads import seen_in


@pytest.mark.contract("M18", "M19", "M20")
@pytest.mark.parametrize("seed", range(8))
def test_life(seed):
    seen_in([seed], Lives)


@pytest.mark.recorded_seed
@pytest.mark.contract("M18", "M19", "M20")
def test_lives_reach_every_kind_of_event():
    wanted = {
        "clusters that yield as a minority",
        "clusters that yield to an initial member",
        "writes refused by a cluster that yields",
        "leaves",
        "removals for absence",
        "lives with auto that lose a majority",
        "lives with auto in which every member ends as a voter",
    }

    reach_all(wanted, lambda seed: seen_in([seed], Lives), range(340), record="every life")


@pytest.mark.extended
@pytest.mark.contract("M18", "M19", "M20")
def test_many_lives():
    assert seen_in(range(68), Lives)
