"""Random runs of workers that share members."""

from collections import Counter

import pytest

from tests.workers import cases

pytestmark = pytest.mark.contract("H3", "H4", "H6", "H7", "H8", "H9", "H10", "H11", "H12")


def test_seed_repeats_its_run():
    assert cases.run(13) == cases.run(13)


@pytest.mark.long
def test_many_cases_pass_and_reach_every_kind_of_event():
    seen = sum(map(cases.run, range(120)), Counter())

    assert {
        *(f"a worker meets a fault at: {step}" for step in cases.TAKEOVER_STEPS),
        "a worker has a disk failure",
        "a worker is refused",
        "a worker runs a job as a guest",
        "backlogs lost",
        "disks lost at a takeover",
        "leases that survive a takeover",
        "local reads at the owner",
        "local reads of a copy",
        "watches that fire",
    } <= set(seen)
