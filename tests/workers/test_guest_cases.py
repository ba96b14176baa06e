"""Random runs of guests, beside workers that come and go."""

import pytest

from tests.workers.guests import Guests
from tests.workers.workers import Workers
from tests.workloads import check_reached, simulation

pytestmark = pytest.mark.contract("H14")


def test_seed_repeats_its_run():
    assert simulation(3, Workers, Guests).run().check() == simulation(3, Workers, Guests).run()


@pytest.mark.long
def test_many_cases_pass_and_reach_every_kind_of_event():
    wanted = {
        "a guest has a connection that stalls",
        "a guest moves to another member",
        "local reads of a guest at its member",
        "local reads of a guest in its copy",
        "writes of a guest elsewhere",
        "writes of a guest on its host",
    }

    check_reached(wanted, 25, Workers, Guests)
