"""The shipped `Member` on simulated threads."""

import pytest

from tests.workers.apps import Apps
from tests.workers.drills.in_run import lifecycle
from tests.workers.drills.rotation import GROUPS, IN_RUN, STAGED
from tests.workers.releases import First
from tests.workers.scripts import scripted
from tests.workers.workers import Workers
from tests.workloads import seen_in


@pytest.mark.contract("H1")
def test_member_stops_after_a_close_has_given_up_on_its_blocked_thread():
    with scripted(1, machine=First, workloads=[Apps]) as service:
        (apps,) = service.workloads

        with apps.drilling():
            apps.drill(lifecycle.stall_a_close)


@pytest.mark.contract("H9", "H10", "H11", "H12", "N12")
@pytest.mark.parametrize("drill", STAGED, ids=lambda drill: drill.name)
def test_staged_drill(drill):
    with scripted(1, workloads=[Apps]) as service:
        (apps,) = service.workloads

        drill.run(apps)


@pytest.mark.long
@pytest.mark.contract("H1", "H2", "H5", "H9", "H11", "H12", "H13")
def test_consecutive_seeds_pass_every_drill():
    seen = seen_in(range(GROUPS), Workers, Apps)

    assert [drill for _, drill in IN_RUN if not seen[f"drills: {drill.__name__}"]] == []
    assert [drill for drill in STAGED if not seen[f"drills: {drill.name}"]] == []
