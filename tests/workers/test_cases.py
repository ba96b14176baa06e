"""Random runs of workers that share members."""

import pytest

from tests.workers.programs import Calls, Jobs, Leases
from tests.workers.workers import TAKEOVER_STEPS, Workers
from tests.workloads import check_reached, simulation

pytestmark = pytest.mark.contract("H3", "H4", "H6", "H7", "H8", "H9", "H10", "H11", "H12")

ALL = Workers, Calls, Jobs, Leases


def test_seed_repeats_its_run():
    assert simulation(13, *ALL).run().check() == simulation(13, *ALL).run()


@pytest.mark.long
def test_many_cases_pass_and_reach_every_kind_of_event():
    wanted = {
        *(f"a worker meets a fault at: {step}" for step in TAKEOVER_STEPS),
        "a worker has a disk failure",
        *(f"a worker is refused with {part}Differs" for part in ("Schema", "Replay", "Machine")),
        "a worker runs a job as an attached process",
        "backlogs lost",
        "disks lost at a takeover",
        "leases that survive a takeover",
        "local reads at the owner",
        "local reads of a copy",
        "watches that fire",
    }

    check_reached(wanted, 120, *ALL)
