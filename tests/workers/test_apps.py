"""The shipped `Member` on simulated threads."""

import pytest

from quorate.transport_sim.world.rng import RandomSource
from tests.workers import lifecycle_drills
from tests.workers.apps import BARE_DRILLS, DRILL_GROUPS, DRILLS, SCENES, Apps
from tests.workers.releases import First
from tests.workers.scripts import scripted
from tests.workers.workers import Workers
from tests.workloads import seen_in


@pytest.mark.contract("H1")
def test_member_stops_after_a_close_has_given_up_on_its_blocked_thread():
    with scripted(1, machine=First, workloads=[Apps]) as service:
        (apps,) = service.workloads

        with apps.drilling():
            apps.drill(lifecycle_drills.stall_a_close)


@pytest.mark.contract("H9", "H10", "H11", "H12", "N12")
@pytest.mark.parametrize("scene", SCENES)
def test_scene(scene):
    with scripted(1, workloads=[Apps]):
        scene(RandomSource(0))


@pytest.mark.long
@pytest.mark.contract("H1", "H2", "H5", "H9", "H11", "H12", "H13")
def test_consecutive_seeds_pass_every_drill():
    seen = seen_in(range(DRILL_GROUPS), Workers, Apps)

    assert [drill for _, drill in DRILLS if not seen[f"drills: {drill.__name__}"]] == []
    assert [drill for drill in BARE_DRILLS + SCENES if not seen[f"drills: {drill.__name__}"]] == []
