"""The shipped `Member` on simulated threads."""

import pytest

from tests.workers import lifecycle_drills
from tests.workers.apps import BARE_DRILLS, DRILL_GROUPS, DRILLS, Apps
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


@pytest.mark.long
@pytest.mark.contract("H1", "H2", "H5", "H9", "H11", "H12", "H13")
def test_consecutive_seeds_pass_every_drill():
    seen = seen_in(range(DRILL_GROUPS), Workers, Apps)

    assert [drill for _, drill in DRILLS if not seen[f"drills: {drill.__name__}"]] == []
    assert [drill for drill in BARE_DRILLS if not seen[f"drills: {drill.__name__}"]] == []
